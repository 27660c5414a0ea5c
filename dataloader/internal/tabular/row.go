package tabular

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition/encoding"
)

// RowReader is the RecordReader for row-oriented formats with typed values. A format implements only a FixedSource or a
// NamedSource; RowReader converts its values to features, categories, labels and strings.
type RowReader struct {
	Layout
	source  RowSource
	strings []string

	fixedSource FixedSource // source, if all records have the same columns
	scratch     Value       // storage for the last result of Value

	namedSource   NamedSource // source, if records name their columns
	Values        []Value     // values of the current record, one per column
	filledColumns []int       // columns that the current record has named
	everFilled    []bool      // by column: whether any record has named it

	// HasJSON is set by a source that calls FillJSON.
	HasJSON bool
	json    []string // by column; valid where the current record has a value

	vectors map[string][]int // column of each element, by vector name

	// The field names that match no column and, if Requested is set, the columns that such a name matches except in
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
	Numbers(dst []float32, columns []int) (invalid int, err error)
}

// NamedSource is a RowSource whose records name their columns.
type NamedSource interface {
	RowSource
	// Decode passes the values of the current record to the reader with Find and Fill. An error affects only this
	// record, and must not include its position.
	Decode(*RowReader) error
}

// NewFixedReader returns a reader for a source with the given columns. name is used in messages.
func NewFixedReader(name string, columns []string, source FixedSource) (*RowReader, error) {
	l, err := NewLayout(name, columns)
	return &RowReader{Layout: l, source: source, fixedSource: source}, err
}

// NewNamedReader returns a reader for a source whose records name their columns. name is used in messages.
func NewNamedReader(name string, source NamedSource) *RowReader {
	l, _ := NewLayout(name, nil) // An empty header is always valid.
	l.OpenEnded = true
	return &RowReader{Layout: l, source: source, namedSource: source}
}

// Columns implements RecordReader.
func (r *RowReader) Columns() *Layout { return &r.Layout }

// Errorf implements RecordReader.
func (r *RowReader) Errorf(column int, format string, args ...any) error {
	return &RecordError{fmt.Errorf("%s: %w", r.source.Position(), fmt.Errorf(format, args...)), r.LabelAdvice(column)}
}

// Position identifies the current record in messages, such as "a.jsonl:12".
func (r *RowReader) Position() string { return r.source.Position() }

// advance moves to the next record, and decodes it if the source is a NamedSource.
func (r *RowReader) advance() error {
	if err := r.source.Next(); err != nil || r.namedSource == nil {
		return err
	}
	for _, index := range r.filledColumns {
		r.Values[index] = Value{}
	}
	r.filledColumns = r.filledColumns[:0]
	if missing := len(r.Header) - len(r.Values); missing > 0 { // The caller has added columns.
		r.Values = append(r.Values, make([]Value, missing)...)
	}
	if missing := len(r.Header) - len(r.everFilled); missing > 0 {
		r.everFilled = append(r.everFilled, make([]bool, missing)...)
	}
	if err := r.namedSource.Decode(r); err != nil {
		return r.Errorf(0, "%w", err)
	}
	return r.fillConstants()
}

// ReadRecord implements RecordReader.
func (r *RowReader) ReadRecord(dst []float32) (label string, err error) {
	if err := r.advance(); err != nil {
		return "", r.checkFieldCase(err, r.boundColumns())
	}
	for invalid, err := r.readNumbers(dst, 0); err != nil; invalid, err = r.readNumbers(dst, invalid+1) {
		column := r.Features[invalid]
		if v := r.Value(column); v.Kind == String || v.Kind == Decimal {
			dst[invalid], err = r.Number(v.Str)
		}
		if err != nil && !r.IsAllowedMissing(invalid, dst[invalid]) {
			return "", r.Errorf(column, "column %s: %w", r.Header[column], err)
		}
	}
	if invalid := r.MaskSentinels(dst); invalid >= 0 {
		column := r.Features[invalid]
		return "", r.Errorf(column, "column %s: %w", r.Header[column], ErrMissing)
	}
	for i := range r.Categories.NumColumns() {
		column := r.Categories.Place(i)
		v := r.Value(column)
		text, err := v.flatText()
		if err == nil && r.Nominal[i] {
			err = v.checkName(r.Edition, text)
		}
		if err == nil {
			err = r.SetCategoryCached(i, text)
		}
		if err != nil {
			return "", r.Errorf(column, "column %s: %w", r.Header[column], err)
		}
	}
	r.Keys = r.Categories.Append(r.Keys[:0])
	if r.Label < 0 {
		return "", nil
	}
	text, err := r.Value(r.Label).flatText()
	if err == nil {
		label, err = r.Class(text)
	}
	if err != nil {
		return "", r.Errorf(r.Label, "column %s: %w", r.Header[r.Label], err)
	}
	return label, nil
}

// readNumbers stores the features from index first on in dst. It stops at the first invalid value and returns its
// index.
func (r *RowReader) readNumbers(dst []float32, first int) (invalid int, err error) {
	if r.fixedSource != nil {
		invalid, err = r.fixedSource.Numbers(dst[first:], r.Features[first:])
		return first + invalid, err
	}
	for i := first; i < len(r.Features); i++ {
		if dst[i], err = r.Value(r.Features[i]).Number(); err != nil {
			return i, err
		}
	}
	return 0, nil
}

// ReadStrings implements RecordReader.
func (r *RowReader) ReadStrings() ([]string, error) {
	r.Collect = r.OpenEnded && r.Projection == nil
	if err := r.advance(); err != nil {
		return nil, r.checkFieldCase(err, slices.Concat(r.Projection, r.JSONProjection))
	}
	if len(r.caseMismatches) > 0 {
		for column, requested := range r.Header {
			if name, ok := r.caseMismatches[column]; ok && r.Values[column].Kind == Absent {
				return nil, r.Errorf(column, "the record has no column %q, and names are case-sensitive; rename %q to %[1]q", requested, name)
			}
		}
	}
	r.strings = r.strings[:0]
	for column := range r.Header {
		f := r.Value(column)
		if f.Kind >= List {
			r.NoteShape(column, f.Kind)
			if f.Kind == Nested && !r.NestedAsJSON && slices.Contains(r.Projection, column) {
				return nil, r.Errorf(column, "column %s: %w", r.Header[column], errNested)
			}
		}
		if r.IsExact(column) {
			r.strings = append(r.strings, f.exactText())
			if f.Kind == String {
				r.noteString(column)
			}
			continue
		}
		r.strings = append(r.strings, f.Text())
	}
	return r.strings, nil
}

// Value returns the current record's value in a column. It is valid until the next call.
func (r *RowReader) Value(column int) *Value {
	switch {
	case r.fixedSource != nil:
		r.scratch = r.fixedSource.Value(column)
	case r.Values[column].Kind == Absent && r.Sparse:
		r.scratch = Value{Kind: Integer}
	default:
		return &r.Values[column]
	}
	return &r.scratch
}

// Index returns the index of a column that is already in the header, or -1.
func (r *RowReader) Index(column string) int {
	if index, found := r.lookup(column); found {
		return index
	}
	return -1
}

// Find returns the index of a column that a record names, or -1 if the caller did not request it. If Collect is set, it
// adds new columns to the header.
func (r *RowReader) Find(column string) (index int, err error) {
	index, found := r.lookup(column)
	switch {
	case found:
		return index, nil
	case !r.Collect:
		r.noteUnknownField(column)
		return -1, nil
	case len(r.Header) == MaxColumns:
		return -1, fmt.Errorf("too many columns: %s would be column %d, but the limit is %d", Excerpt(column), MaxColumns+1, MaxColumns)
	}
	column, index = strings.Clone(column), len(r.Header)
	r.Header = append(r.Header, column)
	r.Values = append(r.Values, Value{})
	r.everFilled = append(r.everFilled, false)
	return index, nil
}

// noteUnknownField checks whether an unknown field matches a requested column except in case. Records may omit columns,
// so such a mismatch would otherwise be read silently as missing values.
func (r *RowReader) noteUnknownField(name string) {
	if (r.Rules.Requested == nil && !r.checksFieldCase()) || r.unknownFields[name] || len(r.unknownFields) == MaxColumns {
		return
	}
	if r.unknownFields == nil {
		r.unknownFields = make(map[string]bool)
		r.caseMismatches = make(map[int]string)
	}
	name = strings.Clone(name)
	r.unknownFields[name] = true
	if r.Rules.Requested == nil {
		return
	}
	for column, requested := range r.Header {
		if strings.EqualFold(name, requested) {
			r.caseMismatches[column] = name
		}
	}
}

// UnknownFields returns the sorted names of the fields so far that match no requested column.
func (r *RowReader) UnknownFields() []string { return slices.Sorted(maps.Keys(r.unknownFields)) }

// Fill sets the current record's value in a column that Find returned. It ignores the column -1.
func (r *RowReader) Fill(index int, v Value) error {
	if index < 0 {
		return nil
	}
	if r.Values[index].Kind != Absent {
		return fmt.Errorf("duplicate column %s", r.Header[index])
	}
	if r.Collect && v.Kind == List {
		r.noteList(index, v.Str)
	}
	v.exact = r.Edition.Has(encoding.EqualValues)
	r.Values[index] = v
	r.everFilled[index] = true
	r.filledColumns = append(r.filledColumns, index)
	return nil
}

// FillJSON sets the JSON form of the value that Fill sets. It is only needed if there is a JSONProjection.
func (r *RowReader) FillJSON(index int, text string) {
	for len(r.json) <= index {
		r.json = append(r.json, "")
	}
	r.json[index] = text
}

// JSON implements JSONReader, if HasJSON is set.
func (r *RowReader) JSON(column int) string {
	if kind := r.Values[column].Kind; kind == Absent || kind == Null {
		return ""
	}
	return r.json[column]
}

// fillConstants adds the constants that the current record does not name.
func (r *RowReader) fillConstants() error {
	for _, c := range r.Constants {
		index, err := r.Find(c.Name)
		if err != nil {
			return err
		}
		if index < 0 || r.Values[index].Kind != Absent {
			continue
		}
		if r.JSONProjection != nil {
			r.FillJSON(index, ConstantJSON(c))
		}
		value := Value{Kind: String, Str: c.Value}
		if c.Value == "" {
			value.Kind = Null
		} else if c.Storage != StoreText && IsJSONNumber(c.Value) {
			value.Kind = Decimal
		}
		if err := r.Fill(index, value); err != nil {
			return err
		}
	}
	return nil
}

// FillVector sets the requested element columns of a vector in the current record.
func (r *RowReader) FillVector(vector, joined string) error {
	indexes, found := r.vectors[vector]
	if !found {
		for i, column := range r.Header {
			if index, ok := elementIndex(vector, column); ok {
				indexes = SetElementColumn(indexes, index, i)
			}
		}
		if r.vectors == nil {
			r.vectors = make(map[string][]int)
		}
		r.vectors[strings.Clone(vector)] = indexes
	}
	if len(indexes) == 0 || joined == "" {
		return nil
	}
	if length := strings.Count(joined, ListSeparator) + 1; length != len(indexes) {
		return LengthError(length, len(indexes))
	}
	for _, index := range indexes {
		value := Value{Kind: Decimal}
		if value.Str, joined, _ = strings.Cut(joined, ListSeparator); value.Str == "" {
			value.Kind = Null
		}
		if r.JSONProjection != nil && index >= 0 {
			r.FillJSON(index, value.Str)
		}
		if err := r.Fill(index, value); err != nil {
			return err
		}
	}
	return nil
}

// PlainText returns the canonical form of a column of the last record that ReadStrings returned, or text if that record
// predates the column.
func (r *RowReader) PlainText(column int, text string) string {
	if column < len(r.strings) {
		return r.Value(column).Text()
	}
	return text
}
