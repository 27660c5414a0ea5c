package worker

import (
	"context"
	"math"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// The split standardizes a numeric label over all training records. One extreme label then squeezes the other labels
// together, which ruins every training step, even if no step uses that record. A job that skips such a record from its
// first step therefore standardizes the label again without the record.

const (
	// A label is extreme if it accounts for this share of the variance, and is this many standard deviations from the mean.
	extremeShare, extremeDeviations = 0.1, 5
	// The extreme labels distort the scale if together they account for this share, which doubles the standard deviation.
	distortingShare = 0.75
)

// canRescaleLabel reports whether a job has one numeric label that is standardized over its own training set.
func canRescaleLabel(config *workflow.TrainConfig) bool {
	schema := config.Data.Schema
	if schema.Target == nil || schema.Tasks != nil || !schema.Edition.Has(encoding.RescaledLabels) {
		return false
	}
	isStandardized := schema.Target.Scale != 1 || schema.Target.Offset != 0
	isWarm := len(config.From) > 0 && string(config.From) != "null"
	return isStandardized && !isWarm
}

// distortsLabelScale reports whether the label's scale would change if the job skipped the record at index from its first
// step.
func (o *objective) distortsLabelScale(index int) bool {
	if !o.canRescaleLabel || o.table == nil || o.shareIfExtreme(index) == 0 {
		return false
	}
	total := 0.0
	for other := range o.table.Records() {
		total += o.shareIfExtreme(other)
	}
	return total >= distortingShare
}

// shareIfExtreme returns a record's share of the label's variance, or 0 if its label is not extreme.
func (o *objective) shareIfExtreme(index int) float64 {
	deviations := math.Abs(labelOf(o.table, index))
	share := deviations * deviations / float64(o.table.Records())
	if deviations < extremeDeviations || share < extremeShare {
		return 0
	}
	return share
}

func labelOf(table *dataloader.Table, index int) float64 {
	return float64(table.Block(index, index+1).Targets[0])
}

// unusedRecords returns the indexes of the records that the job skips from its first step.
func (o *objective) unusedRecords() map[int]bool {
	unused := make(map[int]bool)
	if skips := o.plan.Skips; skips != nil {
		for _, index := range skips.Omitted {
			unused[index] = true
		}
		for _, r := range skips.Records {
			if r.After == 0 {
				unused[r.Record-1] = true
			}
		}
	}
	return unused
}

// mustRescaleLabel reports whether a record that no step uses distorts the label's scale.
func (o *objective) mustRescaleLabel() bool {
	for index := range o.unusedRecords() {
		if o.distortsLabelScale(index) {
			return true
		}
	}
	return false
}

// standardizeLabel returns the scaling that gives the label mean 0 and variance 1 over all records except those in
// unused.
func standardizeLabel(ctx context.Context, step Step, data dataloader.Dataset, unused map[int]bool) (*model.Feature, error) {
	name := data.Schema.Target.Name
	data.Schema.Target = &model.Feature{Name: name, Scale: 1} // The distorted values have lost their precision.
	table, release, err := operator.OpenTable(ctx, step, data)
	if err != nil {
		return nil, err
	}
	defer release()
	var count, mean, squares float64
	for index := range table.Records() { // Welford's algorithm
		if unused[index] {
			continue
		}
		label := labelOf(table, index)
		delta := label - mean
		count++
		mean += delta / count
		squares += float64(delta * (label - mean))
	}
	target := &model.Feature{Name: name, Offset: float32(mean), Scale: 1}
	if squares > 0 {
		target.Scale = float32(math.Sqrt(count / squares))
	}
	return target, nil
}
