package history

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// root is the key prefix of all histories in a store.
	root = "history/"
	// A block is closed once it has minBlockValues values. The threshold grows with the history, up to maxBlockValues.
	minBlockValues, maxBlockValues = 1000, 20_000
	// maxBlockBytes is the largest block that a reader accepts: a full block plus the values of one more call.
	maxBlockBytes = 256 << 20
	// storeTimeout limits a write, which many callers may be waiting for.
	storeTimeout = 30 * time.Second
	// valueBytes approximates the memory of one value.
	valueBytes = 24
)

// Prefix returns the key prefix of a run's history, for garbage collection.
func Prefix(run string) string { return root + run + "/" }

// Store reads and writes histories, and keeps an LRU cache of them. It is safe for concurrent use.
type Store struct {
	store  blob.Store
	values int

	mu      sync.Mutex // guards the fields below
	entries map[string]*entry
	clock   uint64 // logical clock, incremented on every use
}

// NewStore returns a Store whose cache holds roughly the given number of bytes.
func NewStore(store blob.Store, bytes int) *Store {
	return &Store{store: store, values: bytes / valueBytes, entries: make(map[string]*entry)}
}

// entry is the cached history and the write state of one run.
type entry struct {
	prefix   string
	lastUsed uint64 // clock value of the last use; Store.mu guards lastUsed, refs and values
	refs     int
	values   int

	batchMu   sync.Mutex // guards nextBatch
	nextBatch *batch     // the batch to write next

	// writeSem is a one-slot semaphore, held while accessing the blob store. It guards the fields up to known.
	writeSem  chan struct{}
	writer    string // random prefix of the block names written through this entry
	numBlocks int
	open      map[Origin]*block
	known     map[string]bool // keys of the blocks already in history

	mu      sync.Mutex // guards the fields below; never held during blob store calls
	history *History
	series  *series.Series // cached result of history.Series; nil if stale
}

// batch collects the samples of concurrent callers for one write (group commit).
type batch struct {
	samples []Sample
	done    chan struct{} // closed when err is set
	err     error
}

// Write adds samples to the history of a run, and returns when they are durable. Samples that arrive during another
// write are batched into the next one.
func (s *Store) Write(ctx context.Context, run string, samples []Sample) error {
	e := s.acquire(run)
	defer s.release(e)
	e.batchMu.Lock()
	if e.nextBatch == nil {
		e.nextBatch = &batch{done: make(chan struct{})}
	}
	pending := e.nextBatch
	pending.samples = append(pending.samples, samples...)
	e.batchMu.Unlock()
	select {
	case <-pending.done:
		return pending.err
	case <-ctx.Done():
		return context.Cause(ctx)
	case e.writeSem <- struct{}{}:
	}
	defer func() { <-e.writeSem }()
	if wait.IsClosed(pending.done) {
		return pending.err
	}
	e.batchMu.Lock()
	e.nextBatch = nil
	e.batchMu.Unlock()
	writeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout) // Other callers wait for this write, so ctx must not cancel it.
	defer cancel()
	pending.err = e.write(writeCtx, s.store, pending.samples)
	close(pending.done)
	return pending.err
}

// write stores samples in the blocks of their origins. The caller holds e.writeSem.
func (e *entry) write(ctx context.Context, store blob.Store, samples []Sample) (err error) {
	byOrigin := make(map[Origin][]Sample)
	for _, sample := range samples {
		byOrigin[sample.Origin] = append(byOrigin[sample.Origin], sample)
	}
	for origin, part := range byOrigin {
		err = errors.Join(err, e.writeBlock(ctx, store, origin, part))
	}
	return err
}

// writeBlock appends samples to the open block of an origin, and stores it.
func (e *entry) writeBlock(ctx context.Context, store blob.Store, origin Origin, samples []Sample) error {
	if e.writer == "" {
		e.writer = rand.Text()[:16]
		e.open = make(map[Origin]*block)
	}
	if e.open[origin] == nil {
		e.open[origin] = &block{key: fmt.Sprintf("%s%s-%06d%s", e.prefix, e.writer, e.numBlocks, origin.suffix())}
		e.numBlocks++
	}
	open := e.open[origin]
	for _, sample := range samples {
		open.add(sample)
	}
	if err := store.Put(ctx, open.key, open.content); err != nil {
		// The write may or may not have succeeded. Start a new block; readers deduplicate any values stored twice.
		delete(e.open, origin)
		return fmt.Errorf("store the logged metrics: %w", err)
	}
	e.known[open.key] = true
	e.mu.Lock()
	for _, sample := range samples {
		e.history.add(sample)
	}
	e.series = nil
	total := e.history.Len()
	e.mu.Unlock()
	if open.values >= min(max(minBlockValues, total/8), maxBlockValues) {
		delete(e.open, origin)
	}
	return nil
}

// Read calls f with the up-to-date history of a run. f must not retain it.
func (s *Store) Read(ctx context.Context, run string, f func(*History) error) error {
	return s.read(ctx, run, func(b *entry) error { return f(b.history) })
}

// ReadSeries is like Read, but passes the result of History.Series.
func (s *Store) ReadSeries(ctx context.Context, run string, f func(*series.Series) error) error {
	return s.read(ctx, run, func(b *entry) error {
		if b.series == nil {
			b.series = b.history.Series()
		}
		return f(b.series)
	})
}

func (s *Store) read(ctx context.Context, run string, f func(b *entry) error) error {
	b := s.acquire(run)
	defer s.release(b)
	if err := b.refresh(ctx, s.store); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return f(b)
}

// refresh loads the blocks written by other writers.
func (e *entry) refresh(ctx context.Context, store blob.Store) error {
	select {
	case e.writeSem <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-e.writeSem }()
	objects, err := store.List(ctx, e.prefix)
	if err != nil {
		return err
	}
	for _, object := range objects {
		if e.known[object.Key] {
			continue
		}
		content, err := store.Get(ctx, object.Key, maxBlockBytes)
		if errors.Is(err, blob.ErrNotFound) {
			continue // The run was deleted.
		}
		if err != nil {
			return err
		}
		e.mu.Lock()
		origin := originOf(object.Key)
		err = decodeBlock(content, func(sample Sample) {
			sample.Origin = origin
			e.history.add(sample)
		})
		e.series = nil
		e.mu.Unlock()
		if err != nil {
			return fmt.Errorf("history: read %s: %w", object.Key, err)
		}
		e.known[object.Key] = true
	}
	return nil
}

func (s *Store) acquire(run string) *entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clock++
	b := s.entries[run]
	if b == nil {
		b = &entry{prefix: Prefix(run), writeSem: make(chan struct{}, 1), known: make(map[string]bool), history: new(History)}
		s.entries[run] = b
	}
	b.lastUsed = s.clock
	b.refs++
	return b
}

// release updates the size of an entry, and evicts the least recently used idle entries while the cache is over its
// limit.
func (s *Store) release(b *entry) {
	b.mu.Lock()
	values := b.history.Len()
	b.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	b.refs--
	b.values = values + 100
	total := 0
	for _, b := range s.entries {
		total += b.values
	}
	for total > s.values {
		oldest := ""
		for run, b := range s.entries {
			if b.refs == 0 && (oldest == "" || b.lastUsed < s.entries[oldest].lastUsed) {
				oldest = run
			}
		}
		if oldest == "" {
			return
		}
		total -= s.entries[oldest].values
		delete(s.entries, oldest)
	}
}
