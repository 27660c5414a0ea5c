package model

import (
	"context"
	"slices"

	"github.com/weir-ml/weir/model/sparse"
)

// broadcast looks up the rows of records with Records.Shared. The categories that read only shared columns are read
// and pooled once, for the first record, and all records then refer to those rows.
type broadcast struct {
	isShared []bool // by category
	columns  []int  // the columns of the Keys that are not shared
	varying  Keys   // has only the categories that are not shared
	first    Batch  // the first record; its Table begins the table of each block
	// firstKeys has the keys of the first record. They begin the keys of each block if the model has several tables.
	firstKeys []uint64
	// counts and unknown describe the first record before pooling; see Predict. unknown has an entry per category.
	counts  []uint32
	unknown [][]int
	// Of the varying categories in a block:
	varyingCounts []uint32
	weights       []float32
	missing       []int
}

// begin prepares the lookups of r. It reports false if no category is shared.
func (b *broadcast) begin(ctx context.Context, p *Predictor, c *scratch, r Records) (bool, error) {
	if len(r.Shared) == 0 || r.Count < 2 || c.keys == nil || len(p.elapsed) > 0 {
		return false, nil
	}
	categories := b.varying.categories[:0]
	b.varying = *c.keys
	b.isShared = b.isShared[:0]
	b.columns = b.columns[:0]
	b.varying.categories = categories
	for i, category := range p.Categories {
		varies := slices.ContainsFunc(category.Terms, func(t Term) bool { return !slices.Contains(r.Shared, slices.Index(p.Columns, t.Column)) })
		b.isShared = append(b.isShared, !varies)
		if varies {
			b.varying.categories = append(b.varying.categories, c.keys.categories[i])
		}
	}
	if !slices.Contains(b.isShared, true) {
		return false, nil
	}
	for i := range c.keys.NumColumns() {
		if !slices.Contains(r.Shared, c.keys.Place(i)) {
			b.columns = append(b.columns, i)
		}
	}
	if _, err := p.lookupRows(ctx, c, r, 0, 1); err != nil {
		return false, err
	}
	b.counts, b.unknown = append(b.counts[:0], c.counts...), sparse.Resize(b.unknown, len(c.counts))
	start, unknown := 0, c.unknown
	for i, count := range b.counts {
		for b.unknown[i] = b.unknown[i][:0]; len(unknown) > 0 && unknown[0] < start+int(count); unknown = unknown[1:] {
			b.unknown[i] = append(b.unknown[i], unknown[0]-start)
		}
		start += int(count)
	}
	b.firstKeys = append(b.firstKeys[:0], c.rowKeys...)
	first := c.batch
	first.Rows = 1
	if p.Model.embeddings == nil { // A program receives the rows of a list, not their pooled row.
		first = p.Model.gather(c.workspace, first)
	}
	b.first = Batch{Table: append(b.first.Table[:0], first.Table...), Bags: slices.Clone(first.Bags), ListWeights: slices.Clone(first.ListWeights)}
	return true, nil
}

// lookupRows is like Predictor.lookupRows.
func (b *broadcast) lookupRows(ctx context.Context, p *Predictor, c *scratch, r Records, first, end int) (int, error) {
	dimension := p.Model.dimension()
	numShared := len(b.first.Table) / dimension
	hasSeveralTables := len(p.Model.tables) > 1
	if hasSeveralTables {
		numShared = len(b.firstKeys)
	}
	c.rowKeys = c.rowKeys[:0]
	b.varyingCounts = b.varyingCounts[:0]
	b.weights = b.weights[:0]
	b.missing = b.missing[:0]
	for i := first; i < end; i++ {
		for _, column := range b.columns {
			if err := c.keys.Set(column, r.Columns[c.keys.Place(column)][i]); err != nil {
				return i, &RecordError{Record: i, Column: p.Columns[c.keys.Place(column)], Err: err}
			}
		}
		if column, err := c.keys.Check(); err != nil {
			return i, &RecordError{Record: i, Column: p.Columns[column], Err: err}
		}
		c.rowKeys, b.varyingCounts, b.weights = b.varying.Append(c.rowKeys), b.varying.AppendCounts(b.varyingCounts), b.varying.AppendWeights(b.weights)
		if len(c.rowKeys)+(i+1-first)*numShared >= maxNamedRows {
			end = i + 1
		}
	}
	if hasSeveralTables {
		return end, b.readTables(ctx, p, c, end-first)
	}
	c.batch.Table = sparse.Resize(c.batch.Table, (numShared+len(c.rowKeys))*dimension)
	rows := c.batch.Table[copy(c.batch.Table, b.first.Table):]
	if err := p.Bundle.Table().ReadRows(ctx, rows, c.rowKeys, func(i int) { b.missing = append(b.missing, i) }); err != nil {
		return first, err
	}
	b.assemble(c, end-first, numShared)
	return end, nil
}

// readTables completes a block for a model with several tables. Which rows it needs is known only once it is assembled.
func (b *broadcast) readTables(ctx context.Context, p *Predictor, c *scratch, records int) error {
	numShared := len(b.firstKeys)
	c.rowKeys = slices.Insert(c.rowKeys, 0, b.firstKeys...)
	b.assemble(c, records, numShared)
	err := p.readRows(ctx, c, records, func(i int) {
		if i >= numShared {
			b.missing = append(b.missing, i-numShared)
		}
	})
	if len(b.missing) > 0 {
		b.assemble(c, records, numShared) // It now reports the unknown values too.
	}
	return err
}

// assemble interleaves the shared and the varying categories of a block, in c.batch and in c's report of unknown values.
func (b *broadcast) assemble(c *scratch, records, numShared int) {
	indices := c.batch.Categories[:0]
	weights := c.batch.ListWeights[:0]
	bags := append(c.batch.Bags[:0], 0)
	c.counts, c.unknown = c.counts[:0], c.unknown[:0]
	hasWeights := c.keys.HasWeights()
	counts, missing, key, values := b.varyingCounts, b.missing, 0, 0
	for range records {
		for i, isShared := range b.isShared {
			count := b.counts[i]
			switch {
			case !isShared:
				count, counts = counts[0], counts[1:]
				for j := range int(count) {
					if len(missing) > 0 && missing[0] == key {
						c.unknown, missing = append(c.unknown, values+j), missing[1:]
					}
					if hasWeights {
						weights = append(weights, b.weights[key])
					}
					indices, key = append(indices, uint32(numShared+key)), key+1
				}
			case b.first.Bags == nil: // Pooling a single row of weight 1 leaves it unchanged.
				indices = append(indices, uint32(i))
				if hasWeights {
					weights = append(weights, 1)
				}
			default:
				for index := b.first.Bags[i]; index < b.first.Bags[i+1]; index++ {
					indices = append(indices, index)
					if hasWeights {
						weights = append(weights, b.first.ListWeights[index])
					}
				}
			}
			for j := 0; isShared && j < len(b.unknown[i]); j++ {
				c.unknown = append(c.unknown, values+b.unknown[i][j])
			}
			c.counts = append(c.counts, count)
			bags = append(bags, uint32(len(indices)))
			values = values + int(count)
		}
	}
	if b.first.Bags == nil && !b.varying.HasLists() {
		bags = nil
	}
	c.batch.Categories = indices
	c.batch.ListWeights = weights
	c.batch.Bags = bags
}
