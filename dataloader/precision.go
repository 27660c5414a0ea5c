package dataloader

import (
	"context"
	"maps"
	"math"
	"slices"
)

const (
	// precisionRecords is the number of leading records that decide whether a constant column was constant before rounding.
	precisionRecords = 10_000
	// float64Noise is the relative difference up to which two values count as one, such as 0.3 and 0.1 + 0.2.
	float64Noise = 1e-14
)

// reportPrecisionLoss reports the features and numeric labels that lose significant precision as float32, such as Unix
// times within one hour.
func (s *splitter) reportPrecisionLoss(ctx context.Context, open Opener, files []File) {
	if s.Coarse == nil {
		return
	}
	constants := s.findConstants(ctx, open, files)
	for i, m := range s.columns {
		name := s.columnName(i)
		stddev := math.Sqrt(m.sumSquares / float64(max(s.trainRecords-m.missing, 1)))
		size := float32(math.Abs(m.mean))
		step := float64(math.Nextafter32(size, math.MaxFloat32) - size)
		limit := stddev / 16
		if step < 1 { // Integers are still exact.
			limit = stddev / 2
		}
		if (stddev > 0 && step > limit) || constants[name].hasVaried() {
			s.Coarse(name, step)
		}
	}
}

// roundedConstant is a column whose training values are all the same float32.
type roundedConstant struct {
	value     float32
	low, high float64 // the range of the values that round to it
}

func (c *roundedConstant) add(x float64) {
	if float32(x) == c.value {
		c.low, c.high = min(c.low, x), max(c.high, x)
	}
}

// hasVaried reports whether only rounding has made the column constant. It is false for nil.
func (c *roundedConstant) hasVaried() bool {
	return c != nil && c.high-c.low > float64Noise*math.Abs(float64(c.value))
}

// findConstants returns the constant columns other than 0 by name, and reads their first values again as float64.
func (s *splitter) findConstants(ctx context.Context, open Opener, files []File) map[string]*roundedConstant {
	constants := make(map[string]*roundedConstant)
	for i, m := range s.columns {
		if m.sumSquares == 0 && m.mean != 0 {
			constants[s.columnName(i)] = &roundedConstant{value: float32(m.mean), low: math.Inf(1), high: math.Inf(-1)}
		}
	}
	if len(constants) == 0 {
		return nil
	}
	remaining := precisionRecords
	for _, f := range files {
		records, err := s.readUnrounded(ctx, open, f, constants, remaining)
		if err != nil { // The split has validated the files. An invalid record that it skips only ends the sample.
			break
		}
		remaining -= records
	}
	return constants
}

// readUnrounded adds the values of a file to constants. It returns errEnough after limit records.
func (s *splitter) readUnrounded(ctx context.Context, open Opener, f File, constants map[string]*roundedConstant, limit int) (records int, err error) {
	rules := s.rules()
	rules.Exact = true
	open, f = withoutContent(open, f)
	in, err := openInput(ctx, open, f, rules)
	if err != nil {
		return 0, err
	}
	defer in.close()
	r, err := in.newReader()
	if r == nil {
		return 0, err
	}
	markers := rules.MissingMarkers()
	names := slices.Sorted(maps.Keys(constants))
	if l := r.Columns(); !l.OpenEnded { // The elements of a vector are features, but not columns.
		names = slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(l.Header, name) })
	}
	err = visitStrings(ctx, r, nil, names, func(fields []string, _ int64, _ *fieldLocator) error {
		for i, field := range fields {
			if x, err := Quantity(field, &markers); err == nil {
				constants[names[i]].add(x)
			}
		}
		records++
		if records == limit {
			return errEnough
		}
		return nil
	})
	return records, err
}
