package serve

import (
	"hash/maphash"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
)

// crashTracker remembers the requests during which a model's process crashed (Z3). One crash proves nothing, because
// another request in the batch may have caused it. A request that crashes the process again when it runs alone is
// blocked for blockDuration, so that its retries cannot make the model unavailable to others.
type crashTracker struct {
	mu     sync.Mutex // guards byBody
	byBody map[uint64]suspect
}

type suspect struct {
	crashedAt time.Time
	// blockErr is nil until the request has caused a second crash.
	blockErr *protocol.StatusError
}

// maxSuspects bounds the number of tracked requests. At the limit the tracker is reset, because that many crashes must
// have a cause other than the requests.
const maxSuspects = 256

var bodySeed = maphash.MakeSeed()

// check returns an error if the request is blocked.
func (t *crashTracker) check(body []byte, now time.Time) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.byBody) == 0 {
		return nil
	}
	if known := t.byBody[maphash.Bytes(bodySeed, body)]; known.blockErr != nil && now.Sub(known.crashedAt) < blockDuration {
		return known.blockErr
	}
	return nil
}

// add records a crash during a request. It returns an error if the request is now blocked.
func (t *crashTracker) add(body []byte, isAlone bool, cause error, now time.Time) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byBody, func(_ uint64, known suspect) bool { return now.Sub(known.crashedAt) >= blockDuration })
	if t.byBody == nil || len(t.byBody) >= maxSuspects {
		t.byBody = make(map[uint64]suspect)
	}
	key := maphash.Bytes(bodySeed, body)
	_, repeated := t.byBody[key]
	found := suspect{crashedAt: now}
	if repeated && isAlone {
		found.blockErr = protocol.Errorf(http.StatusInternalServerError,
			"this request repeatedly crashes the model's process and is blocked for %.0f minutes: %v", blockDuration.Minutes(), cause)
	}
	t.byBody[key] = found
	if found.blockErr == nil {
		return nil // Avoid a non-nil error that holds a nil pointer.
	}
	return found.blockErr
}

// clear forgets a request after it has succeeded.
func (t *crashTracker) clear(body []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.byBody) > 0 {
		delete(t.byBody, maphash.Bytes(bodySeed, body))
	}
}

// panicCounter is a circuit breaker: it blocks a model that panics repeatedly, to protect the other models in the
// process.
type panicCounter struct {
	mu           sync.Mutex // guards the fields below
	last         [maxPanics]time.Time
	blockedUntil time.Time
}

const (
	maxPanics = 3
	// A model that panics maxPanics times within panicWindow is blocked for blockDuration.
	panicWindow   = time.Minute
	blockDuration = 10 * time.Minute
)

// add records a panic and reports whether it caused the model to be blocked.
func (c *panicCounter) add(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	copy(c.last[:], c.last[1:])
	c.last[maxPanics-1] = now
	if first := c.last[0]; first.IsZero() || now.Sub(first) > panicWindow || now.Before(c.blockedUntil) {
		return false
	}
	c.blockedUntil = now.Add(blockDuration)
	return true
}

var errModelBlocked = protocol.Errorf(http.StatusServiceUnavailable,
	"the model panicked %d times within a minute; see the log of this serving process", maxPanics)

// check returns an error while the model is blocked.
func (c *panicCounter) check(now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Before(c.blockedUntil) {
		return errModelBlocked
	}
	return nil
}
