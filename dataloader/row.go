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
	source  RowSource
	strings []string

	fixed   FixedSource // source, if all records have the same columns
	scratch Value       // storage for the last result of Value

	named  NamedSource // source, if records name their columns
	values []Value     // values of the current record, one per column
	filled []int       // columns that the current record has named

	vectors map[string][]int // column of each element, by vector name

	// If Requested is set: the field names that match no column, and the columns that such a name matches except in
	// case.
	unknownFields  map[string]bool
	caseMismatches map[int]string
}

// RowSource iterates over the records of one file.
type RowSource interface {
	// Next advances to the next record. It returns io.EOF after the last one. Any other error is fatal and names the
	// file.
	Next() error
	// Position identifies the current record in messages, such as "a.jsonl:12".
	Position() string
}

// FixedSource is a RowSource whose records all have the same columns, so that only the requested ones need decoding.
type FixedSource interface {
	RowSource
	Value(column int) Value
	// Numbers stores the values of the given columns in dst. It stops at the first invalid value and returns its index
	// in columns.
	Numbers(dst []float32, columns []int) (wrong int, err error)
}

// NamedSource is a RowSource whose records name their columns.
type NamedSource interface {
	RowSource
	// Decode passes the values of the current record to the reader with Find and Fill. An error affects only this
	// record, and must not include its position.
	Decode(*rowReader) error
}

// NewFixedReader returns a reader for a source with the given columns. name is used in messages.
func newFixedReader(name string, columns []string, source FixedSource) (*rowReader, error) {
	l, err := newLayout(name, columns)
	return &rowReader{layout: l, source: source, fixed: source}, err
}

// NewNamedReader returns a reader for a source whose records name their columns. name is used in messages.
func newNamedReader(name string, source NamedSource) *rowReader {
	l, _ := newLayout(name, nil) // An empty header is always valid.
	l.openEnded = true
	return &rowReader{layout: l, source: source, named: source}
}

// Columns implements RecordReader.
func (r *rowReader) Columns() *layout { return &r.layout }

// Errorf implements RecordReader.
func (r *rowReader) Errorf(column int, format string, args ...any) error {
	return &recordError{fmt.Errorf("%s: %w", r.source.Position(), fmt.Errorf(format, args...)), r.isLabel(column)}
}

// advance moves to the next record, and decodes it if the source is a NamedSource.
func (r *rowReader) advance() error {
	if err := r.source.Next(); err != nil || r.named == nil {
		return err
	}
	for _, place := range r.filled {
		r.values[place] = Value{}
	}
	r.filled = r.filled[:0]
	if missing := len(r.header) - len(r.values); missing > 0 { // The caller has added columns.
		r.values = append(r.values, make([]Value, missing)...)
	}
	if err := r.named.Decode(r); err != nil {
		return r.Errorf(0, "%w", err)
	}
	return r.fillConstants()
}

// ReadRecord implements RecordReader.
func (r *rowReader) ReadRecord(dst []float32) (label string, err error) {
	if err := r.advance(); err != nil {
		return "", err
	}
	for wrong, err := r.numbers(dst, 0); err != nil; wrong, err = r.numbers(dst, wrong+1) {
		column := r.features[wrong]
		if f := r.Value(column); f.kind == String || f.kind == Decimal {
			dst[wrong], err = r.number(f.str)
		}
		if err != nil && !r.isAllowedMissing(wrong, dst[wrong]) {
			return "", r.Errorf(column, "column %s: %w", r.header[column], err)
		}
	}
	if wrong := r.maskSentinels(dst); wrong >= 0 {
		column := r.features[wrong]
		return "", r.Errorf(column, "column %s: %w", r.header[column], errMissing)
	}
	for i := range r.categories.NumColumns() {
		column := r.categories.Place(i)
		f := r.Value(column)
		text, err := f.flatText()
		if err == nil && r.nominal[i] {
			err = f.checkName(r.edition, text)
		}
		if err == nil {
			err = r.setCategoryCached(i, text)
		}
		if err != nil {
			return "", r.Errorf(column, "column %s: %w", r.header[column], err)
		}
	}
	r.keys = r.categories.Append(r.keys[:0])
	if r.label < 0 {
		return "", nil
	}
	text, err := r.Value(r.label).flatText()
	if err == nil {
		label, err = r.class(text)
	}
	if err != nil {
		return "", r.Errorf(r.label, "column %s: %w", r.header[r.label], err)
	}
	return label, nil
}

// numbers stores the features from index first on in dst. It stops at the first invalid value and returns its index.
func (r *rowReader) numbers(dst []float32, first int) (wrong int, err error) {
	if r.fixed != nil {
		wrong, err = r.fixed.Numbers(dst[first:], r.features[first:])
		return first + wrong, err
	}
	for i := first; i < len(r.features); i++ {
		if dst[i], err = r.Value(r.features[i]).number(); err != nil {
			return i, err
		}
	}
	return 0, nil
}

// ReadStrings implements RecordReader.
func (r *rowReader) ReadStrings() ([]string, error) {
	r.collect = r.openEnded && r.projection == nil
	if err := r.advance(); err != nil {
		return nil, err
	}
	if len(r.caseMismatches) > 0 {
		for column, asked := range r.header {
			if name, is := r.caseMismatches[column]; is && r.values[column].kind == Absent {
				return nil, r.Errorf(column, "unknown column %q (did you mean %q?)", asked, name)
			}
		}
	}
	r.strings = r.strings[:0]
	for column := range r.header {
		f := r.Value(column)
		if f.kind >= List {
			r.noteShape(column, f.kind)
		}
		if r.exact {
			r.strings = append(r.strings, f.exactText())
			if f.kind == String {
				r.noteString(column)
			}
			continue
		}
		r.strings = append(r.strings, f.text())
	}
	return r.strings, nil
}

// Value returns the current record's value in a column. It is valid until the next call.
func (r *rowReader) Value(column int) *Value {
	switch {
	case r.fixed != nil:
		r.scratch = r.fixed.Value(column)
	case r.values[column].kind == Absent && r.sparse:
		r.scratch = Value{kind: Integer}
	default:
		return &r.values[column]
	}
	return &r.scratch
}

// Index returns the index of a column that is already in the header, or -1.
func (r *rowReader) index(column string) int {
	if place, known := r.lookup(column); known {
		return place
	}
	return -1
}

// Find returns the index of a column that a record names, or -1 if the caller did not request it. If Collect is set, it
// adds new columns to the header.
func (r *rowReader) find(column string) (place int, err error) {
	place, known := r.lookup(column)
	switch {
	case known:
		return place, nil
	case !r.collect:
		r.noteUnknownField(column)
		return -1, nil
	case len(r.header) == maxColumns:
		return -1, fmt.Errorf("too many columns: %s would be column %d, but the limit is %d", excerpt(column), maxColumns+1, maxColumns)
	}
	column, place = strings.Clone(column), len(r.header)
	r.header, r.values = append(r.header, column), append(r.values, Value{})
	return place, nil
}

// noteUnknownField checks whether an unknown field matches a requested column except in case. Records may omit columns,
// so such a mismatch would otherwise be read silently as missing values.
func (r *rowReader) noteUnknownField(name string) {
	if r.rules.requested == nil || r.unknownFields[name] || len(r.unknownFields) == maxColumns {
		return
	}
	if r.unknownFields == nil {
		r.unknownFields, r.caseMismatches = make(map[string]bool), make(map[int]string)
	}
	name = strings.Clone(name)
	r.unknownFields[name] = true
	for column, asked := range r.header {
		if strings.EqualFold(name, asked) {
			r.caseMismatches[column] = name
		}
	}
}

// Fill sets the current record's value in a column that Find returned. It ignores the column -1.
func (r *rowReader) fill(place int, f Value) error {
	if place < 0 {
		return nil
	}
	if r.values[place].kind != Absent {
		return fmt.Errorf("duplicate column %s", r.header[place])
	}
	if r.collect && f.kind == List {
		r.noteList(place, f.str)
	}
	f.exact = r.edition.Has(edition.EqualValues)
	r.values[place] = f
	r.filled = append(r.filled, place)
	return nil
}

// Value is a typed value of a record. Equal values yield the same number, category and class in every format.
type Value struct {
	kind  Kind
	str   string // for String, Decimal and List
	exact bool   // A Decimal keeps all its digits; see edition.EqualValues.
	Int   int64  // for Integer and Boolean
	float float64
}

// Kind is the type of a Value.
type Kind uint8

// The kinds of values.
const (
	Absent Kind = iota // The record does not name the column.
	Null               // an explicit missing value
	String
	Decimal // a number in its original notation
	Integer
	Boolean
	Float32
	Float64
	// The remaining kinds are not scalars.
	List   // strings joined by ListSeparator
	Nested // a struct, or a list of lists
)

// ListValue returns a list in the form that it has in a CSV file, for categories such as each(genres).
func listValue(texts []string) Value {
	return Value{kind: List, str: strings.Join(texts, listSeparator)}
}

// ListSeparator is the separator that each(column) expects between the elements of a list.
const listSeparator = "|"

// Number returns the value as a finite float32. Its errors are like those of ParseNumber.
func (f *Value) number() (float32, error) {
	switch f.kind {
	case Integer, Boolean:
		return float32(f.Int), nil
	case Float32, Float64:
		return finite(f.float)
	case String, Decimal:
		return parseNumber(f.str)
	case List:
		return 0, errList
	case Nested:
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
func (f *Value) flatText() (string, error) {
	if f.kind == Nested {
		return "", errNested
	}
	return f.text(), nil
}

// checkName rejects numbers that are not valid categorical values. text is the result of Text.
func (f *Value) checkName(e edition.Edition, text string) error {
	switch f.kind {
	case Decimal:
		return model.CheckDecimalName(e, text)
	case Float32:
		return model.CheckFloatName(e, f.float, 32)
	case Float64:
		return model.CheckFloatName(e, f.float, 64)
	}
	return nil
}

// Text returns the value as a string, with numbers in their shortest form. It is empty for missing and nested values.
func (f *Value) text() string {
	switch f.kind {
	case String, List:
		return strings.TrimSpace(f.str)
	case Decimal:
		return model.DecimalText(f.str, f.exact)
	case Integer:
		return strconv.FormatInt(f.Int, 10)
	case Boolean:
		return strconv.FormatBool(f.Int != 0)
	case Float32:
		return string(model.AppendFloat(nil, f.float, 32))
	case Float64:
		return string(model.AppendFloat(nil, f.float, 64))
	}
	return ""
}
