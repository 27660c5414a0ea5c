package series

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
)

// A series of ten million steps takes hundreds of megabytes. The functions of this file load only the chunks that they
// need, which they find by the steps in their keys.

// A series is long if its columnar chunks total more than longBytes: about a million steps of a training job.
const longBytes = 16 << 20

// isLong reports whether a series is large, and stored in chunks that are small in comparison.
func isLong(objects []blob.Object) bool {
	var total, largest int64
	for _, object := range objects {
		if strings.HasSuffix(object.Key, columnsSuffix) {
			total, largest = total+object.Bytes, max(largest, object.Bytes)
		}
	}
	return total > longBytes && largest < total/maxUncompactedChunks
}

// extent describes the content of a chunk, as encoded in the chunk's key.
type extent struct {
	key         string
	lineage     uint32
	first, last uint64
}

// extents lists the chunks of a series in the order of their keys.
type extents []extent

func extentsOf(objects []blob.Object) (extents, error) {
	list := make(extents, len(objects))
	for i, object := range objects {
		var numbers [3]uint64
		rest := path.Base(object.Key)
		for j := range numbers {
			var field string
			var err error
			field, rest, _ = strings.Cut(rest, "-")
			if numbers[j], err = strconv.ParseUint(field, 10, 64); err != nil {
				return nil, fmt.Errorf("metrics: read %s: invalid name", object.Key)
			}
		}
		list[i] = extent{key: object.Key, lineage: uint32(numbers[0]), first: numbers[1], last: numbers[2]}
	}
	return list, nil
}

// end returns the newest lineage and its last step.
func (list extents) end() (lineage uint32, last uint64) {
	for _, e := range list {
		if e.lineage > lineage {
			lineage, last = e.lineage, 0
		}
		last = max(last, e.last)
	}
	return lineage, last
}

// read loads the chunks for which need returns true, and returns the values for which keep returns true. It also reads the
// first chunk of each lineage, which determines what that lineage replaces.
func (list extents) read(ctx context.Context, store blob.Store, need func(extent) bool, keep func(step uint64, metric string) bool) (*Series, error) {
	s := new(Series)
	for i, e := range list {
		if need(e) || (i > 0 && e.lineage != list[i-1].lineage) {
			if err := s.load(ctx, store, e.key, keep); err != nil {
				return nil, err
			}
		}
	}
	return s, nil
}

// between returns the values of the steps from first to last.
func (list extents) between(ctx context.Context, store blob.Store, first, last uint64) (*Series, error) {
	return list.read(ctx, store, func(e extent) bool { return e.first <= last && e.last >= first },
		func(step uint64, _ string) bool { return step >= first && step <= last })
}

// withChunks calls f with the chunks of a series, and again if a concurrent Compact deletes one.
func withChunks(ctx context.Context, store blob.Store, run, step string, f func([]blob.Object, extents) error) error {
	for {
		objects, err := store.List(ctx, Prefix(run)+step+"/")
		if err != nil {
			return err
		}
		list, err := extentsOf(objects)
		if err == nil {
			err = f(objects, list)
		}
		if !errors.Is(err, blob.ErrNotFound) {
			return err
		}
	}
}

// Tail selects the part of a series that its writer needs to continue.
type Tail struct {
	// First and Last specify how many steps to select at the start and at the end of the series.
	First, Last uint64
	// Prefix, unless it is empty, also selects all values of the metrics whose names start with it.
	Prefix string
}

// Resume returns the metrics of a workflow step, ready to be continued by a lineage that began after the given training
// step. If tail is not nil, it returns only the part that tail selects.
func Resume(ctx context.Context, store blob.Store, run, step string, lineage uint32, after uint64, tail *Tail) (s *Series, err error) {
	if tail == nil {
		s, err = Read(ctx, store, run, step)
	} else {
		err = withChunks(ctx, store, run, step, func(_ []blob.Object, list extents) (err error) {
			stored, last := list.end()
			if lineage > stored {
				last = min(last, after)
			}
			from, all := last-min(last, tail.Last), tail.Prefix != ""
			s, err = list.read(ctx, store, func(e extent) bool { return all || e.first <= tail.First || e.last > from }, func(step uint64, metric string) bool {
				return step <= tail.First || step > from || (all && strings.HasPrefix(metric, tail.Prefix))
			})
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	s.StartLineage(lineage, after)
	return s, nil
}

// copySteps is the number of steps per chunk of a copy.
const copySteps = 1 << 16

// Copy copies the metrics of one workflow step to the start of the series of another. last is the last training step copied.
func Copy(ctx context.Context, store blob.Store, sourceRun, sourceStep, run, step string, last uint64) error {
	return withChunks(ctx, store, sourceRun, sourceStep, func(objects []blob.Object, list extents) error {
		size := last + 1
		if isLong(objects) {
			size = copySteps
		}
		for first := uint64(0); first <= last; first += size {
			s, err := list.between(ctx, store, first, min(first+size-1, last))
			if err != nil {
				return err
			}
			for row := 0; row < s.Len(); row += copySteps {
				part := s.selectRows(row, min(row+copySteps, s.Len()), nil)
				part.lineage, part.rollbacks = 0, nil
				content, err := part.encodeColumns(columnsHeader{})
				if err == nil {
					_, err = create(ctx, store, run, step, nameOf(0, part.First(), part.Last()), columnsSuffix, content)
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// Points is like Series.Points for the stored metrics of a step. limit must be positive. A long series bypasses the
// cache, which is too small to hold two long series.
func (c *Cache) Points(ctx context.Context, run, step string, from uint64, limit int) (points []Point, more bool, err error) {
	err = withChunks(ctx, c.store, run, step, func(objects []blob.Object, list extents) error {
		if !isLong(objects) {
			return c.Read(ctx, run, step, func(s *Series) error {
				points, more = s.Points(from, limit)
				return nil
			})
		}
		_, last := list.end()
		for span := uint64(limit); ; span *= 4 { // Not every step has a point.
			s, err := list.between(ctx, c.store, from, from+span)
			if err != nil {
				return err
			}
			if points, more = s.Points(from, limit); more || from >= last || span >= last-from {
				return nil
			}
		}
	})
	return points, more, err
}

// Outline returns the points that a chart needs. It divides each metric into at most the given number of ranges, and
// selects the lowest value, the highest value and the first non-finite value of each range. It also selects the metric's
// first and last values.
func (s *Series) Outline(ranges int) []Point {
	byRow := make(map[uint32]map[string]float64)
	for name, c := range s.metrics {
		c.outline(ranges, func(i int) {
			if byRow[c.rows[i]] == nil {
				byRow[c.rows[i]] = make(map[string]float64)
			}
			byRow[c.rows[i]][name] = c.values[i]
		})
	}
	points := make([]Point, 0, len(byRow))
	for _, row := range slices.Sorted(maps.Keys(byRow)) {
		points = append(points, s.pointAt(int(row), byRow[row]))
	}
	return points
}

// ColumnOutline is like Column, but returns only the values that Outline would select among the steps from first to last.
func (s *Series) ColumnOutline(metric string, first, last uint64, ranges int) (result Column) {
	whole := s.metrics[metric]
	if whole == nil || last < first {
		return result
	}
	from := s.indexOf(whole, first)
	end := s.indexOf(whole, min(last, maxStep)+1)
	c := column{rows: whole.rows[from:max(from, end)], values: whole.values[from:max(from, end)]}
	kept := make(map[int]bool)
	c.outline(ranges, func(i int) { kept[i] = true })
	for _, i := range slices.Sorted(maps.Keys(kept)) {
		row := c.rows[i]
		result.Steps = append(result.Steps, s.steps[row])
		result.Times = append(result.Times, s.times[row])
		result.Values = append(result.Values, c.values[i])
	}
	return result
}

// outline calls keep, in any order and possibly twice, with the index of each value that Outline selects.
func (c *column) outline(ranges int, keep func(i int)) {
	n := len(c.values)
	size := (n-1)/max(ranges, 1) + 1
	for first := 0; first < n; first += size {
		lowest, highest, notFinite := -1, -1, -1
		for i := first; i < min(first+size, n); i++ {
			switch value := c.values[i]; {
			case !isFinite(value):
				if notFinite < 0 {
					notFinite = i
				}
			case lowest < 0:
				lowest, highest = i, i
			case value < c.values[lowest]:
				lowest = i
			case value >= c.values[highest]:
				highest = i
			}
		}
		for _, i := range [...]int{lowest, highest, notFinite, 0, n - 1} {
			if i >= 0 {
				keep(i)
			}
		}
	}
}
