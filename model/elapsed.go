package model

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// The category elapsed(date) gives a model the time itself. Its key only marks whether the time is missing. The time
// reaches the model as a Feature that reads no numeric column, so a request sends the date and nothing else.
const (
	elapsedFunction = "elapsed"
	// secondsFunction yields the bits of a time as float64 seconds. Its name cannot be written in a category definition.
	secondsFunction = "(seconds)"
)

// IsElapsed reports whether the category adds the elapsed time of its column to the features.
func (c Category) IsElapsed() bool {
	return slices.ContainsFunc(c.Terms, func(t Term) bool { return t.Function == elapsedFunction })
}

// ElapsedColumns returns the columns whose elapsed time is a feature, in the order of Keys.AppendTimes.
func ElapsedColumns(categories []Category) (columns []string) {
	for _, c := range categories {
		if c.IsElapsed() {
			columns = append(columns, c.Terms[0].Column)
		}
	}
	return columns
}

// ElapsedFeature returns the feature for the seconds from origin, a Unix time, to the time in a column. A missing time
// is imputed by the origin.
func ElapsedFeature(column string, origin int64, scale float32) Feature {
	return Feature{Name: elapsedFunction + "(" + column + ")", Elapsed: column, Origin: origin, Scale: scale, Missing: new(float32)}
}

// checkElapsed returns an error if a category uses elapsed as anything but its only term.
func (c Category) checkElapsed() error {
	if c.IsElapsed() && (len(c.Terms) > 1 || c.IsList() || c.Shares != "") {
		return errors.New("elapsed yields a number, so it cannot be part of a feature cross, a list or 'as'; use a part of the time, such as year(date)")
	}
	return nil
}

// HasElapsed reports whether some feature is an elapsed time.
func (s Schema) HasElapsed() bool {
	return slices.ContainsFunc(s.Features, func(f Feature) bool { return f.Elapsed != "" })
}

// checkElapsed returns an error unless a model can compute the schema's elapsed times.
func (s Schema) checkElapsed(spec Spec) error {
	if !s.HasElapsed() {
		return nil
	}
	if spec.Program != nil || spec.Catalog != nil {
		return errors.New("model: elapsed() works only with built-in models without a catalog; remove it from 'categories' in the split step")
	}
	categories, err := ParseCategories(s.Categories)
	if err != nil {
		return err
	}
	for _, f := range s.Features {
		if f.Elapsed != "" && !slices.Contains(ElapsedColumns(categories), f.Elapsed) {
			return fmt.Errorf("model: the feature %s is not among the categories", f.Name)
		}
	}
	return nil
}

// SetElapsed completes the feature vectors that Normalize has written to dst. times has, for each record, the times in
// the given ElapsedColumns. The origin is subtracted before rounding to float32, which keeps the resolution.
func (s Schema) SetElapsed(dst []float32, columns []string, times []float64) {
	if len(columns) == 0 {
		return
	}
	for i := range s.Features {
		f := &s.Features[i]
		if f.Elapsed == "" {
			continue
		}
		column := slices.Index(columns, f.Elapsed)
		for row := range len(dst) / len(s.Features) {
			value := float32(times[row*len(columns)+column] - float64(f.Origin))
			if value != value && f.Missing != nil {
				value = *f.Missing
			}
			dst[row*len(s.Features)+i] = f.Normalize(value)
		}
	}
}

// wallSeconds returns the seconds from 1970 to a wall-clock time, so that a local time equals the same time with an offset.
func wallSeconds(at time.Time) float64 {
	_, offset := at.Zone()
	return float64(at.Unix()+int64(offset)) + float64(at.Nanosecond())/1e9
}

// secondsTerm returns the term that yields the time of an elapsed term.
func (t Term) secondsTerm() Term {
	t.Function = secondsFunction
	return t
}

// AppendTimes appends the times of the current record's ElapsedColumns to dst, in seconds since 1970. NaN means missing.
func (k *Keys) AppendTimes(dst []float64) []float64 {
	for _, value := range k.times {
		dst = append(dst, secondsOf(*value))
	}
	return dst
}

// AppendRowTimes is AppendTimes for the block of records of AppendRows.
func (k *Keys) AppendRowTimes(dst []float64, rows int, values [][]uint64) []float64 {
	first := len(dst)
	dst = append(dst, make([]float64, rows*len(k.times))...)
	for i, term := range k.times {
		column, from := k.find(term)
		for row := range rows {
			dst[first+row*len(k.times)+i] = secondsOf(values[column][row*len(k.columns[column].values)+from])
		}
	}
	return dst
}

func secondsOf(value uint64) float64 {
	if value == missingValue {
		return math.NaN()
	}
	return math.Float64frombits(value)
}
