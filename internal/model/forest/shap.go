package forest

import (
	"errors"
	"fmt"
	"slices"
)

// MaxExplainedDepth is the depth of the deepest tree that Contributions accepts.
const MaxExplainedDepth = 512

// Explainable returns the reason why Contributions fails for this forest, or nil.
func (p *Predictor) Explainable() error { return p.unexplainable }

func (f *Forest) checkExplainable() error {
	for _, t := range f.Trees {
		if len(t.Nodes) > 1 && t.Nodes[0].Cover == 0 {
			return errors.New("the model does not record how much training data reached each node")
		}
		if depth := t.depth(); depth > MaxExplainedDepth {
			return fmt.Errorf("a tree has depth %d, which exceeds the limit of %d for explanations", depth, MaxExplainedDepth)
		}
	}
	return nil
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
// LightGBM's pred_contrib. It panics unless the row has one value per feature.
//
// Source: path-dependent TreeSHAP, Lundberg, Erion & Lee 2018, Algorithm 2.
func (p *Predictor) Contributions(row []float64) ([]float64, error) {
	f := p.forest
	if len(row) != len(f.Features) {
		panic(fmt.Sprintf("forest: %d values for %d features", len(row), len(f.Features)))
	}
	if p.unexplainable != nil {
		return nil, p.unexplainable
	}
	e := explainer{row: row, values: make([]float64, f.Outputs()*(len(row)+1))}
	for i := range f.Trees {
		e.tree = &f.Trees[i]
		e.visit(0, 0, nil, pathElement{feature: -1, zero: 1, one: 1}, 1)
	}
	for output, base := range f.Base {
		e.add(output, len(row), base)
	}
	return e.values, nil
}

// pathElement is a feature that the path from the root has split on.
type pathElement struct {
	feature int32
	// zero is the fraction of the training data that follows the path at those splits, and one is 1 if the row does.
	zero, one float64
	// weight, at position i of a path, is the total Shapley weight of the subsets of i features.
	weight float64
}

type explainer struct {
	row, values []float64
	tree        *Tree
	paths       [][]pathElement // one buffer per depth
}

func (e *explainer) add(output, feature int, value float64) {
	e.values[output*(len(e.row)+1)+feature] += value
}

// visit adds the contributions of a subtree, which the fraction share of the training data reaches. Its path is parent
// extended by last.
func (e *explainer) visit(index int32, depth int, parent []pathElement, last pathElement, share float64) {
	if last.zero == 0 && last.one == 0 {
		return // No subset of the features leads here.
	}
	if depth == len(e.paths) {
		e.paths = append(e.paths, make([]pathElement, 0, depth+1))
	}
	path := extend(append(e.paths[depth], parent...), last)
	n := &e.tree.Nodes[index]
	if n.IsLeaf() {
		leaf := e.tree.Leaf(int(index))
		for i := 1; i < len(path); i++ {
			weight := unwoundSum(path, i) * (path[i].one - path[i].zero)
			for j, value := range leaf {
				e.add(e.tree.Output+j, int(path[i].feature), float64(weight*value))
			}
		}
		for j, value := range leaf {
			e.add(e.tree.Output+j, len(e.row), float64(share*value))
		}
		return
	}
	earlier := pathElement{zero: 1, one: 1}
	if i := slices.IndexFunc(path, func(p pathElement) bool { return p.feature == n.Feature }); i >= 0 {
		earlier = path[i]
		path = unwind(path, i)
	}
	hot, cold := n.Right, n.Left
	if n.GoesLeft(e.row[n.Feature]) {
		hot, cold = cold, hot
	}
	// The children's covers are normalized by their sum, not by the parent's cover, so that the contributions add up
	// even if a file has rounded them.
	hotShare, coldShare := 0.5, 0.5
	if total := e.tree.Nodes[hot].Cover + e.tree.Nodes[cold].Cover; total > 0 {
		hotShare, coldShare = e.tree.Nodes[hot].Cover/total, e.tree.Nodes[cold].Cover/total
	}
	e.visit(hot, depth+1, path, pathElement{feature: n.Feature, zero: earlier.zero * hotShare, one: earlier.one}, share*hotShare)
	e.visit(cold, depth+1, path, pathElement{feature: n.Feature, zero: earlier.zero * coldShare}, share*coldShare)
}

// extend appends an element to a path and updates the weights.
func extend(path []pathElement, last pathElement) []pathElement {
	size := len(path)
	last.weight = float64(bit(size == 0))
	path = append(path, last)
	zero, one := last.zero/float64(size+1), last.one/float64(size+1)
	for i := size - 1; i >= 0; i-- {
		path[i+1].weight += float64(one * path[i].weight * float64(i+1))
		path[i].weight *= zero * float64(size-i)
	}
	return path
}

// unwind removes element i from a path. It is the inverse of extend.
func unwind(path []pathElement, i int) []pathElement {
	last, removed := len(path)-1, path[i]
	carry := path[last].weight
	for j := last - 1; j >= 0; j-- {
		path[j].weight, carry = unwoundWeight(path[j].weight, carry, removed, j, last)
	}
	for j := i; j < last; j++ {
		path[j].feature, path[j].zero, path[j].one = path[j+1].feature, path[j+1].zero, path[j+1].one
	}
	return path[:last]
}

// unwoundSum returns the total weight that the path would have without element i.
func unwoundSum(path []pathElement, i int) (total float64) {
	last := len(path) - 1
	carry := path[last].weight
	for j := last - 1; j >= 0; j-- {
		var weight float64
		weight, carry = unwoundWeight(path[j].weight, carry, path[i], j, last)
		total += weight
	}
	return total
}

// unwoundWeight returns the weight at position j without the removed element, and the carry for position j-1.
func unwoundWeight(weight, carry float64, removed pathElement, j, last int) (unwound, nextCarry float64) {
	if removed.one == 0 {
		return weight * float64(last+1) / (removed.zero * float64(last-j)), 0
	}
	unwound = float64(carry * (float64(last+1) / float64(j+1)))
	return unwound, weight - float64(unwound*(removed.zero*float64(last-j)/float64(last+1)))
}
