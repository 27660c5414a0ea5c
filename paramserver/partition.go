package paramserver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// partition is a server.Partition with what that leaves to its shell: a lock, and the writing of checkpoints.
type partition struct {
	index     uint32
	length    int // dense values
	hasTables bool

	mu      sync.Mutex // guards the fields below
	core    *server.Partition
	gang    *gang                // that it follows
	writing *server.Frozen       // the version whose writing began last; may be nil
	cancel  context.CancelFunc   // ends the writing of a frozen version; may be nil
	chunks  [][]checkpoint.Chunk // of the pieces of each table, in the version that was written last
	skipped uint64               // training steps that changed nothing, as far as they were counted
}

// outs are used again: a call needs one until all that follows from it is done.
var outs = sync.Pool{New: func() any { return new(server.Out) }}

// call runs do under the partition's lock, and then acts on its answers and events. It allocates nothing.
func (s *host) call(p *partition, woken *wakeList, do func(core *server.Partition, out *server.Out) error) error {
	out := s.out()
	defer putBack(out)
	p.mu.Lock()
	err := do(p.core, out)
	g := p.gang
	p.mu.Unlock()
	return s.conclude(p, g, out, woken, err)
}

// handle takes a frame of a worker.
func (s *host) handle(p *partition, f *server.Frame, woken *wakeList) error {
	if s.cfg.Faults.Planned() {
		return s.handleWatched(p, f, woken)
	}
	return s.call(p, woken, func(core *server.Partition, out *server.Out) error { return core.Handle(f, out) })
}

// followFrame takes a frame of the partition's primary. It reports whether the partition has an update to apply: that can wait until
// the primary has heard that it is here.
func (s *host) followFrame(p *partition, f *server.Frame, woken *wakeList) (behind bool, err error) {
	err = s.call(p, woken, func(core *server.Partition, out *server.Out) error {
		err := core.Follow(f, out)
		behind = out.Behind
		return err
	})
	return behind, err
}

// hear takes what a follower says.
func (s *host) hear(p *partition, task string, h *wire.Header, woken *wakeList) error {
	return s.call(p, woken, func(core *server.Partition, out *server.Out) error {
		core.Heard(task, h, out)
		return nil
	})
}

// catchUp applies the updates that a copy has.
func (s *host) catchUp(p *partition, woken *wakeList) error {
	s.cfg.Faults.At(fault.UpdateConfirmed, fault.Whenever)
	defer s.cfg.Faults.At(fault.UpdateFollowed, fault.Whenever)
	return s.call(p, woken, (*server.Partition).CatchUp)
}

func (s *host) out() *server.Out {
	out := outs.Get().(*server.Out)
	out.Send = s.send
	return out
}

func putBack(out *server.Out) {
	out.Reset()
	outs.Put(out)
}

// conclude does what follows from a call: it sends answers, and sees to what has happened. It is called without locks.
func (s *host) conclude(p *partition, g *gang, out *server.Out, woken *wakeList, err error) error {
	version, isNew := published(out)
	if isNew {
		s.cfg.Faults.At(fault.Held, version)
	}
	s.deliver(p, g, out, woken)
	if err != nil {
		return s.final(err, p, g)
	}
	for i := range out.Events {
		if err := s.see(p, g, &out.Events[i], woken); err != nil {
			return err
		}
	}
	if !s.cfg.Faults.Planned() {
		return nil
	}
	if s.reachPulled(p, out, woken); isNew {
		woken.wake()
		s.cfg.Faults.At(fault.Answered, version)
	}
	return nil
}

// verdict is an error that ends the training. It counts only from the primary of the partition: a server that was replaced may still add
// gradients that were given back long ago.
type verdict struct {
	error
	partition uint32
	fence     *weirv1.Fence // of the partition's copies
}

func (v verdict) Unwrap() error { return v.error }

// final marks errors that end the training.
func (s *host) final(err error, p *partition, g *gang) error {
	if errors.Is(err, shard.ErrNotFinite) && s.spec.Codec == codec.Float16 {
		err = fmt.Errorf("%w; the fp16 codec overflows above 65504, so try bf16", err)
	}
	if !errors.Is(err, shard.ErrMismatch) && !errors.Is(err, shard.ErrNotFinite) && !errors.Is(err, shard.ErrFull) {
		return err
	}
	err = permanentError{err}
	if g.Followed {
		return verdict{err, p.index, g.GetCopies()[p.index].GetFence()}
	}
	return err
}

// deliver puts answers on their way.
func (s *host) deliver(p *partition, g *gang, out *server.Out, woken *wakeList) {
	s.siblings.wake(woken)
	for i := range out.Answers {
		a := answer{Answer: out.Answers[i], partition: p}
		if a.Refused {
			s.metrics.refused.Inc()
			a.Header.Fence, a.Bytes = g.fence, g.refusal
		}
		if c := s.peers.find(a.To); c == nil || !c.send(a, woken) {
			a.release()
		}
	}
}

// see does what an event asks for.
func (s *host) see(p *partition, g *gang, event *server.Event, woken *wakeList) error {
	switch event.Kind {
	case server.Published:
		s.metrics.versions.Inc()
		if p.index == 0 && s.spec.Guard.SkipNonFinite {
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
	case server.Measured:
		return s.tellNorm(g, p.index, event.Version, event.Norm, woken)
	case server.Sends:
		task := event.Task // The event is used again.
		s.group.Go(func() error { return s.sendSnapshot(p, task) })
	case server.Joined:
		s.cfg.Faults.At(fault.CopyJoined, event.Version)
		s.reportCopy(g, p, event)
	case server.Lost:
		s.reportCopy(g, p, event)
	}
	return nil
}

// reportCopy tells the coordinators that a copy has joined, or is lost.
func (s *host) reportCopy(g *gang, p *partition, event *server.Event) {
	a := g.Assignment
	if !g.Followed {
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
	mayBeDead := lost && !event.Said && event.Task != s.cfg.TaskID
	s.group.Go(func() error {
		if mayBeDead && !s.staysLost(report) {
			return nil
		}
		// Deliver waits for a quorum, and fails only when the server ends.
		_ = s.session.Deliver(s.ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Copy{Copy: report}})
		if lost {
			s.cfg.Faults.At(fault.CopyGivenUp, fault.Whenever)
		} else {
			s.cfg.Faults.At(fault.CopyReported, fault.Whenever)
		}
		return nil
	})
}

// lossPause lets the agent of a dead process report first. Otherwise the coordinators would give that process a new copy.
const lossPause = 300 * time.Millisecond

// staysLost waits for lossPause, and reports whether the partition still has the copies that the report is about.
func (s *host) staysLost(report *weirv1.CopyReport) bool {
	select {
	case <-time.After(lossPause):
	case <-s.ctx.Done():
		return false
	}
	g := s.siblings.inForce()
	return g.GetLineage() == report.Lineage && proto.Equal(g.GetCopies()[report.Partition].GetFence(), report.Fence)
}

// sendSnapshot brings a partition to a copy that joins, piece by piece, while training goes on.
func (s *host) sendSnapshot(p *partition, task string) error {
	s.cfg.Faults.At(fault.SnapshotAsked, fault.Whenever)
	var woken wakeList
	defer woken.wake()
	var snapshot *server.Snapshot
	if err := s.call(p, &woken, func(core *server.Partition, out *server.Out) (err error) {
		if core.State() == nil || !core.Leads() {
			return nil
		}
		snapshot, err = core.SnapshotFor(task, out)
		return err
	}); err != nil || snapshot == nil {
		return err
	}
	for more := true; more && s.ctx.Err() == nil; {
		woken.wake()
		s.siblings.pace(task)
		if err := s.call(p, &woken, func(core *server.Partition, out *server.Out) (err error) {
			more, err = core.SendNext(snapshot, out)
			return err
		}); err != nil {
			s.cfg.Logger.Warn("snapshot transfer to a copy failed", "partition", p.index, "task", task, "err", err)
			return s.call(p, &woken, func(core *server.Partition, out *server.Out) error {
				core.Lose(task, "snapshot transfer failed: "+err.Error(), out)
				return nil
			})
		}
		s.cfg.Faults.At(fault.SnapshotHalfSent, fault.Whenever)
	}
	s.cfg.Faults.At(fault.SnapshotSent, fault.Whenever)
	return nil
}

// assignPartition puts the copies of a newer gang into force.
func (s *host) assignPartition(p *partition, g *gang, woken *wakeList) error {
	led, leads, copies := false, false, 0
	err := s.call(p, woken, func(core *server.Partition, out *server.Out) error {
		if led = p.gang != nil && core.Leads(); led {
			copies = len(p.gang.Partitions[p.index].Listed)
		}
		p.gang = g
		err := core.Assign(g.Partitions[p.index], !g.Followed, out)
		if core.Frozen() == nil && p.cancel != nil {
			p.cancel()
			p.writing = nil
		}
		leads = core.Leads()
		return err
	})
	switch {
	case leads && !led:
		s.cfg.Faults.At(fault.Promoted, fault.Whenever)
	case led && !leads:
		s.cfg.Faults.At(fault.MovedAway, fault.Whenever)
	case leads && len(g.Partitions[p.index].Listed) > copies:
		s.cfg.Faults.At(fault.CopyListed, fault.Whenever)
	}
	return err
}

// leads returns the partitions of a gang whose primary is this task.
func leads(g *training.Gang, task string) (indices []uint32) {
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
