package dataloader

import (
	"context"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// Table holds the normalized records of a Dataset, indexed from 0, in memory or in a memory-mapped file. It is
// immutable and safe for concurrent use.
type Table struct {
	records  int
	width    int // features per record
	features []float32
	labels   []int32   // empty if the label is numeric
	targets  []float32 // empty if the label is a class
	weights  []float32 // nil without Schema.Weight
	groups   []uint64  // nil without Schema.Group

	numTargets int // per record, if the labels are numeric

	numCategories int      // per record
	categories    []uint32 // indexes into keys
	bagOffsets    []uint32 // offsets in categories for each category of each record, plus the end; nil if each has one key

	listWeights []float32 // parallel to categories, or nil; see model.Batch.ListWeights

	numRaw     int // raw values per record
	raw        []byte
	rawOffsets []uint64 // offsets in raw for each raw value of each record, plus the end

	prefetcher *prefetcher // nil unless ReadOnDemand enabled it
	keys       []uint64    // distinct keys of all categories, ascending
	// inlineKeys holds the key of each element of categories. It is set only for a file with very many keys. Inline keys
	// are read together with their records, whereas each random lookup in keys would need a disk read.
	inlineKeys []uint64
}

// Open reads the records of a dataset into memory. If a file has changed since Describe read it, the error names the
// file.
func Open(ctx context.Context, open Opener, d Dataset) (*Table, error) {
	b, err := newTableBuilder(d)
	if err != nil {
		return nil, err
	}
	b.reserve()
	if err := b.readFiles(ctx, open); err != nil {
		return nil, err
	}
	if err := b.readRaw(ctx, open, d.Records); err != nil {
		return nil, err
	}
	return &Table{
		listWeights: b.listWeights.values,
		numRaw:      len(d.Schema.Raw), raw: b.raw.values, rawOffsets: b.rawOffsets.values, weights: b.weights.values, groups: b.groups.values,
		records: b.records, width: len(d.Schema.Features), features: b.features.values,
		labels: b.labels.values, targets: b.targets.values, numTargets: d.Schema.NumTargets(),
		numCategories: len(d.Schema.Categories), categories: b.categories.values, bagOffsets: b.bagOffsets.values, keys: b.keys.values,
	}, nil
}

// Records returns the number of records.
func (t *Table) Records() int { return t.records }

// Keys returns the distinct keys of all categories in ascending order. The caller must not modify them.
func (t *Table) Keys() []uint64 { return t.keys }

// AppendInlineKeys appends the key of each category value of the given records to dst, if the table has so many keys
// that this is faster than indexing Keys. Otherwise it appends nothing.
func (t *Table) AppendInlineKeys(dst []uint64, records []int) []uint64 {
	if len(t.inlineKeys) == 0 {
		return dst
	}
	for _, r := range records {
		first, end := r*t.numCategories, (r+1)*t.numCategories
		if t.bagOffsets != nil {
			first, end = int(t.bagOffsets[first]), int(t.bagOffsets[end])
		}
		dst = append(dst, t.inlineKeys[first:end]...)
	}
	return dst
}

// NumCategories returns the number of categories per record.
func (t *Table) NumCategories() int { return t.numCategories }

// Batch copies the given records into b, reusing its slices if they are large enough. The batch's categories are
// indexes into Keys.
func (t *Table) Batch(records []int, b *model.Batch) {
	if t.prefetcher != nil {
		for _, r := range records {
			t.prefetcher.prefetch(t, r>>t.prefetcher.shift)
		}
	}
	b.Rows = len(records)
	b.Features = gather(b.Features, t.features, records, t.width)
	b.Raw = b.Raw[:0]
	if t.numRaw > 0 {
		for _, r := range records {
			b.Raw = t.appendRaw(b.Raw, r, r+1)
		}
	}
	if t.bagOffsets != nil {
		t.gatherLists(records, b)
	} else {
		b.Categories = gather(b.Categories, t.categories, records, t.numCategories)
	}
	if t.targets != nil {
		b.Labels, b.Targets = b.Labels[:0], gather(b.Targets, t.targets, records, t.numTargets)
	} else {
		b.Labels = gather(b.Labels, t.labels, records, 1)
		b.Targets = b.Targets[:0]
	}
	b.Weights, b.Groups = gatherRole(b.Weights, t.weights, records), gatherRole(b.Groups, t.groups, records)
}

// gatherRole is gather for an optional column. It returns nil if the table lacks the column.
func gatherRole[T number](dst, column []T, records []int) []T {
	if column == nil {
		return nil
	}
	return gather(dst, column, records, 1)
}

// gatherLists is gather for categories with a variable number of keys.
func (t *Table) gatherLists(records []int, b *model.Batch) {
	b.Categories, b.Bags = b.Categories[:0], append(b.Bags[:0], 0)
	b.ListWeights = b.ListWeights[:0]
	if t.listWeights == nil {
		b.ListWeights = nil
	}
	for _, r := range records {
		offsets := t.bagOffsets[r*t.numCategories : (r+1)*t.numCategories+1]
		shift := uint32(len(b.Categories)) - offsets[0]
		for _, end := range offsets[1:] {
			b.Bags = append(b.Bags, shift+end)
		}
		b.Categories = append(b.Categories, t.categories[offsets[0]:offsets[t.numCategories]]...)
		if t.listWeights != nil {
			b.ListWeights = append(b.ListWeights, t.listWeights[offsets[0]:offsets[t.numCategories]]...)
		}
	}
}

// gather overwrites dst with the given records of a column that has width values per record.
func gather[T number](dst, column []T, records []int, width int) []T {
	dst = sparse.Resize(dst, len(records)*width)
	if width == 0 {
		return dst
	}
	// In shuffled order, every record is a cache miss. Touching a block of records first lets the misses overlap.
	const block = 64
	for first := 0; first < len(records); first += block {
		batch := records[first:min(first+block, len(records))]
		if width > 1 {
			touch(column, batch, width)
		}
		for i, r := range batch {
			to := dst[(first+i)*width : (first+i+1)*width]
			from := column[r*width : (r+1)*width]
			if width > 16 {
				copy(to, from)
				continue
			}
			//lint:ignore S1001 calling copy costs more than copying a few values
			for j, v := range from {
				to[j] = v
			}
		}
	}
	return dst
}

// touch loads the first and the last value of each record. It returns their sum so that the compiler keeps the loads.
//
//go:noinline
func touch[T number](column []T, records []int, width int) (sum T) {
	for _, r := range records {
		sum += column[r*width] + column[(r+1)*width-1]
	}
	return sum
}

// View returns the given records without copying if they are consecutive. Otherwise it copies them into *memory, like
// Batch. The result is read-only.
func (t *Table) View(records []int, memory *model.Batch) model.Batch {
	for i, r := range records {
		if r != records[0]+i {
			t.Batch(records, memory)
			return *memory
		}
	}
	if len(records) == 0 {
		return model.Batch{}
	}
	return t.Block(records[0], records[0]+len(records))
}

// Block returns the records [first, end) without copying, so the result is read-only. Its categories are indexes into
// Keys.
func (t *Table) Block(first, end int) model.Batch {
	if t.prefetcher != nil {
		t.prefetcher.prefetchRange(t, first, end)
	}
	b := model.Batch{Rows: end - first, Features: t.features[first*t.width : end*t.width], Raw: t.appendRaw(nil, first, end)}
	from, to := first*t.numCategories, end*t.numCategories
	if t.bagOffsets != nil {
		b.Bags = t.bagOffsets[from : to+1]
		from, to = int(t.bagOffsets[from]), int(t.bagOffsets[to])
	}
	b.Categories = t.categories[from:to]
	if t.listWeights != nil {
		b.ListWeights = t.listWeights[from:to]
	}
	if t.targets != nil {
		b.Targets = t.targets[first*t.numTargets : end*t.numTargets]
	} else {
		b.Labels = t.labels[first:end]
	}
	if t.weights != nil {
		b.Weights = t.weights[first:end]
	}
	if t.groups != nil {
		b.Groups = t.groups[first:end]
	}
	return b
}
