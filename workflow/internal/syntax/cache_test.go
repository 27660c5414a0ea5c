package syntax

import (
	"fmt"
	"reflect"
	"testing"
)

func TestParseCacheKeepsRecentValidSources(t *testing.T) {
	s := parseCache{roots: make(map[string]*Node)}
	read := 0
	parse := func(p *Reporter) *Node { read++; return parseText(p) }
	for range 3 {
		if root := s.get(NewReporter("a.yaml", "a: 1"), parse); !reflect.DeepEqual(root, parseText(NewReporter("", "a: 1"))) {
			t.Errorf("got %v", root)
		}
	}
	if read != 1 {
		t.Errorf("the source was parsed %d times, want 1", read)
	}
	for range 2 {
		p := NewReporter("b.yaml", "a: 1\na: 2")
		s.get(p, parse)
		if p.Err() == nil {
			t.Error("the problem is not reported on every parse")
		}
	}
	for i := range 2 * maxCachedSources {
		s.get(NewReporter("c.yaml", fmt.Sprint("c: ", i)), parse)
	}
	if len(s.roots) != maxCachedSources || len(s.sources) != maxCachedSources {
		t.Errorf("the cache has %d trees and %d keys in its queue", len(s.roots), len(s.sources))
	}
}
