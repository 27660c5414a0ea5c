package retrieval

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// blockRecords is the number of records whose vectors are computed together.
const blockRecords = 256

// Items is a catalog encoded as the input of the item tower.
type Items struct {
	catalog *model.Catalog
	tower   *model.Tower
	keys    []uint64    // distinct and ascending
	all     model.Batch // its categories are indices into keys
}

// Encode returns the items of a catalog as the input of a model's item tower.
func Encode(c *model.Catalog, m *model.Model) (*Items, error) {
	it := &Items{catalog: c, tower: &m.Towers().Item, all: model.Batch{Rows: len(c.Names)}}
	schema := it.tower.Schema
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		return nil, err
	}
	reader, err := bind(schema, categories)
	if err != nil {
		return nil, err
	}
	var keys []uint64
	var counts []uint32
	columns := model.Columns(categories)
	fields := make([]string, len(columns))
	for i, name := range c.Names {
		fields[0] = name
		for j, column := range columns[1:] {
			fields[1+j] = c.Columns[column][i]
		}
		var invalid int
		if keys, invalid, err = reader.Read(keys, fields); err != nil {
			return nil, fmt.Errorf("catalog: item %q: column %s: %w", name, columns[invalid], err)
		}
		if reader.HasLists() {
			counts, it.all.ListWeights = reader.AppendCounts(counts), reader.AppendWeights(it.all.ListWeights)
		}
	}
	if counts != nil {
		it.all.Bags = make([]uint32, len(counts)+1)
		for i, count := range counts {
			it.all.Bags[i+1] = it.all.Bags[i] + count
		}
	}
	it.keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	it.all.Categories = positionsIn(it.keys, keys)
	it.all.Features = make([]float32, len(c.Names)*len(schema.Features))
	schema.Normalize(it.all.Features, c.Numbers)
	return it, nil
}

// Keys returns the ascending keys of the embedding rows that the items use.
func (it *Items) Keys() []uint64 { return it.keys }

// positionsIn returns the position of each key in sorted, which must contain all of the keys.
func positionsIn(sorted, keys []uint64) []uint32 {
	positions := make([]uint32, len(keys))
	for i, key := range keys {
		position, _ := slices.BinarySearch(sorted, key)
		positions[i] = uint32(position)
	}
	return positions
}

// Weights are the values from which a tower computes vectors.
type Weights struct {
	// Parameters is the flat vector of the whole model.
	Parameters []float32
	// Rows and Selection hold the embedding rows for the keys of the input, as in model.Batch.
	Rows      []float32
	Selection *sparse.Selection
	// Network is nil for built-in layers.
	Network model.Network
}

// Weights returns the weights of the item tower without a network, given the parameters of the whole model and its tables.
func (it *Items) Weights(parameters []float32, read sparse.ReadFunc) (Weights, error) {
	selection, size := it.tower.Select(len(it.keys), slices.Values([]model.Batch{it.all}))
	w := Weights{Parameters: parameters, Rows: make([]float32, size), Selection: selection}
	return w, selection.Read(w.Rows, it.keys, read, func(int) {})
}

// Vectors returns the vectors of all items.
func (it *Items) Vectors(ctx context.Context, w Weights) ([]float32, error) {
	d, ws := it.tower.NumOutputs(), model.NewWorkspace()
	ws.Use(w.Network)
	vectors := make([]float32, it.all.Rows*d)
	var block model.Batch
	for first := 0; first < it.all.Rows; first += blockRecords {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		reset(&block)
		for i := first; i < min(first+blockRecords, it.all.Rows); i++ {
			appendRecord(&block, &it.all, i, len(it.tower.Schema.Categories), -1)
		}
		block.Table, block.Selection = w.Rows, w.Selection
		if err := it.tower.Predict(ws, it.tower.Part(w.Parameters), block, vectors[first*d:][:block.Rows*d]); err != nil {
			return nil, err
		}
	}
	return vectors, nil
}

// reset empties a batch and keeps its buffers.
func reset(b *model.Batch) {
	*b = model.Batch{Features: b.Features[:0], Categories: b.Categories[:0], Bags: b.Bags[:0], ListWeights: b.ListWeights[:0]}
}

// appendRecord appends the inputs of one record of src to dst, omitting the category at index skip. categories is the
// number of categories per record in src.
func appendRecord(dst, src *model.Batch, record, categories, skip int) {
	width := len(src.Features) / src.Rows
	dst.Rows++
	dst.Features = append(dst.Features, src.Features[record*width:][:width]...)
	if src.Bags != nil && len(dst.Bags) == 0 {
		dst.Bags = append(dst.Bags, 0)
	}
	for category := range categories {
		if category == skip {
			continue
		}
		first, end := span(src, record*categories+category)
		dst.Categories = append(dst.Categories, src.Categories[first:end]...)
		if src.ListWeights != nil {
			dst.ListWeights = append(dst.ListWeights, src.ListWeights[first:end]...)
		}
		if src.Bags != nil {
			dst.Bags = append(dst.Bags, uint32(len(dst.Categories)))
		}
	}
}

// span returns the range of b.Categories that holds the i-th category, counted across all records.
func span(b *model.Batch, i int) (first, end int) {
	if b.Bags == nil {
		return i, i + 1
	}
	return int(b.Bags[i] - b.Bags[0]), int(b.Bags[i+1] - b.Bags[0])
}

// interactions interprets the records of a table as choices of items by users.
type interactions struct {
	table   *dataloader.Table
	towers  *model.Towers
	catalog *model.Catalog
}

// appendQuery appends the query of a record to dst.
func (in interactions) appendQuery(dst, b *model.Batch, record int) {
	appendRecord(dst, b, record, in.table.NumCategories(), in.towers.ItemCategory)
}

// itemKey returns the key of a record's item.
func (in interactions) itemKey(b *model.Batch, record int) uint64 {
	first, _ := span(b, record*in.table.NumCategories()+in.towers.ItemCategory)
	return in.table.Keys()[b.Categories[first]]
}

// each calls visit for all records in order.
func (in interactions) each(visit func(b *model.Batch, record int)) {
	for first := 0; first < in.table.Records(); first += blockRecords {
		b := in.table.Block(first, min(first+blockRecords, in.table.Records()))
		for record := range b.Rows {
			visit(&b, record)
		}
	}
}
