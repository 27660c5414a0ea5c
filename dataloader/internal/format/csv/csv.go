// Package csv reads delimited text: RFC 4180 CSV with any separator, with or without quoting, and the
// deviations that spreadsheets commonly write. It expects UTF-8 or Windows-1252 text without a byte order mark. Package
// dialect infers title rows and number notation; this package applies them. Start with NewReader.
package csv

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
)

// Reader reads the records of a CSV file. It implements tabular.RecordReader.
type Reader struct {
	tabular.Layout
	scanner scanner
	utf8    tabular.Transcoder
	options tabular.FileOptions
	lines   *lineCheck // nil unless the caller requests columns and receives notes
	filler  *filler    // nil if every line is a record

	isWanted func() bool // see Skim
	blank    []string
}

// Columns implements tabular.RecordReader.
func (c *Reader) Columns() *tabular.Layout {
	c.Layout.Transcoder = &c.utf8
	return &c.Layout
}

// ReadRecord implements tabular.RecordReader.
func (c *Reader) ReadRecord(dst []float32) (label string, err error) {
	fields, err := c.ReadStrings()
	if err != nil {
		return "", err
	}
	for i, column := range c.Features {
		if dst[i], err = c.Number(fields[column]); err != nil && !c.IsAllowedMissing(i, dst[i]) {
			return "", c.Errorf(column, "column %s: %w", c.Header[column], err)
		}
	}
	if invalid := c.MaskSentinels(dst); invalid >= 0 {
		column := c.Features[invalid]
		return "", c.Errorf(column, "column %s: %w", c.Header[column], tabular.ErrMissing)
	}
	if err := c.readCategories(fields); err != nil || c.Label < 0 {
		return "", err
	}
	if label, err = c.Class(strings.TrimSpace(fields[c.Label])); err != nil {
		return "", c.Errorf(c.Label, "column %s: %w", c.Header[c.Label], err)
	}
	return label, nil
}

// readCategories sets c.Keys, or leaves the fields to c.Deferred.
func (c *Reader) readCategories(fields []string) error {
	if c.Deferred != nil {
		c.Deferred.Add(fields)
		return nil
	}
	for i := range c.Categories.NumColumns() {
		column := c.Categories.Place(i)
		if err := c.SetCategoryCached(i, fields[column]); err != nil {
			return c.Errorf(column, "column %s: %w", c.Header[column], err)
		}
	}
	c.Keys = c.Categories.Append(c.Keys[:0])
	return nil
}

// ReadStrings implements tabular.RecordReader.
func (c *Reader) ReadStrings() ([]string, error) {
	if c.isWanted != nil && !c.isWanted() && c.skipLine(len(c.Header)-len(c.Constants), `"`) > 0 {
		return c.blank, nil
	}
	previousLine := max(c.scanner.line, c.options.SkipLines)
	fields, err := c.readStored(len(c.Header) - len(c.Constants))
	if c.lines != nil {
		c.checkLines(fields, previousLine, err)
	}
	if err != nil {
		return nil, err
	}
	if err := c.checkJoined(fields); err != nil {
		return nil, err
	}
	return c.completeRecord(fields), nil
}

// readStored returns the fields that the file stores for the next record. There must be width of them.
func (c *Reader) readStored(width int) ([]string, error) {
	fields, err := c.readRecordFields(width)
	if err != nil || len(fields) == width {
		return fields, err
	}
	err = c.Errorf(0, "the record has %d columns, but the header has %d%s", len(fields), width, c.quotingAdvice())
	if !c.scanner.lenient {
		return nil, err
	}
	if len(fields) > width { // Spreadsheets write trailing separators.
		surplus := slices.IndexFunc(fields[width:], tabular.IsNonBlank)
		if surplus < 0 {
			return fields[:width], nil
		}
		err = c.Errorf(0, "the record has %d columns, but the header has %d: unexpected %s in column %d%s",
			len(fields), width, tabular.Excerpt(fields[width+surplus]), width+surplus+1, c.surplusAdvice(fields))
	}
	c.scanner.rewind()
	return nil, err
}

// readRecordFields is readFields for the next line that is meant as a record.
func (c *Reader) readRecordFields(width int) ([]string, error) {
	for {
		fields, err := c.readFields()
		if err != nil {
			return nil, err
		}
		isSpaces := c.scanner.lenient && len(fields) == 1 && width > 1 && !tabular.IsNonBlank(fields[0])
		_, isTotal := slices.BinarySearch(c.options.TotalLines, c.scanner.firstLine)
		if isSpaces || isTotal {
			continue
		}
		if isFiller, err := c.isFiller(fields); !isFiller {
			return fields, err
		}
	}
}

// quotingAdvice returns the fix for a record that may have the wrong number of fields only because of its quotes, or "".
func (c *Reader) quotingAdvice() string {
	if len(c.scanner.lines) == 0 || c.scanner.isSheet || (c.scanner.separator == "," && c.scanner.line == c.scanner.firstLine) {
		return ""
	}
	return "; " + quoteAdvice
}

// surplusAdvice suggests a fix for the common causes of a record with more fields than the header.
func (c *Reader) surplusAdvice(fields []string) string {
	switch {
	case slices.ContainsFunc(fields, func(field string) bool { return strings.Contains(field, `\"`) }):
		return `; escape a quote inside a quoted field as "", not as \"`
	case c.lines != nil && c.lines.hasRawColumn:
		return fmt.Sprintf("; if a value contains %q, put it in double quotes", c.scanner.separator)
	case len(fields) == len(c.Header)-len(c.Constants)+1 && c.scanner.lineOf(0) == 2: // In a later record, an unquoted separator is the more likely cause.
		return "; if the first column holds row names, add a name for it to the header"
	}
	return c.quotingAdvice()
}

// readFields returns the fields of the next non-empty line. The slice is valid until the next call.
func (c *Reader) readFields() ([]string, error) {
	prevLine := c.scanner.firstLine
	fields, err := c.scanner.read()
	if err == nil {
		if !c.scanner.isValidUTF8 && (c.Header == nil || c.Edition.Has(encoding.EqualValues)) {
			c.utf8.Convert(fields, c.scanner.firstLine)
		}
		return fields, nil
	}
	if errors.Is(err, io.EOF) {
		return nil, io.EOF
	}
	if parse, ok := errors.AsType[*csv.ParseError](err); ok && parse.StartLine < parse.Line {
		err := fmt.Errorf("%s:%d: a quote opens a field that is not closed properly by line %d; %s", c.Name, parse.StartLine, parse.Line, quoteAdvice)
		if c.Edition.Has(edition.AnySeparator) && c.options.Quote == "" && c.scanner.separator != "," {
			return nil, err // Such files often use no quoting. The record is then valid, and must not be skipped.
		}
		return nil, &tabular.RecordError{Err: err}
	} else if ok {
		return nil, &tabular.RecordError{Err: fmt.Errorf("%s:%d:%d: %w", c.Name, parse.Line, parse.Column, parse.Err)}
	}
	if errors.Is(err, errLongRecord) {
		return nil, c.Errorf(0, "%w", err)
	}
	return nil, fmt.Errorf("%s, after line %d: %w", c.Name, prevLine, err)
}

// Errorf implements tabular.RecordReader.
func (c *Reader) Errorf(column int, format string, args ...any) error {
	return &tabular.RecordError{Err: fmt.Errorf("%s:%d: %w", c.Name, c.scanner.lineOf(column), fmt.Errorf(format, args...)), Advice: c.LabelAdvice(column)}
}

// Preprocess applies the line-related options to text. Skipped lines become empty lines, which the reader ignores but
// still counts.
func Preprocess(text io.Reader, o *tabular.FileOptions) io.Reader {
	if o.CarriageReturns {
		text = carriageReturns{text}
	}
	if o.SkipLines == 0 {
		return text
	}
	rest, skipped := bufio.NewReader(text), 0
	for skipped < o.SkipLines {
		_, err := rest.ReadSlice('\n')
		if err == nil {
			skipped++
		} else if !errors.Is(err, bufio.ErrBufferFull) {
			break // The next read repeats the error.
		}
	}
	return io.MultiReader(strings.NewReader(strings.Repeat("\n", skipped)), rest)
}

// carriageReturns is a reader that converts carriage returns to line feeds.
type carriageReturns struct{ io.Reader }

func (r carriageReturns) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	for i, c := range p[:n] {
		if c == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}

// completeRecord converts the record's numbers to standard notation and appends the constants.
func (c *Reader) completeRecord(fields []string) []string {
	// A cell that is stored as a number always has a decimal point, whatever the notation of the text cells.
	convert := func(columns []int, mark byte) {
		for _, i := range columns {
			if i < len(fields) && !(c.scanner.isSheet && tabular.IsJSONNumber(fields[i])) {
				fields[i] = dialect.Convert(fields[i], mark)
			}
		}
	}
	convert(c.options.DecimalComma, ',')
	convert(c.options.DecimalPoint, '.')
	for _, constant := range c.Constants {
		fields = append(fields, constant.Value)
	}
	return fields
}

// Line returns the line on which the last record starts.
func (c *Reader) Line() int { return c.scanner.firstLine }

// Separator returns the field separator.
func (c *Reader) Separator() string { return c.scanner.separator }

// SkipTotals sets FileOptions.TotalLines of a reader that has not returned a record yet.
func (c *Reader) SkipTotals(lines []int) { c.options.TotalLines = lines }
