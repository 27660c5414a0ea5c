package dataloader

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// RowReader is the RecordReader for row-oriented formats with typed values. A format implements only a FixedSource or a
// NamedSource; RowReader converts its values to features, categories, labels and strings.
type rowReader struct {
	layout
	source rowSource
	texted []string

	fixed fixedSource // source, if all records have the same columns
	value field       // storage for the last result of Value

	named  namedSource // source, if records name their columns
	fields []field     // values of the current record, one per column
	filled []int       // columns that the current record has named

	vectors map[string][]int // column of each element, by vector name

	// If Requested is set: the field names that match no column, and the columns that such a name matches except in
	// case.
	strangers map[string]bool
	respelled map[int]string
}

// RowSource iterates over the records of one file.
type rowSource interface {
	// Next advances to the next record. It returns io.EOF after the last one. Any other error is fatal and names the
	// file.
	next() error
	// Position identifies the current record in messages, such as "a.jsonl:12".
	place() string
}

// FixedSource is a RowSource whose records all have the same columns, so that only the requested ones need decoding.
type fixedSource interface {
	rowSource
	field(column int) field
	// Numbers stores the values of the given columns in dst. It stops at the first invalid value and returns its index
	// in columns.
	numbers(dst []float32, columns []int) (wrong int, err error)
}

// NamedSource is a RowSource whose records name their columns.
type namedSource interface {
	rowSource
	// Decode passes the values of the current record to the reader with Find and Fill. An error affects only this
	// record, and must not include its position.
	decode(*rowReader) error
}

// NewFixedReader returns a reader for a source with the given columns. name is used in messages.
func newFixedReader(name string, columns []string, source fixedSource) (*rowReader, error) {
	l, err := newLayout(name, columns)
	return &rowReader{layout: l, source: source, fixed: source}, err
}

// NewNamedReader returns a reader for a source whose records name their columns. name is used in messages.
func newNamedReader(name string, source namedSource) *rowReader {
	l, _ := newLayout(name, nil) // An empty header is always valid.
	l.open = true
	return &rowReader{layout: l, source: source, named: source}
}

// Columns implements RecordReader.
func (r *rowReader) columns() *layout { return &r.layout }

// Errorf implements RecordReader.
func (r *rowReader) errorf(column int, format string, args ...any) error {
	return &recordError{fmt.Errorf("%s: %w", r.source.place(), fmt.Errorf(format, args...)), r.predicts(column)}
}

// advance moves to the next record, and decodes it if the source is a NamedSource.
func (r *rowReader) read() error {
	if err := r.source.next(); err != nil || r.named == nil {
		return err
	}
	for _, place := range r.filled {
		r.fields[place] = field{}
	}
	r.filled = r.filled[:0]
	if missing := len(r.header) - len(r.fields); missing > 0 { // The caller has added columns.
		r.fields = append(r.fields, make([]field, missing)...)
	}
	if err := r.named.decode(r); err != nil {
		return r.errorf(0, "%w", err)
	}
	return r.fillConstants()
}

// ReadRecord implements RecordReader.
func (r *rowReader) next(dst []float32) (label string, err error) {
	if err := r.read(); err != nil {
		return "", err
	}
	for wrong, err := r.numbers(dst, 0); err != nil; wrong, err = r.numbers(dst, wrong+1) {
		column := r.features[wrong]
		if f := r.field(column); f.kind == word || f.kind == decimal {
			dst[wrong], err = r.number(f.string)
		}
		if err != nil && !r.isMissing(wrong, dst[wrong]) {
			return "", r.errorf(column, "column %s: %w", r.header[column], err)
		}
	}
	if wrong := r.missNumbers(dst); wrong >= 0 {
		column := r.features[wrong]
		return "", r.errorf(column, "column %s: %w", r.header[column], errMissing)
	}
	for i := range r.categories.NumColumns() {
		column := r.categories.Place(i)
		f := r.field(column)
		text, err := f.single()
		if err == nil && r.naming[i] {
			err = f.checkName(r.edition, text)
		}
		if err == nil {
			err = r.setField(i, text)
		}
		if err != nil {
			return "", r.errorf(column, "column %s: %w", r.header[column], err)
		}
	}
	r.keys = r.categories.Append(r.keys[:0])
	if r.label < 0 {
		return "", nil
	}
	text, err := r.field(r.label).single()
	if err == nil {
		label, err = r.class(text)
	}
	if err != nil {
		return "", r.errorf(r.label, "column %s: %w", r.header[r.label], err)
	}
	return label, nil
}

// numbers stores the features from index first on in dst. It stops at the first invalid value and returns its index.
func (r *rowReader) numbers(dst []float32, first int) (wrong int, err error) {
	if r.fixed != nil {
		wrong, err = r.fixed.numbers(dst[first:], r.features[first:])
		return first + wrong, err
	}
	for i := first; i < len(r.features); i++ {
		if dst[i], err = r.field(r.features[i]).number(); err != nil {
			return i, err
		}
	}
	return 0, nil
}

// ReadStrings implements RecordReader.
func (r *rowReader) texts() ([]string, error) {
	r.collect = r.open && r.wanted == nil
	if err := r.read(); err != nil {
		return nil, err
	}
	if len(r.respelled) > 0 {
		for column, asked := range r.header {
			if name, is := r.respelled[column]; is && r.fields[column].kind == absent {
				return nil, r.errorf(column, "unknown column %q (did you mean %q?)", asked, name)
			}
		}
	}
	r.texted = r.texted[:0]
	for column := range r.header {
		f := r.field(column)
		if f.kind >= list {
			r.noteShape(column, f.kind)
		}
		if r.exact {
			r.texted = append(r.texted, f.exactText())
			if f.kind == word {
				r.noteWord(column)
			}
			continue
		}
		r.texted = append(r.texted, f.text())
	}
	return r.texted, nil
}

// Value returns the current record's value in a column. It is valid until the next call.
func (r *rowReader) field(column int) *field {
	switch {
	case r.fixed != nil:
		r.value = r.fixed.field(column)
	case r.fields[column].kind == absent && r.sparse:
		r.value = field{kind: integer}
	default:
		return &r.fields[column]
	}
	return &r.value
}

// Index returns the index of a column that is already in the header, or -1.
func (r *rowReader) asked(column string) int {
	if place, known := r.placeOf(column); known {
		return place
	}
	return -1
}

// Find returns the index of a column that a record names, or -1 if the caller did not request it. If Collect is set, it
// adds new columns to the header.
func (r *rowReader) find(column string) (place int, err error) {
	place, known := r.placeOf(column)
	switch {
	case known:
		return place, nil
	case !r.collect:
		r.meet(column)
		return -1, nil
	case len(r.header) == maxColumns:
		return -1, fmt.Errorf("too many columns: %s would be column %d, but the limit is %d", excerpt(column), maxColumns+1, maxColumns)
	}
	column, place = strings.Clone(column), len(r.header)
	r.header, r.fields = append(r.header, column), append(r.fields, field{})
	return place, nil
}

// noteUnknownField checks whether an unknown field matches a requested column except in case. Records may omit columns,
// so such a mismatch would otherwise be read silently as missing values.
func (r *rowReader) meet(name string) {
	if r.rules.asked == nil || r.strangers[name] || len(r.strangers) == maxColumns {
		return
	}
	if r.strangers == nil {
		r.strangers, r.respelled = make(map[string]bool), make(map[int]string)
	}
	name = strings.Clone(name)
	r.strangers[name] = true
	for column, asked := range r.header {
		if strings.EqualFold(name, asked) {
			r.respelled[column] = name
		}
	}
}

// Fill sets the current record's value in a column that Find returned. It ignores the column -1.
func (r *rowReader) fill(place int, f field) error {
	if place < 0 {
		return nil
	}
	if r.fields[place].kind != absent {
		return fmt.Errorf("duplicate column %s", r.header[place])
	}
	if r.collect && f.kind == list {
		r.noteList(place, f.string)
	}
	f.exact = r.edition.Has(edition.EqualValues)
	r.fields[place] = f
	r.filled = append(r.filled, place)
	return nil
}

// Value is a typed value of a record. Equal values yield the same number, category and class in every format.
type field struct {
	kind    kind
	string  string // for String, Decimal and List
	exact   bool   // A Decimal keeps all its digits; see edition.EqualValues.
	integer int64  // for Integer and Boolean
	float   float64
}

// Kind is the type of a Value.
type kind uint8

// The kinds of values.
const (
	absent  kind = iota // The record does not name the column.
	missing             // an explicit missing value
	word
	decimal // a number in its original notation
	integer
	boolean
	float32Number
	float64Number
	// The remaining kinds are not scalars.
	list   // strings joined by ListSeparator
	nested // a struct, or a list of lists
)

// ListValue returns a list in the form that it has in a CSV file, for categories such as each(genres).
func listField(texts []string) field {
	return field{kind: list, string: strings.Join(texts, listSeparator)}
}

// ListSeparator is the separator that each(column) expects between the elements of a list.
const listSeparator = "|"

// Number returns the value as a finite float32. Its errors are like those of ParseNumber.
func (f *field) number() (float32, error) {
	switch f.kind {
	case integer, boolean:
		return float32(f.integer), nil
	case float32Number, float64Number:
		return finite(f.float)
	case word, decimal:
		return parseNumber(f.string)
	case list:
		return 0, errList
	case nested:
		return 0, errNested
	}
	return missingNumber, errMissing
}

// Errors for values that are not scalars.
var (
	errList   = errors.New("expected a number, got a list; add the column to 'ignore', or add each(COLUMN) to 'categories'")
	errNested = errors.New("the value is a struct, not a scalar; add the column to 'ignore'")
)

// flatText is like Text, but returns an error for a nested value.
func (f *field) single() (string, error) {
	if f.kind == nested {
		return "", errNested
	}
	return f.text(), nil
}

// checkName rejects numbers that are not valid categorical values. text is the result of Text.
func (f *field) checkName(e edition.Edition, text string) error {
	switch f.kind {
	case decimal:
		return model.CheckDecimalName(e, text)
	case float32Number:
		return model.CheckFloatName(e, f.float, 32)
	case float64Number:
		return model.CheckFloatName(e, f.float, 64)
	}
	return nil
}

// Text returns the value as a string, with numbers in their shortest form. It is empty for missing and nested values.
func (f *field) text() string {
	switch f.kind {
	case word, list:
		return strings.TrimSpace(f.string)
	case decimal:
		return model.DecimalText(f.string, f.exact)
	case integer:
		return strconv.FormatInt(f.integer, 10)
	case boolean:
		return strconv.FormatBool(f.integer != 0)
	case float32Number:
		return string(model.AppendFloat(nil, f.float, 32))
	case float64Number:
		return string(model.AppendFloat(nil, f.float, 64))
	}
	return ""
}
