package dataloader

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/block"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
)

// baselineSample samples the training records for the baseline against which serving measures drift.
type baselineSample struct {
	sampler drift.Sampler
	// categories holds the indexes of the sampled categories: for each column, the first category that reads only that
	// column and has one value per record. It is nil before the first block.
	categories []int
	starts     []int // offset of each category's keys for the current record, if there are lists
	// outlined holds the sampled records that were read from outlines, by the address of their first key. Most are replaced before
	// fetchKeys reads their keys.
	outlined map[*uint64]outlinedRecord
}

type outlinedRecord struct {
	index int      // across all files
	keys  []uint64 // belongs to the sampler
}

// sampleBaseline adds a block of training records, given their indexes across all files.
func (s *splitter) sampleBaseline(b *tabular.Block, indexes []int) {
	if b.Rows == 0 {
		return
	}
	sample := &s.baselineSample
	if sample.categories == nil {
		sample.categories, sample.starts = sampledCategories(s.categories), make([]int, len(s.categories))
	}
	if sample.outlined == nil {
		sample.outlined = make(map[*uint64]outlinedRecord)
	}
	width := len(b.Features) / b.Rows
	numSampled := min(len(s.features), drift.MaxNumbers)
	numCounts, next := len(b.Counts)/b.Rows, 0
	for row := range b.Rows {
		for i, count := range b.Counts[row*numCounts : (row+1)*numCounts] {
			sample.starts[i] = next
			next += int(count)
		}
		record := b.Features[row*width : (row+1)*width]
		label := record[len(s.features):] // empty unless the label is a number
		numbers, keys, ok := sample.sampler.Next(numSampled+len(label), len(sample.categories))
		if !ok {
			continue
		}
		copy(numbers, record[:numSampled])
		copy(numbers[numSampled:], label)
		if len(keys) == 0 {
			continue
		}
		if b.IsOutline {
			sample.outlined[&keys[0]] = outlinedRecord{indexes[row], keys}
			continue
		}
		delete(sample.outlined, &keys[0])
		for i, category := range sample.categories {
			if numCounts > 0 {
				keys[i] = b.Keys[sample.starts[category]]
			} else {
				keys[i] = b.Keys[row*len(s.categories)+category]
			}
		}
	}
}

// fetchKeys completes the outlined records from their blocks.
func (s *baselineSample) fetchKeys(ctx context.Context, open Opener, files []File) error {
	records := slices.SortedFunc(maps.Values(s.outlined), func(a, b outlinedRecord) int { return cmp.Compare(a.index, b.index) })
	s.outlined = nil
	var blocks []sampledBlock
	first := 0
	for _, f := range files {
		for len(records) > 0 && records[0].index < first+f.Records {
			decoded := f.cached.decodings[0]
			index, err := decoded.open(ctx, open, true)
			if err != nil {
				return err
			}
			b := sampledBlock{file: decoded, index: index, number: (records[0].index - first) / decoded.BlockRecords}
			b.first = first + b.number*decoded.BlockRecords
			end := min(b.first+decoded.BlockRecords, first+f.Records)
			count, _ := slices.BinarySearchFunc(records, end, func(r outlinedRecord, end int) int { return cmp.Compare(r.index, end) })
			b.records, records = records[:count], records[count:]
			blocks = append(blocks, b)
		}
		first += f.Records
	}
	size := func(i int) int64 { return int64(blocks[i].index.BlockBytes) }
	return readahead.Each(ctx, len(blocks), size, func(ctx context.Context, i int) error { return blocks[i].fetchKeys(ctx, open, s.categories) })
}

// sampledBlock is a block with outlined records.
type sampledBlock struct {
	file    *decodedFile
	index   *fileIndex
	number  int
	first   int // index of its first record across all files
	records []outlinedRecord
}

func (b sampledBlock) fetchKeys(ctx context.Context, open Opener, categories []int) error {
	fetched, err := b.file.block(ctx, open, b.index, b.number)
	if err != nil {
		return err
	}
	projection := &block.Projection{Categories: categories}
	var record tabular.Block
	for _, r := range b.records {
		record.Reset()
		if err := fetched.Append(&record, r.index-b.first, projection, nil); err != nil {
			return err
		}
		copy(r.keys, record.Keys)
	}
	return nil
}

func sampledCategories(categories []model.Category) []int {
	sampled := []int{}
	for i, c := range categories {
		sameColumn := func(other int) bool { return categories[other].Terms[0].Column == c.Terms[0].Column }
		if len(c.Terms) == 1 && !c.IsList() && len(sampled) < drift.MaxCategories && !slices.ContainsFunc(sampled, sameColumn) {
			sampled = append(sampled, i)
		}
	}
	return sampled
}

// baseline returns the distributions of the training data, or nil in editions without them.
func (s *splitter) baseline(schema *model.Schema) *drift.Baseline {
	sample := &s.baselineSample
	if sample.categories == nil {
		return nil
	}
	baseline := new(drift.Baseline)
	sampled := min(len(s.features), drift.MaxNumbers)
	for i, name := range s.features[:sampled] {
		baseline.Columns = append(baseline.Columns, sample.sampler.Number(name, i))
	}
	for i, index := range sample.categories {
		category := s.categories[index]
		term := category.Terms[0]
		// Recent requests all have the same hour or month, so the frequencies of a time category would always show
		// drift.
		countKeys := !term.TakesTimes()
		baseline.Columns = append(baseline.Columns, sample.sampler.Category(term.Column, category.String(), i, missingKeys(schema, category), countKeys))
	}
	if s.Predict == "number" {
		baseline.Label = sample.sampler.Moments(sampled)
	}
	return baseline
}

// missingKeys returns the keys that missing values of a single-column category had during the split. Placeholders such
// as "?" had separate keys, because the column was not yet known to be numeric.
func missingKeys(schema *model.Schema, category model.Category) (missing []uint64) {
	markers, values := schema.Markers(), []string{""}
	if slices.Contains(schema.Quantities, category.Terms[0].Column) {
		values = append(values, markers.InNumbers()...)
	}
	keys, _ := model.BindCategories([]model.Category{category}, func(string) (int, error) { return 0, nil }) // Only the lookup can fail.
	keys.UseMarkers(markers, nil)
	for _, text := range values {
		missing, _, _ = keys.Read(missing, []string{text}) // An invalid value has no key.
	}
	return missing
}
