package coordinator

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// storeEvidence distinguishes the cluster's store from a copy, which has the same identity (LA14). It is kept outside the
// state, so that calls to the store do not depend on the state's lock.
type storeEvidence struct {
	// reservation is the last one that this coordinator has applied. mu orders its updates.
	mu          sync.Mutex
	reservation atomic.Pointer[logarchive.Reservation]
	// dispute is the objection of compareStores, or nil.
	dispute atomic.Pointer[string]
	// generation increases after each change of the fields above.
	generation atomic.Uint64
	// hasYielded is set once compareStores has transferred the leadership. If each coordinator has a copy of its own, they
	// would otherwise pass it on forever.
	hasYielded atomic.Bool
}

func (e *storeEvidence) setDispute(objection *string) {
	if e.dispute.Swap(objection) != objection {
		e.generation.Add(1)
	}
}

// AdoptStore makes a cluster use a store as it is, even if the store lacks the cluster's identity or is an outdated copy.
func AdoptStore(ctx context.Context, store blob.Store, cluster string) error {
	if err := logarchive.AcceptOutdated(ctx, store, cluster); err != nil {
		return err
	}
	return identity.Mark(ctx, store, cluster)
}

// noteReservation copies the state's reservation to c.storeEvidence.
func (c *Coordinator) noteReservation() {
	e := &c.storeEvidence
	e.mu.Lock()
	defer e.mu.Unlock()
	var r logarchive.Reservation
	c.store.View(func(m *state.Machine) {
		archive := m.LogArchive()
		r = logarchive.Reservation{Timeline: logarchive.Timeline(archive.GetTimeline()), Runs: archive.GetRunLimit(), Versions: archive.GetVersionLimit()}
	})
	if last := e.reservation.Load(); r.Runs > 0 && (last == nil || *last != r) {
		e.reservation.Store(&r)
		e.generation.Add(1)
	}
}

// rejectStore implements identity.Owner.Reject.
func (c *Coordinator) rejectStore(ctx context.Context, store blob.Store) (objection string, err error) {
	if dispute := c.storeEvidence.dispute.Load(); dispute != nil {
		return *dispute, nil
	}
	reservation := c.storeEvidence.reservation.Load()
	if reservation == nil {
		return "", nil
	}
	if isOutdated, err := logarchive.IsOutdated(ctx, store, *reservation); !isOutdated {
		return "", err
	}
	return "it is an outdated copy: the cluster has since written to another store", nil
}

// compareStores keeps a new leader from its store while other voters have another one that is just as current, as they do right
// after a move. The store of the majority wins. marker is the term's marker, or nil if it could not be written. decided is called
// as soon as the store is either accepted or refused.
func (c *Coordinator) compareStores(ctx context.Context, marker *string, decided func()) {
	defer decided()
	e := &c.storeEvidence
	if c.guardedBlobs == nil || marker == nil || e.reservation.Load() == nil {
		return
	}
	defer e.setDispute(nil)
	for majority := (len(c.otherVoters())+1)/2 + 1; majority > 1 && ctx.Err() == nil; wait.Sleep(ctx, successorInterval) {
		numSame := 1
		var others []string
		for id, finding := range c.examineStores(ctx, *marker) {
			switch {
			case finding.GetState() == enroll.OK:
				numSame++
			case enroll.IsOtherStore(finding):
				others = append(others, id)
				e.setDispute(new(disputeText(others)))
			}
			if numSame >= majority {
				return
			}
		}
		if len(others) == 0 && ctx.Err() == nil {
			return
		}
		decided()
		if len(others) >= majority && !e.hasYielded.Load() && c.node.HandOver(ctx, others) == nil {
			e.hasYielded.Store(true)
			c.logger.Error("transferred leadership", "reason", "most coordinators use another store; correct --storage")
		}
	}
}

func disputeText(others []string) string {
	return fmt.Sprintf("another copy is in use on %s; all coordinators need the same store", strings.Join(slices.Sorted(slices.Values(others)), ", "))
}
