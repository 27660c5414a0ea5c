package series

import "slices"

// MaxStep is the largest step that a series can have.
const MaxStep = maxStep

// Column holds the values of a metric, with strictly ascending steps. Times are in Unix milliseconds.
type Column struct {
	Steps  []uint64
	Times  []int64
	Values []float64
}

// FromColumns builds a series from separate per-metric columns.
func FromColumns(columns map[string]Column) *Series {
	s := &Series{metrics: make(map[string]*column, len(columns))}
	for _, c := range columns {
		s.steps = append(s.steps, c.Steps...)
	}
	slices.Sort(s.steps)
	s.steps = slices.Clip(slices.Compact(s.steps))
	s.times = make([]int64, len(s.steps))
	for name, c := range columns {
		rows := make([]uint32, len(c.Steps))
		row := 0
		for i, step := range c.Steps {
			for s.steps[row] < step {
				row++
			}
			rows[i] = uint32(row)
			s.times[row] = max(s.times[row], c.Times[i])
		}
		s.metrics[name] = &column{rows: rows, values: c.Values}
	}
	return s
}

// Count returns the number of values of a metric.
func (s *Series) Count(metric string) int {
	if c := s.metrics[metric]; c != nil {
		return len(c.values)
	}
	return 0
}

// Column returns all values of a metric. The caller must not modify Values.
func (s *Series) Column(metric string) Column { return s.ColumnPart(metric, 0, s.Count(metric)) }

// ColumnPart is like Column, but returns only the values with the indexes [first, end).
func (s *Series) ColumnPart(metric string, first, end int) Column {
	c := s.metrics[metric]
	if c == nil {
		return Column{}
	}
	result := Column{Steps: make([]uint64, end-first), Times: make([]int64, end-first), Values: c.values[first:end]}
	for i, row := range c.rows[first:end] {
		result.Steps[i], result.Times[i] = s.steps[row], s.times[row]
	}
	return result
}
