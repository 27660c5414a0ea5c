// Package history stores every metric value that programs log, as reported: steps may repeat, decrease or be negative,
// and values may be non-finite. Start with Shelf. Package points has what is drawn of it, see History.Series.
//
// A history is a set: a value that comes twice, since its sender has tried again, is there once. So blocks of it can be written by any number
// of leaders, one after the other, and read in any order (block.go).
package history

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/series"
)

// Key names a metric. Programs may also say which model, and which data, it was measured on.
type Key struct {
	Metric, Model, Data, Digest string
}

// Value is one that was told.
type Value struct {
	Step int64
	// Time is in milliseconds since 1970.
	Time  int64
	Value float64
}

// compare orders values as they were told, as far as their times say.
func compare(a, b Value) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Step, b.Step), cmp.Compare(a.Value, b.Value))
}

// Told is a value with its metric.
type Told struct {
	Key
	Value
}

// History has all values of a run. One goroutine uses it at a time.
type History struct {
	told map[Key]*column
	size int
}

type column struct {
	values []Value
	sorted bool // and each is there once
	last   Value
}

// Len is the number of values, some of which may have come twice.
func (h *History) Len() int { return h.size }

func (h *History) add(t Told) {
	if h.told == nil {
		h.told = make(map[Key]*column)
	}
	c := h.told[t.Key]
	if c == nil {
		c = &column{sorted: true, last: t.Value}
		h.told[t.Key] = c
	}
	if n := len(c.values); n > 0 && c.sorted {
		order := compare(c.values[n-1], t.Value)
		if order == 0 {
			return
		}
		c.sorted = order < 0
	}
	c.values = append(c.values, t.Value)
	h.size++
	// The one of the highest step counts as the last, then the newest, then the greatest.
	if cmp.Or(cmp.Compare(c.last.Step, t.Step), cmp.Compare(c.last.Time, t.Time), cmp.Compare(c.last.Value, t.Value.Value)) < 0 {
		c.last = t.Value
	}
}

func (h *History) sort(c *column) {
	if !c.sorted {
		before := len(c.values)
		slices.SortFunc(c.values, compare)
		c.values = slices.CompactFunc(c.values, func(a, b Value) bool { return compare(a, b) == 0 })
		c.sorted, h.size = true, h.size-before+len(c.values)
	}
}

// Keys returns the metrics in order.
func (h *History) Keys() []Key {
	keys := make([]Key, 0, len(h.told))
	for key := range h.told {
		keys = append(keys, key)
	}
	slices.SortFunc(keys, func(a, b Key) int {
		return cmp.Or(cmp.Compare(a.Metric, b.Metric), cmp.Compare(a.Model, b.Model), cmp.Compare(a.Data, b.Data), cmp.Compare(a.Digest, b.Digest))
	})
	return keys
}

// Of returns the values of a metric in the order in which they were told. They belong to the history.
func (h *History) Of(key Key) []Value {
	c := h.told[key]
	if c == nil {
		return nil
	}
	h.sort(c)
	return c.values
}

// Last returns the last value of each metric, whatever it was measured on.
func (h *History) Last() map[string]Value {
	last := make(map[string]Value)
	for _, key := range h.Keys() {
		value := h.told[key].last
		if before, has := last[key.Metric]; !has || cmp.Or(cmp.Compare(before.Step, value.Step), cmp.Compare(before.Time, value.Time)) < 0 {
			last[key.Metric] = value
		}
	}
	return last
}

// Series returns what is drawn: a value for each step. Where a program does not count its steps, so that many values have one, or counts them
// by something else, such as the clock, they are numbered in the order in which they came.
func (h *History) Series() *series.Series {
	columns := make(map[string]series.Column)
	for _, key := range h.Keys() {
		values := h.Of(key)
		if len(columns[key.Metric].Steps) > len(values) { // of the same name, measured on something else
			continue
		}
		columns[key.Metric] = drawn(values)
	}
	return series.Gather(columns)
}

func drawn(values []Value) series.Column {
	var c series.Column
	steps := make(map[int64]bool)
	counted := true
	for _, v := range values {
		steps[v.Step] = true
		counted = counted && v.Step >= 0 && v.Step <= series.MaxStep
	}
	if counted = counted && 2*len(steps) > len(values); counted {
		values = slices.Clone(values)
		slices.SortStableFunc(values, func(a, b Value) int { return cmp.Compare(a.Step, b.Step) })
	}
	for i, v := range values {
		step := uint64(i + 1)
		if counted {
			step = uint64(v.Step)
		}
		if n := len(c.Steps); n > 0 && c.Steps[n-1] == step {
			c.Times[n-1], c.Values[n-1] = dated(v.Time), finite(v.Value) // what was told last
			continue
		}
		c.Steps, c.Times, c.Values = append(c.Steps, step), append(c.Times, dated(v.Time)), append(c.Values, finite(v.Value))
	}
	return c
}

// dated returns a time, or 0 for one that no calendar has: some programs count in microseconds.
func dated(milliseconds int64) int64 {
	if year := time.UnixMilli(milliseconds).Year(); year < 1 || year > 9999 {
		return 0
	}
	return milliseconds
}

func finite(x float64) float64 {
	if math.IsInf(x, 0) {
		return math.NaN()
	}
	return x
}
