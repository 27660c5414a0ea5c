package paramserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/paramserver/internal/rowplan"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// partition wraps a server.Partition with a lock and the state of checkpoint writes.
type partition struct {
	index     uint32
	length    int // number of dense values
	format    codec.Format
	hasTables bool

	mu       sync.Mutex // guards the fields below
	core     *server.Partition
	gang     *gang              // current assignment
	writing  *server.Frozen     // version whose write started last; may be nil
	cancel   context.CancelFunc // cancels that write; may be nil
	layouts  []rowplan.Layout   // by table, of the version that was written or restored last; may be nil
	numSaved int                // versions that have been written
	skipped  uint64             // skipped training steps already added to the metric
}

// outPool pools the results of calls. Each is in use until its responses and events are handled.
var outPool = sync.Pool{New: func() any { return new(server.Out) }}

// withPartition runs do under the partition's lock, and then acts on its responses and events. It does not allocate.
func (s *host) withPartition(p *partition, wakeups *wakeList, do func(core *server.Partition, out *server.Out) error) error {
	s.meter.BeginWork()
	defer s.meter.EndWork()
	out := s.getOut()
	defer putOut(out)
	p.mu.Lock()
	err := do(p.core, out)
	g := p.gang
	p.mu.Unlock()
	return s.finishCall(p, g, out, wakeups, err)
}

// handle handles a worker's frame.
func (s *host) handle(p *partition, f *server.Frame, wakeups *wakeList) error {
	defer s.meter.End(s.meter.Begin(timing.Update))
	if s.cfg.Faults.Planned() {
		return s.handleWithFaults(p, f, wakeups)
	}
	return s.withPartition(p, wakeups, func(core *server.Partition, out *server.Out) error { return core.Handle(f, out) })
}

// followFrame handles a frame from the partition's primary. It reports whether an update is waiting to be applied,
// which the caller defers until the acknowledgment is sent (B2).
func (s *host) followFrame(p *partition, f *server.Frame, wakeups *wakeList) (behind bool, err error) {
	defer s.meter.End(s.meter.Begin(timing.Replicate))
	err = s.withPartition(p, wakeups, func(core *server.Partition, out *server.Out) error {
		err := core.Follow(f, out)
		behind = out.Behind
		return err
	})
	return behind, err
}

// handleAck handles a follower's response.
func (s *host) handleAck(p *partition, task string, h *wire.Header, wakeups *wakeList) error {
	return s.withPartition(p, wakeups, func(core *server.Partition, out *server.Out) error {
		core.HandleAck(task, h, out)
		return nil
	})
}

// catchUp applies a follower's queued updates.
func (s *host) catchUp(p *partition, wakeups *wakeList) error {
	defer s.meter.End(s.meter.Begin(timing.Replicate))
	s.cfg.Faults.At(fault.UpdateConfirmed, fault.LatestVersion)
	defer s.cfg.Faults.At(fault.UpdateFollowed, fault.LatestVersion)
	return s.withPartition(p, wakeups, (*server.Partition).CatchUp)
}

func (s *host) getOut() *server.Out {
	out := outPool.Get().(*server.Out)
	out.Send = s.send
	return out
}

func putOut(out *server.Out) {
	out.Reset()
	outPool.Put(out)
}

// finishCall sends the responses of a call and handles its events. No lock may be held.
func (s *host) finishCall(p *partition, g *gang, out *server.Out, wakeups *wakeList, err error) error {
	version, isNew := publishedVersion(out)
	if isNew {
		s.cfg.Faults.At(fault.Held, version)
	}
	s.deliver(p, g, out, wakeups)
	if err != nil {
		return s.classifyError(err, p, g)
	}
	for i := range out.Events {
		if err := s.handleEvent(p, g, &out.Events[i], wakeups); err != nil {
			return err
		}
	}
	if !s.cfg.Faults.Planned() {
		return nil
	}
	s.reachPulled(p, out, wakeups)
	if isNew {
		wakeups.wake()
		s.cfg.Faults.At(fault.Answered, version)
	}
	return nil
}

// partitionError is an error that fails the job. It includes the fence because it counts only from the current primary:
// a deposed server may still be reading shared gradients that the worker has long since overwritten.
type partitionError struct {
	error
	partition uint32
	fence     *weirv1.Fence // the fence of the partition's copy list
}

func (e partitionError) Unwrap() error { return e.error }

// nameSuspects adds the names of both nodes to a mismatch error, because two differing results do not show which node is
// faulty (C2).
func (g *gang) nameSuspects(err error) error {
	var mismatch *shard.MismatchError
	if !errors.As(err, &mismatch) {
		return err
	}
	var nodes []string
	for _, task := range mismatch.Tasks {
		node := "the node of task " + task // It has left the job.
		for _, w := range g.GetWorkers() {
			if w.GetTaskId() == task && w.GetNode() != "" {
				node = "node " + w.GetNode()
			}
		}
		nodes = append(nodes, node)
	}
	return fmt.Errorf("%w; check %s for faulty memory or a faulty CPU", err, strings.Join(slices.Compact(nodes), " and "))
}

// classifyError marks the errors that fail the job as permanent.
func (s *host) classifyError(err error, p *partition, g *gang) error {
	if errors.Is(err, shard.ErrNotFinite) && s.spec.Codec == codec.Float16 {
		err = fmt.Errorf("%w; the fp16 codec overflows above 65504, so try bf16", err)
	}
	if !errors.Is(err, shard.ErrMismatch) && !errors.Is(err, shard.ErrNotFinite) && !errors.Is(err, shard.ErrFull) {
		return err
	}
	err = g.nameSuspects(err)
	if errors.Is(err, shard.ErrMismatch) && s.spec.Config.Model.Program != nil {
		err = fmt.Errorf("%w; if a worker has logged that the nodes round differently, select one kind of processor with 'where'", err)
	}
	err = permanentError{err}
	if g.Replicated {
		return partitionError{err, p.index, g.GetCopies()[p.index].GetFence()}
	}
	return err
}

// deliver queues responses on their connections.
func (s *host) deliver(p *partition, g *gang, out *server.Out, wakeups *wakeList) {
	s.links.wake(wakeups)
	for i := range out.Responses {
		resp := response{Response: out.Responses[i], partition: p}
		if resp.Refused {
			s.metrics.refused.Inc()
			resp.Header.Fence, resp.Bytes = g.fence, g.encodedAssignment
		}
		if c := s.conns.find(resp.To); c == nil || !c.send(resp, wakeups) {
			resp.release()
		}
	}
}

// handleEvent acts on one event of a partition.
func (s *host) handleEvent(p *partition, g *gang, event *server.Event, wakeups *wakeList) error {
	switch event.Kind {
	case server.Published:
		s.metrics.versions.Inc()
		s.notePublished(g, p, event.Version)
		if p.index == 0 && s.spec.Guard.Active() {
			p.mu.Lock()
			skipped := p.core.State().Skipped()
			s.metrics.skipped.Add(float64(skipped - min(p.skipped, skipped)))
			p.skipped = skipped
			p.mu.Unlock()
		}
		s.cfg.Faults.At(fault.Published, event.Version)
	case server.Froze:
		s.cfg.Faults.At(fault.CheckpointFrozen, event.Version)
		s.startWriting(g, p)
	case server.NormReady:
		return s.addLocalNorm(g, p.index, event.Version, event.Norm, wakeups)
	case server.SnapshotNeeded:
		task := event.Task // The event's memory is reused.
		s.group.Go(func() error { return s.sendSnapshot(p, task) })
	case server.Joined:
		s.cfg.Faults.At(fault.CopyJoined, event.Version)
		s.reportCopy(g, p, event)
	case server.Lost:
		s.reportCopy(g, p, event)
	}
	return nil
}

// reportCopy reports to the coordinators that a copy has joined or is lost.
func (s *host) reportCopy(g *gang, p *partition, event *server.Event) {
	a := g.Assignment
	if !g.Replicated {
		return
	}
	report := &weirv1.CopyReport{
		Training: a.GetTraining(), Lineage: a.GetLineage(), Partition: p.index, Fence: a.GetCopies()[p.index].GetFence(),
		TaskId: event.Task, Lost: event.Reason, Full: event.Full,
	}
	lost := event.Kind == server.Lost
	if lost {
		s.cfg.Logger.Info("partition copy lost", "partition", p.index, "task", event.Task, "reason", event.Reason)
	}
	mayBeDead := lost && !event.SelfReported && event.Task != s.cfg.TaskID
	s.group.Go(func() error {
		if mayBeDead && !s.isStillLost(report) {
			return nil
		}
		// Deliver waits for a quorum, and fails only when the server stops.
		_ = s.session.Deliver(s.ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Copy{Copy: report}})
		if lost {
			s.cfg.Faults.At(fault.CopyGivenUp, fault.LatestVersion)
		} else {
			s.cfg.Faults.At(fault.CopyReported, fault.LatestVersion)
		}
		return nil
	})
}

// lossReportDelay lets the agent of a dead process report first. Otherwise the coordinators would give that process a
// new copy.
const lossReportDelay = 300 * time.Millisecond

// isStillLost waits for lossReportDelay, and reports whether the partition's copy list is still the one in the report.
func (s *host) isStillLost(report *weirv1.CopyReport) bool {
	if !wait.Sleep(s.ctx, lossReportDelay) {
		return false
	}
	g := s.links.currentGang()
	return g.GetLineage() == report.Lineage && proto.Equal(g.GetCopies()[report.Partition].GetFence(), report.Fence)
}

// sendSnapshot sends a snapshot to a joining copy, frame by frame while training continues.
func (s *host) sendSnapshot(p *partition, task string) error {
	s.cfg.Faults.At(fault.SnapshotAsked, fault.LatestVersion)
	var wakeups wakeList
	defer wakeups.wake()
	var snapshot *server.Snapshot
	if err := s.withPartition(p, &wakeups, func(core *server.Partition, out *server.Out) (err error) {
		if core.State() == nil || !core.Leads() {
			return nil
		}
		snapshot, err = core.SnapshotFor(task, out)
		return err
	}); err != nil || snapshot == nil {
		return err
	}
	for more := true; more && s.ctx.Err() == nil; {
		wakeups.wake()
		s.links.throttle(task)
		if err := s.withPartition(p, &wakeups, func(core *server.Partition, out *server.Out) (err error) {
			more, err = core.SendNext(snapshot, out)
			return err
		}); err != nil {
			s.cfg.Logger.Warn("snapshot transfer to a copy failed", "partition", p.index, "task", task, "err", err)
			return s.withPartition(p, &wakeups, func(core *server.Partition, out *server.Out) error {
				core.FailFollower(task, "snapshot transfer failed: "+err.Error(), out)
				return nil
			})
		}
		s.cfg.Faults.At(fault.SnapshotHalfSent, fault.LatestVersion)
	}
	s.cfg.Faults.At(fault.SnapshotSent, fault.LatestVersion)
	return nil
}

// assignPartition applies a newer gang's copy list to a partition.
func (s *host) assignPartition(p *partition, g *gang, wakeups *wakeList) error {
	wasPrimary, isPrimary, copies := false, false, 0
	err := s.withPartition(p, wakeups, func(core *server.Partition, out *server.Out) error {
		wasPrimary = p.gang != nil && core.Leads()
		if wasPrimary {
			copies = len(p.gang.Partitions[p.index].Listed)
		}
		p.gang = g
		err := core.Assign(g.Partitions[p.index], !g.Replicated, out)
		if core.Frozen() == nil && p.cancel != nil {
			p.cancel()
			p.writing = nil
		}
		isPrimary = core.Leads()
		return err
	})
	switch {
	case isPrimary && !wasPrimary:
		s.cfg.Faults.At(fault.Promoted, fault.LatestVersion)
	case wasPrimary && !isPrimary:
		s.cfg.Faults.At(fault.MovedAway, fault.LatestVersion)
	case isPrimary && len(g.Partitions[p.index].Listed) > copies:
		s.cfg.Faults.At(fault.CopyListed, fault.LatestVersion)
	}
	return err
}

// primaryPartitions returns the partitions whose primary is task.
func primaryPartitions(g *training.Gang, task string) (indices []uint32) {
	for i := range g.Partitions {
		if g.Partitions[i].Primary() == task {
			indices = append(indices, uint32(i))
		}
	}
	return indices
}

func (p *partition) tableSizes() []shard.TableSize {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.core.State() == nil {
		return nil
	}
	return p.core.State().TableSizes()
}
