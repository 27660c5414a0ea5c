package serve

import (
	"container/list"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/protocol"
)

// modelCache is an LRU cache of loaded model versions (Z1). Concurrent requests for a version share one load. A version
// in use is never evicted.
type modelCache struct {
	store    blob.Store
	runtimes runtime.Config
	// reserve is the part of limit that is set aside for requests.
	reserve int64
	tasks   sync.WaitGroup // loads in progress, and evicted models that are closing
	loads   chan struct{}  // semaphore that bounds concurrent loads

	mu        sync.Mutex // guards the fields below
	limit     int64      // bytes for models and requests together
	closed    bool
	entries   map[cacheKey]*cacheEntry
	tables    map[string]*reader.Table // by training job; see tableOf
	lru       [2]list.List             // of *cacheEntry, least recently used first: unpinned entries, then pinned ones
	idleBytes [2]int64                 // bytes of the idle entries in each list
	models    int64                    // bytes of all entries
	requests  int64                    // bytes claimed by requests
}

// cacheKey identifies a version by its content, independently of its name.
type cacheKey struct{ prefix, digest, point string }

func keyOf(v *weirv1.ServedVersion) cacheKey {
	return cacheKey{v.GetPrefix(), v.GetDigest(), v.GetPoint()}
}

// cacheEntry is a version that is loaded or being loaded.
type cacheEntry struct {
	key  cacheKey
	done chan struct{} // closed when loading has succeeded or failed
	*loadedModel
	err     error
	panics  panicCounter
	crashes crashTracker

	statsMu sync.Mutex // guards stats
	stats   map[seriesKey]*versionStats

	// Guarded by modelCache.mu.
	cancel   context.CancelFunc // cancels the load
	bytes    int64
	users    int           // reference count; the load holds one reference
	lastUsed time.Time     // time of the last use
	pins     int           // number of deployments that pin the entry
	element  *list.Element // position in an LRU list; nil after eviction
	// isRequested is set once a client request needs the entry. Only then may loading it evict pinned versions.
	isRequested bool
}

const (
	// maxLoads bounds the number of concurrent loads.
	maxLoads = 8
	// failureTTL is how long a load error is cached.
	failureTTL = 500 * time.Millisecond
)

func newModelCache(store blob.Store, limit int64, runtimes runtime.Config) *modelCache {
	return &modelCache{
		store: store, runtimes: runtimes, limit: limit, reserve: min(limit/4, 64<<20),
		loads: make(chan struct{}, maxLoads), entries: make(map[cacheKey]*cacheEntry), tables: make(map[string]*reader.Table),
	}
}

// acquire returns a version, loading it if necessary. The entry cannot be evicted until release. isRequest is true for
// a client request and false for a preload.
func (s *modelCache) acquire(ctx context.Context, version *weirv1.ServedVersion, isRequest bool) (*cacheEntry, error) {
	key := keyOf(version)
	s.mu.Lock()
	v := s.entries[key]
	if v != nil && isRequest && !v.isRequested && v.isOutOfMemory() {
		s.remove(v) // Retry: unlike the failed preload, a request may evict pinned versions.
		v = nil
	}
	if v == nil {
		if s.closed {
			s.mu.Unlock()
			return nil, errShuttingDown
		}
		// The load continues if this caller cancels, because other requests may be waiting for it or follow soon.
		loading, cancel := context.WithCancel(context.WithoutCancel(ctx))
		v = &cacheEntry{key: key, done: make(chan struct{}), cancel: cancel, users: 1}
		s.entries[key] = v
		v.element = s.lru[0].PushBack(v)
		s.tasks.Go(func() { s.load(loading, version, v) })
	}
	v.isRequested = v.isRequested || isRequest
	s.adjust(v, 1, 0)
	s.mu.Unlock()
	select {
	case <-v.done:
	case <-ctx.Done():
		s.release(v)
		return nil, ctx.Err()
	}
	if v.err != nil {
		s.release(v)
		return nil, v.err
	}
	return v, nil
}

// isOutOfMemory reports whether the load failed for lack of memory.
func (v *cacheEntry) isOutOfMemory() bool {
	select {
	case <-v.done:
		return errors.As(v.err, new(*memoryError))
	default:
		return false
	}
}

// listIndex returns the index of the LRU list to which v belongs.
func (v *cacheEntry) listIndex() int { return min(v.pins, 1) }

// release drops a reference obtained from acquire.
func (s *modelCache) release(v *cacheEntry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.adjust(v, -1, 0)
}

// pin adds change, which is 1 or -1, to the number of deployments that keep v in memory.
func (s *modelCache) pin(v *cacheEntry, change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.adjust(v, 0, change)
}

// adjust changes v's reference and pin counts and moves it to the back of the matching LRU list. The caller holds mu.
func (s *modelCache) adjust(v *cacheEntry, users, held int) {
	if v.element == nil {
		v.users, v.pins = v.users+users, v.pins+held
		return
	}
	before := v.listIndex()
	if v.users == 0 {
		s.idleBytes[before] -= v.bytes
	}
	v.users, v.pins = v.users+users, v.pins+held
	if users != 0 {
		v.lastUsed = time.Now()
	}
	if row := v.listIndex(); row != before {
		s.lru[before].Remove(v.element)
		v.element = s.lru[row].PushBack(v)
	} else {
		s.lru[row].MoveToBack(v.element)
	}
	if v.users == 0 {
		s.idleBytes[v.listIndex()] += v.bytes
	}
}

// statsFor returns v's statistics under a deployment name, creating them if necessary.
func (v *cacheEntry) statsFor(m *metrics, name string, version uint64) *versionStats {
	key := seriesKey{name, version}
	v.statsMu.Lock()
	a := v.stats[key]
	v.statsMu.Unlock()
	if a != nil {
		return a
	}
	series := m.seriesOf(name, version) // Called without statsMu to avoid a deadlock: metrics.rank takes statsMu while holding metrics.mu.
	v.statsMu.Lock()
	defer v.statsMu.Unlock()
	if a = v.stats[key]; a == nil {
		a = &versionStats{name: name, version: version, model: v.loadedModel}
		a.series.Store(series)
		if v.stats == nil {
			v.stats = make(map[seriesKey]*versionStats)
		}
		v.stats[key] = a
	}
	return a
}

// allStats returns the statistics of all entries.
func (s *modelCache) allStats() []*versionStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]*versionStats, 0, len(s.entries))
	for _, v := range s.entries {
		v.statsMu.Lock()
		all = slices.AppendSeq(all, maps.Values(v.stats))
		v.statsMu.Unlock()
	}
	return all
}

// size returns the number of entries and their total memory.
func (s *modelCache) size() (versions int, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.entries), s.models
}

// bytesOf returns the memory use of an entry.
func (s *modelCache) bytesOf(v *cacheEntry) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return v.bytes
}

// find returns the entry of a version, or nil if it is not loaded.
func (s *modelCache) find(version *weirv1.ServedVersion) *cacheEntry {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.entries[keyOf(version)]
	if v == nil {
		return nil
	}
	if wait.IsClosed(v.done) && v.err == nil {
		return v
	}
	return nil
}

// load reads a version into v and wakes the callers that wait for it.
func (s *modelCache) load(ctx context.Context, version *weirv1.ServedVersion, v *cacheEntry) {
	defer v.cancel()
	s.loads <- struct{}{}
	loaded, bytes, err := s.read(ctx, version, func(need int64) error { return s.reserveMemory(v, need) })
	<-s.loads
	s.mu.Lock()
	defer s.mu.Unlock()
	s.models += bytes - v.bytes
	v.loadedModel, v.bytes, v.err = loaded, bytes, err
	if err != nil {
		time.AfterFunc(failureTTL, func() { s.forget(v) })
	} else if loaded.table != nil {
		s.tables[loaded.training] = loaded.table
	}
	close(v.done)
	s.adjust(v, -1, 0)
}

// forget removes v from the cache, unless it was already replaced.
func (s *modelCache) forget(v *cacheEntry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries[v.key] == v {
		s.remove(v)
	}
}

func (s *modelCache) remove(v *cacheEntry) {
	delete(s.entries, v.key)
	if v.loadedModel != nil && s.tables[v.training] == v.table {
		delete(s.tables, v.training)
	}
	if v.loadedModel != nil && !s.closed {
		s.tasks.Go(v.close) // Stopping a model's external process can be slow.
	}
	if v.users == 0 {
		s.idleBytes[v.listIndex()] -= v.bytes
	}
	s.lru[v.listIndex()].Remove(v.element)
	v.element = nil
	s.models -= v.bytes
	v.bytes = 0
}

// close cancels all loads, closes all models and waits for both.
func (s *modelCache) close() {
	s.mu.Lock()
	s.closed = true
	for _, v := range s.entries {
		v.cancel()
	}
	s.mu.Unlock()
	s.tasks.Wait()
	s.mu.Lock()
	left := slices.Collect(maps.Values(s.entries))
	s.mu.Unlock()
	for _, v := range left {
		if v.loadedModel != nil {
			s.tasks.Go(v.close)
		}
	}
	s.tasks.Wait()
}

var errShuttingDown = protocol.Errorf(http.StatusServiceUnavailable, "this serving process is shutting down; try another replica")
