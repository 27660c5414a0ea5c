package tabular

import (
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// MaxBatchRecords is the most records that a ColumnBatch holds, so that an index of a record has 16 bits.
const MaxBatchRecords = 1 << 16

// ColumnBatch decodes the categories of many records one column at a time. It finds the distinct fields of a column by their
// bytes, and then parses, hashes and inspects each of them once, in the order of their first records. Keys, traits and spellings
// are thus those of decoding record by record, but an error does not identify its record.
type ColumnBatch struct {
	layout   *Layout
	fields   []fieldList // by categorical column
	columns  []model.ColumnValues
	distinct distinctFields
}

// DeferCategories makes a CSV reader add the categorical fields of its records to the result, instead of decoding them. Its
// blocks then have neither keys nor times. The categories must be bound, and must have no lists.
func (l *Layout) DeferCategories() *ColumnBatch {
	n := l.Categories.NumColumns()
	l.Deferred = &ColumnBatch{layout: l, fields: make([]fieldList, n), columns: make([]model.ColumnValues, n)}
	for i := range n {
		l.Deferred.fields[i].place = l.Categories.Place(i)
	}
	return l.Deferred
}

// Add adds a record. It retains the strings, but not the slice.
func (b *ColumnBatch) Add(record []string) { addFields(b.fields, record) }

// Decode decodes the records that were added since its last call, and then retains none of their text. After an error, the
// batch must not be used.
func (b *ColumnBatch) Decode() (err error) {
	for i := range b.fields {
		fields, c := &b.fields[i], &b.columns[i]
		c.Indexes = sparse.Resize(c.Indexes, len(fields.words))
		if c.Distinct, err = b.layout.appendValues(c.Distinct[:0], i, b.distinct.find(fields, c.Indexes)); err != nil {
			return err
		}
		fields.reset()
	}
	return nil
}

// appendValues is SetCategoryCached for several fields, and appends the values of each. It does not retain the fields.
func (l *Layout) appendValues(dst []uint64, i int, fields []string) ([]uint64, error) {
	cache := l.caches[i]
	if cache == nil {
		for _, field := range fields {
			l.addTraits(i, field)
		}
		return l.Categories.AppendValues(dst, i, fields)
	}
	for n, field := range fields {
		key, text := keyOf(field)
		values, isFound := cache.Find(key, text)
		if !isFound {
			l.addTraits(i, field)
			if _, err := l.Categories.AppendValues(values[:0], i, fields[n:n+1]); err != nil {
				return nil, err
			}
			cache.Store(key, text)
		}
		dst = append(dst, values...)
	}
	return dst, nil
}

// AppendKeys appends the keys of a category in the decoded records; see model.Keys.AppendColumn. The indexes are valid until the
// next call of Decode.
func (b *ColumnBatch) AppendKeys(dst []uint64, category int) (keys []uint64, indexes []uint16) {
	return b.layout.Categories.AppendColumn(dst, category, b.columns)
}

// AppendTimes appends the Block.Times of the decoded records.
func (b *ColumnBatch) AppendTimes(dst []float64) []float64 {
	return b.layout.Categories.AppendColumnTimes(dst, b.columns)
}
