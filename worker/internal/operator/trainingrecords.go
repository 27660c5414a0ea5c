package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/worker/internal/seen"
)

// unknownRecords is the reason why the training records of a model cannot be recognized.
type unknownRecords struct{ error }

// tracksRecords reports whether a step must know the training records of a model.
func (step Step) tracksRecords(t model.Trained) bool {
	return !t.IsImported() && t.Spec.Catalog == nil
}

// trainingRecords returns the records that a model was trained on, as schema reads them. They include those of its
// ancestors, and those that downsampling removed, because the others do not represent the population. The error may be unknownRecords.
func trainingRecords(ctx context.Context, step Step, t model.Trained, schema model.Schema) (*seen.File, error) {
	if t.Prefix != "" {
		return storedRecords(ctx, step, t.Prefix, schema)
	}
	data, ok := trainingSet(t, schema)
	if !ok {
		return nil, unknownRecords{errors.New("it was trained on a stream or by an earlier release")}
	}
	data = data.BeforeDownsampling().WithBlocks(step.Blocks)
	f := &seen.File{Team: step.Spec.GetTeam(), Columns: data.FingerprintColumns(), Split: data.SplitID(), BeforeDownsampling: true, Set: new(seen.Set)}
	var err error
	if f.Counters, err = data.RowCounters(ctx, step.files().Of(data)); err != nil {
		return nil, asUnknown(err)
	}
	if t.Base != nil {
		f.Split = ""
		base, err := trainingRecords(ctx, step, *t.Base, schema)
		if errors.As(err, new(unknownRecords)) {
			step.Notes.Notef("compare and evaluate recognize the training records of the base model only in this job's files, because %v", err)
			if slices.ContainsFunc(data.Files, func(f dataloader.File) bool { return f.Skip > 0 }) {
				data = data.Without(make([]int, len(data.Files)))
			}
		} else if err != nil {
			return nil, err
		} else {
			f.Set, f.Counters = base.Set, base.Counters
			f.BeforeDownsampling = base.BeforeDownsampling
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

// encodeTrainingRecords returns the objects that describe a model's training records, by the suffixes of their keys. It
// returns none if the records are unknown.
func encodeTrainingRecords(ctx context.Context, step Step, t model.Trained) (map[string][]byte, error) {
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
	objects := map[string][]byte{private.Fingerprints: f.Marshal()}
	if ledger, err := encodeLedger(ctx, step, t, f.Counters); err != nil {
		return nil, fmt.Errorf("record the training records: %w", err)
	} else if ledger != nil {
		objects[private.Ledger] = ledger
	}
	return objects, nil
}
