package operator

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/seen"
)

// overlap describes the records of a dataset that a model was trained on.
type overlap struct {
	seen.Overlap
	records int // of the dataset
	// isInseparable is set if the new records cannot be told apart from the overlapping ones.
	isInseparable bool
}

// findOverlap looks for a model's training records in a dataset. The error may be unknownRecords.
func findOverlap(ctx context.Context, step Step, t model.Trained, data dataloader.Dataset) (overlap, error) {
	o := overlap{records: data.Records}
	if !step.tracksRecords(t) || data.Stream != nil {
		return o, nil
	}
	isHeldOut := func(split string) bool { return split != "" && split == data.SplitID() && data.IsHeldOut() }
	learner := t
	if isHeldOut(splitOf(t)) { // The usual case needs no reading of the model's own training set.
		if t.Base == nil {
			return o, nil
		}
		learner = *t.Base
	}
	known, err := trainingRecords(ctx, step, learner, t.Schema)
	if err != nil || isHeldOut(known.Split) {
		return o, err
	}
	data = data.WithSchema(t.Schema).WithBlocks(step.Blocks)
	byFile, err := data.FingerprintsByFile(ctx, step.files().Of(data), known.Counters)
	if IsPermanent(DataError(err)) {
		return o, nil // The error is reported when the records are scored.
	} else if err != nil {
		return o, err
	}
	mayLackRecords := !known.BeforeDownsampling && !t.Schema.IsNumber()
	o.Overlap = known.Find(byFile, mayLackRecords)
	o.isInseparable = o.IsAllMatched || (mayLackRecords && !o.IsByFile && lacksRecords(known, t.Schema))
	return o, nil
}

// lacksRecords reports whether a model has clearly fewer fingerprints than its last training set had records before downsampling.
func lacksRecords(known *seen.File, schema model.Schema) bool {
	records := 0
	for _, count := range schema.ClassRecords {
		records += count
	}
	return known.Records < records-records/10
}

// splitOf identifies the split of a model's training job, even if the job skipped records. It is empty if that is unknown.
func splitOf(t model.Trained) string {
	own, ok := trainingSet(t, t.Schema)
	if !ok {
		return ""
	}
	own.Files = slices.Clone(own.Files)
	for i := range own.Files {
		own.Files[i].Skip = 0
	}
	return own.SplitID()
}

// describe returns a sentence about an overlap with the given model.
func (o overlap) describe(name string) string {
	count := humanize.Count(o.Count)
	if o.IsEstimate {
		count = "about " + count
	}
	return fmt.Sprintf("%s was trained on %s of the %s", name, count, humanize.Amount(o.records, "record"))
}
