package dataloader

import (
	"slices"

	"github.com/parquet-go/parquet-go"
)

// stringRows buffers a block of rows for ReadStrings. The words of each column index its strings.
type textRows struct {
	rows, next int
	fields     []string
	vectors    map[int][]int // columns of a vector's elements, by the vector's column
}

// ReadStrings implements tabular.Reader. Lists are joined as in a CSV file. Nested columns are empty, or an error if
// the projection includes them.
func (r *parquetReader) texts() ([]string, error) {
	t := r.texted
	if t == nil {
		t = &textRows{fields: make([]string, len(r.header))}
		r.texted = t
		for place, part := range r.parts {
			if t.vectors == nil {
				t.vectors = make(map[int][]int)
			}
			t.vectors[part.column] = putColumn(t.vectors[part.column], part.place, place)
		}
		for place, column := range r.file.Root().Columns() {
			repeated, _, err := listShape(column)
			switch {
			case err != nil:
				r.noteShape(place, nested)
			case repeated != nil:
				r.noteShape(place, list)
			}
			if slices.Contains(r.wanted, place) || t.vectors[place] != nil || r.wanted == nil && err == nil {
				r.features = append(r.features, place)
			}
		}
		for i := range r.constants {
			if place := len(r.file.Root().Columns()) + i; r.wanted == nil || slices.Contains(r.wanted, place) {
				r.features = append(r.features, place)
			}
		}
	}
	if t.next == t.rows {
		if err := r.readTexts(t); err != nil {
			return nil, err
		}
	}
	for _, c := range r.numbers {
		t.fields[c.place] = c.texts[c.words[t.next]]
	}
	t.next++
	for vector, places := range t.vectors {
		if err := spreadText(t.fields, t.fields[vector], places); err != nil {
			return nil, r.wrong(vector, err)
		}
	}
	return t.fields, nil
}

// WrapError implements tabular.Reader.
func (r *parquetReader) wrong(column int, err error) error {
	row := r.row - int64(r.texted.rows-r.texted.next) - 1 // r.row is the end of the buffered block.
	return &recordError{r.errorAt(column, row, err), false}
}

func (r *parquetReader) readTexts(t *textRows) error {
	for r.left == 0 {
		if err := r.nextGroup(); err != nil {
			return err
		}
	}
	t.rows, t.next = int(min(r.left, blockRows)), 0
	for _, c := range r.numbers {
		if err := c.readWords(t.rows); err != nil {
			return r.errorAt(c.place, r.row+int64(c.done), err)
		}
		if len(c.wrong) > 0 { // Only an oversized list has no string form.
			return r.errorAt(c.place, r.row+int64(c.wrong[0].row), c.wrong[0].err)
		}
	}
	r.left -= int64(t.rows)
	r.row += int64(t.rows)
	return nil
}

// decodeAsStrings makes c convert values to indexes into c.texts.
func (c *parquetColumn) toText() {
	c.isFeature = false
	c.translate = func(v *parquet.Value, words []uint64) error {
		words[0] = uint64(len(c.texts))
		if c.layout != nil && c.layout.exact {
			c.texts = append(c.texts, c.exactText(v))
			return nil
		}
		c.texts = append(c.texts, c.text(v))
		return nil
	}
}
