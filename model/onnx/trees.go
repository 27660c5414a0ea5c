package onnx

import (
	"math"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/forest"
)

// ensemble is a tree operator. nodes, roots and leaves are its decoded attributes, from which predictor is compiled.
type ensemble struct {
	nodes   []treeNode
	roots   []int32
	leaves  []weight // the weights of all leaves, concatenated
	targets int
	base    []float32 // base values: one per target, one shared, or none
	// average divides by the number of trees.
	average  bool
	features int // minimum number of features per record

	predictor *forest.Predictor
	columns   []int // the input column of each of the predictor's features
}

// treeNode is a split or a leaf. A leaf's weights are ensemble.leaves[low:high].
type treeNode struct {
	value                 float64
	feature               int32
	mode                  mode
	missing               bool // whether a missing value follows the yes branch
	trueChild, falseChild int32
	low, high             int32
}

// weight is a leaf's contribution to one target.
type weight struct {
	target int32
	value  float32
}

type mode uint8

const (
	leaf mode = iota
	lessOrEqual
	less
	greaterOrEqual
	greater
	equal
	notEqual
)

func modeOf(name string) mode {
	i := slices.Index([]string{"LEAF", "BRANCH_LEQ", "BRANCH_LT", "BRANCH_GTE", "BRANCH_GT", "BRANCH_EQ", "BRANCH_NEQ"}, name)
	if i < 0 {
		fail("unknown node mode %s", name)
	}
	return mode(i)
}

// ensemble decodes a tree ensemble. kind, "target" or "class", is the prefix of the weight attributes.
func (n *node) ensemble(kind string, targets int) *ensemble {
	trees, ids := n.ints("nodes_treeids"), n.ints("nodes_nodeids")
	features, modes := n.ints("nodes_featureids"), n.strs("nodes_modes")
	trueIDs := n.ints("nodes_truenodeids")
	falseIDs := n.ints("nodes_falsenodeids")
	missing := n.ints("nodes_missing_value_tracks_true")
	thresholds := n.float64s("nodes_values")
	lengths := []int{len(ids), len(trees), len(features), len(modes), len(trueIDs), len(falseIDs), len(thresholds)}
	if slices.Min(lengths) != slices.Max(lengths) {
		fail("its node attributes have different lengths")
	}
	e := &ensemble{nodes: make([]treeNode, len(ids)), targets: targets, average: n.str("aggregate_function", "SUM") == "AVERAGE"}
	for _, x := range n.float64s("base_values") {
		e.base = append(e.base, float32(x))
	}
	if a := n.str("aggregate_function", "SUM"); a != "SUM" && a != "AVERAGE" {
		fail("unknown aggregate_function %s", a)
	}
	positions := make(map[[2]int]int32, len(ids))
	for i := range ids {
		positions[[2]int{trees[i], ids[i]}] = int32(i)
	}
	if len(positions) != len(ids) {
		n.unsupported("duplicate node ids")
	}
	if len(e.base) != 0 && len(e.base) != targets && (kind != "class" || targets != 2) {
		n.unsupported("%d base values for %d outputs", len(e.base), targets)
	}
	// A node can have several parents: LightGBM writes a split on a set of categories as a chain of tests.
	parents := make([]int, len(ids))
	child := func(i, id int) int32 {
		pos, known := positions[[2]int{trees[i], id}]
		if !known {
			fail("tree %d has no node %d", trees[i], id)
		}
		parents[pos]++
		return pos
	}
	for i := range ids {
		b := treeNode{value: thresholds[i], feature: int32(features[i]), mode: modeOf(modes[i]), missing: len(missing) > i && missing[i] != 0}
		if b.mode != leaf {
			e.features = max(e.features, features[i]+1)
			if features[i] < 0 {
				fail("invalid feature index %d", features[i])
			}
			b.trueChild, b.falseChild = child(i, trueIDs[i]), child(i, falseIDs[i])
		}
		e.nodes[i] = b
	}
	var rootTrees []int
	for i, count := range parents {
		if count == 0 {
			e.roots = append(e.roots, int32(i))
			rootTrees = append(rootTrees, trees[i])
		}
		if isFirst := i == 0 || trees[i] != trees[i-1]; isFirst != (count == 0) { // onnxruntime starts at the first node.
			n.unsupported("a tree that has unreachable nodes or does not begin with its root")
		}
	}
	if hasDuplicates(rootTrees) {
		n.unsupported("a tree that has several roots")
	}
	if e.hasCycle(slices.Clone(parents)) {
		fail("a tree has a cycle")
	}
	e.readLeaves(n, kind, positions)
	e.compile(parents)
	return e
}

// hasCycle detects cycles by topological sort. parents holds each node's in-degree and is overwritten.
func (e *ensemble) hasCycle(parents []int) bool {
	sorted := slices.Clone(e.roots)
	for i := 0; i < len(sorted); i++ {
		if b := &e.nodes[sorted[i]]; b.mode != leaf {
			for _, child := range [2]int32{b.trueChild, b.falseChild} {
				parents[child]--
				if parents[child] == 0 {
					sorted = append(sorted, child)
				}
			}
		}
	}
	return len(sorted) < len(e.nodes)
}

// alwaysScored returns the number of targets for which some tree has a weight in every leaf.
func (e *ensemble) alwaysScored() int {
	scored := make(map[int32]bool)
	for i, root := range e.roots {
		end := int32(len(e.nodes))
		if i+1 < len(e.roots) {
			end = e.roots[i+1]
		}
		leaves, weights := 0, make(map[int32]int)
		for _, b := range e.nodes[root:end] {
			if b.mode == leaf {
				leaves++
				for _, w := range e.leaves[b.low:b.high] {
					weights[w.target]++
				}
			}
		}
		for target, count := range weights {
			if count == leaves {
				scored[target] = true
			}
		}
	}
	return len(scored)
}

func (e *ensemble) readLeaves(n *node, kind string, positions map[[2]int]int32) {
	trees := n.ints(kind + "_treeids")
	ids := n.ints(kind + "_nodeids")
	targets := n.ints(kind + "_ids")
	values := n.float64s(kind + "_weights")
	if len(ids) != len(trees) || len(targets) != len(trees) || len(values) != len(trees) {
		fail("its weight attributes have different lengths")
	}
	order := make([]int, len(ids))
	for i := range order {
		order[i] = i
		if _, known := positions[[2]int{trees[i], ids[i]}]; !known || targets[i] < 0 || targets[i] >= e.targets {
			fail("a weight refers to node %d of tree %d and output %d, which do not exist", ids[i], trees[i], targets[i])
		}
	}
	pos := func(i int) int32 { return positions[[2]int{trees[i], ids[i]}] }
	slices.SortStableFunc(order, func(a, b int) int { return int(pos(a)) - int(pos(b)) })
	for _, i := range order {
		b := &e.nodes[pos(i)]
		if b.high == 0 {
			b.low = int32(len(e.leaves))
		}
		e.leaves = append(e.leaves, weight{int32(targets[i]), float32(values[i])})
		b.high = int32(len(e.leaves))
	}
}

// float64s returns a list attribute, preferring its higher-precision "_as_tensor" variant.
func (n *node) float64s(name string) []float64 {
	if t := n.tensor(name + "_as_tensor"); t != nil {
		return values[float64](cast(t, tensor.Float64))
	}
	return convert[float64](n.floats(name))
}

// sums returns the total leaf weight per record and target, and the number of records.
func (e *ensemble) sums(in tensor.Tensor) (sums []float64, count int) {
	width := in.Shape()[in.Dims()-1]
	if e.features > width {
		fail("the input has %d features, but the trees use feature %d", width, e.features)
	}
	if in.Dtype() == tensor.Int64 { // onnxruntime compares integers as float32.
		in = cast(in, tensor.Float32)
	}
	x := values[float64](cast(in, tensor.Float64))
	count = len(x) / width
	rows := make([]float64, 0, count*len(e.columns))
	for record := range slices.Chunk(x, width) {
		for _, column := range e.columns {
			rows = append(rows, record[column])
		}
	}
	sums = make([]float64, count*e.targets)
	e.predictor.Raw(sums, rows)
	if e.average {
		for i := range sums {
			sums[i] /= float64(len(e.roots))
		}
	}
	return sums, count
}

func treeRegressor(n *node) opFunc {
	e := n.ensemble("target", max(n.int("n_targets", 1), 1))
	transform := n.regressorTransform(e.targets)
	if e.targets > 1 && len(e.base) > 0 && e.alwaysScored() < e.targets { // onnxruntime drops the base values of targets without a score.
		n.unsupported("base values when some targets may have no score")
	}
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		sums, count := e.sums(in[0])
		for i := range sums {
			if len(e.base) > 0 {
				sums[i] += float64(forColumn(e.base, i%e.targets))
			}
		}
		return dense([]int{count, e.targets}, postTransform(transform, convert[float32](sums), e.targets))
	})
}

// treeClassifier implements TreeEnsembleClassifier. Leaves have a weight per class or, for two classes, a single score.
// Converters rely on onnxruntime's handling of the latter: if no weight is negative, the score is the probability of
// the second class.
func treeClassifier(n *node) opFunc {
	labels := n.labels()
	classes := labels.size()
	e := n.ensemble("class", classes)
	transform := n.str("post_transform", "NONE")
	single, positive := classes == 2, true
	for _, w := range e.leaves {
		single = single && w.target == e.leaves[0].target
		positive = positive && w.value >= 0
	}
	// The standard does not define these cases, and the results of onnxruntime follow no simple rule.
	switch {
	case classes < 2:
		n.unsupported("one class")
	case classes == 2 && (!single || len(e.base) > 1 || len(e.leaves) == 0 || e.leaves[0].target != 0):
		n.unsupported("a binary classifier that has weights or base values for its second class")
	case classes > 2 && !positive && len(e.base) == 0 && e.alwaysScored() < classes:
		n.unsupported("negative weights when some classes may have no score")
	}
	return func(in []tensor.Tensor) []tensor.Tensor {
		sums, count := e.sums(in[0])
		if !single {
			for i := range sums {
				if len(e.base) > 0 {
					sums[i] += float64(forColumn(e.base, i%classes))
				}
			}
			scores := convert[float32](sums)
			return []tensor.Tensor{labels.lookup(bestClasses(scores, classes)), dense([]int{count, classes}, postTransform(transform, scores, classes))}
		}
		scores, predicted := make([]float32, 2*count), make([]int, count)
		for i := range count {
			s := sums[2*i] + sums[2*i+1] // One of the two sums is 0.
			if len(e.base) > 0 {
				s += float64(e.base[len(e.base)-1])
			}
			low, high := -s, s
			switch {
			case transform == "LOGISTIC":
				low, high = 1/(1+math.Exp(s)), 1/(1+math.Exp(-s))
			case positive:
				low = 1 - s
			}
			if (positive && s > 0.5) || (!positive && s > 0) {
				predicted[i] = 1
			}
			scores[2*i], scores[2*i+1] = float32(low), float32(high)
		}
		return []tensor.Tensor{labels.lookup(predicted), dense([]int{count, 2}, scores)}
	}
}
