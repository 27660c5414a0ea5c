// Package forest is the one representation of decision tree ensembles: those that Weir trains, and those imported from
// LightGBM, XGBoost and ONNX. It validates, serializes, evaluates and explains them, with the same result on every CPU.
//
// A row has one number per feature. NaN is a missing value, and a category is its integer code. Start with Forest,
// which is plain data, and Forest.Compile, which returns the Predictor that evaluates it.
package forest

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// Limits of a forest.
const (
	MaxFeatures = 1 << 20
	MaxOutputs  = 1 << 16
	MaxNodes    = 1 << 26
)

// ZeroBand is the largest magnitude that Node.ZeroIsMissing treats as zero. It is LightGBM's kZeroThreshold.
const ZeroBand = float64(float32(1e-35))

// Forest is an additive ensemble. The raw score of an output is the sum of the leaves that a row reaches, in the order
// of the trees, plus the base score and the offset. The link turns raw scores into predictions.
type Forest struct {
	Features []Feature
	Trees    []Tree
	// Base has one score per output. A binary classifier has one output, for its second class.
	Base []float64
	// Offset is nil for most forests. It requires a single output.
	Offset *Offset
	Link   Link
	// LinkScale multiplies the raw scores before the link is applied. 0 means 1.
	LinkScale float64
}

// Feature describes one position of a row.
type Feature struct {
	// Name is the column's name, or empty if it is unknown.
	Name string
	// Categorical reports whether the values are category codes.
	Categorical bool
	// Categories and Keys identify the category of each code, by its text or by its 64-bit key. Both are optional, and
	// serve the caller that encodes rows.
	Categories []string
	Keys       []uint64
	// Codes has the code of each key if several keys share a code. Otherwise it is empty.
	Codes []int32
}

// Code returns the code of Keys[i].
func (f *Feature) Code(i int) int {
	if len(f.Codes) > 0 {
		return int(f.Codes[i])
	}
	return i
}

// SharesCodes reports whether any feature has Codes.
func (f *Forest) SharesCodes() bool {
	return slices.ContainsFunc(f.Features, func(c Feature) bool { return len(c.Codes) > 0 })
}

// Tree is a binary decision tree.
type Tree struct {
	// Nodes begins with the root, and a child follows its parent. In a tree without covers, splits may share a child.
	Nodes []Node
	// Output is the output to which the tree adds Node.Value.
	Output int
	// Width, if positive, means that the leaves are vectors: node i adds Vectors[i*Width:][:Width] to the outputs that
	// begin at Output, and Node.Value is unused.
	Width   int
	Vectors []float64
}

// Node is a split or a leaf.
type Node struct {
	// Left and Right are indices into Tree.Nodes. Both are 0 in a leaf.
	Left, Right int32
	Feature     int32
	// MissingLeft sends missing values left instead of right.
	MissingLeft bool
	// ZeroIsMissing makes a threshold split treat values within ZeroBand of 0 as missing.
	ZeroIsMissing bool
	// Threshold sends a value left if value <= Threshold. It is unused if there are Categories.
	Threshold float64
	// Categories lists the codes that go left, in increasing order. Any other number goes right.
	Categories []int32
	// Value is the score of a leaf.
	Value float64
	// Cover is the amount of training data that reached the node, as a count or a weight. It is 0 if unknown.
	Cover float64
	// Gain is the reduction of the training loss by a split.
	Gain float64
}

// IsLeaf reports whether the node has no children.
func (n *Node) IsLeaf() bool { return n.Left == 0 }

// GoesLeft reports whether a split sends the value x to its left child.
func (n *Node) GoesLeft(x float64) bool {
	switch {
	case x != x:
		return n.MissingLeft
	case len(n.Categories) > 0:
		code, ok := asCode(x)
		_, found := slices.BinarySearch(n.Categories, code)
		return ok && found
	case n.ZeroIsMissing && math.Abs(x) <= ZeroBand:
		return n.MissingLeft
	}
	return x <= n.Threshold
}

// asCode converts x to a category code, and reports whether x is a valid code.
func asCode(x float64) (int32, bool) {
	if x >= 0 && x <= math.MaxInt32 && float64(int32(x)) == x {
		return int32(x), true
	}
	return 0, false
}

// Leaf returns the scores that leaf i adds to the outputs that begin at t.Output.
func (t *Tree) Leaf(i int) []float64 {
	if t.Width > 0 {
		return t.Vectors[i*t.Width:][:t.Width]
	}
	return []float64{t.Nodes[i].Value}
}

// Outputs returns the number of scores per row.
func (f *Forest) Outputs() int { return len(f.Base) }

// Importance returns the total gain of the splits on each feature.
func (f *Forest) Importance() []float64 {
	gains := make([]float64, len(f.Features))
	for _, t := range f.Trees {
		for i := range t.Nodes {
			if n := &t.Nodes[i]; !n.IsLeaf() {
				gains[n.Feature] += n.Gain
			}
		}
	}
	return gains
}

// Validate reports whether the forest is well-formed. The other methods require that it is.
func (f *Forest) Validate() error {
	switch {
	case len(f.Features) > MaxFeatures:
		return fmt.Errorf("%d features exceed the limit of %d", len(f.Features), MaxFeatures)
	case len(f.Base) == 0 || len(f.Base) > MaxOutputs:
		return fmt.Errorf("the number of outputs must be between 1 and %d, got %d", MaxOutputs, len(f.Base))
	case f.Offset != nil && (len(f.Base) != 1 || f.Offset.Feature < 0 || f.Offset.Feature >= len(f.Features)):
		return errors.New("the offset needs a single output and an existing feature")
	case f.Link >= numLinks:
		return fmt.Errorf("unknown link function %d", f.Link)
	case !finite(f.Base...) || !finite(f.LinkScale):
		return errors.New("a base score or the scale of the link function is not finite")
	}
	for i, c := range f.Features {
		if len(c.Codes) > 0 && (len(c.Codes) != len(c.Keys) || slices.Min(c.Codes) < 0) {
			return fmt.Errorf("feature %d: its codes are negative or do not match its keys", i)
		}
	}
	numNodes := 0
	for i := range f.Trees {
		numNodes += len(f.Trees[i].Nodes)
		if numNodes > MaxNodes {
			return fmt.Errorf("the trees exceed the limit of %d nodes", MaxNodes)
		}
		if err := f.Trees[i].validate(len(f.Features), len(f.Base)); err != nil {
			return fmt.Errorf("tree %d: %w", i, err)
		}
	}
	return nil
}

func (t *Tree) validate(numFeatures, numOutputs int) error {
	switch {
	case len(t.Nodes) == 0:
		return errors.New("it has no nodes")
	case t.Output < 0 || t.Width < 0 || t.Output > numOutputs-max(t.Width, 1):
		return fmt.Errorf("it adds to an output that does not exist; the model has %d", numOutputs)
	case len(t.Vectors) != t.Width*len(t.Nodes) || !finite(t.Vectors...):
		return errors.New("its leaf vectors are incomplete or not finite")
	}
	reached := make([]bool, len(t.Nodes))
	for i := range t.Nodes {
		n := &t.Nodes[i]
		if i > 0 && !reached[i] {
			return fmt.Errorf("node %d has no parent", i)
		}
		if err := n.validate(i, len(t.Nodes), numFeatures); err != nil {
			return fmt.Errorf("node %d: %w", i, err)
		}
		for _, child := range [2]int32{n.Left, n.Right} {
			if child > 0 && reached[child] && t.Nodes[0].Cover > 0 {
				return fmt.Errorf("node %d has two parents", child)
			}
			reached[child] = true
		}
	}
	return nil
}

func (n *Node) validate(index, numNodes, numFeatures int) error {
	switch {
	case !finite(n.Value, n.Cover, n.Gain) || n.Cover < 0:
		return errors.New("its value, cover or gain is out of range")
	case n.Left == 0 && n.Right == 0:
		return nil
	case int(min(n.Left, n.Right)) <= index || int(max(n.Left, n.Right)) >= numNodes:
		return fmt.Errorf("its children %d and %d are out of range", n.Left, n.Right)
	case n.Feature < 0 || int(n.Feature) >= numFeatures:
		return fmt.Errorf("it splits on feature %d, but the model has %d", n.Feature, numFeatures)
	case math.IsNaN(n.Threshold):
		return errors.New("its threshold is NaN")
	}
	previous := int32(-1)
	for _, code := range n.Categories {
		if code <= previous {
			return errors.New("its categories are negative or not in increasing order")
		}
		previous = code
	}
	return nil
}

func finite(values ...float64) bool {
	return !slices.ContainsFunc(values, func(x float64) bool { return math.IsNaN(x) || math.IsInf(x, 0) })
}
