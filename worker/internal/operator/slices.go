package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
)

// maxSliceValues is the number of most frequent values of a category that are scored separately.
const maxSliceValues = 20

// dataSlice is the set of records in which a category has one value.
type dataSlice struct {
	value   string // the lexically first of its spellings
	records []int  // ascending

	category   model.Category
	evaluation *model.Evaluation
	// next indexes the first record that the pass has not reached. pending has those before it that fill no batch yet.
	next    int
	pending outputBatch
}

// findSlices makes the next pass of s score each value of the given categories too.
func (s *Scorer) findSlices(ctx context.Context, step Step, data dataloader.Dataset, categories []model.Category) error {
	if !step.workers.isFirst() {
		return nil
	}
	for _, category := range categories {
		parts, err := sliceBy(ctx, s.open, data, category)
		if err != nil {
			return DataError(fmt.Errorf("slices: %w", err))
		}
		for _, p := range parts {
			p.category, p.evaluation = category, s.Model.NewEvaluation()
			s.slices = append(s.slices, &p)
		}
	}
	return nil
}

// add takes the slice's records from a batch that starts at the given record. They are evaluated in batches of the given size.
func (p *dataSlice) add(b *outputBatch, first, size int) {
	for ; p.next < len(p.records) && p.records[p.next] < first+b.Rows; p.next++ {
		p.pending.appendRecord(b, p.records[p.next]-first)
		if p.pending.Rows == size || p.next == len(p.records)-1 {
			p.pending.addTo(p.evaluation)
			p.pending = outputBatch{}
		}
	}
}

// scoreSlices returns the metrics of each slice, after the pass.
func (s *Scorer) scoreSlices() (scores []map[string]any) {
	for _, p := range s.slices {
		metrics := metricsOf(p.evaluation, len(p.records))
		if s.ownClasses != nil || (s.Predictor != nil && s.Predictor.Info().Decision != nil) {
			delete(metrics, model.Accuracy) // Only the collected classes follow the threshold.
		}
		if s.collected != nil {
			selected := s.collected.Select(p.records)
			s.correctCalibration(metrics, selected)
			mergeMetrics(metrics, selected.Metrics())
		}
		metrics["slice"], metrics["value"] = p.category.String(), p.value
		scores = append(scores, metrics)
	}
	return scores
}

// sliceBy groups the records of a dataset by the values of a category. It returns at most maxSliceValues slices,
// largest first.
func sliceBy(ctx context.Context, open dataloader.Opener, data dataloader.Dataset, category model.Category) ([]dataSlice, error) {
	data.Schema.Raw = slices.Clone(data.Schema.Raw)
	for i, c := range data.Schema.Raw {
		if c.Kind == model.KindJSON { // A category reads a list as one joined string, even if the model does not.
			data.Schema.Raw[i].Kind = model.KindRawText
		}
	}
	var parts []dataSlice
	indices := make(map[string]int)
	record := 0
	var names []model.ValueName
	err := dataloader.ReadTexts(ctx, open, data, model.Columns([]model.Category{category}), func(fields []string) (err error) {
		if names, err = category.AppendNames(names[:0], fields); err != nil {
			return err
		}
		slices.SortFunc(names, func(a, b model.ValueName) int { return cmp.Compare(a.Value, b.Value) })
		for i, name := range names {
			index, known := indices[name.Value]
			if !known {
				index = len(parts)
				indices[strings.Clone(name.Value)] = index
				parts = append(parts, dataSlice{value: strings.Clone(name.Text)})
			}
			p := &parts[index]
			if name.Text < p.value {
				p.value = strings.Clone(name.Text)
			}
			if i == 0 || names[i-1].Value != name.Value {
				p.records = append(p.records, record)
			}
		}
		record++
		return nil
	})
	slices.SortFunc(parts, func(a, b dataSlice) int {
		return cmp.Or(cmp.Compare(len(b.records), len(a.records)), cmp.Compare(a.value, b.value))
	})
	return parts[:min(len(parts), maxSliceValues)], err
}
