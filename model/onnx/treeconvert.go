package onnx

import (
	"math"
	"slices"

	"github.com/weir-ml/weir/model/forest"
)

// treeConverter translates the nodes of a tree operator to package forest.
type treeConverter struct {
	*ensemble
	// translated holds the translation of each original node at the same index, followed by the extra nodes that some
	// translations need.
	translated []forest.Node
	// parents is the in-degree of each original node.
	parents []int
	// position is 1 + a node's index in the post-order of the current tree, or 0 before it is visited.
	position []int32
	// budget bounds the number of nodes and leaf values, which can exceed those in the file.
	budget int
}

// compile sets e.predictor and e.columns. The nodes must be acyclic.
func (e *ensemble) compile(parents []int) {
	c := &treeConverter{ensemble: e, translated: make([]forest.Node, len(e.nodes)), parents: parents}
	c.budget = 1<<22 + 64*(len(e.nodes)+len(e.leaves))
	features := make(map[int32]int32)
	for i, b := range e.nodes {
		if b.mode == leaf {
			continue
		}
		if _, known := features[b.feature]; !known {
			features[b.feature], e.columns = int32(len(e.columns)), append(e.columns, int(b.feature))
		}
		b.feature = features[b.feature]
		split := c.translate(b)
		c.translated[i] = split
	}
	c.position = make([]int32, len(c.translated))
	f := &forest.Forest{Features: make([]forest.Feature, len(e.columns)), Base: make([]float64, min(e.targets, forest.MaxOutputs+1))}
	for _, root := range e.roots {
		f.Trees = append(f.Trees, c.tree(root))
	}
	var err error
	if e.predictor, err = f.Compile(); err != nil {
		fail("%w", err)
	}
}

// translate returns the equivalent of a split. Its children are indices into c.translated.
func (c *treeConverter) translate(b treeNode) forest.Node {
	yes, no, missingYes := b.trueChild, b.falseChild, b.missing
	// Each of these modes is the negation of another mode, except for NaN.
	switch {
	case b.mode == notEqual:
		b.mode, yes, no, missingYes = equal, no, yes, false
	case b.mode == greater && !math.IsNaN(b.value):
		b.mode, yes, no, missingYes = lessOrEqual, no, yes, !missingYes
	case b.mode == greaterOrEqual && !math.IsNaN(b.value):
		b.mode, yes, no, missingYes = less, no, yes, !missingYes
	}
	split := forest.Node{Feature: b.feature, Left: yes, Right: no, MissingLeft: missingYes, Threshold: b.value}
	below := math.Nextafter(b.value, math.Inf(-1))
	switch {
	case math.IsNaN(b.value), b.mode == less && math.IsInf(b.value, -1): // No number passes the test.
		split.Left, split.Right, split.MissingLeft, split.Threshold = no, yes, !missingYes, math.Inf(1)
	case b.mode == less:
		split.Threshold = below
	case b.mode == lessOrEqual, math.IsInf(b.value, -1):
	case b.value >= 0 && b.value <= math.MaxInt32 && b.value == math.Trunc(b.value):
		split.Categories = []int32{int32(b.value)}
	default: // Equality with any other number takes two thresholds.
		split.Left = int32(len(c.translated))
		c.translated = append(c.translated, forest.Node{Feature: b.feature, Left: no, Right: yes, Threshold: below})
	}
	return split
}

func (c *treeConverter) isLeaf(i int32) bool { return int(i) < len(c.nodes) && c.nodes[i].mode == leaf }

// mergeChain extends a set-membership split with the equality tests that follow it and have the same outcome. Converters
// write a split on several categories as such a chain.
func (c *treeConverter) mergeChain(n *forest.Node) {
	for len(n.Categories) > 0 {
		next := &c.translated[n.Right]
		if len(next.Categories) == 0 || next.Feature != n.Feature || next.Left != n.Left || c.parents[n.Right] > 1 {
			break
		}
		n.Categories = append(n.Categories, next.Categories...)
		n.MissingLeft = n.MissingLeft || next.MissingLeft
		n.Right = next.Right
	}
	slices.Sort(n.Categories)
	n.Categories = slices.Compact(n.Categories)
}

// visit appends the nodes below i to order, children first.
func (c *treeConverter) visit(order []int32, i int32) []int32 {
	if c.position[i] > 0 {
		return order
	}
	n := &c.translated[i]
	if !c.isLeaf(i) {
		c.mergeChain(n)
		order = c.visit(c.visit(order, n.Right), n.Left)
	}
	c.position[i] = int32(len(order) + 1)
	return append(order, i)
}

func (c *treeConverter) weights(i int32) []weight {
	if !c.isLeaf(i) {
		return nil
	}
	return c.leaves[c.nodes[i].low:c.nodes[i].high]
}

func (c *treeConverter) tree(root int32) forest.Tree {
	order := c.visit(nil, root)
	slices.Reverse(order)
	first, last := c.targets-1, 0
	for _, i := range order {
		for _, w := range c.weights(i) {
			first, last = min(first, int(w.target)), max(last, int(w.target))
		}
	}
	t := forest.Tree{Output: first}
	if last > first {
		t.Width = last - first + 1
	}
	c.budget -= len(order) * (t.Width + 8)
	if c.budget < 0 {
		fail("its leaves have too few weights for %d outputs, or its trees share too many nodes", c.targets)
	}
	t.Nodes = make([]forest.Node, len(order))
	t.Vectors = make([]float64, len(order)*t.Width)
	for index, i := range order {
		n := &t.Nodes[index]
		*n = c.translated[i]
		if !c.isLeaf(i) {
			n.Left = int32(len(order)) - c.position[n.Left]
			n.Right = int32(len(order)) - c.position[n.Right]
		}
		for _, w := range c.weights(i) {
			if t.Width > 0 {
				t.Vectors[index*t.Width+int(w.target)-first] += float64(w.value)
			} else {
				n.Value += float64(w.value)
			}
		}
	}
	for _, i := range order {
		c.position[i] = 0
	}
	return t
}
