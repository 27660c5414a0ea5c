package dataloader

import (
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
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
}

// sampleBaseline adds a block of training records.
func (s *splitter) sampleBaseline(b *tabular.Block) {
	if b.Rows == 0 {
		return
	}
	sample := &s.baselineSample
	if sample.categories == nil {
		sample.categories, sample.starts = sampledCategories(s.categories), make([]int, len(s.categories))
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
		for i, category := range sample.categories {
			if numCounts > 0 {
				keys[i] = b.Keys[sample.starts[category]]
			} else {
				keys[i] = b.Keys[row*len(s.categories)+category]
			}
		}
	}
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
