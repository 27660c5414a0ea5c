package series

import (
	"math"
	"math/bits"
	"slices"
)

// Frame specifies the range and resolution at which a metric is plotted.
type Frame struct {
	// From and To are the first and the last training step.
	From, To uint64
	// Width is the number of pixels. Each pixel gets between one and two buckets.
	Width int
	// Smoothing is the time constant of the smoothed curve in training steps, or 0 for no smoothing.
	Smoothing uint64
}

// Curve is a metric downsampled for plotting. It keeps the first, last, lowest and highest value of each bucket, so
// that a single-step spike stays visible. The bucket size is a power of two and buckets are aligned to it, so a
// complete bucket never changes as the series grows.
type Curve struct {
	// BucketSize is the number of training steps per bucket. If it is 1, First, Lowest and Highest are empty.
	BucketSize uint64
	// Steps and Times belong to the last value of each bucket. Times are in Unix milliseconds.
	Steps                        []uint64
	Times                        []int64
	Last, First, Lowest, Highest []float64
	Smoothed                     []float64
	// NotFinite holds, for each bucket with a NaN or infinite value, the first such step. The other fields ignore those
	// values.
	NotFinite []uint64
}

// Curve downsamples a metric for plotting in a frame.
func (s *Series) Curve(metric string, f Frame) Curve {
	c := s.metrics[metric]
	if c == nil || f.To < f.From {
		return Curve{BucketSize: 1}
	}
	first, end := s.indexOf(c, f.From), s.indexOf(c, f.To+1)
	curve := Curve{BucketSize: bucketSize(end-first, f.To-f.From, 2*max(f.Width, 1))}
	shift := bits.TrailingZeros64(curve.BucketSize)
	bucket := uint64(math.MaxUint64)
	nonFiniteBucket := uint64(math.MaxUint64)
	last := -1
	var ends []int // index of the last value of each bucket
	for i := first; i < end; i++ {
		row, value := c.rows[i], c.values[i]
		step := s.steps[row]
		if !isFinite(value) {
			if step>>shift != nonFiniteBucket {
				nonFiniteBucket = step >> shift
				curve.NotFinite = append(curve.NotFinite, step)
			}
			continue
		}
		if step>>shift != bucket {
			bucket = step >> shift
			last++
			curve.startBucket(value)
			ends = append(ends, 0)
		}
		ends[last], curve.Steps[last], curve.Times[last], curve.Last[last] = i, step, s.times[row], value
		if curve.BucketSize > 1 {
			curve.Lowest[last], curve.Highest[last] = min(curve.Lowest[last], value), max(curve.Highest[last], value)
		}
	}
	if f.Smoothing > 0 {
		curve.Smoothed = s.smoothed(c, ends, f)
	}
	return curve
}

// indexOf returns the index of the first value of a column at or after a training step.
func (s *Series) indexOf(c *column, step uint64) int {
	row, _ := slices.BinarySearch(s.steps, step)
	i, _ := slices.BinarySearch(c.rows, uint32(row))
	return i
}

// smoothingHorizon is the distance, in time constants, beyond which a value's weight in the mean is negligible.
const smoothingHorizon = 12

// smoothed returns the two-sided exponentially weighted mean at each of the given indexes of a column. Weights decay by
// a factor of e every f.Smoothing steps in both directions, so the mean does not lag the curve. As a curve grows, only
// the means near its end change.
func (s *Series) smoothed(c *column, indexes []int, f Frame) []float64 {
	means := make([]float64, len(indexes))
	if len(indexes) == 0 {
		return means
	}
	first := s.indexOf(c, f.From-min(f.From, smoothingHorizon*f.Smoothing))
	end := s.indexOf(c, f.To+smoothingHorizon*f.Smoothing)
	forwardSums := make([]sum, len(indexes))
	m := decayingMean{timeConstant: float64(f.Smoothing)}
	for i, next := first, 0; next < len(indexes); i++ {
		m.add(s.steps[c.rows[i]], c.values[i])
		if i == indexes[next] {
			forwardSums[next] = m.sum
			next++
		}
	}
	m = decayingMean{timeConstant: float64(f.Smoothing)}
	for i, next := end-1, len(indexes)-1; next >= 0; i-- {
		m.add(s.steps[c.rows[i]], c.values[i])
		if i == indexes[next] { // Both passes have counted this value.
			means[next] = (forwardSums[next].values + m.values - c.values[i]) / (forwardSums[next].weights + m.weights - 1)
			next--
		}
	}
	return means
}

func isFinite(x float64) bool { return math.Abs(x) <= math.MaxFloat64 }

// bucketSize returns the bucket size for a range of length steps that holds the given number of values. It is 1 if the
// values fit in maxBuckets, and otherwise the smallest power of two that yields at most that many buckets.
func bucketSize(values int, length uint64, maxBuckets int) uint64 {
	if values <= maxBuckets {
		return 1
	}
	return 1 << bits.Len64(length/uint64(maxBuckets))
}

func (c *Curve) startBucket(value float64) {
	c.Steps = append(c.Steps, 0)
	c.Times = append(c.Times, 0)
	c.Last = append(c.Last, value)
	if c.BucketSize > 1 {
		c.First = append(c.First, value)
		c.Lowest = append(c.Lowest, value)
		c.Highest = append(c.Highest, value)
	}
}

// sum is a weighted sum of values together with the sum of their weights.
type sum struct{ values, weights float64 }

// decayingMean accumulates an exponentially weighted mean, forward or backward in steps.
type decayingMean struct {
	sum
	timeConstant float64
	last         uint64
	distance     uint64 // the step distance for which decay is cached
	decay        float64
}

func (m *decayingMean) add(step uint64, value float64) {
	if !isFinite(value) {
		return
	}
	if delta := max(step, m.last) - min(step, m.last); delta != m.distance {
		m.distance, m.decay = delta, math.Exp(-float64(delta)/m.timeConstant)
	}
	m.values = m.values*m.decay + value
	m.weights = m.weights*m.decay + 1
	m.last = step
}

// SmoothingSteps returns the Frame.Smoothing that corresponds to a fraction of the longest curve's length. It is
// rounded to a power of two, so that a growing curve rarely changes the part already plotted.
func SmoothingSteps(fraction float64, maxSteps uint64) uint64 {
	window := fraction * float64(maxSteps)
	if !(window >= 2) {
		return 0
	}
	return 1 << int(math.Round(math.Log2(min(window, maxStep))))
}
