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
	text    fieldReader
	foreign foreignText
	options FileOptions
	isSheet bool
}

// Columns implements tabular.RecordReader.
func (c *csvReader) columns() *layout {
	c.layout.foreign = &c.foreign
	return &c.layout
}

// ReadRecord implements tabular.RecordReader.
func (c *csvReader) next(dst []float32) (label string, err error) {
	fields, err := c.texts()
	if err != nil {
		return "", err
	}
	for i, column := range c.features {
		if dst[i], err = c.number(fields[column]); err != nil && !c.isMissing(i, dst[i]) {
			return "", c.errorf(column, "column %s: %w", c.header[column], err)
		}
	}
	if wrong := c.missNumbers(dst); wrong >= 0 {
		column := c.features[wrong]
		return "", c.errorf(column, "column %s: %w", c.header[column], errMissing)
	}
	for i := range c.categories.NumColumns() {
		column := c.categories.Place(i)
		if err := c.setField(i, fields[column]); err != nil {
			return "", c.errorf(column, "column %s: %w", c.header[column], err)
		}
	}
	c.keys = c.categories.Append(c.keys[:0])
	if c.label < 0 {
		return "", nil
	}
	if label, err = c.class(strings.TrimSpace(fields[c.label])); err != nil {
		return "", c.errorf(c.label, "column %s: %w", c.header[c.label], err)
	}
	return label, nil
}

// ReadStrings implements tabular.RecordReader.
func (c *csvReader) texts() ([]string, error) {
	fields, err := c.stored(len(c.header) - len(c.constants))
	if err != nil {
		return nil, err
	}
	return c.complete(fields), nil
}

// readStored returns the fields that the file stores for the next record. There must be width of them.
func (c *csvReader) stored(width int) ([]string, error) {
	fields, err := c.read()
	for err == nil && c.text.loose && len(fields) == 1 && width > 1 && !holdsText(fields[0]) {
		fields, err = c.read() // Skip lines that contain only spaces.
	}
	if err != nil || len(fields) == width {
		return fields, err
	}
	err = c.errorf(0, "the record has %d columns, but the header has %d", len(fields), width)
	if !c.text.loose {
		return nil, err
	}
	if len(fields) > width { // Spreadsheets write trailing separators.
		surplus := slices.IndexFunc(fields[width:], holdsText)
		if surplus < 0 {
			return fields[:width], nil
		}
		err = c.errorf(0, "the record has %d columns, but the header has %d: unexpected %s in column %d%s", len(fields), width, excerpt(fields[width+surplus]), width+surplus+1, c.surplusAdvice(fields))
	}
	c.text.retry()
	return nil, err
}

// surplusAdvice suggests a fix for the common causes of a record with more fields than the header.
func (c *csvReader) surplusAdvice(fields []string) string {
	switch {
	case slices.ContainsFunc(fields, func(field string) bool { return strings.Contains(field, `\"`) }):
		return `; escape a quote inside a quoted field as "", not as \"`
	case len(fields) == len(c.header)-len(c.constants)+1 && c.text.lineOf(0) == 2: // In a later record, an unquoted separator is the more likely cause.
		return "; if the first column holds row names, add a name for it to the header"
	}
	return ""
}

// readFields returns the fields of the next non-empty line. The slice is valid until the next call.
func (c *csvReader) read() ([]string, error) {
	before := c.text.first
	fields, err := c.text.read()
	if err == nil {
		if !c.text.valid && (c.header == nil || c.edition.Has(edition.EqualValues)) {
			c.foreign.decode(fields, c.text.first)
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
		return nil, c.errorf(0, "%w", err)
	}
	return nil, fmt.Errorf("%s, after line %d: %w", c.name, before, err)
}

// Errorf implements tabular.RecordReader.
func (c *csvReader) errorf(column int, format string, args ...any) error {
	return &recordError{fmt.Errorf("%s:%d: %w", c.name, c.text.lineOf(column), fmt.Errorf(format, args...)), c.predicts(column)}
}

// ParseNumber parses a finite float32. If the field is empty or is the literal NaN, it returns NaN along with the
// error.
func parseNumber(field string) (float32, error) {
	field = strings.TrimSpace(field)
	if field == "" {
		return missingNumber, errMissing
	}
	if v, ok := smallNumber(field); ok {
		return v, nil
	}
	v, err := strconv.ParseFloat(field, 32)
	if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
		return float32(v), wrongNumber(field, err)
	}
	return float32(v), nil
}

// NumberError returns the ValueError for a field that is not a finite float32. err is the error from strconv, if any.
func wrongNumber(field string, err error) error {
	wrong := &valueError{text: excerpt(field) + " is not a number"}
	switch {
	case errors.Is(err, strconv.ErrRange):
		wrong.text = excerpt(field) + " is out of range for float32"
	case err == nil:
		wrong.text = excerpt(field) + " is not a finite number"
	default:
		wrong.advice = model.NumberAdvice(field)
	}
	return wrong
}

// ParseSmallInt is the fast path for the most common numbers: up to seven digits, which a float32 represents exactly.
func smallNumber(field string) (v float32, ok bool) {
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
