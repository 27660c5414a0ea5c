package boost

import (
	"math"
	"slices"

	"github.com/weir-ml/weir/model/forest"
)

// Result is the outcome of training.
type Result struct {
	// Forest has the trees of the first Best rounds. Its features are the numbers and then the categories, without names.
	// The code of a category is Feature.Code of its key; any other key must be passed as NaN.
	Forest *forest.Forest
	// Best is the number of rounds with the lowest validation loss, or all rounds if there are no validation rows.
	Best int
	// History has the losses after 0, 1, 2, … rounds.
	History []Losses
}

// Result returns the result of the steps so far.
func (r *Replica) Result() *Result { return r.growth.result() }

// Result returns the result of the given records, without reading rows.
func (p *Problem) Result(records []float32) (*Result, error) {
	g := newGrowth(p)
	if err := g.replay(records); err != nil {
		return nil, err
	}
	return g.result(), nil
}

func (g *growth) result() *Result {
	p := g.problem
	f := &forest.Forest{Features: make([]forest.Feature, p.config.Numbers), Base: slices.Clone(p.objective.base)}
	for c, keys := range p.keys {
		feature := forest.Feature{Categorical: true, Keys: slices.Clone(keys)}
		if e := p.encodings[c]; e != nil {
			feature.Keys, feature.Codes = e.codes()
		}
		f.Features = append(f.Features, feature)
	}
	switch {
	case p.config.isLogLinear():
		f.Link, f.Offset = forest.Exp, p.config.Offset
	case p.config.Classes == 2:
		f.Link = forest.Sigmoid
	case p.config.Classes > 2:
		f.Link = forest.Softmax
	}
	for _, trees := range g.rounds[:g.best] {
		for output, t := range trees {
			f.Trees = append(f.Trees, forest.Tree{Nodes: p.convert(t), Output: output})
		}
	}
	return &Result{Forest: f, Best: g.best, History: slices.Clone(g.history)}
}

// convert replaces bins by raw thresholds and codes. The cover of a node is its Hessian, as in XGBoost.
func (p *Problem) convert(t tree) []forest.Node {
	nodes := make([]forest.Node, len(t))
	for i, n := range slices.Backward(t) {
		if n.left == 0 {
			nodes[i] = forest.Node{Value: float64(n.value), Cover: float64(n.cover)}
			continue
		}
		s, labelRange := &n.split, p.objective.labelRange
		out := forest.Node{
			Left: int32(n.left), Right: int32(n.left + 1), Feature: int32(s.feature), MissingLeft: s.left.has(missingBin),
			Cover: nodes[n.left].Cover + nodes[n.left+1].Cover, Gain: float64(s.gain) * labelRange * labelRange,
			Threshold: -1, // for a category in which only the missing values go left
		}
		for bin := range p.bins(s.feature) {
			switch {
			case !s.left.has(uint8(bin)):
			case p.isUnordered(s.feature):
				out.Categories, out.Threshold = append(out.Categories, int32(bin)), 0
			case s.feature >= p.config.Numbers:
				out.Threshold = float64(bin)
			case bin < len(p.edges[s.feature]):
				out.Threshold = float64(p.edges[s.feature][bin])
			default:
				out.Threshold = math.Inf(1)
			}
		}
		nodes[i] = out
	}
	return nodes
}

// AppendFeatures appends rows to dst as the row-major input of the forest.
func (r *Result) AppendFeatures(dst []float32, rows Rows) []float32 {
	var codes []map[uint64]int
	for _, f := range r.Forest.Features {
		if f.Categorical {
			byKey := make(map[uint64]int, len(f.Keys))
			for i, key := range f.Keys {
				byKey[key] = f.Code(i)
			}
			codes = append(codes, byKey)
		}
	}
	for i := range rows.Len() {
		row := rows.Slice(i, i+1)
		dst = append(dst, row.Numbers...)
		for c, key := range row.Keys {
			x := float32(math.NaN())
			if code, ok := codes[c][key]; ok {
				x = float32(code)
			}
			dst = append(dst, x)
		}
	}
	return dst
}
