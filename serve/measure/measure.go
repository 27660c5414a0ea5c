// Package measure computes the means of user-defined formulas, such as price > 100000, over served records, overall and
// for the most frequent values of a column. It does no I/O and is not safe for concurrent use. Start with New.
package measure

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

const (
	// Per column, maxValues values are tracked in order to report the reportedValues most frequent ones.
	reportedValues = 20
	maxValues      = 100
	// maxValueBytes is the length to which values are truncated.
	maxValueBytes = 200
)

// Measures accumulates the custom metrics and slices of one model version.
type Measures struct {
	metrics []metric
	means   []mean // over all records, in the order of metrics
	slices  []slice
	values  []formula.Value // for the last record, in the order of metrics
}

// metric is a formula bound to the columns that it reads.
type metric struct {
	name    string
	formula *formula.Formula
	columns []*Column
	fields  []formula.Value
}

// mean accumulates a sum and a count.
type mean struct {
	count uint64
	sum   float64
}

// add skips missing values and those that would make the sum infinite or NaN.
func (m *mean) add(v formula.Value) {
	if next := m.sum + v.Number; v.Is && !math.IsInf(next, 0) && next == next {
		m.count, m.sum = m.count+1, next
	}
}

// slice tracks the most frequent values of a column.
type slice struct {
	column  *Column
	indexes map[formula.Value]int // index in groups
	groups  []group
}

// group aggregates the records that have one value.
type group struct {
	value formula.Value
	// rank is an upper bound on the value's total count. records counts only since the value was last added to the
	// slice.
	rank, records uint64
	score         mean
	means         []mean
}

// New returns empty Measures. metrics maps names to formulas, and sliceColumns lists the columns to slice on. Formulas
// and slices that refer to a column that the model lacks are skipped.
func New(metrics map[string]string, sliceColumns []string, signature *model.Signature) *Measures {
	columns := Columns(signature)
	find := func(name string) *Column {
		if i := slices.IndexFunc(columns, func(c Column) bool { return c.Name == name }); i >= 0 {
			return &columns[i]
		}
		return nil
	}
	m := new(Measures)
	for name, text := range metrics {
		f, err := formula.ParseUntyped(text)
		if err != nil || f.IsAggregate() {
			continue
		}
		next := metric{name: name, formula: f, fields: make([]formula.Value, len(f.Columns()))}
		for _, column := range f.Columns() {
			next.columns = append(next.columns, find(column.Name))
		}
		if !slices.Contains(next.columns, nil) {
			m.metrics = append(m.metrics, next)
		}
	}
	slices.SortFunc(m.metrics, func(a, b metric) int { return cmp.Compare(a.name, b.name) })
	m.means = make([]mean, len(m.metrics))
	m.values = make([]formula.Value, len(m.metrics))
	for _, name := range sliceColumns {
		if column := find(name); column != nil {
			m.slices = append(m.slices, slice{column: column, indexes: make(map[formula.Value]int)})
		}
	}
	return m
}

// Names returns the names of the metrics, sorted.
func (m *Measures) Names() []string {
	names := make([]string, len(m.metrics))
	for i := range m.metrics {
		names[i] = m.metrics[i].name
	}
	return names
}

// Add counts a record and its score. It returns the metrics' values in the order of Names, which are valid until the
// next call.
func (m *Measures) Add(r *Record, score float64) []formula.Value {
	for i := range m.metrics {
		f := &m.metrics[i]
		for j, column := range f.formula.Columns() {
			f.fields[j] = f.columns[j].Value(r, column.Kind)
		}
		m.values[i] = f.formula.Eval(f.fields)
		m.means[i].add(m.values[i])
	}
	for i := range m.slices {
		s := &m.slices[i]
		g := s.group(s.column.Value(r, s.column.Kind), len(m.metrics))
		g.rank++
		g.records++
		g.score.add(formula.Value{Number: score, Is: true})
		for j, v := range m.values {
			g.means[j].add(v)
		}
	}
	return m.values
}

// group returns the group of a value. If the slice is full, a new value replaces the rarest one and inherits its rank,
// since it may have occurred that often. Source: Metwally, Agrawal and El Abbadi 2005, "Efficient computation of
// frequent and top-k elements in data streams" (Space-Saving).
func (s *slice) group(value formula.Value, metrics int) *group {
	value.Text = truncate(value.Text)
	if index, known := s.indexes[value]; known {
		return &s.groups[index]
	}
	value.Text = strings.Clone(value.Text) // Do not retain the request's memory.
	index := len(s.groups)
	if index < maxValues {
		s.groups = append(s.groups, group{value: value, means: make([]mean, metrics)})
	} else {
		index = 0
		for i := range s.groups {
			if s.groups[i].rank < s.groups[index].rank {
				index = i
			}
		}
		g := &s.groups[index]
		delete(s.indexes, g.value)
		clear(g.means)
		*g = group{value: value, rank: g.rank, means: g.means}
	}
	s.indexes[value] = index
	return &s.groups[index]
}

func truncate(text string) string {
	if len(text) <= maxValueBytes {
		return text
	}
	end := maxValueBytes
	for end > 0 && !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end]
}
