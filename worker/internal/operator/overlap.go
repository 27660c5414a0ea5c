package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/model/private"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/seen"
)

// unknownRecords is the reason why the training records of a model cannot be recognized.
type unknownRecords struct{ error }

// tracksRecords reports whether a step must know the training records of a model.
func (step Step) tracksRecords(t model.Trained) bool {
	return edition.Edition(step.Spec.GetEdition()).Has(edition.SeenRecords) && !t.IsImported() && t.Spec.Catalog == nil
}

// trainingRecords returns the records that a model was trained on, as schema reads them. The error may be unknownRecords.
func trainingRecords(ctx context.Context, step Step, t model.Trained, schema model.Schema) (*seen.File, error) {
	if t.Prefix != "" {
		return storedRecords(ctx, step, t.Prefix, schema)
	}
	data, ok := trainingSet(t, schema)
	if !ok {
		return nil, unknownRecords{errors.New("it was trained on a stream or by an earlier release")}
	}
	data = data.WithBlocks(step.Blocks)
	f := &seen.File{Team: step.Spec.GetTeam(), Columns: data.FingerprintColumns(), Split: data.SplitID(), Set: new(seen.Set)}
	var err error
	if f.Counters, err = data.RowCounters(ctx, step.files().Of(data)); err != nil {
		return nil, asUnknown(err)
	}
	if t.Base != nil {
		f.Split = ""
		base, err := trainingRecords(ctx, step, *t.Base, schema)
		if errors.As(err, new(unknownRecords)) {
			step.Notes.Notef("compare and evaluate do not recognize the training records of the model that this one continues, because %v", err)
		} else if err != nil {
			return nil, err
		} else {
			f.Set, f.Counters = base.Set, base.Counters
		}
	}
	f.Set, err = f.Extend(func(add func(uint64)) error { return data.Fingerprints(ctx, step.files().Of(data), f.Counters, add) })
	return f, asUnknown(err)
}

// asUnknown turns an error in reading training data into unknownRecords, unless a retry may succeed.
func asUnknown(err error) error {
	if IsPermanent(DataError(err)) {
		return unknownRecords{fmt.Errorf("its training data cannot be read again: %w", err)}
	}
	return err
}

// trainingSet returns the dataset of a model's training job, if it is known.
func trainingSet(t model.Trained, schema model.Schema) (data dataloader.Dataset, ok bool) {
	ok = json.Unmarshal(t.TrainingData, &data) == nil
	data.Schema = schema
	return data, ok
}

func storedRecords(ctx context.Context, step Step, prefix string, schema model.Schema) (*seen.File, error) {
	content, err := step.Store.Get(ctx, prefix+private.Fingerprints, seen.MaxBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, unknownRecords{errors.New("it was trained on a stream, by an earlier release or by another team")}
	} else if errors.Is(err, blob.ErrDamaged) {
		return nil, unknownRecords{err}
	} else if err != nil {
		return nil, err
	}
	f, err := seen.Parse(content)
	switch {
	case err != nil:
		return nil, unknownRecords{fmt.Errorf("%s: %w", prefix+private.Fingerprints, err)}
	case f.Team != step.Spec.GetTeam(): // The matches would reveal that team's records.
		return nil, unknownRecords{errors.New("it belongs to another team")}
	case f.Columns != (dataloader.Dataset{Schema: schema}).FingerprintColumns():
		return nil, unknownRecords{errors.New("it has other columns")}
	}
	return f, nil
}

// encodeTrainingRecords returns the file with the fingerprints of a model's training records, or nil if they are unknown.
func encodeTrainingRecords(ctx context.Context, step Step, t model.Trained) ([]byte, error) {
	if !step.tracksRecords(t) {
		return nil, nil
	}
	f, err := trainingRecords(ctx, step, t, t.Schema)
	if errors.As(err, new(unknownRecords)) { // A later comparison with the model reports that the records are unknown.
		step.Logger.Info("training records not recorded", "reason", err)
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("record the training records: %w", err)
	}
	return f.Marshal(), nil
}

// overlap describes the records of a dataset that a model was trained on.
type overlap struct {
	// count is the number of overlapping records, or an estimate of it if isSeen is nil.
	count, records int
	// isSeen marks the overlapping records. It is nil if there are none, or if only a sample of the training records is
	// known.
	isSeen []bool
	// isAllMatched is set if hardly any record differs from the training records, by overlap or by chance.
	isAllMatched bool
}

// findOverlap looks for a model's training records in a dataset. The error may be unknownRecords.
func findOverlap(ctx context.Context, step Step, t model.Trained, data dataloader.Dataset) (overlap, error) {
	o := overlap{records: data.Records}
	if !step.tracksRecords(t) || data.Stream != nil {
		return o, nil
	}
	isHeldOut := func(split string) bool {
		return split != "" && split == data.SplitID() && (data.Selection.Test || data.Selection.Validates)
	}
	if own, ok := trainingSet(t, t.Schema); ok && t.Base == nil && isHeldOut(own.SplitID()) {
		return o, nil // The usual case needs no reading.
	}
	known, err := trainingRecords(ctx, step, t, t.Schema)
	if err != nil || isHeldOut(known.Split) {
		return o, err
	}
	probe, data := known.Probe(), data.WithSchema(t.Schema).WithBlocks(step.Blocks)
	var isSeen []bool
	err = data.Fingerprints(ctx, step.files().Of(data), known.Counters, func(fingerprint uint64) { isSeen = append(isSeen, probe.Add(fingerprint)) })
	if IsPermanent(DataError(err)) {
		return o, nil // The error is reported when the records are scored.
	} else if err != nil {
		return o, err
	}
	o.count, o.isAllMatched = probe.Overlap(), probe.IsAllMatched()
	if o.count > 0 && !known.IsSample() {
		o.isSeen = isSeen
		o.count = len(slices.DeleteFunc(slices.Clone(isSeen), func(is bool) bool { return !is }))
	}
	return o, nil
}

// describe returns a sentence about an overlap with the given model.
func (o overlap) describe(name string) string {
	count := humanize.Count(o.count)
	if o.isSeen == nil {
		count = "about " + count
	}
	return fmt.Sprintf("%s was trained on %s of the %s", name, count, humanize.Amount(o.records, "record"))
}

const newRecordsAdvice = "use records that are newer than its training data, as with 'holdout_rows: last' or a table of the latest day"

// noteOverlap warns if an evaluation of a registered or refitted model includes its training records.
func noteOverlap(ctx context.Context, step Step, t model.Trained, data dataloader.Dataset) error {
	if t.Prefix == "" && t.Refit == nil {
		return nil
	}
	o, err := findOverlap(ctx, step, t, data)
	if errors.As(err, new(unknownRecords)) {
		return nil
	}
	if o.count > 0 {
		step.Notes.Notef("%s, so these metrics are better than on new records; %s", o.describe(cmp.Or(t.Name, "the model")), newRecordsAdvice)
	}
	return err
}

// minFairRecords is the number of records that a comparison needs.
const minFairRecords = 10

// fairRecords is the choice of the records on which two models are compared.
type fairRecords struct {
	// isLeftOut marks the training records of either model, and leftOut counts them. isLeftOut is nil if all records are
	// compared.
	isLeftOut []bool
	leftOut   int
	// favorsModel is set if the new model is scored on nothing but its training records.
	favorsModel bool
}

// chooseFairRecords leaves out the records that either model of a comparison was trained on, and reports any such records
// that it cannot leave out.
func chooseFairRecords(ctx context.Context, step Step, data dataloader.Dataset, candidate model.Trained, baseline *model.Trained) (fairRecords, error) {
	fair := fairRecords{isLeftOut: make([]bool, data.Records)}
	var found []string
	for i, t := range []*model.Trained{&candidate, baseline} {
		if t == nil {
			continue
		}
		name := []string{"the new model", "the baseline"}[i]
		o, err := findOverlap(ctx, step, *t, data)
		switch {
		case errors.As(err, new(unknownRecords)):
			step.Notes.Notef("the training records of %s are unknown, because %v; make sure that the data has none of them", name, err)
		case err != nil:
			return fair, fmt.Errorf("%s: %w", []string{"model", "against"}[i], err)
		case o.count > 0 && (o.isSeen == nil || o.isAllMatched):
			step.Notes.Notef("%s, which cannot be left out, so its score is too good; %s", o.describe(name), newRecordsAdvice)
			fair.favorsModel = fair.favorsModel || (i == 0 && o.isAllMatched)
		case o.isAllMatched:
			step.Notes.Notef("the data has too few distinct records to detect whether %s was trained on some of them; "+
				"make sure that it was not, as with 'holdout_rows: last' or a table of the latest day", name)
		case o.count > 0:
			found = append(found, o.describe(name))
			for record, isSeen := range o.isSeen {
				if isSeen && !fair.isLeftOut[record] {
					fair.isLeftOut[record] = true
					fair.leftOut++
				}
			}
		}
	}
	switch remaining := data.Records - fair.leftOut; {
	case fair.leftOut > 0 && remaining < minFairRecords:
		return fair, Permanent(fmt.Errorf("%s, which leaves too few to compare them; use records that neither has seen", humanize.List(found, "and")))
	case fair.leftOut > 0:
		step.Notes.Notef("%s, so only the other %s are scored", humanize.List(found, "and"), humanize.Count(remaining))
	default:
		fair.isLeftOut = nil
	}
	return fair, nil
}
