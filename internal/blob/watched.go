package blob

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Watched is a Store that records its last write error, so that status reports can explain why work is blocked. It is
// safe for concurrent use.
type Watched struct {
	Store
	// URL identifies the store in messages.
	URL string

	mu       sync.Mutex // guards the fields below
	failedAt time.Time
	lastErr  error
}

// failureTTL is how long a failed write is reported. It exceeds the retry interval of writers.
const failureTTL = 5 * time.Second

// BlockedReason returns a user-facing explanation of why the store is not writable, or "" if no write failed recently.
func (w *Watched) BlockedReason() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.lastErr == nil || time.Since(w.failedAt) > failureTTL:
		return ""
	case IsNoSpace(w.lastErr):
		return fmt.Sprintf("the blob store %s is full; work resumes automatically once you free up space", w.URL)
	}
	return fmt.Sprintf("cannot write to the blob store %s: %v", w.URL, w.lastErr)
}

func (w *Watched) recordError(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failedAt, w.lastErr = time.Now(), err
}

// Put implements Store.
func (w *Watched) Put(ctx context.Context, key string, content []byte) error {
	err := w.Store.Put(ctx, key, content)
	w.recordError(ctx, err)
	return err
}

// PutUnsynced implements Store.
func (w *Watched) PutUnsynced(ctx context.Context, key string, content []byte) error {
	err := w.Store.PutUnsynced(ctx, key, content)
	if _, isCache := BlockCacheDir(key); !isCache { // No work waits for the cache.
		w.recordError(ctx, err)
	}
	return err
}

// Create implements Store.
func (w *Watched) Create(ctx context.Context, key string, content []byte) (bool, error) {
	created, err := w.Store.Create(ctx, key, content)
	w.recordError(ctx, err)
	return created, err
}
