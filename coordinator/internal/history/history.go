// Package history stores every metric value that programs log, as reported: steps may repeat, decrease or be negative,
// and values may be non-finite. Start with Store. History.Series converts a history for plotting with package series.
//
// A history is a set, so a value that a client resends is deduplicated. Successive leaders can therefore each write
// their own blocks, and readers can load them in any order (block.go).
package history

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/series"
)

// Key identifies a metric and, optionally, the model and dataset on which it was measured.
type Key struct {
	Metric, Model, Data, Digest string
}

// Value is one logged value of a metric.
type Value struct {
	Step int64
	// Time is in Unix milliseconds.
	Time  int64
	Value float64
}

// compare orders values by time, then step, then value.
func compare(a, b Value) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Step, b.Step), cmp.Compare(a.Value, b.Value))
}

// Sample is a value together with its metric.
type Sample struct {
	Key
	Value
	Origin Origin
}

// History holds all values of a run. It is not safe for concurrent use.
type History struct {
	columns map[Key]map[Origin]*column
	latest  map[string]Origin // by step
	size    int
}

type column struct {
	origin Origin
	values []Value
	sorted bool // whether values is sorted and deduplicated
	last   Value
}

// Len returns the number of values, which may include duplicates.
func (h *History) Len() int { return h.size }

func (h *History) add(sample Sample) {
	if h.columns == nil {
		h.columns = make(map[Key]map[Origin]*column)
		h.latest = make(map[string]Origin)
	}
	if h.columns[sample.Key] == nil {
		h.columns[sample.Key] = make(map[Origin]*column)
	}
	origin := sample.Origin
	c := h.columns[sample.Key][origin]
	if c == nil {
		c = &column{origin: origin, sorted: true, last: sample.Value}
		h.columns[sample.Key][origin] = c
		if origin.compare(h.latest[origin.Step]) > 0 {
			h.latest[origin.Step] = origin
		}
	}
	if n := len(c.values); n > 0 && c.sorted {
		order := compare(c.values[n-1], sample.Value)
		if order == 0 {
			return
		}
		c.sorted = order < 0
	}
	c.values = append(c.values, sample.Value)
	h.size++
	// The last value is the one with the highest step, then the latest time, then the greatest value.
	if cmp.Or(cmp.Compare(c.last.Step, sample.Step), cmp.Compare(c.last.Time, sample.Time), cmp.Compare(c.last.Value, sample.Value.Value)) < 0 {
		c.last = sample.Value
	}
}

func (h *History) sort(c *column) {
	if !c.sorted {
		prevLen := len(c.values)
		slices.SortFunc(c.values, compare)
		c.values = slices.CompactFunc(c.values, func(a, b Value) bool { return compare(a, b) == 0 })
		c.sorted, h.size = true, h.size-prevLen+len(c.values)
	}
}

// Keys returns the sorted keys of all metrics.
func (h *History) Keys() []Key {
	keys := make([]Key, 0, len(h.columns))
	for key := range h.columns {
		if len(h.current(key)) > 0 {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b Key) int {
		return cmp.Or(cmp.Compare(a.Metric, b.Metric), cmp.Compare(a.Model, b.Model), cmp.Compare(a.Data, b.Data), cmp.Compare(a.Digest, b.Digest))
	})
	return keys
}

// Values returns the values of a metric in time order. The caller must not modify the result.
func (h *History) Values(key Key) []Value {
	columns := h.current(key)
	for _, c := range columns {
		h.sort(c)
	}
	if len(columns) == 1 {
		return columns[0].values
	}
	return merge(columns)
}

// Last returns the last value of each metric name, across all models and datasets.
func (h *History) Last() map[string]Value { return h.LastOf("") }

// LastOf is Last for the values of one workflow step, or for all values if step is empty.
func (h *History) LastOf(step string) map[string]Value {
	last := make(map[string]Value)
	for _, key := range h.Keys() {
		for _, c := range h.current(key) {
			if step != "" && c.origin.Step != step {
				continue
			}
			if prev, ok := last[key.Metric]; !ok || cmp.Or(cmp.Compare(prev.Step, c.last.Step), cmp.Compare(prev.Time, c.last.Time)) < 0 {
				last[key.Metric] = c.last
			}
		}
	}
	return last
}

// ExtremesOf returns the extremes of each metric that a step has logged.
func (h *History) ExtremesOf(step string) map[string]series.Extremes {
	all := make(map[string]series.Extremes)
	for _, key := range h.Keys() {
		for _, c := range h.current(key) {
			if c.origin.Step != step {
				continue
			}
			extremes := all[key.Metric]
			for _, value := range c.values {
				extremes.Add(value.Value)
			}
			all[key.Metric] = extremes
		}
	}
	return all
}

// Series converts the history for plotting, with one value per step. If a program's steps are unusable, because many
// values share a step or the steps are out of range, as timestamps are, the values are numbered in time order instead.
func (h *History) Series() *series.Series {
	columns := make(map[string]series.Column)
	for _, key := range h.Keys() {
		values := h.Values(key)
		if len(columns[key.Metric].Steps) > len(values) { // Among metrics with the same name, the longest wins.
			continue
		}
		columns[key.Metric] = plotColumn(values)
	}
	return series.FromColumns(columns)
}

func plotColumn(values []Value) series.Column {
	var c series.Column
	steps := make(map[int64]bool)
	useSteps := true
	for _, v := range values {
		steps[v.Step] = true
		useSteps = useSteps && v.Step >= 0 && v.Step <= series.MaxStep
	}
	useSteps = useSteps && 2*len(steps) > len(values)
	if useSteps {
		values = slices.Clone(values)
		slices.SortStableFunc(values, func(a, b Value) int { return cmp.Compare(a.Step, b.Step) })
	}
	for i, v := range values {
		step := uint64(i + 1)
		if useSteps {
			step = uint64(v.Step)
		}
		if n := len(c.Steps); n > 0 && c.Steps[n-1] == step {
			c.Times[n-1], c.Values[n-1] = validTime(v.Time), infToNaN(v.Value) // The latest value of a step wins.
			continue
		}
		c.Steps, c.Times, c.Values = append(c.Steps, step), append(c.Times, validTime(v.Time)), append(c.Values, infToNaN(v.Value))
	}
	return c
}

// validTime returns milliseconds, or 0 if it is outside the years 1 to 9999. Some programs report microseconds.
func validTime(milliseconds int64) int64 {
	if year := time.UnixMilli(milliseconds).Year(); year < 1 || year > 9999 {
		return 0
	}
	return milliseconds
}

func infToNaN(x float64) float64 {
	if math.IsInf(x, 0) {
		return math.NaN()
	}
	return x
}
