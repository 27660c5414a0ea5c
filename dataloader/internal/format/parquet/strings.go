package parquet

import (
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// stringRows buffers a block of rows for ReadStrings. The words of each column index its strings.
type stringRows struct {
	rows, next int
	fields     []string
	json       []string      // by column
	nested     []int         // columns whose field is their JSON form
	vectors    map[int][]int // columns of a vector's elements, by the vector's column
}

// selectStrings creates the readers for the columns that ReadStrings and JSON return.
func (r *Reader) selectStrings() error {
	t := &stringRows{fields: make([]string, len(r.Header)), json: make([]string, len(r.Header))}
	for index, part := range r.Elements {
		if t.vectors == nil {
			t.vectors = make(map[int][]int)
		}
		t.vectors[part.Column] = tabular.SetElementColumn(t.vectors[part.Column], part.Index, index)
	}
	for index, column := range r.columns {
		repeated, _, err := listShape(column)
		isNested := err != nil
		if isNested {
			r.NoteShape(index, tabular.Nested)
		} else if repeated != nil {
			r.NoteShape(index, tabular.List)
		}
		asString := slices.Contains(r.Projection, index) || t.vectors[index] != nil || (r.Projection == nil && !isNested)
		asJSON := slices.Contains(r.JSONProjection, index)
		if asString && isNested && r.NestedAsJSON {
			asString, asJSON = false, true
			t.nested = append(t.nested, index)
		}
		if asString {
			r.Features = append(r.Features, index)
		}
		if asJSON {
			a, err := r.newAssembler(index)
			if err != nil {
				return err
			}
			r.assemblers = append(r.assemblers, a)
		}
	}
	for i, constant := range r.Constants {
		index := len(r.columns) + i
		t.json[index] = tabular.ConstantJSON(constant)
		if r.Projection == nil || slices.Contains(r.Projection, index) {
			r.Features = append(r.Features, index)
		}
	}
	r.stringRows = t
	return nil
}

// ReadStrings implements tabular.Reader. Lists are joined as in a CSV file. Nested columns are empty unless the projection
// includes them.
func (r *Reader) ReadStrings() ([]string, error) {
	if r.stringRows == nil {
		if err := r.selectStrings(); err != nil {
			return nil, err
		}
	}
	t := r.stringRows
	if t.next == t.rows {
		if err := r.fillStringRows(t); err != nil {
			return nil, err
		}
	}
	for _, c := range r.featureColumns {
		t.fields[c.index] = c.strings[c.words[t.next]]
	}
	t.next++
	for _, a := range r.assemblers {
		text, err := a.next(r.groupRemaining == 0 && t.next == t.rows)
		if err != nil {
			return nil, r.errorAt(a.index, r.lastRow(), err)
		}
		t.json[a.index] = text
	}
	for _, column := range t.nested {
		t.fields[column] = t.json[column]
	}
	for vector, indexes := range t.vectors {
		if err := tabular.SplitVector(t.fields, t.fields[vector], indexes); err != nil {
			return nil, r.WrapError(vector, err)
		}
	}
	return t.fields, nil
}

// JSON implements tabular.JSONReader.
func (r *Reader) JSON(column int) string { return r.stringRows.json[column] }

// StoresStrings reports whether the file stores a column that ReadStrings returns as strings, and not as numbers or
// times.
func (r *Reader) StoresStrings(column int) bool {
	if c := r.constantAt(column); c != nil { // A date in a partition column may still be read as a date.
		return c.Storage == tabular.StoreText && !c.Quantity && tabular.IsJSONNumber(c.Value)
	}
	for _, c := range r.featureColumns {
		if c.index == column && c.leaf != nil {
			_, isDecimal := c.logical.(*format.DecimalType)
			kind := c.leaf.Type().Kind()
			return (kind == parquet.ByteArray || kind == parquet.FixedLenByteArray) && !isDecimal && !c.isFloat16()
		}
	}
	return false
}

// HasEmptyStrings reports whether ReadStrings has decoded an empty string in a column, which it returns like a null.
func (r *Reader) HasEmptyStrings(column int) bool {
	return slices.ContainsFunc(r.featureColumns, func(c *columnReader) bool { return c.index == column && c.hasEmptyString })
}

// WrapError implements tabular.Reader.
func (r *Reader) WrapError(column int, err error) error {
	return &tabular.RecordError{Err: r.errorAt(column, r.lastRow(), err)}
}

// lastRow returns the index of the row that ReadStrings returned last. r.row is the end of the buffered block.
func (r *Reader) lastRow() int64 { return r.row - int64(r.stringRows.rows-r.stringRows.next) - 1 }

func (r *Reader) fillStringRows(t *stringRows) error {
	for r.groupRemaining == 0 {
		if err := r.nextGroup(); err != nil {
			return err
		}
	}
	t.rows, t.next = int(min(r.groupRemaining, tabular.BlockRows)), 0
	for _, c := range r.featureColumns {
		if err := c.readWords(t.rows); err != nil {
			return r.errorAt(c.index, r.row+int64(c.done), err)
		}
		if len(c.invalid) > 0 { // Only an oversized list has no string form.
			return r.errorAt(c.index, r.row+int64(c.invalid[0].row), c.invalid[0].err)
		}
	}
	r.groupRemaining -= int64(t.rows)
	r.row += int64(t.rows)
	return nil
}

// decodeAsStrings makes c convert values to indexes into c.strings.
func (c *columnReader) decodeAsStrings() {
	c.isFeature = false
	c.convert = func(v *parquet.Value, words []uint64) error {
		words[0] = uint64(len(c.strings))
		if c.layout != nil && c.layout.IsExact(c.index) {
			text := c.exactText(v)
			c.strings, c.hasEmptyString = append(c.strings, text), c.hasEmptyString || (text == "" && v.Kind() == parquet.ByteArray && !v.IsNull())
			return nil
		}
		c.strings = append(c.strings, c.text(v))
		return nil
	}
}
