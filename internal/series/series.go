package series

import (
	"iter"
	"maps"
	"math"
	"slices"
	"time"
)

// Series is what was reported of a step, without what was repeated. It has a column for each metric, so that a million points take some
// ten bytes for each value. One goroutine uses it at a time.
type Series struct {
	lineage uint32
	// repeats are the training steps behind which work was repeated, in the order of lineages.
	repeats []uint64
	// A row is a training step of which something was told. Steps ascend; times are in milliseconds since 1970, 0 if unknown.
	steps   []uint64
	times   []int64
	metrics map[string]*column
}

// column has the values of a metric and the rows that they belong to, which ascend.
type column struct {
	rows   []uint32
	values []float64
}

// Len is the number of training steps of which there is something.
func (s *Series) Len() int { return len(s.steps) }

// First is the first step of which there is something.
func (s *Series) First() uint64 {
	if len(s.steps) == 0 {
		return 0
	}
	return s.steps[0]
}

// Last is the last step of which there is something.
func (s *Series) Last() uint64 {
	if len(s.steps) == 0 {
		return 0
	}
	return s.steps[len(s.steps)-1]
}

// Repeats returns the training steps behind which work was repeated, in the order in which that happened.
func (s *Series) Repeats() []uint64 { return s.repeats }

// Metrics returns the names of all metrics.
func (s *Series) Metrics() []string { return slices.Sorted(maps.Keys(s.metrics)) }

// Values returns a metric by training step.
func (s *Series) Values(metric string) iter.Seq2[uint64, float64] {
	return func(yield func(uint64, float64) bool) {
		c := s.metrics[metric]
		if c == nil {
			return
		}
		for i, row := range c.rows {
			if !yield(s.steps[row], c.values[i]) {
				return
			}
		}
	}
}

// StepAt returns the first training step of which something was told at a time or later, or the last one.
func (s *Series) StepAt(at time.Time) uint64 {
	row, _ := slices.BinarySearch(s.times, at.UnixMilli()) // Times ascend but for clocks that were set.
	if row == len(s.times) {
		return s.Last()
	}
	return s.steps[row]
}

// Points returns points from a training step on, by step ascending, at most limit; 0 means all. more says that there are others behind.
func (s *Series) Points(from uint64, limit int) (points []Point, more bool) {
	first, _ := slices.BinarySearch(s.steps, from)
	end := len(s.steps)
	if limit > 0 && end-first > limit {
		end, more = first+limit, true
	}
	points = make([]Point, end-first)
	for i := range points {
		points[i] = Point{Step: s.steps[first+i], Values: make(map[string]float64)}
		if at := s.times[first+i]; at != 0 {
			points[i].Time = time.UnixMilli(at).UTC()
		}
	}
	for name, c := range s.metrics {
		at, _ := slices.BinarySearch(c.rows, uint32(first))
		for ; at < len(c.rows) && int(c.rows[at]) < end; at++ {
			points[int(c.rows[at])-first].Values[name] = c.values[at]
		}
	}
	return points, more
}

// Begin takes back what was reported of steps that a new lineage repeats.
func (s *Series) Begin(lineage uint32, after uint64) {
	if lineage <= s.lineage {
		return
	}
	if s.lineage > 0 {
		s.repeats = append(s.repeats, after)
	}
	s.lineage = lineage
	s.cut(after)
}

// cut forgets what is behind a step.
func (s *Series) cut(after uint64) {
	end, _ := slices.BinarySearch(s.steps, after+1)
	s.steps, s.times = s.steps[:end], s.times[:end]
	for name, c := range s.metrics {
		n, _ := slices.BinarySearch(c.rows, uint32(end))
		if c.rows, c.values = c.rows[:n], c.values[:n]; n == 0 {
			delete(s.metrics, name)
		}
	}
}

func (s *Series) add(c Chunk) {
	s.Begin(c.Lineage, c.After)
	if len(c.Points) == 0 {
		return
	}
	news := s
	if len(s.steps) > 0 && c.Points[0].Step < s.Last() {
		news = new(Series)
	}
	for _, p := range c.Points {
		news.append(p)
	}
	if news != s {
		s.merge(news)
	}
}

// append adds a point that is no earlier than the last one.
func (s *Series) append(p Point) {
	if len(s.steps) == 0 || p.Step > s.Last() {
		at := int64(0)
		if !p.Time.IsZero() {
			at = p.Time.UnixMilli()
		}
		s.steps, s.times = append(s.steps, p.Step), append(s.times, at)
	}
	row := uint32(len(s.steps) - 1)
	for name, value := range p.Values {
		if c := s.column(name); len(c.rows) == 0 || c.rows[len(c.rows)-1] < row {
			c.rows, c.values = append(c.rows, row), append(c.values, value)
		}
	}
}

func (s *Series) column(name string) *column {
	c := s.metrics[name]
	if c == nil {
		if s.metrics == nil {
			s.metrics = make(map[string]*column)
		}
		c = new(column)
		s.metrics[name] = c
	}
	return c
}

// take adds what an object of columns has.
func (s *Series) take(o *Series, head columnsHead) {
	if o.lineage > s.lineage && (head.Whole || len(s.steps) == 0) {
		if !head.Whole && s.lineage > 0 {
			o.repeats = append(s.repeats, head.After)
		}
		*s = *o
		return
	}
	s.Begin(o.lineage, head.After)
	s.merge(o)
}

// merge adds what another series has and this one lacks.
func (s *Series) merge(o *Series) {
	merged := Series{lineage: s.lineage, repeats: s.repeats, metrics: make(map[string]*column)}
	rows := [2][]uint32{make([]uint32, len(s.steps)), make([]uint32, len(o.steps))} // where each of the old rows is now
	next := func(list []uint64, i int) uint64 {
		if i < len(list) {
			return list[i]
		}
		return math.MaxUint64
	}
	for i, j := 0, 0; i < len(s.steps) || j < len(o.steps); {
		a, b := next(s.steps, i), next(o.steps, j)
		row := uint32(len(merged.steps))
		merged.steps = append(merged.steps, min(a, b))
		if b <= a {
			rows[1][j] = row
			merged.times = append(merged.times, o.times[j])
			j++
		}
		if a <= b {
			rows[0][i] = row
			merged.times = append(merged.times[:row], s.times[i])
			i++
		}
	}
	for name := range s.metrics {
		merged.metrics[name] = s.metrics[name].with(o.metrics[name], rows)
	}
	for name := range o.metrics {
		if merged.metrics[name] == nil {
			merged.metrics[name] = new(column).with(o.metrics[name], rows)
		}
	}
	*s = merged
}

// with returns the values of two columns, with rows as they are now. Where both have one, the first counts.
func (c *column) with(o *column, rows [2][]uint32) *column {
	if o == nil {
		o = new(column)
	}
	merged := &column{rows: make([]uint32, 0, len(c.rows)+len(o.rows)), values: make([]float64, 0, len(c.rows)+len(o.rows))}
	for i, j := 0, 0; i < len(c.rows) || j < len(o.rows); {
		a, b := uint32(math.MaxUint32), uint32(math.MaxUint32)
		if i < len(c.rows) {
			a = rows[0][c.rows[i]]
		}
		if j < len(o.rows) {
			b = rows[1][o.rows[j]]
		}
		value := 0.0
		if b <= a {
			value = o.values[j]
			j++
		}
		if a <= b {
			value = c.values[i]
			i++
		}
		merged.rows, merged.values = append(merged.rows, min(a, b)), append(merged.values, value)
	}
	return merged
}
