package paramserver

import (
	"errors"
	"fmt"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// gang is the server's state for one assignment.
type gang struct {
	*training.Gang
	fence             wire.Fence
	encodedAssignment []byte          // encoded assignment, returned to senders with a stale fence
	workers           func() []uint32 // cached training.Gang.WorkerIndices
	numPrimaries      int             // partitions that this server leads
	// partitions has the copies that this server stores or is receiving.
	partitions  map[uint32]*partition
	norms       *norms       // nil unless updates need the norm of the gradient
	activations *activations // nil without model parallelism
}

// assign applies a newer assignment. Within a lineage the partitions keep their state; a new lineage restores them all
// from its checkpoint.
func (s *host) assign(a *weirv1.Assignment) error {
	if deferred := s.deferred; deferred != nil {
		if deferred.assignment == nil || training.Newer(a, deferred.assignment) {
			deferred.assignment = a
		}
		return nil
	}
	old := s.gang.Load()
	if old != nil && !training.Newer(a, old.Assignment) {
		return nil
	}
	s.meter.BeginWork()
	defer s.meter.EndWork()
	s.cfg.Faults.At(fault.AssignmentReceived, fault.LatestVersion)
	s.latest.Store(a)
	if s.spec == nil {
		return fmt.Errorf("assignment %v arrived before the task spec", training.FenceOf(a.GetFence()))
	}
	encoded, err := withoutSecret(a)
	if err != nil {
		return fmt.Errorf("encode assignment %v: %w", training.FenceOf(a.GetFence()), err)
	}
	next := &gang{Gang: training.GangOf(a), fence: training.FenceOf(a.GetFence()), encodedAssignment: encoded}
	next.workers, next.numPrimaries = sync.OnceValue(next.WorkerIndices), len(primaryPartitions(next.Gang, s.cfg.TaskID))
	s.meter.Set(timing.Start, next.numPrimaries > 0)
	if old != nil && old.GetLineage() == a.GetLineage() {
		err = s.carryOver(old, next)
	} else {
		if old != nil { // Free the old partitions first, because the restore may need their memory.
			err = s.closeLineage(old, next)
			s.gang.Store(nil) // This cannot happen earlier: a closing connection must find the partitions that may still write to its memory.
			s.returnGarbage()
		}
		if err == nil {
			cause := s.meter.BeginWait(weirv1.ProcessWait_CAUSE_STORE)
			next.partitions, err = s.load(next)
			s.meter.EndWait(cause)
			s.returnGarbage()
		}
	}
	if errors.Is(err, checkpoint.ErrDamaged) || errors.Is(err, blob.ErrNotFound) {
		s.reportDamage(a, err)
		return nil
	}
	if err != nil {
		return err
	}
	if err := s.activate(old, next); err != nil {
		return err
	}
	s.mu.Lock()
	s.gang.Store(next)
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
	s.cfg.Logger.Debug("assignment applied", "fence", next.fence, "lineage", a.GetLineage(), "partitions", len(next.partitions))
	s.cfg.Faults.At(fault.AssignmentInForce, fault.LatestVersion)
	return nil
}

// carryOver moves the remaining partitions to the next gang, and creates empty ones for joining copies.
func (s *host) carryOver(old, next *gang) error {
	next.partitions = make(map[uint32]*partition)
	for i := range next.Partitions {
		index := uint32(i)
		switch hasCopy := next.Partitions[i].Has(s.cfg.TaskID); {
		case hasCopy && old.partitions[index] != nil:
			next.partitions[index] = old.partitions[index]
		case hasCopy && !next.Replicated:
			return fmt.Errorf("cannot apply assignment %v: this server has no state for partition %d (training lineage %d)",
				next.fence, index, next.GetLineage())
		case hasCopy:
			next.partitions[index] = s.newPartition(next, index, nil)
		}
	}
	return nil
}

// activate passes the new copy lists to all partitions, including those that leave this server. Requests that become
// invalid are refused with the new assignment, so workers learn of it even without a coordinator.
func (s *host) activate(old, next *gang) error {
	var wakeups wakeList
	defer wakeups.wake()
	if s.spec.Division.NumShards() > 1 {
		s.assignActivations(old, next, &wakeups)
	}
	if s.spec.Guard.Active() {
		s.assignNorms(old, next)
	}
	s.links.assign(next) // Other goroutines can see next from here on.
	if old != nil && old.GetLineage() == next.GetLineage() {
		for index, p := range old.partitions {
			if next.partitions[index] == nil {
				if err := s.assignPartition(p, next, &wakeups); err != nil {
					return err
				}
			}
		}
	}
	for _, p := range next.partitions {
		if err := s.assignPartition(p, next, &wakeups); err != nil {
			return err
		}
	}
	return s.resendNorms(next, &wakeups)
}

// closeLineage closes the partitions of the old lineage.
func (s *host) closeLineage(old, next *gang) error {
	var wakeups wakeList
	defer wakeups.wake()
	for _, p := range old.partitions {
		if err := s.withPartition(p, &wakeups, func(core *server.Partition, out *server.Out) error {
			p.gang = next
			err := core.Assign(training.Copies{Fence: next.fence}, true, out)
			if p.cancel != nil {
				p.cancel()
			}
			return err
		}); err != nil {
			return err
		}
	}
	if old.activations != nil {
		s.refuseActivations(old, next, &wakeups)
	}
	return nil
}

// damageTimeout is how long a server waits for a new assignment after it reports a corrupt checkpoint.
const damageTimeout = 15 * time.Second

// reportDamage reports that an assignment's checkpoint cannot be restored. The coordinators respond with an assignment
// that starts from an older checkpoint. If none arrives, because they find the checkpoint
// intact, the server exits with the error.
func (s *host) reportDamage(a *weirv1.Assignment, reason error) {
	s.cfg.Logger.Warn("checkpoint is damaged", "manifest", a.GetRestore().GetManifest(), "err", reason)
	damage := &weirv1.CheckpointDamage{Training: a.GetTraining(), Manifest: a.GetRestore().GetManifest(), Reason: reason.Error()}
	if chunk, ok := errors.AsType[*checkpoint.ChunkError](reason); ok {
		damage.Chunk = chunk.Key
	}
	s.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Damage{Damage: damage}})
	s.group.Go(func() error {
		if !wait.Sleep(s.ctx, damageTimeout) || s.latest.Load() != a {
			return nil
		}
		return reason
	})
}
