package series

import (
	"iter"
	"maps"
	"math"
	"slices"
	"time"
)

// Series holds the metrics of a step, excluding points that were rolled back. It stores one column per metric, at about
// ten bytes per value. It is not safe for concurrent use.
type Series struct {
	lineage uint32
	// rollbacks lists the training steps that training rolled back to, in lineage order.
	rollbacks []uint64
	// Each row is a training step with at least one value. Steps ascend. Times are in Unix milliseconds, or 0 if
	// unknown.
	steps   []uint64
	times   []int64
	metrics map[string]*column
}

// column holds the values of a metric and their ascending row indexes.
type column struct {
	rows   []uint32
	values []float64
}

// Len returns the number of training steps that have values.
func (s *Series) Len() int { return len(s.steps) }

// First returns the first step that has a value, or 0 if the series is empty.
func (s *Series) First() uint64 {
	if len(s.steps) == 0 {
		return 0
	}
	return s.steps[0]
}

// Last returns the last step that has a value, or 0 if the series is empty.
func (s *Series) Last() uint64 {
	if len(s.steps) == 0 {
		return 0
	}
	return s.steps[len(s.steps)-1]
}

// Rollbacks returns the training steps that training rolled back to, in chronological order.
func (s *Series) Rollbacks() []uint64 { return s.rollbacks }

// Metrics returns the sorted names of all metrics.
func (s *Series) Metrics() []string { return slices.Sorted(maps.Keys(s.metrics)) }

// Values iterates over the steps and values of a metric.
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

// StepAt returns the first training step reported at or after a time, or the last step if there is none.
func (s *Series) StepAt(at time.Time) uint64 {
	row, _ := slices.BinarySearch(s.times, at.UnixMilli()) // Times ascend unless a clock was adjusted.
	if row == len(s.times) {
		return s.Last()
	}
	return s.steps[row]
}

// Points returns up to limit points in step order, starting at step from. A limit of 0 means all. more reports whether
// further points follow.
func (s *Series) Points(from uint64, limit int) (points []Point, more bool) {
	first, _ := slices.BinarySearch(s.steps, from)
	end := len(s.steps)
	if limit > 0 && end-first > limit {
		end, more = first+limit, true
	}
	points = make([]Point, end-first)
	for i := range points {
		points[i] = s.pointAt(first+i, make(map[string]float64))
	}
	for name, c := range s.metrics {
		at, _ := slices.BinarySearch(c.rows, uint32(first))
		for ; at < len(c.rows) && int(c.rows[at]) < end; at++ {
			points[int(c.rows[at])-first].Values[name] = c.values[at]
		}
	}
	return points, more
}

func (s *Series) pointAt(row int, values map[string]float64) Point {
	p := Point{Step: s.steps[row], Values: values}
	if at := s.times[row]; at != 0 {
		p.Time = time.UnixMilli(at).UTC()
	}
	return p
}

// StartLineage discards the points after the given step, which a new lineage repeats. It does nothing unless lineage is
// newer than the current one.
func (s *Series) StartLineage(lineage uint32, after uint64) {
	if lineage <= s.lineage {
		return
	}
	if s.lineage > 0 {
		s.rollbacks = append(s.rollbacks, after)
	}
	s.lineage = lineage
	s.truncate(after)
}

// truncate discards the points after a step.
func (s *Series) truncate(after uint64) {
	end, _ := slices.BinarySearch(s.steps, after+1)
	s.steps, s.times = s.steps[:end], s.times[:end]
	for name, c := range s.metrics {
		n, _ := slices.BinarySearch(c.rows, uint32(end))
		c.rows, c.values = c.rows[:n], c.values[:n]
		if n == 0 {
			delete(s.metrics, name)
		}
	}
}

func (s *Series) add(c Chunk) {
	s.StartLineage(c.Lineage, c.After)
	if len(c.Points) == 0 {
		return
	}
	target := s
	if len(s.steps) > 0 && (c.Points[0].Step < s.Last() || c.Points[0].Step <= c.After) {
		target = new(Series)
	}
	for _, p := range c.Points {
		target.append(p)
	}
	if target != s {
		s.overwrite(target, c.After)
		s.merge(target)
	}
}

// append adds a point whose step is not before the last one.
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

// addColumns adds a series decoded from a columnar object.
func (s *Series) addColumns(other *Series, head columnsHeader) {
	if other.lineage > s.lineage && (head.Whole || len(s.steps) == 0) {
		if !head.Whole && s.lineage > 0 {
			other.rollbacks = append(s.rollbacks, head.After)
		}
		*s = *other
		return
	}
	s.StartLineage(other.lineage, head.After)
	s.overwrite(other, head.After)
	s.merge(other)
}

// overwrite takes the values of a chunk at the steps that its lineage has kept. A script that resumes at step 1000 reports
// such values if it counts epochs, and those of a fork differ from its parent's.
func (s *Series) overwrite(chunk *Series, after uint64) {
	if after == 0 {
		return
	}
	for name, c := range s.metrics {
		for step, value := range chunk.Values(name) {
			if step > after {
				break
			}
			row, hasRow := slices.BinarySearch(s.steps, step)
			if i, hasValue := slices.BinarySearch(c.rows, uint32(row)); hasRow && hasValue {
				c.values[i] = value
			}
		}
	}
}

// merge adds the values of other that s lacks. Its cost does not depend on how many steps of s precede the first step of
// other.
func (s *Series) merge(other *Series) {
	if other.Len() == 0 {
		return
	}
	first, _ := slices.BinarySearch(s.steps, other.First())
	if first < s.Len() {
		tail := s.selectRows(first, s.Len(), nil)
		tail.interleave(other)
		s.truncate(other.First() - 1)
		other = tail
	}
	offset := uint32(len(s.steps))
	s.steps = append(s.steps, other.steps...)
	s.times = append(s.times, other.times...)
	for name, added := range other.metrics {
		c := s.column(name)
		c.rows = slices.Grow(c.rows, len(added.rows))
		c.values = append(c.values, added.values...)
		for _, row := range added.rows {
			c.rows = append(c.rows, offset+row)
		}
	}
}

// selectRows returns a copy of the rows [first, end). If keep is not nil, the copy has only the values for which keep
// returns true.
func (s *Series) selectRows(first, end int, keep func(step uint64, metric string) bool) *Series {
	part := &Series{lineage: s.lineage, rollbacks: s.rollbacks}
	rows := make([]uint32, end-first) // marks each row that has a value with 1, and later holds its new index
	for name, c := range s.metrics {
		at, _ := slices.BinarySearch(c.rows, uint32(first))
		var kept *column
		for ; at < len(c.rows) && int(c.rows[at]) < end; at++ {
			if row := c.rows[at]; keep == nil || keep(s.steps[row], name) {
				if kept == nil {
					kept = part.column(name)
				}
				kept.rows, kept.values, rows[int(row)-first] = append(kept.rows, row-uint32(first)), append(kept.values, c.values[at]), 1
			}
		}
	}
	for i, used := range rows {
		if used == 1 || keep == nil {
			rows[i] = uint32(len(part.steps))
			part.steps = append(part.steps, s.steps[first+i])
			part.times = append(part.times, s.times[first+i])
		}
	}
	for _, c := range part.metrics {
		for i, row := range c.rows {
			c.rows[i] = rows[row]
		}
	}
	return part
}

// interleave is like merge, but handles any overlap, at the cost of copying both series.
func (s *Series) interleave(other *Series) {
	merged := Series{lineage: s.lineage, rollbacks: s.rollbacks, metrics: make(map[string]*column)}
	rows := [2][]uint32{make([]uint32, len(s.steps)), make([]uint32, len(other.steps))} // maps the old row indexes of s and other to new ones
	next := func(list []uint64, i int) uint64 {
		if i < len(list) {
			return list[i]
		}
		return math.MaxUint64
	}
	for i, j := 0, 0; i < len(s.steps) || j < len(other.steps); {
		a, b := next(s.steps, i), next(other.steps, j)
		row := uint32(len(merged.steps))
		merged.steps = append(merged.steps, min(a, b))
		if b <= a {
			rows[1][j] = row
			merged.times = append(merged.times, other.times[j])
			j++
		}
		if a <= b {
			rows[0][i] = row
			merged.times = append(merged.times[:row], s.times[i])
			i++
		}
	}
	for name := range s.metrics {
		merged.metrics[name] = s.metrics[name].merge(other.metrics[name], rows)
	}
	for name := range other.metrics {
		if merged.metrics[name] == nil {
			merged.metrics[name] = new(column).merge(other.metrics[name], rows)
		}
	}
	*s = merged
}

// merge returns the union of two columns, with row indexes remapped through rows. On a conflict, c wins.
func (c *column) merge(other *column, rows [2][]uint32) *column {
	if other == nil {
		other = new(column)
	}
	merged := &column{rows: make([]uint32, 0, len(c.rows)+len(other.rows)), values: make([]float64, 0, len(c.rows)+len(other.rows))}
	for i, j := 0, 0; i < len(c.rows) || j < len(other.rows); {
		a, b := uint32(math.MaxUint32), uint32(math.MaxUint32)
		if i < len(c.rows) {
			a = rows[0][c.rows[i]]
		}
		if j < len(other.rows) {
			b = rows[1][other.rows[j]]
		}
		value := 0.0
		if b <= a {
			value = other.values[j]
			j++
		}
		if a <= b {
			value = c.values[i]
			i++
		}
		merged.rows = append(merged.rows, min(a, b))
		merged.values = append(merged.values, value)
	}
	return merged
}
