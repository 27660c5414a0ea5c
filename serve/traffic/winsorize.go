package traffic

import (
	"cmp"
	"math"
	"slices"
)

// Moments summarize a set of values.
type Moments struct {
	Keys uint64
	// Spread is the sum of squared deviations from the mean.
	Mean, Spread    float64
	Least, Greatest float64
}

// constantMoments returns the moments of n equal values.
func constantMoments(x float64, n uint64) Moments {
	return Moments{Keys: n, Mean: x, Least: x, Greatest: x}
}

// merge returns the moments of the union of two sets.
// Source: Chan, Golub and LeVeque 1979, Updating formulae and a pairwise algorithm for computing sample variances.
func (m Moments) merge(o Moments) Moments {
	if m.Keys == 0 {
		return o
	}
	delta, share := o.Mean-m.Mean, float64(o.Keys)/float64(m.Keys+o.Keys)
	return Moments{
		Keys: m.Keys + o.Keys, Mean: m.Mean + delta*share,
		Spread: m.Spread + o.Spread + delta*delta*share*float64(m.Keys),
		Least:  min(m.Least, o.Least), Greatest: max(m.Greatest, o.Greatest),
	}
}

func (m Moments) variance() float64 { return m.Spread / float64(max(m.Keys, 2)-1) }

// Histogram holds the moments of values by bucket, in ascending order. Each power of two has 16 buckets, and zero has its
// own bucket. The size therefore does not depend on the number of values, and capped means are exact if the cap falls
// between two buckets.
type Histogram []Moments

func bucketOf(x float64) int {
	if x == 0 {
		return 0
	}
	const droppedBits = 52 - 4 // low bits of the mantissa
	index := 1 + int(math.Float64bits(math.Abs(x))>>droppedBits)
	if x < 0 {
		return -index
	}
	return index
}

// add merges values that all belong to one bucket.
func (h *Histogram) add(m Moments) {
	i, found := slices.BinarySearchFunc(*h, bucketOf(m.Least), func(b Moments, index int) int {
		return cmp.Compare(bucketOf(b.Least), index)
	})
	if found {
		(*h)[i] = (*h)[i].merge(m)
	} else {
		*h = slices.Insert(*h, i, m)
	}
}

// clamped returns the moments of all values after clamping them to a range. A bucket that contains a bound is left
// unchanged.
func (h Histogram) clamped(lower, upper float64) (all Moments) {
	for _, b := range h {
		switch {
		case b.Least > upper:
			b = constantMoments(upper, b.Keys)
		case b.Greatest < lower:
			b = constantMoments(lower, b.Keys)
		}
		all = all.merge(b)
	}
	return all
}

// rank returns the index of the bucket with the nth smallest value, from 0.
func (h Histogram) rank(n uint64) (index int) {
	for n >= h[index].Keys {
		n -= h[index].Keys
		index++
	}
	return index
}

// At each end, at most one in every keysPerCapped values is capped, and at most one in every varyingPerCapped values that
// differ from the median. The second limit matters for rare events: if 1 % of users buy, the 99th percentile is zero.
const (
	keysPerCapped    = 100
	varyingPerCapped = 10
)

// Winsorized holds the two arms of a test after extreme values were capped.
type Winsorized struct {
	// Lower and Upper are the caps; nil for an end that has none.
	Lower, Upper *float64
	// Capped is the number of keys whose value was changed.
	Capped             uint64
	Control, Treatment Moments
}

// winsorize caps the extreme values of both arms, or returns nil if there are none. The caps are percentiles of the
// pooled values. They do not depend on which arm a value is in, so they favor neither of two equal versions.
func winsorize(control, treatment Histogram) *Winsorized {
	if len(control) == 0 || len(treatment) == 0 {
		return nil
	}
	pooled := slices.Clone(control)
	for _, b := range treatment {
		pooled.add(b)
	}
	lower, upper := pooled.caps()
	w := &Winsorized{Control: control.clamped(lower, upper), Treatment: treatment.clamped(lower, upper)}
	for _, b := range pooled {
		switch {
		case b.Least > upper:
			w.Upper, w.Capped = &upper, w.Capped+b.Keys
		case b.Greatest < lower:
			w.Lower, w.Capped = &lower, w.Capped+b.Keys
		}
	}
	if w.Capped == 0 {
		return nil
	}
	return w
}

// caps returns the range to which values are limited. Its ends are observed values that split no bucket.
func (h Histogram) caps() (lower, upper float64) {
	var n uint64
	for _, b := range h {
		n += b.Keys
	}
	varying := n
	if median := h[h.rank(n/2)]; median.Least == median.Greatest { // Many keys may share the median, such as zero.
		varying -= median.Keys
	}
	maxCapped := min(n/keysPerCapped, varying/varyingPerCapped)
	lower, upper = h[h.rank(maxCapped)].Least, h[h.rank(n-1-maxCapped)].Greatest

	// The shorter tail keeps the values that are no farther from the mean than the cap of the longer one.
	mean := h.clamped(lower, upper).Mean
	radius := max(upper-mean, mean-lower)
	for _, b := range h {
		if mean-b.Least <= radius && b.Greatest-mean <= radius {
			lower, upper = min(lower, b.Least), max(upper, b.Greatest)
		}
	}
	return lower, upper
}

// Thresholds in standard errors. k extreme values move a difference of means by at most about the square root of k.
const (
	// credibleScore is the threshold for withholding a verdict. It is low, because waiting costs less than a wrong
	// action, but high enough that one or two erroneous values do not reach it.
	credibleScore = 1.5
	// significantScore is about where the confidence sequence ends, so equal versions rarely reach it.
	significantScore = 3
)

// uncappedExceeds reports, for a winsorized verdict, whether the difference of the uncapped means both exceeds margin and
// exceeds the difference of the capped means by more than score standard errors. Both differences are multiplied by sign.
// It also tries wider caps, since one huge erroneous value would hide all other values.
func (v *Verdict) uncappedExceeds(sign, margin, score float64) bool {
	if v.Winsorized == nil {
		return false
	}
	exceeds := func(a, b Moments) bool {
		difference, stdErr := b.Mean-a.Mean, math.Sqrt(a.variance()/float64(a.Keys)+b.variance()/float64(b.Keys))
		return sign*difference > margin && sign*(difference-v.Difference) > score*stdErr
	}
	a, b := &v.Sums.Control, &v.Sums.Treatment
	capped := v.Winsorized.Control.merge(v.Winsorized.Treatment)
	all := a.moments().merge(b.moments())
	center := capped.Mean
	for radius := 2 * (capped.Greatest - capped.Least); radius > 0 && radius < max(all.Greatest-center, center-all.Least); radius *= 2 {
		if exceeds(a.Histogram.clamped(center-radius, center+radius), b.Histogram.clamped(center-radius, center+radius)) {
			return true
		}
	}
	return exceeds(a.moments(), b.moments())
}
