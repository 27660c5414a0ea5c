package output

import (
	"encoding/csv"
	"io"
	"strconv"
	"strings"
)

// CSV writes the rows of a report, including its header. Reports are opened in spreadsheets, so a field that would be
// evaluated as a formula gets a leading apostrophe. Tables of data must keep their values, and use dataloader.Encoder.
func CSV(out io.Writer, rows [][]string) error {
	w := csv.NewWriter(out)
	var line []string
	for _, row := range rows {
		line = line[:0]
		for _, field := range row {
			line = append(line, escapeFormula(field))
		}
		if err := w.Write(line); err != nil {
			return err
		}
	}
	w.Flush()
	return w.Error()
}

// escapeFormula prevents CSV injection: it keeps a spreadsheet from evaluating a string as a formula.
func escapeFormula(text string) string {
	trimmed := strings.TrimSpace(text) // Spreadsheets can trim a field when they import it.
	if strings.IndexAny(text, "\t\r") != 0 && strings.IndexAny(trimmed, "=+-@") != 0 {
		return text
	}
	if _, err := strconv.ParseFloat(strings.TrimLeft(text, " "), 64); err == nil {
		return text
	}
	return "'" + text
}
