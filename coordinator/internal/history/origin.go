package history

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
)

// Origin is the start of a workflow step that has logged a value. It is zero for any other program.
//
// A later start replaces the values at the training steps that it repeats. If its settings differ, it replaces all values of
// its step. The origin is part of a block's name, so earlier releases still read the block.
type Origin struct {
	Step string
	// Settings is a checksum of the step's settings.
	Settings             uint32
	Attempt, Incarnation uint32
}

func (o Origin) compare(other Origin) int {
	return cmp.Or(cmp.Compare(o.Step, other.Step), cmp.Compare(o.Attempt, other.Attempt), cmp.Compare(o.Incarnation, other.Incarnation))
}

// suffix returns the end of the names of the origin's blocks.
func (o Origin) suffix() string {
	if o.Step == "" {
		return ""
	}
	return fmt.Sprintf(".%d.%d.%d.%s", o.Settings, o.Attempt, o.Incarnation, o.Step)
}

// originOf returns the origin of the block with a key.
func originOf(key string) (o Origin) {
	_, suffix, _ := strings.Cut(path.Base(key), ".")
	if _, err := fmt.Sscanf(suffix, "%d.%d.%d.%s", &o.Settings, &o.Attempt, &o.Incarnation, &o.Step); err != nil {
		return Origin{}
	}
	return o
}

// current returns the columns of a metric that no start with other settings has replaced, with later starts last.
func (h *History) current(key Key) (columns []*column) {
	for origin, c := range h.columns[key] {
		if origin.Settings == h.latest[origin.Step].Settings {
			columns = append(columns, c)
		}
	}
	slices.SortFunc(columns, func(a, b *column) int { return a.origin.compare(b.origin) })
	return columns
}

// merge returns the values of the result of current in time order, without those that a later start has repeated.
func merge(columns []*column) (values []Value) {
	type place struct {
		step         string
		trainingStep int64
	}
	owners := make(map[place]*column)
	for _, c := range slices.Backward(columns) {
		// A program that passes no steps logs everything at step 0, so its repeated values cannot be recognized.
		lacksSteps := len(c.values) > 1 && c.last.Step == 0
		for _, v := range c.values {
			at := place{c.origin.Step, v.Step}
			owners[at] = cmp.Or(owners[at], c)
			if owners[at] == c || lacksSteps {
				values = append(values, v)
			}
		}
	}
	slices.SortFunc(values, compare)
	return values
}
