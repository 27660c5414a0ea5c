package series

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// series returns a series with one loss value per step, starting at step 1.
func series(values ...float64) *Series {
	s := new(Series)
	c := Chunk{Lineage: 1}
	for i, value := range values {
		c.Points = append(c.Points, Point{Step: uint64(i + 1), Values: map[string]float64{"loss": value}})
	}
	s.add(c)
	return s
}

// For any range and width, each bucket reports the exact minimum, maximum and last of its values, so a spike stays
// visible.
func TestDownsamplingKeepsExtremes(t *testing.T) {
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 2))
		values := make([]float64, 1+random.IntN(5000))
		for i := range values {
			values[i] = random.NormFloat64()
		}
		spike := random.IntN(len(values))
		values[spike] = 1000
		s := series(values...)
		f := Frame{From: random.Uint64N(uint64(len(values))), Width: 1 + random.IntN(300)}
		f.To = f.From + random.Uint64N(uint64(len(values)))
		c := s.Curve("loss", f)
		if len(c.Steps) > 2*f.Width+1 {
			t.Errorf("seed %d: %d buckets in %d pixels", seed, len(c.Steps), f.Width)
		}
		lowest, highest := c.Lowest, c.Highest
		if c.BucketSize == 1 {
			lowest, highest = c.Last, c.Last
		}
		for i, step := range c.Steps {
			start := max(step/c.BucketSize*c.BucketSize, f.From, 1)
			part := values[start-1 : min((step/c.BucketSize+1)*c.BucketSize-1, f.To, uint64(len(values)))]
			if lowest[i] != slices.Min(part) || highest[i] != slices.Max(part) || c.Last[i] != part[len(part)-1] {
				t.Fatalf("seed %d: bucket %d of %d steps has %v to %v, last %v; its values are %v", seed, i, c.BucketSize, lowest[i], highest[i], c.Last[i], part)
			}
		}
		if spikeStep := uint64(spike + 1); spikeStep >= f.From && spikeStep <= f.To && !slices.Contains(highest, 1000) {
			t.Errorf("seed %d: the spike at step %d is missing", seed, spikeStep)
		}
	}
}

func TestCompleteBucketsAreStableAsCurveGrows(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 3))
	var values []float64
	var prev Curve
	for range 20 {
		for range 300 {
			values = append(values, random.Float64())
		}
		s := series(values...)
		c := s.Curve("loss", Frame{From: 1, To: s.Last(), Width: 100})
		n := len(prev.Steps) - 1
		if c.BucketSize == prev.BucketSize {
			if !slices.Equal(prev.Lowest[:n], c.Lowest[:n]) || !slices.Equal(prev.Highest[:n], c.Highest[:n]) {
				t.Fatalf("after %d steps, complete buckets have changed", len(values))
			}
		}
		prev = c
	}
}

// Zooming does not change the smoothed value at a step.
func TestMeansDoNotDependOnTheFrame(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 4))
	values := make([]float64, 10_000)
	for i := range values {
		values[i] = random.Float64()
	}
	s := series(values...)
	all := s.Curve("loss", Frame{From: 1, To: 10_000, Width: 50, Smoothing: 128})
	zoomed := s.Curve("loss", Frame{From: 7000, To: 7400, Width: 1000, Smoothing: 128})
	compared := 0
	for i, step := range all.Steps {
		if j, ok := slices.BinarySearch(zoomed.Steps, step); ok {
			compared++
			if math.Abs(all.Smoothed[i]-zoomed.Smoothed[j]) > 1e-6 {
				t.Errorf("the mean at step %d is %v, zoomed %v", step, all.Smoothed[i], zoomed.Smoothed[j])
			}
		}
	}
	if compared == 0 {
		t.Error("the curves have no step in common")
	}
}

func TestNonFiniteValuesAreMarked(t *testing.T) {
	c := series(1, 2, math.NaN(), 4, math.Inf(1), 6).Curve("loss", Frame{From: 1, To: 6, Width: 10, Smoothing: 2})
	if !slices.Equal(c.Steps, []uint64{1, 2, 4, 6}) || !slices.Equal(c.NotFinite, []uint64{3, 5}) {
		t.Errorf("got steps %v, non-finite steps %v", c.Steps, c.NotFinite)
	}
	if slices.ContainsFunc(c.Smoothed, math.IsNaN) {
		t.Errorf("means are %v", c.Smoothed)
	}
}

// Smoothing a straight line returns the line, without lag.
func TestMeansDoNotLag(t *testing.T) {
	values := make([]float64, 2000)
	for i := range values {
		values[i] = float64(i + 1)
	}
	c := series(values...).Curve("loss", Frame{From: 800, To: 1200, Width: 1000, Smoothing: 32})
	for i, step := range c.Steps {
		if math.Abs(c.Smoothed[i]-float64(step)) > 0.1 {
			t.Fatalf("the mean at step %d is %v", step, c.Smoothed[i])
		}
	}
}

// BenchmarkCurve downsamples a metric of a million steps.
func BenchmarkCurve(b *testing.B) {
	values := make([]float64, 1_000_000)
	for i := range values {
		values[i] = 1 / float64(i+1)
	}
	s := series(values...)
	for b.Loop() {
		s.Curve("loss", Frame{From: 1, To: 1_000_000, Width: 800, Smoothing: 16384})
	}
}
