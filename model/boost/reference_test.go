package boost

import (
	"math"
	"testing"

	"github.com/weir-ml/weir/model/forest"
)

// textbookLosses are functions of a label and a score, without the terms that depend only on the label.
var textbookLosses = map[string]func(y, s float64) float64{
	MSE:          func(y, s float64) float64 { return (y - s) * (y - s) / 2 },
	CrossEntropy: func(y, s float64) float64 { return math.Log1p(math.Exp(s)) - y*s },
	Poisson:      func(y, s float64) float64 { return math.Exp(s) - y*s },
	Tweedie:      func(y, s float64) float64 { return y*math.Exp(-0.3*s)/0.3 + math.Exp(0.7*s)/0.7 }, // variance power 1.3
	Quantile:     func(y, s float64) float64 { return max(0.8*(y-s), -0.2*(y-s)) },                   // quantile 0.8
}

// firstTree trains one round on all rows of a table without categories, in which larger labels have larger weights.
func firstTree(t *testing.T, loss string) (Config, Rows, *forest.Forest) {
	c := Config{Loss: loss, Numbers: 3, Params: Params{Rounds: 1, Leaves: 8, LearningRate: 0.5, RowFraction: 1, FeatureFraction: 1, L2: 20}}
	switch loss {
	case CrossEntropy:
		c.Classes = 2
	case Tweedie:
		c.VariancePower = 1.3
	case Quantile:
		c.Quantile = 0.8
	}
	rows := table(1, 400, c)
	rows.Keys = nil
	for i, y := range rows.Labels {
		rows.Weights[i] *= 1 + max(y, 0)
	}
	return c, rows, must(Train(t.Context(), c, rows, Rows{})).Forest
}

func TestBaseScoreIsTheBestConstant(t *testing.T) {
	for name, loss := range textbookLosses {
		_, rows, f := firstTree(t, name)
		total := func(score float64) (sum float64) {
			for i, y := range rows.Labels {
				sum += float64(rows.Weights[i]) * loss(float64(y), score)
			}
			return sum
		}
		if base := f.Base[0]; min(total(base-1e-3), total(base+1e-3)) < total(base) {
			t.Errorf("%s: a neighbor of the base score %v has a lower loss", name, base)
		}
	}
}

func leafOf(nodes []forest.Node, row []float32) (i int32) {
	for n := &nodes[0]; !n.IsLeaf(); n = &nodes[i] {
		i = n.Right
		if n.GoesLeft(float64(row[n.Feature])) {
			i = n.Left
		}
	}
	return i
}

// The reference differentiates the losses numerically.
func TestLeavesTakeANewtonStep(t *testing.T) {
	const delta = 1e-3
	for name, damping := range map[string]float64{MSE: 1, CrossEntropy: 1, Poisson: poissonDamping, Tweedie: 1} {
		c, rows, f := firstTree(t, name)
		loss, base, nodes := textbookLosses[name], f.Base[0], f.Trees[0].Nodes
		g, h := make(map[int32]float64), make(map[int32]float64)
		for i, label := range rows.Labels {
			y, w, leaf := float64(label), float64(rows.Weights[i]), leafOf(nodes, rows.Slice(i, i+1).Numbers)
			below, at, above := loss(y, base-delta), loss(y, base), loss(y, base+delta)
			g[leaf] += w * (above - below) / (2 * delta)
			h[leaf] += w * (above - 2*at + below) / (delta * delta)
		}
		if len(g) < 4 {
			t.Errorf("%s: the rows reach only %d leaves", name, len(g))
		}
		for leaf := range g {
			want := -c.LearningRate * g[leaf] / (damping*h[leaf] + c.L2)
			if got := nodes[leaf].Value; math.Abs(got-want) > 1e-5 { // float32 arithmetic
				t.Errorf("%s: leaf %d has the value %v, want %v", name, leaf, got, want)
			}
		}
	}
}
