package worker

import (
	"context"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// baseWorkerBytes is the memory of a worker with a small model, without its records.
const baseWorkerBytes = 128 << 20

// maxCheapTableBytes is the size up to which a table pays for itself in one epoch if it has few keys. Numbering them once
// then costs less than numbering those of each step.
const maxCheapTableBytes = 128 << 20

// openRecords opens the training records, and completes the plan. The order of the records does not depend on whether they
// are then read from blocks or from a table.
func (o *objective) openRecords(ctx context.Context, step Step, config *workflow.TrainConfig) (err error) {
	if config.Validation != nil { // It is opened only for the first score, which may be hours away.
		if err := operator.CheckTable(ctx, step, config.Validation.WithSchema(config.Data.Schema)); err != nil {
			return fmt.Errorf("validation: %w", err)
		}
	}
	if o.plan.Blocks, err = o.locateBlocks(ctx, step, config.Data); err != nil {
		return err
	}
	if o.blocks, err = o.openBlocks(ctx, step, config); err != nil {
		return operator.DataError(err)
	}
	if o.blocks != nil {
		return o.useBlocks(step, config)
	}
	if o.table, o.release, err = operator.OpenTable(ctx, step, config.Data); err != nil {
		return err
	}
	if group, isRanking := o.model.RankedWithin(); isRanking && config.Data.Schema.Edition.Has(encoding.RankedTogether) {
		o.groups = o.table.GroupBy(group)
	}
	return nil
}

// openBlocks returns nil if the job needs a table of all records.
func (o *objective) openBlocks(ctx context.Context, step Step, config *workflow.TrainConfig) (*dataloader.BlockTable, error) {
	_, isRanking := o.model.RankedWithin()
	mayRescaleLabel := o.canRescaleLabel && (config.Fork != nil || o.plan.Skips != nil)
	switch {
	case step.Blocks == nil || isRanking || config.Model.Catalog != nil || mayRescaleLabel:
		return nil, nil
	case o.plan.Blocks != nil:
		return o.plan.Blocks.Open(ctx, step.Files.Of(config.Data))
	case !o.plan.InOrder || config.Epochs > 1: // A table pays for itself.
		return nil, nil
	}
	blocks, err := config.Data.WithBlocks(step.Blocks).OpenBlocks(ctx, step.Files.Of(config.Data))
	if blocks != nil && blocks.Records() != o.plan.Records {
		blocks.Close()
		return nil, nil // The table reports the mismatch.
	}
	if blocks == nil || o.numCategories == 0 || config.Data.TableBytes() > maxCheapTableBytes {
		return blocks, err
	}
	sample, err := blocks.SampleKeys(ctx)
	if err != nil || sample.NumKeys() <= maxResidentKeys {
		blocks.Close()
		return nil, err
	}
	return blocks, nil
}

// locateBlocks returns the value of dataloader.Plan.Blocks for a dataset.
func (o *objective) locateBlocks(ctx context.Context, step Step, data dataloader.Dataset) (*dataloader.Blocks, error) {
	if _, isRanking := o.model.RankedWithin(); isRanking || data.Decoding == nil { // The batches of a ranking consist of groups.
		return nil, nil
	}
	blocks, err := data.WithBlocks(step.Blocks).Blocks(ctx, step.Files.Of(data))
	return blocks, operator.DataError(err)
}

// useBlocks sets o.release for o.blocks, unless the worker must ask for more memory.
func (o *objective) useBlocks(step Step, config *workflow.TrainConfig) error {
	blocks, workers := o.blocks, max(config.Workers, 1)
	if step.Spec.GetHosting() != nil {
		workers = 1
	}
	cached := blocks.CacheBytes(o.plan, (o.plan.Replicas+workers-1)/workers)
	if err := operator.RequireMemory(step.Spec, baseWorkerBytes+cached+cached/2); err != nil {
		blocks.Close()
		return err
	}
	o.release = func() {
		blocks.Close()
		step.Logger.Info("decoded records fetched", "size", humanize.Bytes(uint64(step.Blocks.BytesFetched())))
	}
	return nil
}

func (o *objective) hasRecords() bool { return o.table != nil || o.blocks != nil }

// loadBatch loads the records of a replica for training step t.
func (o *objective) loadBatch(r *replica, t uint64) (err error) {
	defer o.meter.End(o.meter.Begin(timing.Data))
	r.records = o.recordsOf(r, t)
	if o.blocks == nil {
		o.table.Batch(r.records, &r.current.batch)
		return nil
	}
	o.expectRecords(r, t)
	r.current.keys, err = o.blocks.Batch(r.records, &r.current.batch, r.current.keys)
	return operator.DataError(err)
}

// loadNext loads r.records into the next batch of a replica, which is that of training step t.
func (o *objective) loadNext(r *replica, t uint64) {
	b := &r.next
	if o.blocks == nil {
		b.batch = o.model.Shorten(o.table.View(r.records, &b.buffer), &b.truncated)
		return
	}
	defer o.meter.End(o.meter.Begin(timing.Data))
	o.expectRecords(r, t)
	var err error
	if b.keys, err = o.blocks.Batch(r.records, &b.buffer, b.keys); err != nil {
		b.batch, b.err = model.Batch{}, operator.DataError(err)
		return
	}
	b.batch, b.err = o.model.Shorten(b.buffer, &b.truncated), nil
}

// expectRecords starts to fetch the blocks that a replica needs in training step t and for some time after it.
func (o *objective) expectRecords(r *replica, t uint64) {
	if r.only == nil {
		r.expected.Advance(o.blocks, o.plan, t, r.index)
	}
}
