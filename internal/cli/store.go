package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
)

// tellObstacles tells the leader, until ctx ends, when the store cannot be written. A new leader hears it again.
func tellObstacles(ctx context.Context, store *blob.Watched, session *control.Session) {
	const (
		lookEvery = 500 * time.Millisecond
		repeat    = 2 * time.Second
	)
	ticker := time.NewTicker(lookEvery)
	defer ticker.Stop()
	said, at := "", time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		reason := store.Obstacle()
		if reason == said && (reason == "" || time.Since(at) < repeat) {
			continue
		}
		said, at = reason, time.Now()
		session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Obstacle{Obstacle: &weirv1.Obstacle{Reason: reason}}})
	}
}

// sameStore finds out whether an agent has the store of the coordinators: it looks for the object that the leader has named. Only the
// goroutine that connects the agent calls check.
type sameStore struct {
	url    string
	store  blob.Store
	mark   func() string
	giveUp func(error) // ends the agent

	found bool
	since time.Time // of the first look in vain
}

const (
	// markPatience is how long the object of a leader may be missing, since leaders change.
	markPatience = 3 * time.Second
	// lookTime bounds a look: a node whose agent waits for the store would count as silent.
	lookTime = time.Second
)

// check returns an error while the object is not there. It gives the agent up if that stays so from the start; one that has worked
// already keeps its tasks, whatever a later leader has.
func (s *sameStore) check(ctx context.Context) error {
	mark := s.mark()
	if mark == "" || s.found { // It is empty for a leader of an older release, or one that has not written it yet.
		return nil
	}
	looking, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	_, err := s.store.Get(looking, mark, 1)
	switch {
	case err == nil:
		s.found = true
		return nil
	case !errors.Is(err, blob.ErrNotFound):
		return nil // Trouble of the store is told by those who use it.
	}
	if s.since.IsZero() {
		s.since = time.Now()
	}
	err = fmt.Errorf("--storage %s: not the coordinators' blob store, because the leader's marker object is missing; all machines need the same store, either a shared directory (such as NFS) mounted at this path or a bucket (s3://…)", s.url)
	if time.Since(s.since) > markPatience {
		s.giveUp(err)
	}
	return err
}
