package operator

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

const (
	// batchRecords is the number of records per recordBatch.
	batchRecords = 1024
	// rawPartBatches is pass.partBatches for raw records, whose results may hold all their columns.
	rawPartBatches = 16
)

// segmentBytes is the least size of a segment of raw records. Each segment starts a new batch, and padding makes a module's outputs
// depend slightly on the batch, so changing it changes results.
const segmentBytes int64 = 64 << 20

// recordBatch is a batch of raw records with their predictions.
type recordBatch struct {
	first       int      // the index of the first record in its dataset, if it has one
	copied      []string // the fields of rawScorer.copy, in row-major order
	locations   []dataloader.RecordPlace
	pandasTypes map[string]string // set only for the first batch of all
	records     scoring.Batch
	predictions scoring.Predictions
}

// rawScorer runs a model on the raw records of a source. One goroutine parses the files of a segment, and all threads predict.
type rawScorer[R any] struct {
	step   Step
	model  scoring.Model
	source dataloader.Source
	open   dataloader.Opener
	// copy, if not nil, reads further columns.
	copy *dataloader.Copy
	// checksCase makes a segment fail if a scoring.CaseCheck finds a mismatch in it.
	checksCase bool
	// result converts a batch, on any thread.
	result func(*recordBatch) R
	// locate adds the position of a record to the error with which the model has rejected it.
	locate func(ctx context.Context, b *recordBatch, rejected *model.RecordError, err error) error
}

// newPass returns a pass that passes the results to consume.
func (r rawScorer[R]) newPass(ctx context.Context, consume func(batchPosition, R) error) (pass[R], error) {
	minBytes := segmentBytes
	if !edition.Edition(r.step.Spec.GetEdition()).Has(edition.SharedScoring) {
		minBytes = math.MaxInt64
	}
	segments, err := r.source.Segments(ctx, r.open, minBytes)
	compute := func(ctx context.Context, i int, isWanted func(int) bool, emit func(R) error) (batches int, err error) {
		type item struct {
			batch  *recordBatch
			result R
		}
		produce := func(ctx context.Context, send func(*item) error) (err error) {
			batches, err = r.read(ctx, segments[i], i == 0, isWanted, func(b *recordBatch) error { return send(&item{batch: b}) })
			return err
		}
		predict := func(ctx context.Context, next *item) error {
			err := r.predict(ctx, next.batch)
			if err == nil {
				next.result = r.result(next.batch)
			}
			return err
		}
		threads := max(runtime.GOMAXPROCS(0), int(r.step.Spec.GetResources().GetGpus()))
		newWorker := func() func(context.Context, *item) error { return predict }
		err = inOrder(ctx, threads, produce, newWorker, func(next *item) error { return emit(next.result) })
		return batches, err
	}
	return pass[R]{segments: len(segments), partBatches: rawPartBatches, compute: compute, consume: consume}, DataError(err)
}

// read sends the wanted batches of a segment, and returns the number of all its batches.
func (r rawScorer[R]) read(
	ctx context.Context, segment dataloader.Segment, isFirst bool, isWanted func(int) bool, send func(*recordBatch) error,
) (batches int, err error) {
	info, check := r.model.Info(), new(scoring.CaseCheck)
	if r.checksCase {
		check = newCaseCheck(r.step, r.model)
	}
	read, numCopied := r.source.Only(segment).Read, 0
	if r.copy != nil {
		read, numCopied = r.copy.Only(segment).Read, len(r.copy.Fields)
	}
	inputs, size := info.Columns(), batchSize(info)
	var checked []int
	for _, name := range check.Columns() {
		checked = append(checked, numCopied+slices.Index(inputs, name))
	}
	values := make([]string, len(checked))
	builder := scoring.NewBatchBuilder(info, r.source.Markers())
	var next *recordBatch // nil if the current batch is not wanted
	flush := func() error {
		if next == nil {
			return nil
		}
		full := next
		full.records, next = builder.Take(), nil
		return send(full)
	}
	records := 0
	err = read(ctx, r.open, inputs, func(fields []string, at *dataloader.Place) error {
		for i, position := range checked {
			values[i] = fields[position]
		}
		check.Add(values)
		if records%size == 0 && isWanted(records/size) {
			next = &recordBatch{first: segment.First + records, copied: make([]string, 0, size*numCopied), locations: make([]dataloader.RecordPlace, 0, size)}
			if isFirst && records == 0 {
				next.pandasTypes = at.PandasTypes()
			}
		}
		records++
		if next == nil {
			return nil
		}
		if err := builder.Add(fields, at); err != nil {
			return err
		}
		next.copied, next.locations = append(next.copied, fields[:numCopied]...), append(next.locations, at.Later())
		if records%size != 0 {
			return nil
		}
		return flush()
	})
	if err != nil {
		return 0, DataError(err)
	}
	if err := flush(); err != nil {
		return 0, err
	}
	return (records + size - 1) / size, caseError(ctx, check)
}

func (r rawScorer[R]) predict(ctx context.Context, b *recordBatch) (err error) {
	b.predictions, err = r.model.Predict(ctx, b.records)
	if rejected, ok := errors.AsType[*model.RecordError](err); ok {
		return Permanent(r.locate(ctx, b, rejected, err))
	}
	return err
}

// atPlace is a rawScorer.locate that names the file and the number of the record in it.
func atPlace(_ context.Context, b *recordBatch, rejected *model.RecordError, err error) error {
	return fmt.Errorf("%s: %w", b.locations[rejected.Record], err)
}
