package dataloader

import (
	"context"
	"math"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// extent tracks the range of a feature or a numeric label.
type extent struct {
	rangeSketch         // over the training set
	lo, hi      float32 // over all records
	clip        *[2]float32
}

func newExtents(columns int) []extent {
	extents := make([]extent, columns)
	for i := range extents {
		extents[i] = extent{rangeSketch: newRangeSketch(columns), lo: math.MaxFloat32, hi: -math.MaxFloat32}
	}
	return extents
}

// updateExtents updates the overall ranges with all records of a block, including held-out ones.
func (s *splitter) updateExtents(b *tabular.Block) {
	width := len(b.Features) / max(b.Rows, 1)
	for row := range b.Rows {
		for i, v := range b.Features[row*width : (row+1)*width] {
			e := &s.extents[i]
			if v < e.lo { // false for a missing value
				e.lo = v
			}
			if v > e.hi {
				e.hi = v
			}
		}
	}
}

// reportOutliers calls Description.Outlier. It must run before winsorize, which removes the outliers' effect on the
// deviation.
func (s *splitter) reportOutliers() {
	if s.Outlier == nil || s.Normalize == normalizeTogether { // One column hardly affects a shared scale.
		return
	}
	for i := range s.extents {
		e, m := &s.extents[i], &s.columns[i]
		stddev := math.Sqrt(m.sumSquares / float64(max(s.trainRecords-m.missing, 1)))
		if o := e.outlier(e.lo, e.hi, stddev, s.records); o != nil {
			s.Outlier(s.columnName(i), *o)
		}
	}
}

// summaryStats holds the moments and the range of a set of values.
type summaryStats struct {
	moments
	count    float64
	min, max float32
}

func (t *summaryStats) add(v float32) {
	t.count++
	if t.count == 1 {
		t.min, t.max = v, v
	}
	t.min, t.max = min(t.min, v), max(t.max, v)
	t.moments.add(float64(v), t.count)
}

// merge adds the values of other. Source: Chan, Golub and LeVeque 1979.
func (t *summaryStats) merge(other summaryStats) {
	if other.count == 0 {
		return
	}
	count, delta := t.count+other.count, other.mean-t.mean
	t.sumSquares += other.sumSquares + float64(delta*delta*t.count*other.count/count)
	t.mean += float64(delta * other.count / count)
	t.count = count
	t.min = min(t.min, other.min)
	t.max = max(t.max, other.max)
}

// tails partitions the training values of a feature at its fences.
type tails struct {
	typicalRange
	feature              int
	below, marker, above summaryStats
}

// winsorize chooses the clipping bounds of each feature for normalize: robust, and replaces its moments with those of
// the clipped values. The label is never clipped, because errors are measured against it. The files are read again only
// if a training value is beyond a fence.
func (s *splitter) winsorize(ctx context.Context, open Opener, files []File) error {
	var columns []tails
	for i := range s.features {
		e := &s.extents[i]
		if u := e.typicalRange(); float64(e.min) < u.lowFence || float64(e.max) > u.highFence {
			columns = append(columns, tails{typicalRange: u, feature: i})
		} else if e.min < e.max {
			e.setClip(u, e.min, e.max, [2]bool{})
		}
	}
	if len(columns) == 0 {
		return nil
	}
	if err := s.tallyTails(ctx, open, files, columns); err != nil {
		return err
	}
	for _, t := range columns {
		all := t.marker
		var isClipped [2]bool
		for side, tail := range []summaryStats{t.below, t.above} {
			isClipped[side] = tail.count > 0 && s.extents[t.feature].areFew(tail.count)
			if isClipped[side] {
				bound := [2]float32{t.marker.min, t.marker.max}[side]
				tail = summaryStats{moments{mean: float64(bound)}, tail.count, bound, bound}
			}
			all.merge(tail)
		}
		if all.min == all.max {
			continue // Clipping would leave a constant.
		}
		s.extents[t.feature].setClip(t.typicalRange, all.min, all.max, isClipped)
		s.columns[t.feature].mean, s.columns[t.feature].sumSquares = all.mean, all.sumSquares
	}
	return nil
}

// setClip sets the clipping bounds from the range of the clipped training values. It widens the range by its width at
// each end, so that a model can extrapolate, except at an end where training or held-out records have extreme values.
func (e *extent) setClip(u typicalRange, low, high float32, isClipped [2]bool) {
	width := high - low
	e.clip = &[2]float32{max(low-width, -math.MaxFloat32), min(high+width, math.MaxFloat32)}
	if isClipped[0] || (e.lo < e.min && float64(e.lo) < u.lowFence) {
		e.clip[0] = low
	}
	if isClipped[1] || (e.hi > e.max && float64(e.hi) > u.highFence) {
		e.clip[1] = high
	}
}

// tallyTails fills in the tallies of columns by reading the training set again.
func (s *splitter) tallyTails(ctx context.Context, open Opener, files []File, columns []tails) error {
	bind := s.extraPass()
	first := uint64(0)
	visit := func(b *tabular.Block) error {
		rows := uint64(b.Rows)
		s.training.filter(b, first)
		first += rows
		width := len(b.Features) / max(b.Rows, 1)
		for row := range b.Rows {
			for i := range columns {
				t := &columns[i]
				switch v := b.Features[row*width+t.feature]; {
				case float64(v) < t.lowFence:
					t.below.add(v)
				case float64(v) > t.highFence:
					t.above.add(v)
				case v == v:
					t.marker.add(v)
				}
			}
		}
		return nil
	}
	for _, f := range files {
		if _, err := scan(ctx, open, f, s.rules(), bind, visit); err != nil {
			return err
		}
	}
	return nil
}

// moments computes the running mean and sum of squared deviations of a column, in record order (Welford 1962). The
// product is rounded explicitly to prevent the compiler from fusing it with the addition (rule N1).
type moments struct {
	mean, sumSquares float64
	missing          int // number of missing values, which are excluded
}

// add adds the nth value, counting from 1.
func (m *moments) add(v, n float64) {
	d := v - m.mean
	m.mean += d / n
	m.sumSquares += float64(d * (v - m.mean))
}

// standardize returns the offset and scale that give n values mean 0 and deviation 1. A constant column maps to 0.
func (m *moments) standardize(n float64) (offset, scale float32) {
	scale = float32(1 / math.Sqrt(m.sumSquares/n))
	if m.sumSquares <= 0 || math.IsInf(float64(scale), 0) {
		scale = 1
	}
	return float32(m.mean), scale
}
