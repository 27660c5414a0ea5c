package operator

import (
	"context"
	"errors"
	"runtime"
	"runtime/debug"
	"sync"

	"github.com/weir-ml/weir/model"
)

const (
	// scoreBlock is the number of records scored per batch. The loss is summed per batch first, so changing it changes
	// results.
	scoreBlock = 1024
	// scoreValues limits the activations of a batch to 64 MiB. Only convolutional models are large enough to need
	// smaller batches.
	scoreValues = 16 << 20
)

// scoreBatchSize returns the number of records that are scored at a time.
func scoreBatchSize(m *model.Model) int {
	if m.Prepares() {
		return model.PreparedRows
	}
	return max(1, min(scoreBlock, scoreValues/m.NumActivations()))
}

// scoreThreads returns the number of batches that a started model scores at a time. A program gets one for each of its
// processes, and a built-in model one for each CPU, within a quarter of GOMEMLIMIT.
func scoreThreads(b *model.Bundle, m *model.Model) int {
	if pool, ok := b.Network.(*networkPool); ok {
		return cap(pool.idle)
	} else if b.Spec.Program != nil {
		return 1
	}
	const bufferBytes = 4 << 20 // for the keys and the rows of a batch
	threadBytes := bufferBytes + 4*int64(scoreBatchSize(m))*int64(m.NumActivations())
	limit := debug.SetMemoryLimit(-1) // A negative argument only queries the limit.
	return int(max(min(limit/4/threadBytes, int64(runtime.GOMAXPROCS(0))), 1))
}

// scoredBatch is a range of records on its way through eachBatch.
type scoredBatch struct {
	first, end int
	batch      model.Batch // read-only
	isUnknown  []bool      // marks the rows of batch.Table that the model has never seen
	output     outputBatch
	memory     model.Batch // buffers for batch
}

// batchSource provides the records that a Scorer evaluates, with their embedding rows.
type batchSource interface {
	Records() int
	// expect announces that the records [first, end) are loaded next, followed by those up to limit. It returns the end of the
	// records that it has begun to fetch.
	expect(first, end, limit int) int
	// newLoader returns a function for one thread, which sets b.batch and b.isUnknown. b.batch.Table is valid until its next call.
	newLoader() func(ctx context.Context, b *scoredBatch) error
}

// tableBatches is the batchSource of a Scorer's table.
type tableBatches struct{ scorer *Scorer }

func (t tableBatches) Records() int { return t.scorer.Table.Records() }

func (tableBatches) expect(_, end, _ int) int { return end }

func (t tableBatches) newLoader() func(context.Context, *scoredBatch) error {
	s := t.scorer
	return func(_ context.Context, b *scoredBatch) error {
		b.batch = s.Table.Block(b.first, b.end)
		b.batch.Table, b.batch.Selection, b.isUnknown = s.Rows, s.Selection, s.Unknown
		return nil
	}
}

// batchRange selects some of the batches of the records [first, end).
type batchRange struct {
	first, end, size int
	isWanted         func(batch int) bool // nil selects all
}

// eachBatch runs inOrder on some batches of a source.
func eachBatch(
	ctx context.Context, source batchSource, r batchRange, threads int,
	newWorker func() func(context.Context, *scoredBatch) error, consume func(*scoredBatch) error,
) error {
	free := sync.Pool{New: func() any { return new(scoredBatch) }}
	produce := func(_ context.Context, send func(*scoredBatch) error) error {
		expected := 0
		for first := r.first; first < r.end; first += r.size {
			if r.isWanted != nil && !r.isWanted((first-r.first)/r.size) {
				continue
			}
			b := free.Get().(*scoredBatch)
			b.first, b.end = first, min(first+r.size, r.end)
			expected = source.expect(max(b.first, expected), b.end, r.end)
			if err := send(b); err != nil {
				return err
			}
		}
		return nil
	}
	return inOrder(ctx, threads, produce, newWorker, func(b *scoredBatch) error {
		defer free.Put(b)
		return consume(b)
	})
}

// newPass returns a pass that adds all records to an evaluation. Its segments have equal numbers of batches, so the
// batches do not depend on them. If visit is not nil, it gets each batch that has been added, without the model's inputs.
func (s *Scorer) newPass(evaluation *model.Evaluation, segments int, visit func(model.Batch)) pass[*outputBatch] {
	const partValues = 1 << 17 // A request to the store takes as long as scoring several batches.
	source, size, consumed := s.source(), scoreBatchSize(s.Model), 0
	batches := (source.Records() + size - 1) / size
	newWorker := func() func(context.Context, *scoredBatch) error { return s.newInference(source) }
	return pass[*outputBatch]{
		segments: segments, partBatches: max(partValues/scoreBlock/s.Model.NumOutputs(), 1),
		compute: func(ctx context.Context, segment int, isWanted func(int) bool, emit func(*outputBatch) error) (int, error) {
			first, end := batches*segment/segments, batches*(segment+1)/segments
			r := batchRange{first: first * size, end: min(end*size, source.Records()), size: size, isWanted: isWanted}
			return end - first, eachBatch(ctx, source, r, max(s.threads, 1), newWorker, func(b *scoredBatch) error { return emit(&b.output) })
		},
		consume: func(_ batchPosition, o *outputBatch) error {
			for _, slice := range s.slices {
				slice.add(o, consumed, size)
			}
			consumed += o.Rows
			b := o.addTo(evaluation)
			if visit != nil {
				visit(b)
			}
			return nil
		},
	}
}

// newInference returns a function for one thread, which loads a batch and sets its output.
func (s *Scorer) newInference(source batchSource) func(context.Context, *scoredBatch) error {
	load, workspace := source.newLoader(), model.NewWorkspace()
	workspace.Use(s.Network)
	return func(ctx context.Context, b *scoredBatch) error {
		if err := load(ctx, b); err != nil {
			return err
		}
		outputs, err := s.Model.Infer(workspace, s.Params, b.batch)
		if rejected, ok := errors.AsType[*model.RecordError](err); ok {
			rejected.Record += b.first
		}
		b.output.set(s.Model, b.batch, outputs, b.isUnknown)
		return err
	}
}
