package cas

import (
	"slices"
	"sync"
)

// maxCachedChunks is the size of a chunkCache. Formats such as Parquet alternate between a few offsets.
const maxCachedChunks = 2 * chunksAtOnce

// chunkCache holds chunks of one object, and decides which to load. It is safe for concurrent use.
type chunkCache struct {
	mu     sync.Mutex     // guards chunks, and their isPassed
	chunks []*cachedChunk // least recently used first
}

type cachedChunk struct {
	index    int
	isPassed bool // a read has reached its end
	// loaded is closed when content and err are set.
	loaded  chan struct{}
	content []byte
	err     error
}

// use returns a chunk of an object that has numChunks. If it was not cached, claimed has it, and for a sequential read also the
// next ones. The caller must load these, and call finish for each. toEnd is as for Reader.chunk.
func (c *chunkCache) use(index, numChunks int, toEnd bool) (chunk *cachedChunk, claimed []*cachedChunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := c.find(index); i >= 0 {
		chunk = c.chunks[i]
		c.chunks = append(slices.Delete(c.chunks, i, i+1), chunk)
	} else {
		claimed = c.claim(index, numChunks)
		chunk = claimed[0]
	}
	chunk.isPassed = toEnd
	return chunk, claimed
}

func (c *chunkCache) claim(index, numChunks int) (claimed []*cachedChunk) {
	end := index + 1
	if i := c.find(index - 1); i >= 0 && c.chunks[i].isPassed {
		end = min(index+chunksAtOnce, numChunks)
	}
	for next := index; next < end && c.find(next) < 0; next++ {
		if len(c.chunks) == maxCachedChunks {
			evicted := slices.IndexFunc(c.chunks, func(chunk *cachedChunk) bool { return chunk.isPassed })
			if evicted < 0 && next > index { // A guess does not displace what other reads still need.
				break
			}
			evicted = max(evicted, 0)
			c.chunks = slices.Delete(c.chunks, evicted, evicted+1)
		}
		chunk := &cachedChunk{index: next, loaded: make(chan struct{})}
		c.chunks, claimed = append(c.chunks, chunk), append(claimed, chunk)
	}
	return claimed
}

// find returns the position of a chunk in c.chunks, or -1.
func (c *chunkCache) find(index int) int {
	return slices.IndexFunc(c.chunks, func(chunk *cachedChunk) bool { return chunk.index == index })
}

// finish ends the load of a claimed chunk. A failure is not cached.
func (c *chunkCache) finish(chunk *cachedChunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if chunk.err != nil {
		c.chunks = slices.DeleteFunc(c.chunks, func(other *cachedChunk) bool { return other == chunk })
	}
	close(chunk.loaded)
}
