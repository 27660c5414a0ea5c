package worker

import (
	"fmt"
	"strings"

	"github.com/weir-ml/weir/internal/formula"
	"github.com/weir-ml/weir/model"
)

// distinctRecords implements the unique setting: it detects records whose key columns equal those of an earlier record.
type distinctRecords struct {
	*keyColumns
	seen map[string]bool
	room *room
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
	if err := d.remember(key, record, d.room); err != nil {
		return false, err
	}
	return true, d.room.take("unique", []string{key})
}

// groups implements the group setting: it aggregates records with equal keys into one. Groups are in order of first
// appearance.
type groups struct {
	by      *keyColumns
	totals  []*madeColumn
	markers *model.Markers
	room    *room
	places  map[string]int // index in all, by key
	all     []*group
}

type group struct {
	values  []string
	origins []*formula.Origin // of the values
	totals  []*formula.Totals
}

func (g *groups) add(r row) error {
	key := g.by.key(r.fields)
	place, known := g.places[key]
	if known {
		g.by.warnIfMerged(g.all[place].values, r.fields)
	} else {
		next := &group{}
		for _, column := range g.by.places {
			next.values = append(next.values, strings.Clone(r.fields[column]))
			next.origins = append(next.origins, r.origins[column])
		}
		for _, total := range g.totals {
			next.totals = append(next.totals, total.NewTotals())
		}
		place = len(g.all)
		g.places[key], g.all = place, append(g.all, next)
		if err := g.room.take("group", append([]string{key, strings.Repeat(" ", 150*len(g.totals))}, next.values...)); err != nil {
			return err
		}
	}
	for i, total := range g.totals {
		err := total.read(r, g.markers)
		if err == nil {
			err = total.locate(r, g.all[place].totals[i].Add(total.fields))
		}
		if err != nil {
			return dataError(fmt.Errorf("%s: %w", total.Formula, err))
		}
	}
	return nil
}

func (g *groups) each(next func(row) error) error {
	for _, group := range g.all {
		wrong := func(_ int, err error) error {
			return fmt.Errorf("group %.80q: %w", strings.Join(group.values, ", "), err)
		}
		r := row{group.values, group.origins, wrong}
		for i, total := range g.totals {
			v := group.totals[i].Result()
			if err := v.Err(); err != nil {
				return dataError(fmt.Errorf("%s: %w", total.Formula, wrong(0, err)))
			}
			r.fields, r.origins = append(r.fields, total.Format(v)), append(r.origins, total.originOf(v))
			total.observe(v)
		}
		if err := next(r); err != nil {
			return err
		}
	}
	return nil
}
