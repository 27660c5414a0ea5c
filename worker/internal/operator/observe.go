package operator

import (
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
)

// reportSeed keys the samples and shuffles of a report. It is not the run's seed, so that a model and its data alone
// determine the report, and all models are measured on the same samples.
const reportSeed = 1

// collect returns the Records in which evaluateAll collects the predictions. If there are too many predictions, only a
// sample is kept.
func (s *Scorer) collect(data dataloader.Dataset) *evaluation.Records {
	r := &evaluation.Records{Task: evaluation.Multiclass, Classes: data.Schema.Classes}
	switch {
	case data.Schema.IsNumber():
		r.Task, r.Classes, r.Loss = evaluation.Regression, nil, s.Model.RegressionLoss()
	case s.Model.Loss().RanksOnly():
		r.Task = evaluation.Ranking
	case len(r.Classes) == 2:
		r.Task = evaluation.Binary
	}
	r.Grow(min(s.numRecords(), r.Capacity()))
	s.collected, s.storedPositive = r, data.Schema.Positive
	return r
}

// observe makes an evaluation of the whole table apply the model's decision threshold, and fill s.collected.
func (s *Scorer) observe(e *model.Evaluation, schema model.Schema) {
	info := s.Predictor.Info()
	if info.Decision == nil && s.ownClasses == nil && s.collected == nil {
		return
	}
	sampler := evaluation.Sampler{Seed: reportSeed, Total: s.numRecords()}
	if s.collected != nil {
		sampler.Wanted = s.collected.Capacity()
	}
	index, width := 0, info.Width()
	values := make([]float64, width)
	e.Observe(func(b model.Batch, predictions []float32, classes []int32) {
		for row := range b.Rows {
			if s.replayed != nil {
				values = s.replayed[index*width:][:width]
			} else {
				for i, x := range predictions[row*width:][:width] {
					values[i] = float64(x)
				}
			}
			if d := info.Decision; d != nil {
				classes[row] = int32(d.ClassAt(values[d.Class]))
			} else if s.ownClasses != nil {
				classes[row] = s.ownClasses[index]
			}
			if s.collected != nil && sampler.Take() {
				record := recordOf(&b, row, classes, schema.Target)
				record.Index, s.collected.HasGroups = index, b.Groups != nil
				s.addRecord(record, values)
			}
			index++
		}
	})
}

// recordOf returns the label and the roles of a record. target is nil for a classifier.
func recordOf(b *model.Batch, row int, classes []int32, target *model.Feature) evaluation.Record {
	record := evaluation.Record{Weight: 1}
	if target != nil {
		record.Target = float64(b.Targets[row]/target.Scale + target.Offset)
	} else {
		record.Label, record.Class = b.Labels[row], classes[row]
	}
	if b.Weights != nil {
		record.Weight = float64(b.Weights[row])
	}
	if b.Groups != nil {
		record.Group = b.Groups[row]
	}
	return record
}
