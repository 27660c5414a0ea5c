package series

import (
	"math"
	"math/bits"
	"slices"
)

// Frame says which part of a metric is drawn, and how finely.
type Frame struct {
	// From and To are the first and the last training step.
	From, To uint64
	// Width is the number of pixels. There are between one and two parts for each.
	Width int
	// Over is the number of training steps over which the smoothed curve has its mean; 0 for none.
	Over uint64
}

// Curve is a metric as it is drawn: what matters of each part, so that a spike of one step stays. Parts begin at the multiples of their
// length, which is a power of two. So they depend on nothing but what was told, and a part that is complete never changes.
type Curve struct {
	// Part is how many training steps a part has. With 1 there are only steps, times, last and smoothed values.
	Part uint64
	// Steps and Times are those of the last value of each part; times in milliseconds since 1970.
	Steps                        []uint64
	Times                        []int64
	Last, First, Lowest, Highest []float64
	Smoothed                     []float64
	// NotFinite has the first step of each part with a value that is no number. Such values are nowhere else.
	NotFinite []uint64
}

// Curve returns a metric as it is drawn in a frame.
func (s *Series) Curve(metric string, f Frame) Curve {
	c := s.metrics[metric]
	if c == nil || f.To < f.From {
		return Curve{Part: 1}
	}
	first, end := s.place(c, f.From), s.place(c, f.To+1)
	curve := Curve{Part: partOf(end-first, f.To-f.From, 2*max(f.Width, 1))}
	shift := bits.TrailingZeros64(curve.Part)
	part, odd, last := uint64(math.MaxUint64), uint64(math.MaxUint64), -1
	var ends []int // places of the last values of parts
	for i := first; i < end; i++ {
		row, value := c.rows[i], c.values[i]
		step := s.steps[row]
		if !isFinite(value) {
			if step>>shift != odd {
				odd = step >> shift
				curve.NotFinite = append(curve.NotFinite, step)
			}
			continue
		}
		if step>>shift != part {
			part = step >> shift
			last++
			curve.begin(value)
			ends = append(ends, 0)
		}
		ends[last], curve.Steps[last], curve.Times[last], curve.Last[last] = i, step, s.times[row], value
		if curve.Part > 1 {
			curve.Lowest[last], curve.Highest[last] = min(curve.Lowest[last], value), max(curve.Highest[last], value)
		}
	}
	if f.Over > 0 {
		curve.Smoothed = s.smoothed(c, ends, f)
	}
	return curve
}

// place returns the first value of a column from a training step on.
func (s *Series) place(c *column, step uint64) int {
	row, _ := slices.BinarySearch(s.steps, step)
	at, _ := slices.BinarySearch(c.rows, uint32(row))
	return at
}

// farBack is after how many times its length a mean has forgotten what it has seen: that weighs nothing that could be seen.
const farBack = 12

// smoothed returns means around some places of a column. A value weighs less by a factor of e for each f.Over steps that it is away, to both
// sides, so the mean does not lag behind the curve. While a curve grows, only the means near its end change.
func (s *Series) smoothed(c *column, places []int, f Frame) []float64 {
	means := make([]float64, len(places))
	if len(places) == 0 {
		return means
	}
	first, end := s.place(c, f.From-min(f.From, farBack*f.Over)), s.place(c, f.To+farBack*f.Over)
	before := make([]sum, len(places))
	m := mean{over: float64(f.Over)}
	for i, next := first, 0; next < len(places); i++ {
		m.add(s.steps[c.rows[i]], c.values[i])
		if i == places[next] {
			before[next] = m.sum
			next++
		}
	}
	m = mean{over: float64(f.Over)}
	for i, next := end-1, len(places)-1; next >= 0; i-- {
		m.add(s.steps[c.rows[i]], c.values[i])
		if i == places[next] { // which both have counted
			means[next] = (before[next].values + m.values - c.values[i]) / (before[next].weights + m.weights - 1)
			next--
		}
	}
	return means
}

func isFinite(x float64) bool { return math.Abs(x) <= math.MaxFloat64 }

// partOf returns the length of parts for so many values in a range: 1 if there are few enough, else the smallest power of two that
// divides the range into few enough parts.
func partOf(values int, length uint64, most int) uint64 {
	if values <= most {
		return 1
	}
	return 1 << bits.Len64(length/uint64(most))
}

func (c *Curve) begin(value float64) {
	c.Steps, c.Times, c.Last = append(c.Steps, 0), append(c.Times, 0), append(c.Last, value)
	if c.Part > 1 {
		c.First, c.Lowest, c.Highest = append(c.First, value), append(c.Lowest, value), append(c.Highest, value)
	}
}

// sum has values with their weights.
type sum struct{ values, weights float64 }

// mean sums up values one after the other, forward or backward. What it has seen fades.
type mean struct {
	sum
	over     float64
	last     uint64
	distance uint64 // for which fade was computed
	fade     float64
}

func (m *mean) add(step uint64, value float64) {
	if !isFinite(value) {
		return
	}
	if distance := max(step, m.last) - min(step, m.last); distance != m.distance {
		m.distance, m.fade = distance, math.Exp(-float64(distance)/m.over)
	}
	m.values, m.weights, m.last = m.values*m.fade+value, m.weights*m.fade+1, step
}

// SmoothedOver returns over how many training steps a mean goes that follows a share of some curves, of which the longest has so many. It
// is a power of two, so that curves which grow seldom change what was.
func SmoothedOver(share float64, longest uint64) uint64 {
	over := share * float64(longest)
	if !(over >= 2) {
		return 0
	}
	return 1 << int(math.Round(math.Log2(min(over, maxStep))))
}
