package dataloader

import (
	"math"
	"math/bits"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Outlier is a value so far from the others of its column that it dominates their mean and deviation.
type Outlier struct {
	Value float32 `json:"value"`
	// Low and High bound the usual values.
	Low  float32 `json:"low"`
	High float32 `json:"high"`
}

const (
	// fenceWidths is how far beyond the usual range a value is extreme, in widths of that range. For a normal
	// distribution that is about 22 deviations from the mean.
	fenceWidths = 5
	// maxOutlierShare is the share of a column's values that can be outliers at each end. If there are more extreme
	// values than that, they count as ordinary data, like the zeros of a sparse column.
	maxOutlierShare = 0.05
	// maxSketchSlots limits the sketch of one column, and maxSketchValues the sketches of all columns together.
	maxSketchSlots, maxSketchValues = 512, 1 << 22
)

// rangeSketch finds the usual range of a column in constant memory. It samples distinct values, not records, so that
// the zeros of a sparse column do not make all other values extreme. The order of the values does not matter.
type rangeSketch struct {
	slots    []float32 // per slot, the value with the smallest hash; NaN if empty
	shift    int       // maps a hash to its slot
	min, max float32
	// count is the number of values, of which atMin equal min and atMax equal max.
	count, atMin, atMax int
}

func newRangeSketch(columns int) rangeSketch {
	width := bits.Len(uint(min(maxSketchSlots, max(maxSketchValues/max(columns, 1), 64)))) - 1
	return rangeSketch{
		slots: slices.Repeat([]float32{tabular.MissingNumber}, 1<<width), shift: 32 - width,
		min: math.MaxFloat32, max: -math.MaxFloat32,
	}
}

// hashFloat is the finalizer of MurmurHash3, which is a bijection.
func hashFloat(x float32) uint32 {
	h := math.Float32bits(x)
	h = (h ^ h>>16) * 0x85ebca6b
	h = (h ^ h>>13) * 0xc2b2ae35
	return h ^ h>>16
}

// add adds a finite value.
func (r *rangeSketch) add(x float32) {
	r.count++
	if x < r.min {
		r.min, r.atMin = x, 1
	} else if x == r.min {
		r.atMin++
	}
	if x > r.max {
		r.max, r.atMax = x, 1
	} else if x == r.max {
		r.atMax++
	}
	hash := hashFloat(x)
	if slot := &r.slots[hash>>r.shift]; *slot != x && (*slot != *slot || hash < hashFloat(*slot)) {
		*slot = x
	}
}

// areFew reports whether the given number of values is small enough for them to be outliers.
func (r *rangeSketch) areFew(values float64) bool {
	return values <= max(1, maxOutlierShare*float64(r.count))
}

// typicalRange is the range of a column's distinct values without the outer 2% at each end. Values beyond the fences
// are extreme.
type typicalRange struct {
	low, high           float64
	lowFence, highFence float64
}

// typicalRange returns the range of typical values. Its fences are infinite if the column has fewer than three distinct
// values.
func (r *rangeSketch) typicalRange() typicalRange {
	values := slices.DeleteFunc(slices.Clone(r.slots), func(x float32) bool { return x != x })
	if len(values) > 0 {
		values = append(values, r.min, r.max)
	}
	slices.Sort(values)
	values = slices.Compact(values)
	if len(values) < 3 {
		return typicalRange{float64(r.min), float64(r.max), math.Inf(-1), math.Inf(1)}
	}
	last := len(values) - 1
	numTrimmed := max(len(values)/50, min(last/3, 3), 1)
	u := typicalRange{low: float64(values[numTrimmed]), high: float64(values[last-numTrimmed])}
	lowWidth, highWidth := u.high-u.low, u.high-u.low
	if lowWidth == 0 { // With three values, each end is measured against the other two.
		lowWidth, highWidth = float64(r.max)-u.low, u.high-float64(r.min)
	}
	u.lowFence = u.low - float64(fenceWidths*lowWidth)
	u.highFence = u.high + float64(fenceWidths*highWidth)
	return u
}

// outlier returns whichever of the two extremes is farther beyond its fence, or nil. The tail of a distribution can
// cross the fences too, so a value counts only if the deviation is inflated, or if the value alone would inflate it.
func (r *rangeSketch) outlier(minValue, maxValue float32, stddev float64, records int) *Outlier {
	u := r.typicalRange()
	if minValue == r.min && !r.areFew(float64(r.atMin)) {
		minValue = float32(u.low)
	}
	if maxValue == r.max && !r.areFew(float64(r.atMax)) {
		maxValue = float32(u.high)
	}
	value := maxValue
	excess := float64(maxValue) - u.highFence
	width := (u.highFence - u.high) / fenceWidths
	if other := u.lowFence - float64(minValue); other > excess {
		value, excess, width = minValue, other, (u.low-u.lowFence)/fenceWidths
	}
	if !(excess > 0) || 2*max(stddev, excess/math.Sqrt(float64(records))) <= width {
		return nil
	}
	return &Outlier{value, float32(u.low), float32(u.high)}
}
