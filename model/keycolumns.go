package model

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// ColumnValues holds a column of many records, for Keys without lists. Each distinct field is parsed once.
type ColumnValues struct {
	// Distinct has the results of Keys.Values for the distinct fields, one after the other.
	Distinct []uint64
	// Indexes has, for each record, the index of its field among the distinct ones.
	Indexes []uint16
}

// AppendValues appends the Values that column i has for each of the fields. It does not retain them.
func (k *Keys) AppendValues(dst []uint64, i int, fields []string) ([]uint64, error) {
	b := &k.columns[i]
	for _, field := range fields {
		if value, isPlain := k.plainValue(b, field); isPlain {
			dst = append(dst, value)
			continue
		}
		if err := k.Set(i, field); err != nil {
			return nil, err
		}
		dst, b.isSet = append(dst, b.values...), false
	}
	return dst, nil
}

// AppendColumn appends the keys of one category to dst. columns has an entry for each column of k. If the category reads one
// column, the keys are those of its distinct fields, and indexes has the position of each record's key among them. Otherwise
// there is a key for each record, and indexes is nil.
func (k *Keys) AppendColumn(dst []uint64, category int, columns []ColumnValues) (keys []uint64, indexes []uint16) {
	c := &k.categories[category]
	first := c.columns[0]
	if len(c.columns) > 1 {
		for record := range columns[first].Indexes {
			k.restoreRecord(columns, c.columns, record)
			dst = append(dst, c.key())
		}
		return dst, nil
	}
	if len(k.columns[first].values) == 1 && len(c.terms) == 1 { // This is c.key without Restore.
		for _, value := range columns[first].Distinct {
			dst = append(dst, random.Murmur(c.salt^value))
		}
		return dst, columns[first].Indexes
	}
	for values := range slices.Chunk(columns[first].Distinct, len(k.columns[first].values)) {
		k.Restore(first, values)
		dst = append(dst, c.key())
	}
	return dst, columns[first].Indexes
}

// AppendColumnTimes is AppendTimes for each record of the columns.
func (k *Keys) AppendColumnTimes(dst []float64, columns []ColumnValues) []float64 {
	if len(k.timeColumns) == 0 {
		return dst
	}
	for record := range columns[0].Indexes {
		k.restoreRecord(columns, k.timeColumns, record)
		dst = k.AppendTimes(dst)
	}
	return dst
}

// restoreRecord sets the selected columns to their values in a record.
func (k *Keys) restoreRecord(columns []ColumnValues, selected []int, record int) {
	for _, i := range selected {
		width := len(k.columns[i].values)
		k.Restore(i, columns[i].Distinct[width*int(columns[i].Indexes[record]):][:width])
	}
}
