package logarchive

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-ml/weir/internal/wait"
)

// Status is the health of the archive.
type Status struct {
	// Lag is the age of the oldest change that is not in the store. It never exceeds the age of the term.
	Lag time.Duration
	// Problem is empty unless an operator should act.
	Problem string
}

// Status returns the current health of the archive. It is safe for concurrent use.
func (s *Shipper) Status() (status Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.behindSince.IsZero() {
		status.Lag = time.Since(s.behindSince)
	}
	switch {
	case status.Lag > maxLag:
		cause := "the store is slow or does not respond"
		if s.err != nil {
			cause = s.err.Error()
		}
		status.Problem = fmt.Sprintf("log archive: a restore would lose the last %v: %s", status.Lag.Round(time.Second), cause)
	case s.conflicting != "" && time.Since(s.conflictingWriteAt) < retention:
		status.Problem = conflictMessage(s.conflicting)
	}
	return status
}

func conflictMessage(conflicting Timeline) string {
	return fmt.Sprintf("log archive: the store also holds the log of another cluster (%s%s), and each cluster deletes files "+
		"that only the other needs; give this cluster its own store, or restore the other with 'weir admin restore'", logPrefix, conflicting)
}

// Flush ships without batching, and returns when all entries that are applied now are in the store, or ctx ends.
func (s *Shipper) Flush(ctx context.Context) error {
	head, _, err := s.source.Head()
	if err != nil || head.Key == nil {
		return err
	}
	for first := true; ctx.Err() == nil; first = false {
		s.mu.Lock()
		shipped, progress, failing := s.shipped, s.progress, s.err != nil
		s.mu.Unlock()
		if shipped >= head.Index {
			return nil
		}
		if first || !failing {
			wait.Notify(s.wake)
		}
		wait.Until(ctx, progress, time.Time{})
	}
	return context.Cause(ctx)
}

// Attempted returns a channel that is closed once the shipper has reserved numbers, or has failed to.
func (s *Shipper) Attempted() <-chan struct{} { return s.attempted }

func (s *Shipper) markBehind() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.behindSince.IsZero() {
		s.behindSince = time.Now()
	}
}

// record publishes the outcome of an attempt that began with head.
func (s *Shipper) record(head Head, start time.Time, err error) {
	now, _, _ := s.source.Head() // On error the index is 0, and the next attempt reports the error.
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.err == nil {
		s.logger.Warn("log archiving failed; retrying", "error", err)
	} else if err == nil && s.err != nil {
		s.logger.Info("log archiving resumed")
	}
	s.err = err
	if err != nil {
		return
	}
	s.shipped = s.extent.index
	close(s.progress)
	s.progress = make(chan struct{})
	if s.shipped == now.Index {
		s.behindSince = time.Time{}
	} else if s.shipped >= head.Index {
		s.behindSince = start
	}
}

func (s *Shipper) recordConflict(conflicting Timeline, lastWrite time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if conflicting != s.conflicting && time.Since(lastWrite) < retention {
		s.logger.Warn("the store is shared with another cluster", "problem", conflictMessage(conflicting))
	}
	s.conflicting, s.conflictingWriteAt = conflicting, lastWrite
}
