package serve

import (
	"container/list"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/internal/rowserver"
)

// modelCache is an LRU cache of loaded model versions (Z1). Concurrent requests for a version share one load. A version
// in use is never evicted.
type modelCache struct {
	store    blob.Store
	runtimes imported.Config
	peers    *rowserver.Peers
	rowFiles *rowserver.FileCache
	// reservedBytes is the part of limit that is set aside for requests.
	reservedBytes int64
	tasks         sync.WaitGroup // loads in progress, and evicted models that are closing
	loadSem       chan struct{}  // semaphore that bounds concurrent loads
	// refusesUserCode is set if no model may start a program.
	refusesUserCode atomic.Bool

	mu        sync.Mutex // guards the fields below
	limit     int64      // bytes for models and requests together
	closed    bool
	entries   map[cacheKey]*cacheEntry
	tables    map[string]reader.Tables // by training job; see tableOf
	lru       [2]list.List             // of *cacheEntry, least recently used first: unpinned entries, then pinned ones
	idleBytes [2]int64                 // bytes of the idle entries in each list
	models    int64                    // bytes of all entries
	requests  int64                    // bytes claimed by requests
}

// cacheKey identifies a version by its content, independently of its name.
type cacheKey struct {
	prefix, digest, point string
	shards                uint32
}

func keyOf(v *weirv1.ServedVersion) cacheKey {
	return cacheKey{v.GetPrefix(), v.GetDigest(), v.GetPoint(), v.GetShards()}
}

// cacheEntry is a version that is loaded or being loaded.
type cacheEntry struct {
	key  cacheKey
	done chan struct{} // closed when loading has succeeded or failed
	// isUndeployed is set if the load is for an undeployed version, which is refused more readily.
	isUndeployed bool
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

func newModelCache(store blob.Store, limit int64, runtimes imported.Config) *modelCache {
	return &modelCache{
		store: store, runtimes: runtimes, limit: limit, reservedBytes: min(limit/4, 64<<20),
		loadSem: make(chan struct{}, maxLoads), entries: make(map[cacheKey]*cacheEntry), tables: make(map[string]reader.Tables),
	}
}

// acquire returns a version, loading it if necessary. The entry cannot be evicted until release. isRequest is true for
// a client's request to a deployment, and false for a preload or an undeployed version.
func (c *modelCache) acquire(ctx context.Context, version *weirv1.ServedVersion, isRequest bool) (*cacheEntry, error) {
	key := keyOf(version)
	c.mu.Lock()
	entry := c.entries[key]
	if entry != nil && isRequest && !entry.isRequested && entry.isOutOfMemory() {
		c.remove(entry) // Retry: unlike the failed preload, a request may evict pinned versions.
		entry = nil
	}
	if entry == nil {
		if c.closed {
			c.mu.Unlock()
			return nil, errShuttingDown
		}
		// The load continues if this caller cancels, because other requests may be waiting for it or follow soon.
		loadCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		entry = &cacheEntry{key: key, done: make(chan struct{}), isUndeployed: version.GetUndeployed(), cancel: cancel, users: 1}
		c.entries[key] = entry
		entry.element = c.lru[0].PushBack(entry)
		c.tasks.Go(func() { c.load(loadCtx, version, entry) })
	}
	entry.isRequested = entry.isRequested || isRequest
	c.adjust(entry, 1, 0)
	c.mu.Unlock()
	select {
	case <-entry.done:
	case <-ctx.Done():
		c.release(entry)
		return nil, ctx.Err()
	}
	if entry.err != nil {
		c.release(entry)
		if entry.isUndeployed && !version.GetUndeployed() { // The error may not apply to a deployment.
			c.forget(entry)
			return c.acquire(ctx, version, isRequest)
		}
		return nil, entry.err
	}
	return entry, nil
}

// isOutOfMemory reports whether the load failed for lack of memory.
func (e *cacheEntry) isOutOfMemory() bool {
	return wait.IsClosed(e.done) && errors.As(e.err, new(*memoryError))
}

// listIndex returns the index of the LRU list to which e belongs.
func (e *cacheEntry) listIndex() int { return min(e.pins, 1) }

// release drops a reference obtained from acquire.
func (c *modelCache) release(v *cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.adjust(v, -1, 0)
}

// pin adds delta, which is 1 or -1, to the number of deployments that keep v in memory.
func (c *modelCache) pin(v *cacheEntry, delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.adjust(v, 0, delta)
}

// adjust changes v's reference and pin counts and moves it to the back of the matching LRU list. The caller holds mu.
func (c *modelCache) adjust(v *cacheEntry, users, pins int) {
	if v.element == nil {
		v.users, v.pins = v.users+users, v.pins+pins
		return
	}
	oldIndex := v.listIndex()
	if v.users == 0 {
		c.idleBytes[oldIndex] -= v.bytes
	}
	v.users, v.pins = v.users+users, v.pins+pins
	if users != 0 {
		v.lastUsed = time.Now()
	}
	if row := v.listIndex(); row != oldIndex {
		c.lru[oldIndex].Remove(v.element)
		v.element = c.lru[row].PushBack(v)
	} else {
		c.lru[row].MoveToBack(v.element)
	}
	if v.users == 0 {
		c.idleBytes[v.listIndex()] += v.bytes
	}
}

// statsFor returns e's statistics under a deployment name, creating them if necessary.
func (e *cacheEntry) statsFor(m *metrics, name string, version uint64) *versionStats {
	key := seriesKey{name, version}
	e.statsMu.Lock()
	stats := e.stats[key]
	e.statsMu.Unlock()
	if stats != nil {
		return stats
	}
	series := m.seriesOf(name, version) // Called without statsMu to avoid a deadlock: metrics.rank takes statsMu while holding metrics.mu.
	e.statsMu.Lock()
	defer e.statsMu.Unlock()
	stats = e.stats[key]
	if stats == nil {
		stats = &versionStats{name: name, version: version, model: e.loadedModel}
		stats.series.Store(series)
		if e.stats == nil {
			e.stats = make(map[seriesKey]*versionStats)
		}
		e.stats[key] = stats
	}
	return stats
}

// allStats returns the statistics of all entries.
func (c *modelCache) allStats() []*versionStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]*versionStats, 0, len(c.entries))
	for _, v := range c.entries {
		v.statsMu.Lock()
		all = slices.AppendSeq(all, maps.Values(v.stats))
		v.statsMu.Unlock()
	}
	return all
}

// size returns the number of entries and their total memory.
func (c *modelCache) size() (versions int, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.entries), c.models
}

// bytesOf returns the memory use of an entry.
func (c *modelCache) bytesOf(v *cacheEntry) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return v.bytes
}

// find returns the entry of a version, or nil if it is not loaded.
func (c *modelCache) find(version *weirv1.ServedVersion) *cacheEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := c.entries[keyOf(version)]
	if v == nil {
		return nil
	}
	if wait.IsClosed(v.done) && v.err == nil {
		return v
	}
	return nil
}

// load reads a version into v and wakes the callers that wait for it.
func (c *modelCache) load(ctx context.Context, version *weirv1.ServedVersion, v *cacheEntry) {
	defer v.cancel()
	c.loadSem <- struct{}{}
	loaded, bytes, err := c.read(ctx, version, func(neededBytes int64) error { return c.reserveMemory(v, neededBytes) })
	<-c.loadSem
	c.mu.Lock()
	defer c.mu.Unlock()
	c.models += bytes - v.bytes
	v.loadedModel, v.bytes, v.err = loaded, bytes, err
	if err != nil {
		time.AfterFunc(failureTTL, func() { c.forget(v) })
	} else if loaded.table != nil {
		c.tables[loaded.trainingJob] = loaded.table
	} else if loaded.rows != nil {
		c.moveSharedBytes(loaded.rows, -1)
	}
	close(v.done)
	c.adjust(v, -1, 0)
}

// forget removes v from the cache, unless it was already replaced.
func (c *modelCache) forget(v *cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[v.key] == v {
		c.remove(v)
	}
}

func (c *modelCache) remove(v *cacheEntry) {
	delete(c.entries, v.key)
	if v.loadedModel != nil && slices.Equal(c.tables[v.trainingJob], v.table) {
		delete(c.tables, v.trainingJob)
	}
	if v.loadedModel != nil && v.rows != nil {
		c.moveSharedBytes(v.rows, 1)
	}
	if v.loadedModel != nil && !c.closed {
		c.tasks.Go(v.close) // Stopping a model's external process can be slow.
	}
	if v.users == 0 {
		c.idleBytes[v.listIndex()] -= v.bytes
	}
	c.lru[v.listIndex()].Remove(v.element)
	v.element = nil
	c.models -= v.bytes
	v.bytes = 0
}

// close cancels all loads, closes all models and waits for both.
func (c *modelCache) close() {
	c.mu.Lock()
	c.closed = true
	for _, v := range c.entries {
		v.cancel()
	}
	c.mu.Unlock()
	c.tasks.Wait()
	c.mu.Lock()
	remaining := slices.Collect(maps.Values(c.entries))
	c.mu.Unlock()
	for _, v := range remaining {
		if v.loadedModel != nil {
			c.tasks.Go(v.close)
		}
	}
	c.tasks.Wait()
}

var errShuttingDown = protocol.Errorf(http.StatusServiceUnavailable, "this serving process is shutting down; try another replica")
