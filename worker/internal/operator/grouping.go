package operator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

// distinctRecords implements the unique setting: it detects records whose key columns equal those of an earlier record.
type distinctRecords struct {
	*keyColumns
	seen   map[string]bool
	budget *memoryBudget
	// dropped is the number of duplicates.
	dropped int
}

func (d *distinctRecords) add(record []string) (isNew bool, err error) {
	key := d.key(record)
	if d.seen[key] {
		d.dropped++
		d.checkMerge(key, record)
		return false, nil
	}
	d.seen[key] = true
	if err := d.recordSpelling(key, record, d.budget); err != nil {
		return false, err
	}
	return true, d.budget.charge("unique", []string{key})
}

// groups implements the group setting: it aggregates records with equal keys into one. Groups are in order of first
// appearance.
type groups struct {
	keyCols *keyColumns
	totals  []*computedColumn
	carried []int // slots copied from a group's first record and placed after its totals
	markers *model.Markers
	budget  *memoryBudget
	indices map[string]int // index in all, by key
	all     []*group
}

type group struct {
	values  []string
	origins []*formula.Origin // the origins of the values
	totals  []*formula.Totals
	carried []string
}

func (g *groups) add(r row) error {
	key := g.keyCols.key(r.fields)
	index, known := g.indices[key]
	if known {
		g.keyCols.warnIfMerged(g.all[index].values, r.fields)
	} else {
		next := &group{}
		for _, column := range g.keyCols.indices {
			next.values = append(next.values, strings.Clone(r.fields[column]))
			next.origins = append(next.origins, r.origins[column])
		}
		for _, slot := range g.carried {
			next.carried = append(next.carried, strings.Clone(r.fields[slot]))
		}
		for _, total := range g.totals {
			next.totals = append(next.totals, total.NewTotals())
		}
		index = len(g.all)
		g.indices[key], g.all = index, append(g.all, next)
		if err := g.budget.charge("group", slices.Concat([]string{key, strings.Repeat(" ", 150*len(g.totals))}, next.values, next.carried)); err != nil {
			return err
		}
	}
	for i, total := range g.totals {
		err := total.read(r, g.markers)
		if err == nil {
			err = total.locate(r, g.all[index].totals[i].Add(total.fields))
		}
		if err != nil {
			return DataError(fmt.Errorf("%s: %w", total.Formula, err))
		}
	}
	return nil
}

func (g *groups) forEach(next func(row) error) error {
	for _, group := range g.all {
		wrapErr := func(_ int, err error) error {
			return fmt.Errorf("group %.80q: %w", strings.Join(group.values, ", "), err)
		}
		r := row{group.values, group.origins, wrapErr}
		for i, total := range g.totals {
			v := group.totals[i].Result()
			if err := v.Err(); err != nil {
				return DataError(fmt.Errorf("%s: %w", total.Formula, wrapErr(0, err)))
			}
			r.fields, r.origins = append(r.fields, total.Format(v)), append(r.origins, total.originOf(v))
			total.observe(v)
		}
		r.fields = append(r.fields, group.carried...)
		if err := next(r); err != nil {
			return err
		}
	}
	return nil
}
