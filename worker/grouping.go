package worker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/formula"
	"github.com/weir-ml/weir/model"
)

// keyOf returns a text that records share whose columns have the same values, missing ones included.
func keyOf(record []string, places []int) string {
	if len(places) == 1 {
		return model.PlainValue(record[places[0]])
	}
	var key strings.Builder
	for _, place := range places {
		plain := model.PlainValue(record[place])
		fmt.Fprintf(&key, "%d:%s", len(plain), plain)
	}
	return key.String()
}

// distinctRecords finds records that have the same values in some columns as an earlier one.
type distinctRecords struct {
	places []int
	seen   map[string]bool
	room   *room
}

func (d *distinctRecords) add(record []string) (isNew bool, err error) {
	key := keyOf(record, d.places)
	if d.seen[key] {
		return false, nil
	}
	d.seen[key] = true
	return true, d.room.take("unique", []string{key})
}

// groups make one record of all with the same values. They keep the order in which these came first.
type groups struct {
	by      []int
	totals  []*madeColumn
	markers *model.Markers
	room    *room
	places  map[string]int // in all
	all     []*group
}

type group struct {
	values []string
	totals []*formula.Totals
}

func (g *groups) add(record []string) error {
	key := keyOf(record, g.by)
	place, known := g.places[key]
	if !known {
		next := &group{}
		for _, column := range g.by {
			next.values = append(next.values, strings.Clone(record[column]))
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
		wrong := func(place int, err error) error { return fmt.Errorf("%s: %w", total.Formula, err) }
		if err := total.read(record, g.markers, wrong); err != nil {
			return Permanent(err)
		}
		g.all[place].totals[i].Add(total.fields)
	}
	return nil
}

func (g *groups) each(next func(record []string) error) error {
	for _, group := range g.all {
		record := group.values
		for i, total := range g.totals {
			record = append(record, valueText(group.totals[i].Result(), total.Kind()))
		}
		if err := next(record); err != nil {
			return err
		}
	}
	return nil
}

// sortKey is a column to sort by.
type sortKey struct {
	place int
	turn  int // -1 for the largest first, else 1
}

func (t *transformation) sortKeys() (keys []sortKey, err error) {
	for _, name := range t.config.Sort {
		key := sortKey{turn: 1}
		if dataloader.FieldNamed(t.columns, name) < 0 && strings.HasPrefix(name, "-") {
			name, key.turn = name[1:], -1
		}
		if key.place, err = t.place(name); err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// sortedRecords keeps all records until it is known which one is first.
type sortedRecords struct {
	keys    []sortKey
	room    *room
	markers *model.Markers
	records [][]string
}

func (s *sortedRecords) add(record []string) error {
	s.records = append(s.records, slices.Clone(record))
	return s.room.take("sort", record)
}

// each visits the records. Those with equal keys keep their order.
func (s *sortedRecords) each(next func(record []string) error) error {
	type sortable struct {
		record  []string
		numbers []formula.Value // of the keys
	}
	isText := make([]bool, len(s.keys)) // A column with one text is sorted as texts.
	items := make([]sortable, len(s.records))
	for i, record := range s.records {
		items[i] = sortable{record, make([]formula.Value, len(s.keys))}
		for k, key := range s.keys {
			value, err := fieldValue(record[key.place], formula.Number, s.markers)
			items[i].numbers[k], isText[k] = value, isText[k] || err != nil
		}
	}
	slices.SortStableFunc(items, func(a, b sortable) int {
		for k, key := range s.keys {
			x, y := a.record[key.place], b.record[key.place]
			if order := cmp.Compare(missingRank(x, s.markers), missingRank(y, s.markers)); order != 0 {
				return order
			}
			order := cmp.Compare(a.numbers[k].Number, b.numbers[k].Number)
			if isText[k] {
				order = strings.Compare(x, y)
			}
			if order != 0 {
				return order * key.turn
			}
		}
		return 0
	})
	for _, item := range items {
		if err := next(item.record); err != nil {
			return err
		}
	}
	return nil
}

func missingRank(text string, markers *model.Markers) int {
	if markers.Missing(strings.TrimSpace(text), false) {
		return 1
	}
	return 0
}
