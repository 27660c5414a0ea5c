package drift

import (
	"math"
	"slices"
	"testing"
)

func TestRoundingOfPredictionsIsNoDrift(t *testing.T) {
	predictions := func(values ...float32) []float32 { return slices.Repeat(values, 300) }
	c := NewOutputs([]string{""}, nil, Scored{Predictions: [][]float32{predictions(0.2, 0.5, 0.7)}}, Scored{}).Predictions[0]
	for _, to := range []float32{0, 1} {
		if r := c.Compare(c.count(predictions(math.Nextafter32(0.2, to), math.Nextafter32(0.5, to), math.Nextafter32(0.7, to)))); r.Drifted() {
			t.Errorf("rounded toward %g: %+v", to, r)
		}
	}
	if r := c.Compare(c.count(predictions(0.2, 0.7, 0.7))); !r.Drifted() {
		t.Errorf("other predictions: %+v", r)
	}
}

func TestPredictionThatIsNaNIsMissing(t *testing.T) {
	c := NewOutputs([]string{""}, nil, Scored{Predictions: [][]float32{{1, float32(math.NaN()), 2}}}, Scored{}).Predictions[0]
	if c.Counts[c.MissingBin()] != 1 {
		t.Errorf("got the counts %v, want one missing value", c.Counts)
	}
}

func TestMedianIgnoresMissingValues(t *testing.T) {
	var s Sampler
	for i := range 3000 {
		numbers, _, _ := s.Next(3, 0)
		numbers[0], numbers[1], numbers[2] = float32(math.NaN()), float32(math.NaN()), float32(max(i-2000, 0))
		if i < 1000 {
			numbers[1] = float32(i + 1)
		}
	}
	for i, want := range []float32{0, 500, 0} {
		c := s.Number("x", i)
		if got, ok := c.Median(); got != want || ok != (i > 0) {
			t.Errorf("column %d: got %g, %t, want %g", i, got, ok, want)
		}
	}
}

func TestLargeNumbersThatRoundToOneValueAreCollapsed(t *testing.T) {
	for _, c := range []struct {
		first, step float64
		want        bool
	}{{1e11, 1, true}, {1e11, 1e6, false}, {7, 0, false}} {
		var s Sampler
		for i := range 1000 {
			if numbers, _, ok := s.Next(1, 0); ok {
				numbers[0] = float32(c.first + c.step*float64(i))
			}
		}
		if column := s.Number("account", 0); column.IsCollapsed() != c.want {
			t.Errorf("%+v: edges %v", c, column.Edges)
		}
	}
}
