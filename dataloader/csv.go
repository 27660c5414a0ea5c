package dataloader

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Limits on the input. Anything larger is rejected before memory is allocated for it.
const (
	maxRecordBytes = 1 << 20
	maxLabelBytes  = 256
	// MaxColumns is limited because the schema names every column and is stored with the run.
	maxColumns = 1 << 14
	// MaxColumns is the limit for all formats.
	MaxColumns = maxColumns
)

// Reader reads the records of a CSV file. It implements tabular.RecordReader.
type csvReader struct {
	layout
	scanner scanner
	utf8    Transcoder
	options FileOptions
	isSheet bool
}

// Columns implements tabular.RecordReader.
func (c *csvReader) Columns() *layout {
	c.layout.transcoder = &c.utf8
	return &c.layout
}

// ReadRecord implements tabular.RecordReader.
func (c *csvReader) ReadRecord(dst []float32) (label string, err error) {
	fields, err := c.ReadStrings()
	if err != nil {
		return "", err
	}
	for i, column := range c.features {
		if dst[i], err = c.number(fields[column]); err != nil && !c.isAllowedMissing(i, dst[i]) {
			return "", c.Errorf(column, "column %s: %w", c.header[column], err)
		}
	}
	if wrong := c.maskSentinels(dst); wrong >= 0 {
		column := c.features[wrong]
		return "", c.Errorf(column, "column %s: %w", c.header[column], errMissing)
	}
	for i := range c.categories.NumColumns() {
		column := c.categories.Place(i)
		if err := c.setCategoryCached(i, fields[column]); err != nil {
			return "", c.Errorf(column, "column %s: %w", c.header[column], err)
		}
	}
	c.keys = c.categories.Append(c.keys[:0])
	if c.label < 0 {
		return "", nil
	}
	if label, err = c.class(strings.TrimSpace(fields[c.label])); err != nil {
		return "", c.Errorf(c.label, "column %s: %w", c.header[c.label], err)
	}
	return label, nil
}

// ReadStrings implements tabular.RecordReader.
func (c *csvReader) ReadStrings() ([]string, error) {
	fields, err := c.readStored(len(c.header) - len(c.constants))
	if err != nil {
		return nil, err
	}
	return c.completeRecord(fields), nil
}

// readStored returns the fields that the file stores for the next record. There must be width of them.
func (c *csvReader) readStored(width int) ([]string, error) {
	fields, err := c.readFields()
	for err == nil && c.scanner.lenient && len(fields) == 1 && width > 1 && !isNonBlank(fields[0]) {
		fields, err = c.readFields() // Skip lines that contain only spaces.
	}
	if err != nil || len(fields) == width {
		return fields, err
	}
	err = c.Errorf(0, "the record has %d columns, but the header has %d", len(fields), width)
	if !c.scanner.lenient {
		return nil, err
	}
	if len(fields) > width { // Spreadsheets write trailing separators.
		surplus := slices.IndexFunc(fields[width:], isNonBlank)
		if surplus < 0 {
			return fields[:width], nil
		}
		err = c.Errorf(0, "the record has %d columns, but the header has %d: unexpected %s in column %d%s", len(fields), width, excerpt(fields[width+surplus]), width+surplus+1, c.surplusAdvice(fields))
	}
	c.scanner.rewind()
	return nil, err
}

// surplusAdvice suggests a fix for the common causes of a record with more fields than the header.
func (c *csvReader) surplusAdvice(fields []string) string {
	switch {
	case slices.ContainsFunc(fields, func(field string) bool { return strings.Contains(field, `\"`) }):
		return `; escape a quote inside a quoted field as "", not as \"`
	case len(fields) == len(c.header)-len(c.constants)+1 && c.scanner.lineOf(0) == 2: // In a later record, an unquoted separator is the more likely cause.
		return "; if the first column holds row names, add a name for it to the header"
	}
	return ""
}

// readFields returns the fields of the next non-empty line. The slice is valid until the next call.
func (c *csvReader) readFields() ([]string, error) {
	before := c.scanner.firstLine
	fields, err := c.scanner.read()
	if err == nil {
		if !c.scanner.valid && (c.header == nil || c.edition.Has(edition.EqualValues)) {
			c.utf8.convert(fields, c.scanner.firstLine)
		}
		return fields, nil
	}
	if errors.Is(err, io.EOF) {
		return nil, io.EOF
	}
	if parse := (*csv.ParseError)(nil); errors.As(err, &parse) {
		return nil, &recordError{fmt.Errorf("%s:%d:%d: %w", c.name, parse.Line, parse.Column, parse.Err), false}
	}
	if errors.Is(err, errLongRecord) {
		return nil, c.Errorf(0, "%w", err)
	}
	return nil, fmt.Errorf("%s, after line %d: %w", c.name, before, err)
}

// Errorf implements tabular.RecordReader.
func (c *csvReader) Errorf(column int, format string, args ...any) error {
	return &recordError{fmt.Errorf("%s:%d: %w", c.name, c.scanner.lineOf(column), fmt.Errorf(format, args...)), c.isLabel(column)}
}

// ParseNumber parses a finite float32. If the field is empty or is the literal NaN, it returns NaN along with the
// error.
func parseNumber(field string) (float32, error) {
	field = strings.TrimSpace(field)
	if field == "" {
		return missingNumber, errMissing
	}
	if v, ok := parseSmallInt(field); ok {
		return v, nil
	}
	v, err := strconv.ParseFloat(field, 32)
	if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
		return float32(v), numberError(field, err)
	}
	return float32(v), nil
}

// NumberError returns the ValueError for a field that is not a finite float32. err is the error from strconv, if any.
func numberError(field string, err error) error {
	invalid := &valueError{text: excerpt(field) + " is not a number"}
	switch {
	case errors.Is(err, strconv.ErrRange):
		invalid.text = excerpt(field) + " is out of range for float32"
	case err == nil:
		invalid.text = excerpt(field) + " is not a finite number"
	default:
		invalid.advice = model.NumberAdvice(field)
	}
	return invalid
}

// ParseSmallInt is the fast path for the most common numbers: up to seven digits, which a float32 represents exactly.
func parseSmallInt(field string) (v float32, ok bool) {
	if len(field) > 7 {
		return 0, false
	}
	n := int32(0)
	for i := range len(field) {
		digit := field[i] - '0'
		if digit > 9 {
			return 0, false
		}
		n = 10*n + int32(digit)
	}
	return float32(n), true
}

// Excerpt quotes a field for an error message, truncating it if it is long.
func excerpt(field string) string {
	const limit = 40
	if len(field) > limit {
		field = field[:limit] + "…"
	}
	return strconv.Quote(field)
}
