package xlsx

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// The size of Excel's grid.
const (
	maxRows    = 1 << 20
	maxColumns = 1 << 14
)

// A rowReader reads the rows of a sheet, including the empty ones that the file omits.
type rowReader struct {
	book    *workbook
	decoder *xml.Decoder
	number  int  // 1-based number of the last row returned by next
	current int  // number of the row that the decoder is in
	done    bool // next has returned the last row
}

// next returns the text of a row's cells, up to the last one that has a value or a formula. A cell or a row that is out
// of order extends the row before it.
func (r *rowReader) next() (cells []string, err error) {
	r.number++
	for column := 0; r.current <= r.number && !r.done && err == nil; {
		var token xml.Token
		token, err = r.decoder.Token()
		switch element := token.(type) {
		case xml.EndElement:
			r.done = element.Name.Local == "sheetData"
		case xml.StartElement:
			switch element.Name.Local {
			case "row":
				err = r.enterRow(element)
			case "c":
				var c cell
				if err := r.decoder.DecodeElement(&c, &element); err != nil {
					return nil, err
				}
				if column, err = c.column(column); err != nil {
					return nil, err
				}
				if text := c.text(r.book); text != "" || c.Formula != nil {
					cells = append(append(cells, make([]string, max(column-1-len(cells), 0))...), text)
				}
			}
		}
	}
	if errors.Is(err, io.EOF) {
		r.done, err = true, nil
	}
	return cells, err
}

// enterRow advances to a row. A row without a number follows the previous row.
func (r *rowReader) enterRow(row xml.StartElement) (err error) {
	number := 0
	for _, attribute := range row.Attr {
		if attribute.Name.Local == "r" {
			number, err = strconv.Atoi(attribute.Value)
		}
	}
	r.current = cmp.Or(number, r.current+1)
	return err
}

type cell struct {
	Name    string    `xml:"r,attr"` // such as B7; optional
	Style   int       `xml:"s,attr"`
	Type    string    `xml:"t,attr"`
	Value   string    `xml:"v"` // For a formula, the result that was saved with it.
	Formula *struct{} `xml:"f"`
	Inline  *richText `xml:"is"`
}

// column returns the 1-based column number of the cell, given the column number of the previous cell.
func (c *cell) column(previous int) (int, error) {
	if c.Name == "" {
		return previous + 1, nil
	}
	column := 0
	rest := strings.ToUpper(strings.ReplaceAll(c.Name, "$", ""))
	for ; rest != "" && rest[0] >= 'A' && rest[0] <= 'Z'; rest = rest[1:] {
		column = min(26*column+int(rest[0]-'A')+1, maxColumns+1)
	}
	switch row, err := strconv.Atoi(rest); {
	case err != nil || row < 1 || column == 0:
		return 0, fmt.Errorf("cannot convert cell %q to coordinates: invalid cell name %[1]q", c.Name)
	case row > maxRows:
		return 0, errors.New("row number exceeds maximum limit")
	case column > maxColumns:
		return 0, fmt.Errorf("the column number must be greater than or equal to 1 and less than or equal to %d", maxColumns)
	}
	return column, nil
}

// text returns the cell's value. The types are in ECMA-376, part 1, section 18.18.11.
func (c *cell) text(book *workbook) string {
	format := plainFormat
	if c.Style > 0 && c.Style < len(book.formats) {
		format = book.formats[c.Style]
	}
	switch {
	case c.Type == "inlineStr" && c.Inline != nil:
		return c.Inline.String()
	case c.Type == "s" && c.Value != "":
		index, _ := strconv.Atoi(strings.TrimSpace(c.Value)) // An invalid index counts as 0.
		return book.shared.at(index)
	case c.Type == "b" && (c.Value == "0" || c.Value == "1"):
		return strconv.FormatBool(c.Value == "1")
	case c.Type == "b", c.Type == "str", c.Type == "inlineStr", c.Type == "d" && format == plainFormat:
		return c.Value
	}
	return format.text(c.Value, book)
}
