package syntax

import "sync"

const (
	maxCachedSources     = 64
	maxCachedSourceBytes = 64 << 10
)

// parseCache is a FIFO cache of parsed documents. The same source is parsed many times: by the client, by the leader, and
// for each run of a loop. Nodes are immutable, so they can be shared. Only sources without problems are cached, because a
// cache hit would not report the problems again.
type parseCache struct {
	mu      sync.Mutex       // guards the fields below
	roots   map[string]*Node // by source
	sources []string         // oldest first
}

var defaultCache = parseCache{roots: make(map[string]*Node)}

// get returns the cached tree for the source of p, or else the result of parse.
func (c *parseCache) get(p *Reporter, parse func(*Reporter) *Node) *Node {
	c.mu.Lock()
	root := c.roots[p.Source]
	c.mu.Unlock()
	if root != nil {
		return root
	}
	root = parse(p)
	if root == nil || p.Err() != nil || len(p.Source) > maxCachedSourceBytes {
		return root
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.roots[p.Source] == nil {
		c.sources = append(c.sources, p.Source)
	}
	c.roots[p.Source] = root
	if len(c.sources) > maxCachedSources {
		delete(c.roots, c.sources[0])
		c.sources = c.sources[1:]
	}
	return root
}
