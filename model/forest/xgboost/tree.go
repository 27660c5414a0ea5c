package xgboost

import (
	"math"
	"slices"

	"github.com/weir-ml/weir/model/forest"
)

// readNodes returns the nodes of a tree in breadth-first order, without those that pruning has deleted. It multiplies
// the leaves by weight, and marks the features that have a category split.
func readNodes(tree object, features []forest.Feature, weight float64) []forest.Node {
	count := tree.object("tree_param").parameter("num_nodes", forest.MaxNodes)
	left := tree.ints("left_children", count)
	right := tree.ints("right_children", count)
	indices := tree.ints("split_indices", count)
	defaultLeft := tree.ints("default_left", count)
	conditions := tree.floats("split_conditions", count)
	gains := tree.floats("loss_changes", count)
	covers := tree.floats("sum_hessian", count)
	var types []int32
	if tree.has("split_type") {
		types = tree.ints("split_type", count)
	}
	sets := readSets(tree)
	if *tree.err != nil || count == 0 {
		return nil
	}
	var nodes []forest.Node
	visited := make([]bool, count)
	for queue := []int32{0}; len(nodes) < len(queue); {
		i := queue[len(nodes)]
		if i < 0 || int(i) >= count || visited[i] {
			tree.fail("node %d does not exist or has two parents", i)
			return nil
		}
		visited[i] = true
		n := forest.Node{Cover: max(covers[i], 0)}
		if left[i] == -1 {
			n.Value = conditions[i] * weight
			nodes = append(nodes, n)
			continue
		}
		n.Left = int32(len(queue))
		n.Right = int32(len(queue) + 1)
		queue = append(queue, left[i], right[i])
		n.Feature = indices[i]
		n.MissingLeft = defaultLeft[i] != 0
		n.Gain = min(gains[i], math.MaxFloat32)
		switch set, hasSet := sets[i]; {
		case types == nil || types[i] == 0:
			n.Threshold = thresholdBelow(float32(conditions[i]))
		case !hasSet || n.Feature < 0 || int(n.Feature) >= len(features):
			tree.fail("node %d has no categories, or its feature does not exist", i)
			return nil
		default: // XGBoost sends the listed categories right. The threshold applies if there are none.
			n.Left, n.Right, n.MissingLeft = n.Right, n.Left, !n.MissingLeft
			n.Categories, n.Threshold = set, math.Inf(-1)
			features[n.Feature].Categorical = true
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// thresholdBelow translates XGBoost's test, float32(x) < limit, to x <= threshold for a float64 x.
func thresholdBelow(limit float32) float64 {
	previous := math.Nextafter32(limit, float32(math.Inf(-1)))
	midpoint := (float64(previous) + float64(limit)) / 2
	if float32(midpoint) < limit { // A tie rounds to the even neighbor.
		return midpoint
	}
	return math.Nextafter(midpoint, math.Inf(-1))
}

// readSets returns the categories of each node that has a category split.
func readSets(tree object) map[int32][]int32 {
	if !tree.has("categories_nodes") {
		return nil
	}
	count := len(tree.numbers("categories_nodes"))
	nodes := tree.ints("categories_nodes", count)
	starts := tree.ints("categories_segments", count)
	sizes := tree.ints("categories_sizes", count)
	codes := tree.ints("categories", len(tree.numbers("categories")))
	if *tree.err != nil {
		return nil
	}
	sets, end := make(map[int32][]int32, count), 0
	for i, node := range nodes {
		start := end
		end += int(sizes[i])
		if int(starts[i]) != start || end < start || end > len(codes) {
			tree.fail("the categories of node %d are out of range", node)
			return nil
		}
		sets[node] = codes[start:end]
		slices.Sort(sets[node])
	}
	return sets
}
