package serve

import (
	"fmt"
	"time"
)

// memoryError is returned if a version does not fit in the cache.
type memoryError struct {
	// bytes is what the version needs, and capacity is the limit for all models.
	bytes, capacity int64
	// tableBytes is the size of the whole embedding table if it is large, and fixedBytes the rest of the model.
	tableBytes, fixedBytes int64
}

func (e *memoryError) Error() string {
	if e.bytes > e.capacity {
		return fmt.Sprintf("the model needs %d MiB of memory, but this process has %d MiB for models; increase --memory or the deploy step's 'memory' setting",
			ceilMiB(e.bytes), e.capacity>>20)
	}
	return fmt.Sprintf("the model needs %d MiB of memory, but other models that are in use leave too little free", ceilMiB(e.bytes))
}

func ceilMiB(n int64) int64 { return (n + 1<<20 - 1) >> 20 }

// reserveMemory reserves memory for an entry, evicting others if necessary.
func (c *modelCache) reserveMemory(v *cacheEntry, neededBytes int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	capacity := c.limit - c.reservedBytes
	if neededBytes > capacity || !c.evict(neededBytes, capacity-c.models, v.isRequested) {
		return &memoryError{bytes: neededBytes, capacity: capacity}
	}
	c.models += neededBytes
	v.bytes = neededBytes
	return nil
}

// evict removes idle entries in LRU order until neededBytes are free, and reports whether it succeeded. It evicts
// nothing if it cannot free enough. The caller holds mu.
func (c *modelCache) evict(neededBytes, free int64, includePinned bool) bool {
	numLists := 1
	if includePinned {
		numLists = 2
	}
	if evictable := c.idleBytes[0] + c.idleBytes[1]*int64(numLists-1); neededBytes > free+evictable {
		return false
	}
	for listIndex := range numLists {
		for element := c.lru[listIndex].Front(); element != nil && neededBytes > free; {
			v := element.Value.(*cacheEntry)
			element = element.Next()
			if v.users == 0 {
				free += v.bytes
				c.remove(v)
			}
		}
	}
	return true
}

// fits reports whether a request can get neededBytes, if necessary by evicting unpinned versions.
func (c *modelCache) fits(neededBytes int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return neededBytes <= c.limit-c.models-c.requests+c.idleBytes[0]
}

// claim accounts for a request's working memory, and evicts unpinned versions to cover it if possible.
func (c *modelCache) claim(neededBytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evict(neededBytes, c.limit-c.models-c.requests, false)
	c.requests += neededBytes
}

func (c *modelCache) releaseClaim(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests -= bytes
}

// resize sets the memory limit for models.
func (c *modelCache) resize(models int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = models + c.reservedBytes
}

// sweep evicts the unpinned versions that have not been used since cutoff.
func (c *modelCache) sweep(cutoff time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for element := c.lru[0].Front(); element != nil; {
		v := element.Value.(*cacheEntry)
		if v.lastUsed.After(cutoff) {
			return
		}
		element = element.Next()
		if v.users == 0 {
			c.remove(v)
		}
	}
}
