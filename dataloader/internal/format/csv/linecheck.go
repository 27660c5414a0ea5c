package csv

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
)

// lineCheck finds the places where valid CSV has fewer records than a user who counts its lines would expect.
type lineCheck struct {
	note         func(string)
	hasRawColumn bool

	numBlank, firstBlank int // blank lines before a record of a single column, which may stand for empty values
}

// checkLines examines the result of a read that began after previousLine. It reports its findings at the end of the file.
func (c *Reader) checkLines(fields []string, previousLine int, err error) {
	l, s := c.lines, &c.scanner
	if errors.Is(err, io.EOF) {
		c.reportLines()
	}
	if err != nil {
		return
	}
	if skipped := s.firstLine - previousLine - 1; skipped > 0 && len(fields) == 1 {
		if l.numBlank == 0 {
			l.firstBlank = previousLine + 1
		}
		l.numBlank += skipped
	}
}

// checkJoined examines a record that may span lines. It fails if the lines are certainly records, and adds the record to
// c.Joined if they may be.
func (c *Reader) checkJoined(fields []string) error {
	s := &c.scanner
	if s.line == s.firstLine || c.options.Quote == tabular.QuoteDouble || !hasRecordPerLine(fields, s.separator) {
		return nil
	}
	if c.Edition.Has(edition.CheckedLines) && linesAreRecords(fields, s.separator) {
		// It is no RecordError, because skipping it would lose all these records and count only one.
		return fmt.Errorf("%s:%d: quotes join lines %[2]d to %d into one record, although each is a record; %s; "+
			"if they are one record, set read: {quote: double}", c.Name, s.firstLine, s.line, quoteAdvice)
	}
	if c.Joined.Records == 0 {
		c.Joined.FirstLine, c.Joined.LastLine = s.firstLine, s.line
	}
	c.Joined.Records++
	return nil
}

// linesAreRecords reports whether each line of a record has exactly as many fields as the record, and that is no chance. Prose can
// have the right number of commas, so with such a separator, some column must also be a number in every line.
func linesAreRecords(fields []string, separator string) bool {
	hasText := make([]bool, len(fields))
	numLines := 0
	for line := range strings.SplitSeq(strings.Join(fields, separator), "\n") {
		if line == "" {
			continue
		}
		values := strings.Split(line, separator)
		if len(values) != len(fields) {
			return false
		}
		numLines++
		for i, value := range values {
			hasText[i] = hasText[i] || !tabular.IsJSONNumber(value)
		}
	}
	occursInProse := separator == "," || separator == ";" || separator == spaces
	return len(fields) > 1 && numLines > 1 && (!occursInProse || slices.Contains(hasText, false))
}

// hasRecordPerLine reports whether each line of a record has enough separators to be a record by itself.
func hasRecordPerLine(fields []string, separator string) bool {
	for line := range strings.SplitSeq(strings.Join(fields, separator), "\n") {
		if line != "" && strings.Count(line, separator) < len(fields)-1 {
			return false
		}
	}
	return true
}

func (c *Reader) reportLines() {
	l, file := c.lines, c.Name
	if c.Joined.Records > 0 {
		l.note(c.Joined.Warning(file))
	}
	if l.numBlank > 0 {
		l.note(fmt.Sprintf(`%s:%d: skipped %s, starting here, so there are fewer records than lines; write an empty value as ""`,
			file, l.firstBlank, humanize.Amount(l.numBlank, "blank line")))
	}
	c.Joined, l.numBlank = tabular.JoinedLines{}, 0
}
