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

const (
	// scoreBlock is the number of records scored per batch. The loss is summed per block first, so changing it changes
	// results.
	scoreBlock = 1024
	// scoreValues limits the activations of a block to 64 MiB. Only convolutional models are large enough to need
	// smaller blocks.
	scoreValues = 16 << 20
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
	table, releaseTable, err := OpenTable(ctx, step, data)
	if err != nil {
		stop()
		return nil, data, nil, err
	}
	release = func() {
		releaseTable()
		stop()
	}
	if table.Records() == 0 {
		release()
		return nil, data, nil, Permanent(errNoRecords)
	}
	s = &Scorer{Model: m.ForData(data.Schema), Params: b.Parameters, Network: b.Network, Table: table, open: step.files().Of(data)}
	if !trained.Schema.Unlabeled {
		predictor, err := model.NewPredictor(b, m)
		if err != nil {
			release()
			return nil, data, nil, Permanent(err)
		}
		s.Predictor = scoring.Native(predictor)
	}
	if b.Rows != nil || b.RowReader != nil {
		rows, err := readRows(ctx, b, m, table.Keys(), s.Batches())
		if err != nil {
			release()
			return nil, data, nil, err
		}
		s.Rows, s.Selection, s.Unknown = rows.values, rows.selection, rows.unknown
		releaseModel := release
		release = func() {
			rows.release()
			releaseModel()
		}
	}
	return s, data, release, nil
}

// Scorer evaluates a model on the records of a table.
type Scorer struct {
	Model  *model.Model
	Params []float32
	// Network computes a model that is not made of built-in layers.
	Network model.Network
	Table   *dataloader.Table
	// Predictor is the same model for raw records. It has the same classes as the table. Only openScorer sets this field.
	Predictor scoring.Model
	open      dataloader.Opener // opens the files of the dataset
	// Rows and Selection hold the embedding rows for the keys of the table, as in model.Batch. Unknown marks the keys that
	// the model never saw in training.
	Rows      []float32
	Selection *sparse.Selection
	Unknown   []bool
	batch     model.Batch // buffer for non-contiguous records
	// replayed has the predictions that openReplay passes to the network, before they lose precision.
	replayed  []float64
	collected *evaluation.Records // see collect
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

// score evaluates the given number of records, and returns their metrics and their count. block returns a range of the
// records.
func (s *Scorer) score(ctx context.Context, records int, block func(first, end int) model.Batch) (map[string]any, error) {
	evaluation := s.Model.NewEvaluation()
	if err := s.evaluateBlocks(ctx, evaluation, records, block); err != nil {
		return nil, err
	}
	return metricsOf(evaluation, records), nil
}

func metricsOf(evaluation *model.Evaluation, records int) map[string]any {
	metrics := map[string]any{"records": records}
	for name, value := range evaluation.Metrics() {
		metrics[name] = value
	}
	return metrics
}

// evaluateAll is Evaluate for the table that holds data, but applies the decision threshold, and fails if a prediction
// is not finite.
func (s *Scorer) evaluateAll(ctx context.Context, evaluation *model.Evaluation, data dataloader.Dataset) error {
	s.observe(evaluation, data.Schema)
	if err := s.Evaluate(ctx, evaluation); err != nil {
		return LocateRecord(ctx, s.open, data, nil, err)
	}
	if record, found := evaluation.Invalid(); found {
		return Permanent(InvalidPrediction(ctx, s.open, data, record))
	}
	return nil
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

// Evaluate adds all records of the table to an evaluation.
func (s *Scorer) Evaluate(ctx context.Context, evaluation *model.Evaluation) error {
	if pool, ok := s.Network.(*networkPool); ok && cap(pool.idle) > 1 {
		prefetched := &prefetcher{scorer: s, pool: pool}
		view := *s
		view.Network = prefetched
		return view.evaluateBlocks(ctx, evaluation, s.Table.Records(), prefetched.block)
	}
	return s.evaluateBlocks(ctx, evaluation, s.Table.Records(), s.Table.Block)
}

// evaluateBlocks adds the given number of records to an evaluation. block returns a range of them.
func (s *Scorer) evaluateBlocks(ctx context.Context, evaluation *model.Evaluation, records int, block func(first, end int) model.Batch) error {
	evaluation.Unknown(s.Unknown)
	evaluation.Use(s.Network)
	size := max(1, min(scoreBlock, scoreValues/s.Model.NumActivations()))
	if s.Model.Prepares() {
		size = model.PreparedRows
	}
	for first := 0; first < records; first += size {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		b := block(first, min(first+size, records))
		b.Table, b.Selection = s.Rows, s.Selection
		if err := evaluation.Add(s.Params, b); err != nil {
			if rejected, ok := errors.AsType[*model.RecordError](err); ok {
				rejected.Record += first
			}
			return err
		}
	}
	return nil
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
