package gc

import "github.com/weir-ml/weir/internal/blob/cas"

// runSizes attributes objects to the runs that reference them. It is separate from the graph's labels, which stay small
// only because they do not distinguish runs.
type runSizes struct {
	runs map[uint64]runRoots
	// stored has the size of each object that a team is charged for.
	stored map[id]uint64
}

// runRoots are the objects that a run references directly.
type runRoots struct {
	label
	ids []id
}

func newRunSizes() *runSizes {
	return &runSizes{runs: make(map[uint64]runRoots), stored: make(map[id]uint64)}
}

// add records the digests in a text as references of a run. The first label of a run applies to all of them.
func (s *runSizes) add(run uint64, l label, text []byte) {
	roots, known := s.runs[run]
	if !known {
		roots.label = l
	}
	roots.ids = appendIDs(roots.ids, cas.Mentions(text))
	if run != 0 && len(roots.ids) > 0 {
		s.runs[run] = roots
	}
}

func appendIDs(ids []id, digests []string) []id {
	for _, digest := range digests {
		if i, ok := idOf(digest); ok {
			ids = append(ids, i)
		}
	}
	return ids
}

// addTo adds to the size of each run the objects that it references, directly or not. g must be fully expanded.
func (s *runSizes) addTo(t *reportBuilder, g *graph) {
	chunks := make(map[id]uint64) // by list, so that a large file which many runs read is summed once
	for number, roots := range s.runs {
		var bytes uint64
		seen := make(map[id]bool)
		for stack := roots.ids; len(stack) > 0; {
			i := stack[len(stack)-1]
			stack = stack[:len(stack)-1]
			if seen[i] {
				continue
			}
			seen[i] = true
			if roots.strength == live || s.stored[i] <= smallBytes {
				bytes += s.stored[i]
			}
			if g.nodes[i].shape != list {
				stack = appendIDs(stack, g.links[i])
			} else if roots.strength == live {
				if _, summed := chunks[i]; !summed {
					chunks[i] = s.sumDistinct(g.links[i])
				}
				bytes += chunks[i]
			}
		}
		if usage := t.Teams[roots.team]; usage != nil && bytes > 0 {
			t.runs[number] = runCharge{usage, t.runs[number].bytes + bytes}
		}
	}
}

func (s *runSizes) sumDistinct(digests []string) (bytes uint64) {
	seen := make(map[id]bool)
	for _, i := range appendIDs(nil, digests) {
		if !seen[i] {
			seen[i], bytes = true, bytes+s.stored[i]
		}
	}
	return bytes
}
