package syntax

import "sync"

const (
	maxCachedSources     = 64
	maxCachedSourceBytes = 64 << 10
)

// parseCache is a FIFO cache of parsed documents. The same source is parsed many times: by the client, by the leader,
// and for each run of a loop. Nodes are immutable, so they can be shared. Only sources without problems are cached,
// because a hit reports none.
type parseCache struct {
	mu      sync.Mutex       // guards the fields below
	roots   map[string]*Node // by source
	sources []string         // oldest first
}

var parsed = parseCache{roots: make(map[string]*Node)}

// get returns the cached tree for the source of p, or else the result of parse.
func (s *parseCache) get(p *Reporter, parse func(*Reporter) *Node) *Node {
	s.mu.Lock()
	root := s.roots[p.Source]
	s.mu.Unlock()
	if root != nil {
		return root
	}
	root = parse(p)
	if root == nil || p.Err() != nil || len(p.Source) > maxCachedSourceBytes {
		return root
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.roots[p.Source] == nil {
		s.sources = append(s.sources, p.Source)
	}
	s.roots[p.Source] = root
	if len(s.sources) > maxCachedSources {
		delete(s.roots, s.sources[0])
		s.sources = s.sources[1:]
	}
	return root
}
