package serve

import (
	"hash/maphash"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/weir-ml/weir/serve/protocol"
)

// crashTracker remembers the requests during which a model's process crashed (Z3). One crash proves nothing, because
// another request in the batch may have caused it. A request that crashes the process again when it runs alone is
// blocked for blockDuration, so that its retries cannot make the model unavailable to others.
type crashTracker struct {
	mu     sync.Mutex // guards byBody
	byBody map[uint64]suspect
}

type suspect struct {
	at time.Time
	// blockErr is nil until the request has caused a second crash.
	blockErr *protocol.StatusError
}

// maxSuspects bounds the tracker. So many crashes have some other cause, so the tracker is then reset.
const maxSuspects = 256

var bodySeed = maphash.MakeSeed()

// check returns an error if the request is blocked.
func (s *crashTracker) check(body []byte, now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.byBody) == 0 {
		return nil
	}
	if known := s.byBody[maphash.Bytes(bodySeed, body)]; known.blockErr != nil && now.Sub(known.at) < blockDuration {
		return known.blockErr
	}
	return nil
}

// add records a crash during a request. It returns an error if the request is now blocked.
func (s *crashTracker) add(body []byte, isAlone bool, cause error, now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byBody, func(_ uint64, known suspect) bool { return now.Sub(known.at) >= blockDuration })
	if s.byBody == nil || len(s.byBody) >= maxSuspects {
		s.byBody = make(map[uint64]suspect)
	}
	key := maphash.Bytes(bodySeed, body)
	_, again := s.byBody[key]
	found := suspect{at: now}
	if again && isAlone {
		found.blockErr = protocol.Errorf(http.StatusInternalServerError,
			"this request repeatedly crashes the model's process and is blocked for %.0f minutes: %v", blockDuration.Minutes(), cause)
	}
	s.byBody[key] = found
	if found.blockErr == nil {
		return nil // Avoid a non-nil error that holds a nil pointer.
	}
	return found.blockErr
}

// clear forgets a request after it has succeeded.
func (s *crashTracker) clear(body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.byBody) > 0 {
		delete(s.byBody, maphash.Bytes(bodySeed, body))
	}
}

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

var errModelBlocked = protocol.Errorf(http.StatusServiceUnavailable, "the model panicked %d times within a minute; see the log of this serving process", maxPanics)

// check returns an error while the model is blocked.
func (s *panicCounter) check(now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.until) {
		return errModelBlocked
	}
	return nil
}
