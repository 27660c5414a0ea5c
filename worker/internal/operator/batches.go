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

// scoredBatch is a range of records on its way through evaluateBatches.
type scoredBatch struct {
	first, end int
	batch      model.Batch // read-only
	isUnknown  []bool      // see model.Evaluation.Unknown
	outputs    []float32
	memory     model.Batch // buffers for batch
}

// batchSource provides the records that a Scorer evaluates, with their embedding rows.
type batchSource interface {
	Records() int
	// expect announces that the records [first, end) are loaded next.
	expect(first, end int)
	// newLoader returns a function for one thread, which sets b.batch and b.isUnknown. b.batch.Table is valid until its next call.
	newLoader() func(ctx context.Context, b *scoredBatch) error
}

// tableBatches is the batchSource of a Scorer's table.
type tableBatches struct {
	scorer   *Scorer
	selected []int // the indexes of the records; nil selects all
}

func (t tableBatches) Records() int {
	if t.selected != nil {
		return len(t.selected)
	}
	return t.scorer.Table.Records()
}

func (tableBatches) expect(int, int) {}

func (t tableBatches) newLoader() func(context.Context, *scoredBatch) error {
	s := t.scorer
	return func(_ context.Context, b *scoredBatch) error {
		if t.selected == nil {
			b.batch = s.Table.Block(b.first, b.end)
		} else {
			s.Table.Batch(t.selected[b.first:b.end], &b.memory)
			b.batch = b.memory
		}
		b.batch.Table, b.batch.Selection, b.isUnknown = s.Rows, s.Selection, s.Unknown
		return nil
	}
}

// eachBatch divides the records of a source into batches of the given size, and runs inOrder on them.
func eachBatch(
	ctx context.Context, source batchSource, size, threads int, newWorker func() func(context.Context, *scoredBatch) error, consume func(*scoredBatch),
) error {
	free := sync.Pool{New: func() any { return new(scoredBatch) }}
	produce := func(_ context.Context, send func(*scoredBatch) error) error {
		for first := 0; first < source.Records(); first += size {
			b := free.Get().(*scoredBatch)
			b.first, b.end = first, min(first+size, source.Records())
			source.expect(b.first, b.end)
			if err := send(b); err != nil {
				return err
			}
		}
		return nil
	}
	return inOrder(ctx, threads, produce, newWorker, func(b *scoredBatch) error {
		consume(b)
		free.Put(b)
		return nil
	})
}

// evaluateBatches adds the records of a source to an evaluation. The threads load the batches and run the model. The evaluation
// receives the outputs in the order of the records, so no metric depends on the threads. If visit is not nil, it then gets the batch.
func (s *Scorer) evaluateBatches(ctx context.Context, evaluation *model.Evaluation, source batchSource, visit func(model.Batch)) error {
	newWorker := func() func(context.Context, *scoredBatch) error {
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
			b.outputs, b.batch.Table = append(b.outputs[:0], outputs...), nil
			return err
		}
	}
	return eachBatch(ctx, source, scoreBatchSize(s.Model), max(s.threads, 1), newWorker, func(b *scoredBatch) {
		evaluation.Unknown(b.isUnknown)
		evaluation.AddInferred(b.batch, b.outputs)
		if visit != nil {
			visit(b.batch)
		}
	})
}
