package onnx

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model/onnxpb"
)

// testEnsemble compiles one tree on feature 0. Its splits are followed by two leaves, which score 1 and 0.
func testEnsemble(splits ...treeNode) *ensemble {
	e := &ensemble{nodes: append(splits, treeNode{high: 1}, treeNode{}), roots: []int32{0}, leaves: []weight{{0, 1}}, targets: 1, features: 1}
	parents := make([]int, len(e.nodes))
	for _, b := range splits {
		parents[b.trueChild]++
		parents[b.falseChild]++
	}
	e.compile(parents)
	return e
}

func TestEveryTreeModeIsTranslatedExactly(t *testing.T) {
	values := []float64{
		math.NaN(), math.Inf(-1), -math.MaxFloat64, -1, math.Copysign(0, -1), 0, 0.5, math.Nextafter(1, 0), 1, math.Nextafter(1, 2),
		1 << 40, math.MaxFloat64, math.Inf(1),
	}
	for mode, test := range map[mode]func(x, limit float64) bool{
		lessOrEqual:    func(x, limit float64) bool { return x <= limit },
		less:           func(x, limit float64) bool { return x < limit },
		greaterOrEqual: func(x, limit float64) bool { return x >= limit },
		greater:        func(x, limit float64) bool { return x > limit },
		equal:          func(x, limit float64) bool { return x == limit },
		notEqual:       func(x, limit float64) bool { return x != limit },
	} {
		for _, limit := range values {
			for _, missing := range []bool{false, true} {
				e := testEnsemble(treeNode{mode: mode, value: limit, missing: missing, trueChild: 1, falseChild: 2})
				sums, _ := e.sums(dense([]int{len(values), 1}, values))
				for i, x := range values {
					if want := test(x, limit) || (missing && math.IsNaN(x)); (sums[i] == 1) != want {
						t.Errorf("mode %d, threshold %v, missing %v, input %v: got %v, want %v", mode, limit, missing, x, sums[i], want)
					}
				}
			}
		}
	}
}

func TestExportedBooleanCategoriesAcceptOtherSpellings(t *testing.T) {
	w := &writer{graph: new(onnxpb.GraphProto)}
	w.categoryCodes("x", []string{"", "true", "1"})
	keys, codes := w.graph.Node[0].Attribute[0].Strings, w.graph.Node[0].Attribute[1].Floats
	if !bytes.HasPrefix(bytes.Join(keys, []byte(" ")), []byte("true 1 1. 1.0 ")) || string(keys[len(keys)-1]) != "True" ||
		codes[1] != 2 || slices.Max(codes[2:]) != 1 {
		t.Errorf("got keys %q and codes %v", keys, codes)
	}
}

func TestEqualityChainsBecomeSets(t *testing.T) {
	e := testEnsemble(
		treeNode{mode: equal, value: 7, trueChild: 3, falseChild: 1},
		treeNode{mode: equal, value: 2, trueChild: 3, falseChild: 2, missing: true},
		treeNode{mode: equal, value: 5, trueChild: 3, falseChild: 4},
	)
	if nodes := e.predictor.Forest().Trees[0].Nodes; len(nodes) != 3 || !slices.Equal(nodes[0].Categories, []int32{2, 5, 7}) {
		t.Errorf("got nodes %+v", nodes)
	}
	if sums, _ := e.sums(dense([]int{5, 1}, []float64{2, 7, math.NaN(), 3, 5.5})); !slices.Equal(sums, []float64{1, 1, 1, 0, 0}) {
		t.Errorf("got %v", sums)
	}
}
