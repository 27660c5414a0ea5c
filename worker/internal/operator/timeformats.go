package operator

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

// timeFormatCheck finds two keys that are the same time in different formats. Formulas treat them as equal, but unique, group
// and join do not. It rejects them, or warns once if their equality depends on the order of day and month. A nil value does
// nothing.
type timeFormatCheck struct {
	setting string
	keys    *keyColumns
	advice  func(column string) string
	notes   *Notes // nil after the warning
	rejects bool   // see edition.TimeKeys
	// seen maps the hash of a key's values to its spelling, for each interpretation that formula.Value.TimeKeys returns.
	// Keys without a time are omitted.
	seen [2]map[uint64]timeSpelling
}

type timeSpelling struct {
	hash        uint64
	isAmbiguous bool // whether it has a date that is valid in both orders of day and month
}

// newTimeFormatCheck returns nil if there are no keys.
func (t *transformation) newTimeFormatCheck(setting string, advice func(column string) string, keys *keyColumns) *timeFormatCheck {
	if len(keys.names) == 0 {
		return nil
	}
	return &timeFormatCheck{
		setting: setting, keys: keys, advice: advice, notes: t.step.Notes,
		rejects: t.edition.Has(edition.TimeKeys), seen: [2]map[uint64]timeSpelling{{}, {}},
	}
}

// withTimeFormatChecks wraps next with checks of the keys of unique and group.
func (t *transformation) withTimeFormatChecks(next func(row) error) func(row) error {
	addCheck := func(setting string, keys *keyColumns) {
		s, rest := t.newTimeFormatCheck(setting, timeKeyAdvice, keys), next
		for _, index := range keys.indices {
			t.needOrigin(index)
		}
		next = func(r row) error {
			if err := s.add(r, keys.indices); err != nil {
				return err
			}
			return rest(r)
		}
	}
	if t.groups != nil {
		addCheck("group", t.groups.keyCols)
	}
	if t.unique != nil {
		addCheck("unique", t.unique.keyColumns)
	}
	return next
}

var identifier = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// timeKeyAdvice returns the suggested fix for a key column of unique or group.
func timeKeyAdvice(column string) string {
	value := column
	if !identifier.MatchString(column) {
		value = "column(" + strconv.Quote(column) + ")"
	}
	return fmt.Sprintf("to compare times, add new: {%q: %q}", column, "time("+value+")")
}

// timeKey is a key that contains a time.
type timeKey struct {
	values   [2]uint64 // the hash of each interpretation
	spelling timeSpelling
	culprit  int // the position of the first time that is not in ISO form, or else of the first time
}

// add checks a key and remembers it.
func (c *timeFormatCheck) add(r row, indices []int) error {
	key, ok := c.keyOf(r, indices)
	if !ok {
		return nil
	}
	err := c.compare(r, indices, key)
	for order, value := range key.values {
		c.seen[order][value] = key.spelling
	}
	return err
}

// check reports a key that was already added in another format.
func (c *timeFormatCheck) check(r row, indices []int) error {
	key, ok := c.keyOf(r, indices)
	if !ok {
		return nil
	}
	return c.compare(r, indices, key)
}

// keyOf returns the key of a row. ok is false if it needs no check.
func (c *timeFormatCheck) keyOf(r row, indices []int) (key timeKey, ok bool) {
	if c == nil || (c.notes == nil && !c.rejects) {
		return key, false
	}
	var buf [4][2]string
	readings := buf[:0]
	key.culprit = -1
	isBlamedISO := false
	for i, index := range indices {
		canonical := model.PlainValue(r.fields[index])
		reading, isTime := formula.Field(canonical, r.origins[index]).TimeKeys()
		if isExact := c.keys.exact != nil && c.keys.exact[i]; isExact && c.rejects {
			canonical, isTime = strings.TrimSpace(r.fields[index]), false
		}
		if !isTime {
			reading = [2]string{canonical, canonical}
		} else if key.culprit < 0 || (isBlamedISO && reading[0] != canonical) {
			key.culprit, isBlamedISO = i, reading[0] == canonical
		}
		if reading[0] != reading[1] && reading[0] != canonical && reading[1] != canonical { // An invalid reading is the text itself.
			key.spelling.isAmbiguous = true
		}
		readings = append(readings, reading)
	}
	if key.culprit < 0 {
		return key, false
	}
	key.spelling.hash = xxhash.Sum64String((&keyColumns{indices: indices}).key(r.fields))
	for order := range key.values {
		var text []byte
		for _, reading := range readings {
			text = append(binary.AppendUvarint(text, uint64(len(reading[order]))), reading[order]...)
		}
		key.values[order] = xxhash.Sum64(text)
	}
	return key, true
}

func (c *timeFormatCheck) compare(r row, indices []int, key timeKey) error {
	var others []timeSpelling
	for order, value := range key.values {
		if other, known := c.seen[order][value]; known && other.hash != key.spelling.hash {
			others = append(others, other)
		}
	}
	if len(others) == 0 {
		return nil
	}
	isEqualInBothOrders := len(others) == 2 && others[0] == others[1]
	isCertain := isEqualInBothOrders || (!key.spelling.isAmbiguous && !others[0].isAmbiguous)
	index, column := indices[key.culprit], c.keys.names[key.culprit]
	if isCertain && c.rejects {
		return r.wrapErr(index, fmt.Errorf("the time %.40q also occurs in another format, which %s would take for a different key; "+
			"to keep them apart, write exact(%s); %s", r.fields[index], c.setting, column, c.advice(column)))
	}
	if c.notes != nil {
		c.notes.Notef("%s: %v", c.setting, r.wrapErr(index, fmt.Errorf(
			"the time %.40q also occurs in another format, which counts as a different key; %s", r.fields[index], c.advice(column))))
		c.notes = nil
	}
	return nil
}
