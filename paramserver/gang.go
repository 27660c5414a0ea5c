package paramserver

import (
	"errors"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// gang is an assignment in force.
type gang struct {
	*training.Gang
	fence   wire.Fence
	refusal []byte // what senders of an older fence are told
	// partitions are those of which this server has a copy, or gets one.
	partitions map[uint32]*partition
	norms      *norms       // nil unless updates need the norm of the gradient
	posts      *activations // nil unless the model is divided
}

// assign puts a newer assignment into force. Within a lineage the partitions keep their state; a new lineage starts them
// all from its checkpoint.
func (s *host) assign(a *weirv1.Assignment) error {
	if waiting := s.undescribed; waiting != nil {
		if waiting.assignment == nil || training.Newer(a, waiting.assignment) {
			waiting.assignment = a
		}
		return nil
	}
	old := s.gang.Load()
	if old != nil && !training.Newer(a, old.Assignment) {
		return nil
	}
	s.cfg.Faults.At(fault.AssignmentReceived, fault.Whenever)
	s.latest.Store(a)
	if s.spec == nil {
		return fmt.Errorf("assignment %v arrived before the task spec", training.FenceOf(a.GetFence()))
	}
	refusal, err := withoutSecret(a)
	if err != nil {
		return fmt.Errorf("encode assignment %v: %w", training.FenceOf(a.GetFence()), err)
	}
	next := &gang{Gang: training.GangOf(a), fence: training.FenceOf(a.GetFence()), refusal: refusal}
	if old != nil && old.GetLineage() == a.GetLineage() {
		err = s.takeOver(old, next)
	} else {
		if old != nil { // Its partitions are of no more use, and their memory may be needed for what is loaded now.
			err = s.close(old, next)
			s.gang.Store(nil) // Not before: a connection that ends has to find the partitions that may still write to its memory.
		}
		if err == nil {
			next.partitions, err = s.load(next)
		}
	}
	if errors.Is(err, checkpoint.ErrDamaged) || errors.Is(err, blob.ErrNotFound) {
		s.reportDamage(a, err)
		return nil
	}
	if err != nil {
		return err
	}
	if err := s.begin(old, next); err != nil {
		return err
	}
	s.mu.Lock()
	s.gang.Store(next)
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
	s.cfg.Logger.Info("assignment applied", "fence", next.fence, "lineage", a.GetLineage(), "partitions", len(next.partitions))
	s.cfg.Faults.At(fault.AssignmentInForce, fault.Whenever)
	return nil
}

// takeOver keeps the partitions of a gang, and makes room for copies that will come.
func (s *host) takeOver(old, next *gang) error {
	next.partitions = make(map[uint32]*partition)
	for i := range next.Partitions {
		index := uint32(i)
		switch has := next.Partitions[i].Has(s.cfg.TaskID); {
		case has && old.partitions[index] != nil:
			next.partitions[index] = old.partitions[index]
		case has && !next.Followed:
			return fmt.Errorf("cannot apply assignment %v: this server has no state for partition %d (training lineage %d)", next.fence, index, next.GetLineage())
		case has:
			next.partitions[index] = s.newPartition(next, index, nil)
		}
	}
	return nil
}

// begin tells all partitions, and those that left, whom they follow and who follows them. Whoever waits under the old gang is told, so that they
// learn of it even without a coordinator.
func (s *host) begin(old, next *gang) error {
	var woken wakeList
	defer woken.wake()
	if s.spec.Division.NumShards() > 1 {
		s.beginPosts(old, next, &woken)
	}
	if s.spec.Guard.Active() {
		s.beginNorms(old, next)
	}
	s.siblings.assign(next) // Other goroutines see next from here on.
	if old != nil && old.GetLineage() == next.GetLineage() {
		for index, p := range old.partitions {
			if next.partitions[index] == nil {
				if err := s.assignPartition(p, next, &woken); err != nil {
					return err
				}
			}
		}
	}
	for _, p := range next.partitions {
		if err := s.assignPartition(p, next, &woken); err != nil {
			return err
		}
	}
	return s.tellNorms(next, &woken)
}

// close ends the partitions of a lineage.
func (s *host) close(old, next *gang) error {
	var woken wakeList
	defer woken.wake()
	for _, p := range old.partitions {
		if err := s.call(p, &woken, func(core *server.Partition, out *server.Out) error {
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
	if old.posts != nil {
		s.refusePosts(old, next, &woken)
	}
	return nil
}
