package serve

import (
	"net/http"
	"sync"
	"time"

	"github.com/weir-ml/weir/serve/protocol"
)

// panicCounter is a circuit breaker: it blocks a model that panics repeatedly, to protect the other models in the
// process.
type panicCounter struct {
	mu    sync.Mutex // guards the fields below
	last  [maxPanics]time.Time
	until time.Time
}

const (
	maxPanics = 3
	// A model that panics maxPanics times within panicWindow is blocked for blockDuration.
	panicWindow   = time.Minute
	blockDuration = 10 * time.Minute
)

// add records a panic and reports whether it caused the model to be blocked.
func (s *panicCounter) add(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	copy(s.last[:], s.last[1:])
	s.last[maxPanics-1] = now
	if first := s.last[0]; first.IsZero() || now.Sub(first) > panicWindow || now.Before(s.until) {
		return false
	}
	s.until = now.Add(blockDuration)
	return true
}

var errModelBlocked = protocol.Refuse(http.StatusServiceUnavailable, "the model panicked %d times within a minute; see the log of this serving process", maxPanics)

// check returns an error while the model is blocked.
func (s *panicCounter) check(now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.until) {
		return errModelBlocked
	}
	return nil
}
