package boost

import (
	"errors"
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model/forest"
)

// Rows is a batch of rows. No function of this package retains or modifies its slices.
type Rows struct {
	// Numbers is row-major, with Config.Numbers values per row. NaN is a missing value.
	Numbers []float32
	// Keys is row-major, with Config.Categories keys per row. A key identifies a category in every dataset.
	Keys []uint64
	// Labels holds the index of the class, or the numeric label in its own units.
	Labels []float32
	// Weights is nil if every row has the weight 1.
	Weights []float32
}

// Len returns the number of rows.
func (r Rows) Len() int { return len(r.Labels) }

// Slice returns the rows from start up to end.
func (r Rows) Slice(start, end int) Rows {
	if r.Len() == 0 {
		return r
	}
	numbers, keys := len(r.Numbers)/r.Len(), len(r.Keys)/r.Len()
	s := Rows{Numbers: r.Numbers[start*numbers : end*numbers], Keys: r.Keys[start*keys : end*keys], Labels: r.Labels[start:end]}
	if r.Weights != nil {
		s.Weights = r.Weights[start:end]
	}
	return s
}

func (r Rows) weight(i int) float32 {
	if r.Weights == nil {
		return 1
	}
	return r.Weights[i]
}

// offset returns the offset of row i.
func (r Rows) offset(o *forest.Offset, i int) float64 {
	return o.Of(r.Numbers[i*(len(r.Numbers)/r.Len())+o.Feature])
}

// exposure returns the factor by which the offset of row i multiplies its mean. o may be nil.
func (r Rows) exposure(o *forest.Offset, i int) float64 {
	if o == nil {
		return 1
	}
	return exponential(r.offset(o, i))
}

// check returns an error if the rows do not have the shape of c, or have a label, weight or offset that the loss cannot take.
func (r Rows) check(c Config) error {
	n := r.Len()
	if len(r.Numbers) != n*c.Numbers || len(r.Keys) != n*c.Categories || (r.Weights != nil && len(r.Weights) != n) {
		return fmt.Errorf("trees: %d labels do not match %d numbers, %d keys and %d weights",
			n, len(r.Numbers), len(r.Keys), len(r.Weights))
	}
	for i, y := range r.Labels {
		switch w := r.weight(i); {
		case !(w >= 0 && w <= math.MaxFloat32):
			return fmt.Errorf("trees: a row has the weight %v; weights must be finite and at least 0", w)
		case !(y >= -maxLabel && y <= maxLabel):
			return fmt.Errorf("trees: a row has the label %v; labels must be between %g and %g", y, -maxLabel, maxLabel)
		case c.Classes > 0 && (y < 0 || y >= float32(c.Classes) || y != float32(int(y))):
			return fmt.Errorf("trees: a row has the label %v, which is not one of %d classes", y, c.Classes)
		case c.isLogLinear() && y < 0:
			return fmt.Errorf("trees: a row has the label %v; %s needs labels of at least 0, so use mse", y, c.Loss)
		case c.Offset != nil && !(math.Abs(r.offset(c.Offset, i)) <= maxOffset):
			return offsetError(c.Offset, r.Numbers[i*c.Numbers+c.Offset.Feature])
		}
	}
	return nil
}

// offsetError describes a value of the offset's column that training cannot take.
func offsetError(o *forest.Offset, x float32) error {
	switch {
	case x != x:
		return errors.New("trees: a row has no value in the column of the offset, which is never imputed; remove such rows in a transform step")
	case o.Log:
		return fmt.Errorf("trees: a row has the value %v in the column of the offset, whose logarithm must be between %d and %d; "+
			"remove the rows without exposure in a transform step", x, -maxOffset, maxOffset)
	}
	return fmt.Errorf("trees: a row has the offset %v; offsets are logarithms between %d and %d, so write 'offset: log(COLUMN)' for an exposure",
		x, -maxOffset, maxOffset)
}

// maxLabel keeps squared errors within the range of float32.
const maxLabel = 1e18

// maxOffset allows exposures of the same magnitude as labels.
const maxOffset = 42

// The purposes for which random numbers are drawn.
const (
	forBins = iota + 1
	forRows
	forFeatures
	forSplits
	forFolds
)

// stream is a sequence of random numbers with random access: SplitMix64 (Steele et al. 2014). Row sampling draws one
// number per row and round, for which Philox would cost as much as a histogram.
type stream uint64

func newStream(seed uint64, purpose, round int) stream {
	return stream(stream(stream(seed).at(purpose)).at(round))
}

func (s stream) at(i int) uint64 { return random.SplitMix(uint64(s) + uint64(i+1)*0x9e3779b97f4a7c15) }

// picks reports whether element i is in a sample that has the given share of 1<<32.
func (s stream) picks(i int, share uint64) bool { return s.at(i)>>32 < share }
