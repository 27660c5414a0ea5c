package proxy

import (
	"cmp"
	"math"
	"strings"
	"sync"
)

// sizeGuesses predicts the sizes of objects from the recent ones in the same top-level directory. It is safe for concurrent use.
type sizeGuesses struct {
	mu     sync.Mutex // guards bounds
	bounds map[string]int64
}

// guess returns a size that an object is unlikely to exceed. It is unlimited where a limit would save the server no memory.
func (g *sizeGuesses) guess(key string) int64 {
	dir, _, _ := strings.Cut(key, "/")
	g.mu.Lock()
	defer g.mu.Unlock()
	if bound := g.bounds[dir]; bound > 0 && bound < blockBytes {
		return bound
	}
	return math.MaxInt64
}

// observe records the size of an object. The bound rises at once and falls slowly, because a wrong guess costs a request.
func (g *sizeGuesses) observe(key string, size int64) {
	dir, _, _ := strings.Cut(key, "/")
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.bounds == nil {
		g.bounds = make(map[string]int64)
	}
	bound := cmp.Or(g.bounds[dir], blockBytes)
	g.bounds[dir] = max(bound-bound/8, min(size+size/4, 2*blockBytes), minHeldBytes)
}
