package gc

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// strength is how a reference affects the retention of its object.
type strength uint8

const (
	// live keeps the object.
	live strength = 1 << iota
	// expired marks a reference from a run whose files have expired. It keeps only small objects, which are part of the
	// run's record.
	expired
	// released marks a reference from a removed run. It keeps nothing, and shortens the grace period to MinAge.
	released
)

// label is a kind of reference. team is the team that is charged for the object, or empty if no team is charged.
type label struct {
	team     string
	strength strength
}

// id is the first half of a digest, which is unique enough and halves the memory.
type id [16]byte

func idOf(digest string) (i id, ok bool) {
	if len(digest) != 64 {
		return i, false
	}
	_, err := hex.Decode(i[:], []byte(digest[:2*len(i)]))
	return i, err == nil
}

// shape is the kind of an object, known once it has been read.
type shape uint8

const (
	unread  shape = iota
	missing       // or unreadable
	leaf
	chunk // a leaf that was not read, because a list names it
	value // has links to other objects
	list  // has chunks
)

// node is an object that is referenced or recent. labels indexes graph.sets.
type node struct {
	labels uint32
	shape  shape
}

// graph holds the references among objects.
//
// Roots are found by searching for digests, so many of them name no object. They are therefore only labeled when they
// are added, and expanded when a walk finds that they exist.
type graph struct {
	objects cas.Store
	nodes   map[id]node
	links   map[id][]string
	// previous is the graph of the last pass, which serves as a cache of the objects read.
	previous *graph
	mode     Mode

	// Few combinations of labels occur, so nodes share them. unions maps a set and one more label to the resulting set.
	sets   [][]label
	unions map[union]uint32
}

type union struct {
	set   uint32
	label label
}

func newGraph(store blob.Store, previous *graph, mode Mode) *graph {
	return &graph{
		objects: cas.New(store), nodes: make(map[id]node), links: make(map[id][]string), previous: previous, mode: mode,
		sets: [][]label{nil}, unions: make(map[union]uint32),
	}
}

func (g *graph) addMessage(message proto.Message, l label) error {
	text, err := proto.Marshal(message)
	g.addText(text, l)
	return err
}

func (g *graph) addText(text []byte, l label) { g.addRoots(cas.Mentions(text), l) }

func (g *graph) addRoots(digests []string, l label) {
	for _, digest := range digests {
		g.addLabel(digest, l)
	}
}

// addLabel adds a label to an object, and reports whether the label is new.
func (g *graph) addLabel(digest string, l label) bool {
	i, ok := idOf(digest)
	n := g.nodes[i]
	if !ok || slices.Contains(g.sets[n.labels], l) {
		return false
	}
	next, known := g.unions[union{n.labels, l}]
	if !known {
		next = uint32(len(g.sets))
		g.sets = append(g.sets, append(slices.Clone(g.sets[n.labels]), l))
		g.unions[union{n.labels, l}] = next
	}
	n.labels = next
	g.nodes[i] = n
	return true
}

// lookUp returns the labels of an object, the union of their strengths, and its shape.
func (g *graph) lookUp(digest string) (labels []label, all strength, _ shape) {
	i, _ := idOf(digest)
	n := g.nodes[i]
	for _, l := range g.sets[n.labels] {
		all |= l.strength
	}
	return g.sets[n.labels], all, n.shape
}

// expand propagates the labels of an object to everything that it references.
func (g *graph) expand(ctx context.Context, digest string) error {
	for stack := []string{digest}; len(stack) > 0; {
		digest, stack = stack[len(stack)-1], stack[:len(stack)-1]
		links, err := g.read(ctx, digest)
		if err != nil {
			return err
		}
		labels, _, shape := g.lookUp(digest)
		for _, link := range links {
			added := false
			for _, l := range labels {
				if l.strength != expired || shape != list { // A chunk list counts as a large file, whatever its own size.
					added = g.addLabel(link, l) || added
				}
			}
			if added {
				stack = append(stack, link)
			}
		}
	}
	return nil
}

// cached returns what the last pass has found out about an object, or unread.
func (g *graph) cached(i id) (shape, []string) {
	if g.previous == nil {
		return unread, nil
	}
	// Content is immutable, but a wrong header can be rewritten, so only a measurement trusts cached links.
	if found := g.previous.nodes[i].shape; found == leaf || (g.mode == Measure && (found == value || found == list)) {
		return found, g.previous.links[i]
	}
	return unread, nil
}

// mustRead reports whether read would now ask the store for an object.
func (g *graph) mustRead(digest string) bool {
	i, _ := idOf(digest)
	found, _ := g.cached(i)
	return g.nodes[i].shape == unread && found == unread
}

// read returns the links of an object and records its shape.
func (g *graph) read(ctx context.Context, digest string) ([]string, error) {
	i, _ := idOf(digest)
	if g.nodes[i].shape != unread {
		return g.links[i], nil
	}
	found, links := g.cached(i)
	chunks := 0
	if found == list {
		chunks = len(links)
	}
	if found == unread {
		parts, others, err := g.objects.Links(ctx, digest)
		links, chunks = slices.Concat(parts, others), len(parts)
		switch {
		case errors.Is(err, blob.ErrNotFound), errors.Is(err, cas.ErrDamaged), cas.CheckDigest(digest) != nil:
			found = missing
		case err != nil:
			return nil, err
		case chunks > 0:
			found = list
		case len(links) > 0:
			found = value
		default:
			found = leaf
		}
	}
	g.nodes[i] = node{g.nodes[i].labels, found}
	if len(links) > 0 {
		g.links[i] = links
	}
	for _, part := range links[:chunks] {
		if i, ok := idOf(part); ok && g.nodes[i] == (node{}) {
			g.nodes[i] = node{shape: chunk}
		}
	}
	return links, nil
}
