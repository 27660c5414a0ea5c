package serve

import (
	"fmt"
	"time"
)

// memoryError is returned if a version does not fit in the cache.
type memoryError struct {
	// bytes is what the version needs, and capacity is the limit for all models.
	bytes, capacity int64
}

func (e *memoryError) Error() string {
	if e.bytes > e.capacity {
		return fmt.Sprintf("the model needs %d MiB of memory, but this process has %d MiB for models; increase --memory or the deploy step's 'memory' setting",
			mebibytes(e.bytes), e.capacity>>20)
	}
	return fmt.Sprintf("the model needs %d MiB of memory, but other models that are in use leave too little free", mebibytes(e.bytes))
}

func mebibytes(n int64) int64 { return (n + 1<<20 - 1) >> 20 }

// reserveMemory reserves memory for an entry, evicting others if necessary.
func (s *modelCache) reserveMemory(v *cacheEntry, need int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	capacity := s.limit - s.reserve
	if need > capacity || !s.evict(need, capacity-s.models, v.isRequested) {
		return &memoryError{need, capacity}
	}
	s.models += need
	v.bytes = need
	return nil
}

// evict removes idle entries in LRU order until need bytes are free, and reports whether it succeeded. It evicts
// nothing if it cannot free enough. The caller holds mu.
func (s *modelCache) evict(need, free int64, includePinned bool) bool {
	rows := 1
	if includePinned {
		rows = 2
	}
	if spare := s.idleBytes[0] + s.idleBytes[1]*int64(rows-1); need > free+spare {
		return false
	}
	for row := range rows {
		for element := s.lru[row].Front(); element != nil && need > free; {
			v := element.Value.(*cacheEntry)
			element = element.Next()
			if v.users == 0 {
				free += v.bytes
				s.remove(v)
			}
		}
	}
	return true
}

// fits reports whether a request can get need bytes, if necessary by evicting unpinned versions.
func (s *modelCache) fits(need int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return need <= s.limit-s.models-s.requests+s.idleBytes[0]
}

// claim accounts for a request's working memory, and evicts unpinned versions to cover it if possible.
func (s *modelCache) claim(need int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.evict(need, s.limit-s.models-s.requests, false)
	s.requests += need
}

func (s *modelCache) unclaim(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests -= bytes
}

// resize sets the memory limit for models.
func (s *modelCache) resize(models int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = models + s.reserve
}

// sweep evicts the unpinned versions that have not been used since the given time.
func (s *modelCache) sweep(since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for element := s.lru[0].Front(); element != nil; {
		v := element.Value.(*cacheEntry)
		if v.lastUsed.After(since) {
			return
		}
		if element = element.Next(); v.users == 0 {
			s.remove(v)
		}
	}
}
