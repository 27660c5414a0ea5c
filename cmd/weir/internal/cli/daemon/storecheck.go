package daemon

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/wait"
)

// storeCheck verifies that an agent uses the same blob store as the coordinators, by reading a marker object that the
// leader has written. Only the agent's connection goroutine calls check, and only one goroutine calls watch.
type storeCheck struct {
	url   string
	store blob.Store
	mark  func() string
	abort func(error) // stops the agent

	found        bool
	missingSince time.Time // when the marker was first found missing

	isOutdated atomic.Bool // set by watch
}

// check returns an error while the marker is missing, and aborts the agent after markGracePeriod. Once a marker has
// been found, check always succeeds, so that a working agent keeps its tasks across leader changes.
func (s *storeCheck) check(ctx context.Context) error {
	mark := s.mark()
	if mark == "" || s.found { // The leader may not have written a marker yet.
		return nil
	}
	readCtx, cancel := context.WithTimeout(ctx, markReadTimeout)
	defer cancel()
	_, err := s.store.Get(readCtx, mark, 1)
	switch {
	case err == nil:
		s.found = true
		return nil
	case !errors.Is(err, blob.ErrNotFound) && !identity.IsMissing(err):
		return nil // Other store errors are reported by the code that uses the store.
	}
	if s.missingSince.IsZero() {
		s.missingSince = time.Now()
	}
	err = fmt.Errorf("--storage %s: not the coordinators' blob store, because the leader's marker object is missing; "+
		"all machines need the same store, either a shared directory (such as NFS) mounted at this path or a bucket (s3://…)", s.url)
	if time.Since(s.missingSince) > markGracePeriod {
		s.abort(err)
	}
	return err
}

// watch looks for the marker of each new leader until ctx is canceled. After the store has moved, an agent that was not restarted
// has a copy with the right identity, and would store results where no other machine finds them. A marker is read only until it is
// found, so a clean-up that deletes it later does no harm.
func (s *storeCheck) watch(ctx context.Context) {
	var found string
	for misses := 0; wait.Sleep(ctx, markPollInterval); {
		mark := s.mark()
		if mark == "" || mark == found {
			continue
		}
		if _, err := s.store.Get(ctx, mark, 1); err == nil {
			found, misses = mark, 0
		} else if errors.Is(err, blob.ErrNotFound) {
			misses++
		}
		s.isOutdated.Store(misses > int(markGracePeriod/markPollInterval))
	}
}

// fault returns an error while watch cannot find the leader's marker. It does not block.
func (s *storeCheck) fault() error {
	if s.isOutdated.Load() {
		return enroll.ErrOtherStore
	}
	return nil
}

const (
	markPollInterval = time.Second
	// markGracePeriod is how long the marker may be missing, to allow for a leader change.
	markGracePeriod = 3 * time.Second
	// markReadTimeout bounds a read of the marker, because a blocked agent would miss its heartbeats.
	markReadTimeout = time.Second
)
