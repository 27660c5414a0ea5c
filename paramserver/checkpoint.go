package paramserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/paramserver/internal/rowplan"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// startWriting writes the latest frozen version to the blob store in the background.
func (s *host) startWriting(g *gang, p *partition) {
	p.mu.Lock()
	f := p.core.Frozen()
	if f == nil || f == p.writing { // Two Froze events may both find the later snapshot, which can be read only once.
		p.mu.Unlock()
		return
	}
	if p.cancel != nil {
		p.cancel() // The previous write is superseded.
	}
	ctx, cancel := context.WithCancel(s.ctx)
	p.writing, p.cancel = f, cancel
	p.mu.Unlock()
	s.group.Go(func() error {
		defer cancel()
		defer p.thaw(f)
		if err := s.hashFrozen(p, f); err != nil {
			return err
		}
		s.writePart(ctx, g.Assignment, p, f)
		return nil
	})
}

// hashFrozen completes the table digests of a snapshot. It locks the partition for a few rows at a time, and leaves one
// CPU to training.
func (s *host) hashFrozen(p *partition, f *server.Frozen) (err error) {
	var wakeups wakeList
	defer wakeups.wake()
	for more := p.hasTables; more && err == nil && s.ctx.Err() == nil; {
		release := s.checkpoints.AcquireCPU()
		err = s.withPartition(p, &wakeups, func(core *server.Partition, out *server.Out) error {
			more = core.HashFrozen(f, out)
			return nil
		})
		release()
	}
	return err
}

// thaw releases a snapshot after it was written or abandoned. Workers may still read its parameters.
func (p *partition) thaw(f *server.Frozen) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f.Thaw()
}

// noteCommitted records a committed checkpoint, which is the base of the next incremental one. Only runOrders calls it.
func (s *host) noteCommitted(c *weirv1.Checkpoint) {
	if c.GetVersion() > s.committed.Load().GetVersion() {
		s.committed.Store(c)
	}
	s.cfg.Faults.At(fault.CheckpointLearned, c.GetVersion())
	if g := s.gang.Load(); g != nil {
		for _, p := range g.partitions {
			p.releaseFrozen(c.GetVersion())
		}
	}
}

// releaseFrozen releases the frozen version if a committed checkpoint covers it.
func (p *partition) releaseFrozen(committed uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.core.Committed(committed)
	if p.core.Frozen() == nil && p.cancel != nil {
		p.cancel()
		p.writing, p.cancel = nil, nil
	}
}

// writePart writes a frozen partition to the blob store and reports it to the coordinators. It retries store errors
// until ctx is canceled: training can continue without a checkpoint, but cannot finish without one.
func (s *host) writePart(ctx context.Context, a *weirv1.Assignment, p *partition, f *server.Frozen) {
	s.meter.BeginWork()
	defer s.meter.EndWork()
	start := time.Now()
	_, first, _ := shard.Cut(s.spec.Ends(), int(a.GetPartitions()), int(p.index))
	state := checkpoint.State{
		Training: a.GetTraining(), Lineage: a.GetLineage(), Version: f.Version, Partition: p.index,
		Partitions: int(a.GetPartitions()), First: first, Live: p.live(f.Frozen),
		Chain: f.Chain, Records: f.Records, Loss: f.Loss, Skipped: f.Skipped, Marks: f.Marks, Missed: f.Missed,
		IsLast: f.Version == s.spec.Config.LastVersion(),
	}
	s.meter.Begin(timing.Checkpoint)
	cause := s.meter.BeginWait(weirv1.ProcessWait_CAUSE_STORE)
	part, layouts, err := s.writeState(ctx, p, f.Frozen, state, s.baseOf(a))
	s.meter.EndWait(cause)
	s.meter.End(timing.Checkpoint)
	s.reportTimingOnce()
	if err == nil {
		err = ctx.Err() // An empty part may succeed even after cancellation.
	}
	if err == nil {
		p.recordSaved(f, layouts)
		s.metrics.checkpointWrite.Observe(time.Since(start).Seconds())
		s.cfg.Faults.At(fault.PartWritten, f.Version)
		part.ColumnShards = s.spec.Config.ModelParallel.ColumnShards()
		err = s.reportPart(ctx, a, &part)
	}
	if err != nil && ctx.Err() == nil {
		s.cfg.Logger.Warn("cannot write checkpoint part", "partition", p.index, "step", f.Version, "err", err)
	}
}

// baseOf returns the checkpoint whose chunks the next one may reuse, or "". A fork shares none with its parent.
func (s *host) baseOf(a *weirv1.Assignment) string {
	if committed := s.committed.Load(); committed.GetTraining() == a.GetTraining() {
		return committed.GetManifest()
	}
	return ""
}

// reportPart reports a written part to the coordinators.
func (s *host) reportPart(ctx context.Context, a *weirv1.Assignment, part *checkpoint.Part) error {
	encoded, err := json.Marshal(part)
	if err != nil {
		return fmt.Errorf("encode part: %w", err)
	}
	defer s.meter.EndWait(s.meter.BeginWait(weirv1.ProcessWait_CAUSE_CHECKPOINT))
	err = s.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Part{Part: &weirv1.CheckpointPart{
		Training: a.GetTraining(), Lineage: a.GetLineage(), Version: part.Version, Partition: part.Partition, Part: encoded,
	}}})
	s.cfg.Faults.At(fault.PartReported, part.Version)
	return err
}

// errThawed aborts the write of a snapshot that was released.
var errThawed = errors.New("the snapshot is no longer needed")

// live returns a reader for the dense state of a frozen version, which locks the partition for one piece at a time.
func (p *partition) live(f *shard.Frozen) *checkpoint.Live {
	return &checkpoint.Live{Slots: f.Slots(), Values: p.length, Read: func(dst []float32, slot, first int) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !f.Read(dst, slot, first) {
			return errThawed
		}
		return nil
	}}
}

// recordSaved keeps the layouts of a written version for the next incremental checkpoint. If the next version is already
// frozen, its dirty tracking refers to the earlier layouts, so those are kept instead.
func (p *partition) recordSaved(f *server.Frozen, layouts []rowplan.Layout) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.core.Frozen() == f {
		f.MarkSaved()
		p.layouts = layouts
		p.numSaved++
	}
}
