package forest

import (
	"errors"
	"fmt"
	"slices"
)

// MaxExplainedDepth is the depth of the deepest tree that Contributions accepts.
const MaxExplainedDepth = 512

// explanationRule returns the quadrature rule for Contributions, or the reason why the forest cannot be explained.
func (f *Forest) explanationRule() ([]quadraturePoint, error) {
	depth := 0
	for _, t := range f.Trees {
		if len(t.Nodes) > 1 && t.Nodes[0].Cover == 0 {
			return nil, errors.New("the model does not record how much training data reached each node")
		}
		depth = max(depth, t.depth())
		if depth > MaxExplainedDepth {
			return nil, fmt.Errorf("a tree has depth %d, which exceeds the limit of %d for explanations", depth, MaxExplainedDepth)
		}
	}
	// A path with n distinct features has polynomials of degree n-1.
	return gaussLegendre((min(depth, len(f.Features)) + 1) / 2), nil
}

// depth returns the number of splits on the longest path.
func (t *Tree) depth() int {
	depths := make([]int, len(t.Nodes))
	for i := range t.Nodes {
		if n := &t.Nodes[i]; !n.IsLeaf() {
			depths[n.Left], depths[n.Right] = max(depths[n.Left], depths[i]+1), max(depths[n.Right], depths[i]+1)
		}
	}
	return slices.Max(depths)
}

// Contributions returns the SHAP values of one row. For each output it has one value per feature followed by the bias,
// which is the mean raw score of the training data; together they add up to the row's raw score. This is the layout of
// LightGBM's pred_contrib. An offset counts toward its feature and not toward the bias. It panics unless the row has one
// value per feature.
//
// The values are those of path-dependent TreeSHAP (Lundberg, Erion & Lee 2018). That paper's recurrence loses all its
// digits on paths with more than about 50 distinct features, so they are computed as integrals instead; see explainer.
func (p *Predictor) Contributions(row []float64) ([]float64, error) {
	f := p.forest
	if len(row) != len(f.Features) {
		panic(fmt.Sprintf("forest: %d values for %d features", len(row), len(f.Features)))
	}
	if p.unexplainable != nil {
		return nil, p.unexplainable
	}
	width := len(row) + 1
	values := make([]float64, f.Outputs()*width)
	e := explainer{rule: p.rule, row: row, path: slices.Repeat([]condition{{share: 1, met: true}}, len(row))}
	root := e.level(0)
	for i, point := range p.rule {
		root.reach[i] = point.weight
	}
	for i := range f.Trees {
		e.tree = &f.Trees[i]
		for e.component = 0; e.component < max(e.tree.Width, 1); e.component++ {
			e.values = values[(e.tree.Output+e.component)*width:][:width]
			e.values[len(row)] += e.visit(0, 0)
		}
	}
	for output, base := range f.Base {
		values[output*width+len(row)] += base
	}
	if o := f.Offset; o != nil {
		values[o.Feature] += o.Of(float32(row[o.Feature]))
	}
	return values, nil
}

// explainer computes the SHAP values of one tree at a time.
//
// Let each feature be known with probability x. A split on a known feature follows the row, and a split on an unknown
// feature follows the training data. The probability of reaching a leaf is then a product with one factor per feature on
// its path, and the Shapley value of a feature is the integral, over x in [0, 1], of the expected score's derivative with
// respect to that feature's probability (Owen 1972). The integrand is a polynomial, so quadrature is exact. As in Linear
// TreeSHAP (Yu et al. 2022), each edge is credited once for all the leaves below it.
type explainer struct {
	rule []quadraturePoint
	row  []float64

	tree      *Tree
	component int       // the index within a vector leaf
	values    []float64 // the contributions to the component's output

	path   []condition // by feature
	levels []level     // by depth
}

// condition summarizes the splits on one feature between the root and a node.
type condition struct {
	// share is the fraction of the training data that follows the path at those splits, and met is whether the row does.
	share float64
	met   bool
}

// factor returns the probability of following the path at the condition's splits. slope is the derivative of that
// probability, divided by the probability.
func (c condition) factor(x float64) (probability, slope float64) {
	probability = float64(c.share * (1 - x))
	if !c.met {
		return probability, -1 / (1 - x)
	}
	return probability + x, (1 - c.share) / (probability + x)
}

// level describes the current node of one depth, at each point of the rule.
type level struct {
	// reach is the probability of reaching the node times the point's weight. score is the sum of reach times value over
	// the leaves below the node.
	reach, score []float64
}

func (e *explainer) level(depth int) level {
	if depth == len(e.levels) {
		e.levels = append(e.levels, level{make([]float64, len(e.rule)), make([]float64, len(e.rule))})
	}
	return e.levels[depth]
}

// visit adds the contributions of the splits in a subtree, and returns its mean value over the training data. It reads
// the reach of its level and sets the score.
func (e *explainer) visit(index int32, depth int) (mean float64) {
	n, here := &e.tree.Nodes[index], e.level(depth)
	if n.IsLeaf() {
		value := e.tree.Leaf(int(index))[e.component]
		for i, reach := range here.reach {
			here.score[i] = reach * value
		}
		return value
	}
	clear(here.score)
	below, before, goesLeft := e.level(depth+1), e.path[n.Feature], n.GoesLeft(e.row[n.Feature])
	// The children's covers are normalized by their sum, not by the parent's cover, so that the contributions add up
	// even if a file has rounded them.
	total := e.tree.Nodes[n.Left].Cover + e.tree.Nodes[n.Right].Cover
	for _, child := range [2]int32{n.Left, n.Right} {
		share := 0.5
		if total > 0 {
			share = e.tree.Nodes[child].Cover / total
		}
		after := condition{share: float64(before.share * share), met: before.met && goesLeft == (child == n.Left)}
		for i, point := range e.rule {
			ratio := share
			if before.met { // Otherwise the old factor may be 0.
				old, _ := before.factor(point.x)
				current, _ := after.factor(point.x)
				ratio = current / old
			}
			below.reach[i] = here.reach[i] * ratio
		}
		e.path[n.Feature] = after
		mean += float64(share * e.visit(child, depth+1))
		// An earlier split on the feature is credited for these leaves too, with a slope that this one supersedes.
		for i, point := range e.rule {
			_, old := before.factor(point.x)
			_, current := after.factor(point.x)
			e.values[n.Feature] += float64(below.score[i] * (current - old))
			here.score[i] += below.score[i]
		}
	}
	e.path[n.Feature] = before
	return mean
}
