package operator

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/model/sparse"
)

var errNoRecords = errors.New("the dataset has no records; a split with 'holdout: 0' has no test set, so increase 'holdout' or set 'test'")

// openScorer loads a model and the records to score it on. It returns the dataset with the model's schema, because
// records must be encoded as in training. Callers must take the label and the classes from that schema, since an
// imported model has none of its own. The caller must call release.
func openScorer(
	ctx context.Context, step Step, trained model.Trained, from dataloader.Dataset,
) (s *Scorer, data dataloader.Dataset, release func(), err error) {
	if trained.Spec.Catalog != nil {
		return nil, data, nil, Permanent(errCatalogModel)
	} else if trained.Schema.Unlabeled {
		return nil, data, nil, Permanent(model.ErrNoPredictions)
	} else if from.Schema.Positives {
		return nil, data, nil, Permanent(errors.New("the data has no label to evaluate the model with; set 'label' in the split step"))
	}
	if trained.IsImported() {
		return openReplay(ctx, step, trained, from)
	}
	return openNative(ctx, step, trained, from)
}

// openNative implements openScorer for a model that Weir has trained. A model that returns its own loss gets no Predictor.
func openNative(
	ctx context.Context, step Step, trained model.Trained, from dataloader.Dataset,
) (s *Scorer, data dataloader.Dataset, release func(), err error) {
	b, m, err := readTrained(ctx, step, trained)
	if err != nil {
		return nil, data, nil, err
	}
	stop, err := startVerified(ctx, step, trained, b, m)
	if err != nil {
		return nil, data, nil, err
	}
	data = from.WithSchema(trained.Schema)
	s = &Scorer{Model: m.ForData(data.Schema), Params: b.Parameters, Network: b.Network, open: step.files().Of(data)}
	s.threads, s.workers = scoreThreads(b, m), step.workers
	releaseRecords, err := s.openRecords(ctx, step, data, b)
	if err != nil {
		stop()
		return nil, data, nil, err
	}
	release = func() {
		releaseRecords()
		stop()
	}
	if !trained.Schema.Unlabeled {
		predictor, err := model.NewPredictor(b, m)
		if err != nil {
			release()
			return nil, data, nil, Permanent(err)
		}
		s.Predictor = scoring.Native(predictor)
	}
	return s, data, release, nil
}

// openRecords sets s.blocks if possible, and otherwise s.Table and its embedding rows.
func (s *Scorer) openRecords(ctx context.Context, step Step, data dataloader.Dataset, b *model.Bundle) (release func(), err error) {
	if s.blocks, err = openBlockBatches(ctx, step, data, b, s.Model, s.threads); err != nil {
		return nil, err
	} else if s.blocks != nil {
		return s.blocks.Close, nil
	}
	var releaseTable func()
	if s.Table, releaseTable, err = OpenTable(ctx, step, data); err != nil {
		return nil, err
	}
	if s.Table.Records() == 0 {
		releaseTable()
		return nil, Permanent(errNoRecords)
	}
	if b.Rows == nil && b.RowReader == nil {
		return releaseTable, nil
	}
	rows, err := readRows(ctx, b, s.Model, s.Table.Keys(), s.Batches())
	if err != nil {
		releaseTable()
		return nil, err
	}
	s.Rows, s.Selection, s.Unknown = rows.values, rows.selection, rows.unknown
	return func() {
		rows.release()
		releaseTable()
	}, nil
}

// Scorer evaluates a model on the records of a dataset.
type Scorer struct {
	Model  *model.Model
	Params []float32
	// Network computes a model that is not made of built-in layers.
	Network model.Network
	// Table has the records, unless blocks is set.
	Table   *dataloader.Table
	blocks  *blockBatches
	threads int      // the number of batches that are scored at a time; 0 means 1
	workers *workers // share a pass over all records
	// Predictor is the same model for raw records. It has the same classes as the table. Only openScorer sets this field.
	Predictor scoring.Model
	open      dataloader.Opener // opens the files of the dataset
	// Rows and Selection hold the embedding rows for the keys of the table, as in model.Batch. Unknown marks the keys that
	// the model never saw in training.
	Rows      []float32
	Selection *sparse.Selection
	Unknown   []bool
	// replayed has the predictions that openReplay passes to the network, before they lose precision.
	replayed  []float64
	collected *evaluation.Records // see collect
	slices    []*dataSlice        // see findSlices
	// ownClasses has the class of each replayed prediction if some are not the most probable one, and is nil otherwise.
	ownClasses []int32
	// categorical counts the categorical values of the replayed predictions, and unknown counts those that the model
	// never saw in training.
	categorical, unknown int
	// storedPositive is the choice of the model, or for an imported model that of the data. isPositiveAssumed is set if
	// nothing has told choosePositive which class to take.
	storedPositive    model.Positive
	isPositiveAssumed bool
	// swapped is Predictor with its two classes reordered to match s.collected. It is nil if the orders already agree.
	swapped scoring.Model
	// If this Scorer is a view for one label, whole and wholeData cover all labels, and unlabeled counts the records that
	// lack the view's label; see openLabel.
	whole     *Scorer
	wholeData dataloader.Dataset
	unlabeled int
}

// source returns all records.
func (s *Scorer) source() batchSource {
	if s.blocks != nil {
		return s.blocks
	}
	return tableBatches{s}
}

// numRecords returns the number of all records.
func (s *Scorer) numRecords() int { return s.source().Records() }

func metricsOf(evaluation *model.Evaluation, records int) map[string]any {
	metrics := map[string]any{"records": records}
	for name, value := range evaluation.Metrics() {
		metrics[name] = value
	}
	return metrics
}

// evaluateAll is Evaluate for the records of data, but applies the decision threshold, and fails if a prediction is not finite. If
// visit is not nil, it receives each batch that has been added.
func (s *Scorer) evaluateAll(ctx context.Context, evaluation *model.Evaluation, data dataloader.Dataset, visit func(model.Batch)) error {
	s.observe(evaluation, data.Schema)
	if err := s.evaluateDataset(ctx, evaluation, data, visit); err != nil {
		return err
	}
	if record, found := evaluation.Invalid(); found {
		return Permanent(InvalidPrediction(ctx, s.open, data, record))
	}
	return nil
}

// evaluateDataset adds the records of data to an evaluation, on all workers of the step. Its errors name the record.
func (s *Scorer) evaluateDataset(ctx context.Context, evaluation *model.Evaluation, data dataloader.Dataset, visit func(model.Batch)) error {
	p := s.newPass(evaluation, s.workers.size(), visit)
	compute := p.compute
	p.compute = func(ctx context.Context, segment int, isWanted func(int) bool, emit func(*outputBatch) error) (int, error) {
		batches, err := compute(ctx, segment, isWanted, emit)
		return batches, LocateRecord(ctx, s.open, data, nil, err)
	}
	return p.run(ctx, s.workers)
}

// errNotFinite reports a record for which the model returns NaN or infinity.
var errNotFinite = errors.New("the prediction is NaN or infinite; " +
	"check how the model handles the values of this record, such as an empty list or an extreme number")

// InvalidPrediction returns errNotFinite with the file and number of a record, given its index in the dataset.
func InvalidPrediction(ctx context.Context, open dataloader.Opener, data dataloader.Dataset, record int) error {
	return atRecord(ctx, open, data, record, errNotFinite)
}

// atRecord prefixes problem with the file and number of a record, given the record's index in the dataset.
func atRecord(ctx context.Context, open dataloader.Opener, data dataloader.Dataset, record int, problem error) error {
	if path, ok := data.FileOf(record); ok {
		return fmt.Errorf("%s: %w", path, problem)
	}
	remaining := record
	err := dataloader.ReadTexts(ctx, open, data, []string{data.Schema.Label}, func([]string) error {
		remaining--
		if remaining < 0 {
			return problem
		}
		return nil
	})
	if errors.Is(err, problem) {
		return err
	}
	return fmt.Errorf("record %d of the dataset: %w", record+1, problem) // The table may come from the cache.
}

// Evaluate adds all records to an evaluation.
func (s *Scorer) Evaluate(ctx context.Context, evaluation *model.Evaluation) error {
	return s.newPass(evaluation, 1, nil).run(ctx, nil)
}

// Batches returns the records of the table for model.Model.Select. It returns nil for a model with a catalog, whose towers
// receive other batches.
func (s *Scorer) Batches() iter.Seq[model.Batch] {
	if s.Model.Towers() != nil {
		return nil
	}
	return func(yield func(model.Batch) bool) {
		for first := 0; first < s.Table.Records(); first += scoreBlock {
			if !yield(s.Table.Block(first, min(first+scoreBlock, s.Table.Records()))) {
				return
			}
		}
	}
}
