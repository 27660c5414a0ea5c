package boost

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/weir-ml/weir/model/forest"
)

func TestMaxDepthYieldsCompleteTrees(t *testing.T) {
	// The gains of the left half are far higher, so it is complete while the right half still waits for its first split.
	rows := column(1600, func(i int) (x, y float32) {
		x = float32(i % 16)
		if x < 8 {
			return x, 100*x - 10_000
		}
		return x, x
	})
	for depth := 1; depth <= 4; depth++ {
		c := Config{Numbers: 1, Params: Params{Rounds: 1, Leaves: 100, MaxDepth: depth, RowFraction: 1}}
		if got, want := len(must(Train(t.Context(), c, rows, Rows{})).Forest.Trees[0].Nodes), 2<<depth-1; got != want {
			t.Errorf("depth %d: %d nodes, want %d", depth, got, want)
		}
	}
}

// The best monotone fit pools neighbors that are in the wrong order. Missing values have no order.
func TestMonotoneTreesFindTheIsotonicRegression(t *testing.T) {
	x := []float32{1, 2, 3, 4, float32(math.NaN())}
	for _, d := range []Direction{Increasing, Decreasing} {
		rows := column(500, func(i int) (float32, float32) { return x[i%5], float32(d) * []float32{0, 3, 1, 5, -4}[i%5] })
		c := Config{Numbers: 1, Monotone: []Direction{d}, Params: Params{Rounds: 200, LearningRate: 0.1, RowFraction: 1}}
		got := predict(must(Train(t.Context(), c, rows, Rows{})), x...)
		for i, want := range []float64{0, 2, 2, 5, -4} {
			if math.Abs(got[i]-float64(d)*want) > 0.05 {
				t.Errorf("direction %d: predicted %v for %v, want %v", d, got[i], x[i], float64(d)*want)
			}
		}
	}
}

func TestOffsetYieldsTheRatePerExposure(t *testing.T) {
	// The group with the lower rate has the longer exposures, so its labels are higher.
	random, rates := rand.New(rand.NewPCG(1, 2)), []float64{3, 1}
	for _, c := range []Config{{Loss: Poisson, Offset: &forest.Offset{Log: true}}, {Loss: Tweedie, Offset: &forest.Offset{}}} {
		term := math.Log
		if c.Offset.Log {
			term = math.Abs
		}
		var rows Rows
		for i := range 400 {
			exposure := (0.1 + random.Float64()) * float64(1+i%2*9)
			rows.Numbers, rows.Labels = append(rows.Numbers, float32(term(exposure)), float32(i%2)), append(rows.Labels, float32(rates[i%2]*exposure))
		}
		c.Numbers, c.Params = 2, Params{Rounds: 60, LearningRate: 0.5}
		f := must(Train(t.Context(), c, rows, Rows{})).Forest
		got := make([]float64, 2)
		must(f.Compile()).Predict(got, []float64{term(1000), 0, term(1000), 1})
		if math.Abs(got[0]-3000) > 1 || math.Abs(got[1]-1000) > 1 || f.Importance()[0] != 0 {
			t.Errorf("%s: predicted %v for the exposure 1000, whose gain is %v", c.Loss, got, f.Importance()[0])
		}
	}
}
