package blobtest

import (
	"context"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// Latency is the time that each request to a Remote takes.
const Latency = 30 * time.Millisecond

// Remote is a store whose reads and deletions have the latency of a bucket, for tests in a synctest bubble. It counts those
// requests. It cannot delete in batches; see Batching.
type Remote struct {
	blob.Store

	mu                       sync.Mutex // guards the fields below
	requests, inFlight, peak int
}

// Counts returns the number of requests and the most that were in flight, since the last call.
func (r *Remote) Counts() (requests, peak int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	requests, peak, r.requests, r.peak = r.requests, r.peak, 0, 0
	return requests, peak
}

func (r *Remote) request() {
	r.mu.Lock()
	r.requests++
	r.inFlight++
	r.peak = max(r.peak, r.inFlight)
	r.mu.Unlock()
	time.Sleep(Latency)
	r.mu.Lock()
	r.inFlight--
	r.mu.Unlock()
}

// Get implements blob.Store.
func (r *Remote) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	r.request()
	return r.Store.Get(ctx, key, limit)
}

// List implements blob.Store, with one request for each page.
func (r *Remote) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	objects, err := r.Store.List(ctx, prefix)
	for range 1 + len(objects)/blob.BatchKeys {
		r.request()
	}
	return objects, err
}

// Touch implements blob.Store.
func (r *Remote) Touch(ctx context.Context, key string) (bool, error) {
	r.request()
	return r.Store.Touch(ctx, key)
}

// Stat implements blob.Stater.
func (r *Remote) Stat(ctx context.Context, key string) (blob.Object, error) {
	r.request()
	return blob.Stat(ctx, r.Store, key)
}

// Delete implements blob.Store.
func (r *Remote) Delete(ctx context.Context, key string) error {
	r.request()
	return r.Store.Delete(ctx, key)
}

// Batching is a Remote that deletes a batch with one request, as S3 does.
type Batching struct{ *Remote }

// DeleteBatch implements blob.BatchDeleter.
func (b Batching) DeleteBatch(ctx context.Context, keys []string) error {
	b.request()
	return blob.DeleteKeys(ctx, b.Store, keys)
}
