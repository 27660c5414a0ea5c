package operator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

// sortKey is a column to sort by.
type sortKey struct {
	name      string
	index     int
	direction int  // -1 for descending, 1 for ascending
	isText    bool // The values are compared as strings.
}

func (t *transformation) sortKeys() (keys []sortKey, err error) {
	for _, name := range t.config.Sort {
		key := sortKey{name: name, direction: 1}
		if dataloader.FieldNamed(t.columns, name) < 0 && strings.HasPrefix(name, "-") {
			key.name, key.direction = name[1:], -1
		}
		if key.index, err = t.columnIndex(key.name); err != nil {
			return nil, err
		}
		if t.groups == nil {
			t.isInput[key.index] = true
			t.needOrigin(key.index)
		} else if key.index < len(t.groups.keyCols.indices) {
			t.needOrigin(t.groups.keyCols.indices[key.index])
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// sortedRecords implements the sort setting by buffering all records in memory.
type sortedRecords struct {
	keys    []sortKey
	budget  *memoryBudget
	markers *model.Markers
	notes   *Notes
	items   []sortable
}

// sortable is a record with the values of its keys.
type sortable struct {
	record []string
	values []formula.Value
}

func (s *sortedRecords) add(r row) error {
	item := sortable{slices.Clone(r.fields), make([]formula.Value, len(s.keys))}
	for k, key := range s.keys {
		text := r.fields[key.index]
		if s.markers.Missing(strings.TrimSpace(text), false) {
			continue
		}
		item.values[k] = formula.Field(text, nil)
		origin := r.origins[key.index]
		s.keys[k].isText = key.isText || origin.IsText()
		// The order of day and month is inferred from the whole column, since few of its records may reach the sort.
		if isTimes, err := holdsTimes(text, origin); err != nil {
			return DataError(err)
		} else if isTimes {
			item.values[k] = formula.Field(text, origin).ISOTime()
		}
		if err := item.values[k].Err(); err != nil {
			return DataError(fmt.Errorf("sort: %w", r.wrapErr(key.index, err)))
		}
	}
	s.items = append(s.items, item)
	return s.budget.charge("sort", r.fields)
}

// holdsTimes reports whether a field belongs to a column of times. For a number, it avoids the pass that detects types.
func holdsTimes(text string, origin *formula.Origin) (bool, error) {
	if origin == nil || origin.Type == nil {
		return false, nil
	}
	if _, err := origin.Number(text); err == nil {
		return false, nil
	}
	column, err := origin.Type()
	return column.Times, err
}

// convert parses the values of key k as numbers or times, if the whole column has that type.
func (s *sortedRecords) convert(k int) error {
	key := &s.keys[k]
	toNumber := func(text string) (formula.Value, error) { return dataloader.ExactQuantity(text, s.markers) }
	firstInvalid := slices.IndexFunc(s.items, func(item sortable) bool { _, err := toNumber(item.values[k].Text); return err != nil })
	if firstInvalid < 0 {
		for _, item := range s.items {
			if v := &item.values[k]; v.Is {
				*v, _ = toNumber(v.Text) // The search above found no error.
			}
		}
		return nil
	}
	key.isText = true
	detector := dataloader.NewTypeDetector(s.markers)
	for _, item := range s.items {
		detector.Add(item.values[k].Text)
	}
	column := detector.Type()
	if column.Numbers {
		s.notes.Notef("sort: column %s is sorted as strings, so 10 precedes 9, because %.40q is not a number; "+
			"correct it, or filter it out with 'where'", key.name, s.items[firstInvalid].values[k].Text)
	}
	key.isText = !column.Times
	if key.isText {
		return nil
	}
	origin := knownOrigin(s.markers, column)
	for _, item := range s.items {
		item.values[k] = formula.Field(item.values[k].Text, origin).Time()
		if err := item.values[k].Err(); err != nil {
			return Permanent(fmt.Errorf("sort: column %s: %w", key.name, err))
		}
	}
	return nil
}

// forEach sorts the records stably and calls next for each.
func (s *sortedRecords) forEach(next func(record []string) error) error {
	for k, key := range s.keys {
		if key.isText {
			continue
		}
		if err := s.convert(k); err != nil {
			return err
		}
	}
	slices.SortStableFunc(s.items, func(a, b sortable) int {
		for k, key := range s.keys {
			if order := s.compare(a, b, k, key); order != 0 {
				return order
			}
		}
		return 0
	})
	for _, item := range s.items {
		if err := next(item.record); err != nil {
			return err
		}
	}
	return nil
}

// compare orders two records by key k. Missing values come last in either direction.
func (s *sortedRecords) compare(a, b sortable, k int, key sortKey) int {
	x, y := a.values[k], b.values[k]
	switch {
	case x.Is && !y.Is:
		return -1
	case !x.Is && y.Is:
		return 1
	case !x.Is:
		return 0
	case key.isText:
		return strings.Compare(a.record[key.index], b.record[key.index]) * key.direction
	}
	return formula.Compare(x, y) * key.direction
}
