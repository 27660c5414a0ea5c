package model

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// AppendRows is Append for a block of records without lists. values[i] holds the results of Values for column i, record
// after record. It hashes one term at a time across all records, which avoids the dependency chain within each key.
func (k *Keys) AppendRows(dst []uint64, rows int, values [][]uint64) []uint64 {
	width := len(k.categories)
	dst = slices.Grow(dst, rows*width)
	keys := dst[len(dst) : len(dst)+rows*width]
	for i, c := range k.categories {
		for n, term := range c.terms {
			column, from := k.find(term)
			terms, step := values[column], len(k.columns[column].values)
			if n == 0 {
				for pos := i; pos < len(keys); pos += width {
					keys[pos] = random.Murmur(c.salt ^ terms[from])
					from += step
				}
				continue
			}
			for pos := i; pos < len(keys); pos += width {
				keys[pos] = random.Murmur(keys[pos] ^ terms[from])
				from += step
			}
		}
	}
	return dst[:len(dst)+len(keys)]
}

// find returns the column that holds a term's value, and the value's index in that column.
func (k *Keys) find(term *uint64) (column, value int) {
	for column := range k.columns {
		for value := range k.columns[column].values {
			if &k.columns[column].values[value] == term {
				return column, value
			}
		}
	}
	panic("model: a category refers to a value that is not in any column")
}
