package operator

import (
	"cmp"
	"context"
	"sync"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// maxCacheBytes returns the size of cached blocks above which a table is preferred, whose memory is reclaimable. They get that
// large only if a dataset has a small share of the records of its files, so that a batch spans many blocks.
func maxCacheBytes(step Step, data dataloader.Dataset) int64 {
	const smallBytes = 64 << 20 // Even a smaller table is slower, because one thread builds it.
	bytes := data.TableBytes()
	if limit := int64(step.Spec.GetResources().GetMemoryBytes()); limit > 0 {
		bytes = min(bytes, limit/4)
	}
	return max(bytes, smallBytes)
}

// blockBatches is a batchSource that holds only a few blocks of a dataset, and looks up the embedding rows of each batch.
type blockBatches struct {
	*dataloader.BlockTable
	step      Step
	data      dataloader.Dataset
	lead      int             // the number of records by which fetches precede their use
	rows      model.RowReader // nil without an embedding table
	dimension int

	locating sync.Once // sets located
	located  error
}

// openBlockBatches returns nil if a model must be scored on a table of all records. The caller closes the result.
func openBlockBatches(ctx context.Context, step Step, data dataloader.Dataset, b *model.Bundle, m *model.Model, threads int) (*blockBatches, error) {
	// Groups of a category, and the unknown keys of several tables, need one numbering of all keys. Only a table has raw values,
	// and a view for each of several labels.
	if group, _ := m.RankedWithin(); group >= 0 || len(m.Tables()) > 1 || len(data.Schema.Raw) > 0 || data.Schema.Tasks != nil || data.Records == 0 {
		return nil, nil
	}
	table, err := data.WithBlocks(step.Blocks).OpenBlocks(ctx, step.files().Of(data))
	err = DataError(err)
	if table == nil {
		if IsPermanent(err) {
			return nil, nil // OpenTable reports it.
		}
		return nil, err
	}
	plan := dataloader.Plan{InOrder: true, Replicas: threads, Batch: scoreBatchSize(m)}
	cached := table.CacheBytes(plan, threads)
	if table.Records() != data.Records || cached > maxCacheBytes(step, data) {
		table.Close()
		return nil, nil
	}
	table.Reserve(plan, threads)
	source := &blockBatches{BlockTable: table, step: step, data: data, lead: int(table.Lead(plan)) * threads * plan.Batch}
	if err = CheckTable(ctx, step, data); err == nil { // The metrics keep the score of every record.
		bytes := inferenceBytes(b.Spec, m) + evaluation.Memory(data.Records) + cached + cached/2
		for _, rows := range streamedTables(b) {
			bytes += rows.WorkingBytes(data.TableBytes() / 4)
		}
		err = RequireMemory(step.Spec, bytes)
	}
	if err == nil && (b.Rows != nil || b.RowReader != nil) {
		source.rows, source.dimension = b.Table(), m.Tables()[0].Dimension
		err = source.copyRows(ctx, plan.Batch, threads)
	}
	if err != nil {
		table.Close()
		return nil, err
	}
	return source, nil
}

// copyRows copies a streamed embedding table to disk. If it is larger than the records, it first reads their keys, and keeps
// only those rows.
func (s *blockBatches) copyRows(ctx context.Context, size, threads int) error {
	table, isStreamed := s.rows.(*rowdisk.Copy)
	if !isStreamed {
		return nil
	}
	if table.Bytes() > s.data.TableBytes() {
		newWorker := func() func(context.Context, *scoredBatch) error {
			r := &blockReader{source: s}
			return func(ctx context.Context, b *scoredBatch) error {
				err := r.read(ctx, b)
				table.Expect(r.keys)
				return err
			}
		}
		if err := eachBatch(ctx, s, batchRange{end: s.Records(), size: size}, threads, newWorker, func(*scoredBatch) error { return nil }); err != nil {
			return err
		}
	}
	return CheckpointError(table.ReadRows(ctx, nil, nil, nil))
}

func (s *blockBatches) expect(first, end, limit int) int {
	end = min(end+s.lead, limit)
	s.Expect(appendRange(nil, first, end))
	return end
}

// appendRange appends the numbers [first, end) to dst.
func appendRange(dst []int, first, end int) []int {
	for i := first; i < end; i++ {
		dst = append(dst, i)
	}
	return dst
}

func (s *blockBatches) newLoader() func(context.Context, *scoredBatch) error {
	return (&blockReader{source: s}).load
}

// blockReader holds the buffers with which one thread loads batches.
type blockReader struct {
	source  *blockBatches
	records []int
	keys    []uint64
	lookup  model.Lookup
}

// read sets b.batch without its embedding rows. Its categories are indexes into r.keys.
func (r *blockReader) read(ctx context.Context, b *scoredBatch) (err error) {
	s := r.source
	r.records = appendRange(r.records[:0], b.first, b.end)
	r.keys, err = s.Batch(r.records, &b.memory, r.keys)
	b.batch = b.memory
	if err = DataError(err); IsPermanent(err) {
		return s.locate(ctx, err)
	}
	return err
}

// locate adds the file and the records to an error in the data, which only a sequential read can do.
func (s *blockBatches) locate(ctx context.Context, err error) error {
	s.locating.Do(func() {
		var release func()
		if _, release, s.located = OpenTable(ctx, s.step, s.data); s.located == nil {
			release()
		}
	})
	return cmp.Or(s.located, err)
}

// load reads a batch and its embedding rows.
func (r *blockReader) load(ctx context.Context, b *scoredBatch) (err error) {
	s := r.source
	if err := r.read(ctx, b); err != nil || s.rows == nil {
		return err
	}
	b.isUnknown, err = r.lookup.Load(ctx, s.rows, s.dimension, &b.batch, r.keys, b.isUnknown)
	return CheckpointError(err)
}
