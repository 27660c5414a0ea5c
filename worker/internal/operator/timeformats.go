package operator

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

// timeFormatCheck warns once about two keys that are the same time in different formats. Formulas treat them as equal,
// but unique, group and join do not. A nil value does nothing.
type timeFormatCheck struct {
	setting string
	columns []string
	advice  func(column string) string
	notes   *Notes
	// seen maps the hash of a key's values to the hash of its spelling, for each interpretation that
	// formula.Value.TimeKeys returns. Keys without a time are omitted. The maps are nil after the warning.
	seen [2]map[uint64]uint64
}

// newTimeFormatCheck returns nil in editions whose formulas also compare spellings.
func (t *transformation) newTimeFormatCheck(setting string, advice func(column string) string, columns []string) *timeFormatCheck {
	if !t.edition.Has(edition.TypedFormulas) || len(columns) == 0 {
		return nil
	}
	return &timeFormatCheck{setting, columns, advice, t.step.Notes, [2]map[uint64]uint64{{}, {}}}
}

// withTimeFormatChecks wraps next with checks of the keys of unique and group.
func (t *transformation) withTimeFormatChecks(next func(row) error) func(row) error {
	addCheck := func(setting string, columns []string, indices []int) {
		s, rest := t.newTimeFormatCheck(setting, timeKeyAdvice, columns), next
		for _, index := range indices {
			t.needOrigin(index)
		}
		next = func(r row) error {
			s.add(r, indices)
			return rest(r)
		}
	}
	if t.groups != nil {
		addCheck("group", t.groups.keyCols.names, t.groups.keyCols.indices)
	}
	if t.unique != nil {
		addCheck("unique", t.unique.names, t.unique.indices)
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

// add checks a key and remembers it.
func (c *timeFormatCheck) add(r row, indices []int) {
	if values, spelling, ok := c.check(r, indices); ok {
		c.seen[0][values[0]], c.seen[1][values[1]] = spelling, spelling
	}
}

// check warns if a key was already added in another format. ok is true if the key should be remembered under the
// returned hashes.
func (c *timeFormatCheck) check(r row, indices []int) (values [2]uint64, spelling uint64, ok bool) {
	if c == nil || c.seen[0] == nil {
		return values, 0, false
	}
	var buf [4][2]string
	keys, culprit := buf[:0], -1 // Blame the first timestamp that is not in ISO form, or else the first timestamp.
	isBlamedISO := false
	for i, index := range indices {
		canonical := model.PlainValue(r.fields[index])
		key, isTime := formula.Field(canonical, r.origins[index]).TimeKeys()
		if !isTime {
			key = [2]string{canonical, canonical}
		} else if culprit < 0 || (isBlamedISO && key[0] != canonical) {
			culprit, isBlamedISO = i, key[0] == canonical
		}
		keys = append(keys, key)
	}
	if culprit < 0 {
		return values, 0, false
	}
	spelling = xxhash.Sum64String((&keyColumns{indices: indices}).key(r.fields))
	for order := range values {
		var text []byte
		for _, key := range keys {
			text = append(binary.AppendUvarint(text, uint64(len(key[order]))), key[order]...)
		}
		values[order] = xxhash.Sum64(text)
		if previous, known := c.seen[order][values[order]]; known && previous != spelling {
			c.notes.Notef("%s: %v", c.setting, r.wrapErr(indices[culprit], fmt.Errorf(
				"the time %.40q also occurs in another format, which counts as a different key; %s",
				r.fields[indices[culprit]], c.advice(c.columns[culprit]))))
			c.seen = [2]map[uint64]uint64{}
			return values, 0, false
		}
	}
	return values, spelling, true
}
