package dataloader

import (
	"slices"

	"github.com/parquet-go/parquet-go"
)

// stringRows buffers a block of rows for ReadStrings. The words of each column index its strings.
type stringRows struct {
	rows, next int
	fields     []string
	vectors    map[int][]int // columns of a vector's elements, by the vector's column
}

// ReadStrings implements tabular.Reader. Lists are joined as in a CSV file. Nested columns are empty, or an error if
// the projection includes them.
func (r *parquetReader) ReadStrings() ([]string, error) {
	t := r.stringRows
	if t == nil {
		t = &stringRows{fields: make([]string, len(r.header))}
		r.stringRows = t
		for place, part := range r.elements {
			if t.vectors == nil {
				t.vectors = make(map[int][]int)
			}
			t.vectors[part.column] = setElementColumn(t.vectors[part.column], part.index, place)
		}
		for place, column := range r.file.Root().Columns() {
			repeated, _, err := listShape(column)
			switch {
			case err != nil:
				r.noteShape(place, Nested)
			case repeated != nil:
				r.noteShape(place, List)
			}
			if slices.Contains(r.projection, place) || t.vectors[place] != nil || r.projection == nil && err == nil {
				r.features = append(r.features, place)
			}
		}
		for i := range r.constants {
			if place := len(r.file.Root().Columns()) + i; r.projection == nil || slices.Contains(r.projection, place) {
				r.features = append(r.features, place)
			}
		}
	}
	if t.next == t.rows {
		if err := r.fillStringRows(t); err != nil {
			return nil, err
		}
	}
	for _, c := range r.numbers {
		t.fields[c.index] = c.texts[c.words[t.next]]
	}
	t.next++
	for vector, places := range t.vectors {
		if err := splitVector(t.fields, t.fields[vector], places); err != nil {
			return nil, r.WrapError(vector, err)
		}
	}
	return t.fields, nil
}

// WrapError implements tabular.Reader.
func (r *parquetReader) WrapError(column int, err error) error {
	row := r.row - int64(r.stringRows.rows-r.stringRows.next) - 1 // r.row is the end of the buffered block.
	return &recordError{r.errorAt(column, row, err), false}
}

func (r *parquetReader) fillStringRows(t *stringRows) error {
	for r.left == 0 {
		if err := r.nextGroup(); err != nil {
			return err
		}
	}
	t.rows, t.next = int(min(r.left, blockRows)), 0
	for _, c := range r.numbers {
		if err := c.readWords(t.rows); err != nil {
			return r.errorAt(c.index, r.row+int64(c.done), err)
		}
		if len(c.invalid) > 0 { // Only an oversized list has no string form.
			return r.errorAt(c.index, r.row+int64(c.invalid[0].row), c.invalid[0].err)
		}
	}
	r.left -= int64(t.rows)
	r.row += int64(t.rows)
	return nil
}

// decodeAsStrings makes c convert values to indexes into c.texts.
func (c *columnReader) decodeAsStrings() {
	c.isFeature = false
	c.convert = func(v *parquet.Value, words []uint64) error {
		words[0] = uint64(len(c.texts))
		if c.layout != nil && c.layout.exact {
			c.texts = append(c.texts, c.exactText(v))
			return nil
		}
		c.texts = append(c.texts, c.text(v))
		return nil
	}
}
