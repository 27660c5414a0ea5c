package operator

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// keyColumns are the columns by which records are compared for "unique", "group" or a join. Different spellings of a
// value, such as 1.1 and 1.10, are equal unless the column is specified as exact(name).
type keyColumns struct {
	names   []string
	indices []int  // indices in a record
	exact   []bool // nil if no column is exact

	// setting and notes are for the warning about merged spellings. notes is nil if the warning is disabled or has
	// already been reported.
	setting string
	notes   *Notes
	// spellings holds the first spelling of each key that is not in canonical form; see recordSpelling.
	spellings map[string][]string
}

func (t *transformation) newKeyColumns(setting string) *keyColumns {
	return &keyColumns{setting: setting, notes: t.step.Notes, spellings: make(map[string][]string)}
}

// keyColumns resolves the keys of unique or group.
func (t *transformation) keyColumns(setting string, keys []string) (*keyColumns, error) {
	k := t.newKeyColumns(setting)
	for _, key := range keys {
		name, isExact := t.keyColumn(key, func(name string) bool { return dataloader.FieldNamed(t.columns, name) >= 0 })
		index, err := t.inputIndex(name)
		if err != nil {
			return nil, err
		}
		k.addColumn(name, index, isExact)
	}
	return k, nil
}

// keyColumn returns the column that a key names. A column that is itself called exact(x) takes precedence.
func (t *transformation) keyColumn(key string, exists func(name string) bool) (name string, isExact bool) {
	if exists(key) {
		return key, false
	}
	return workflow.ExactKey(key)
}

func (k *keyColumns) addColumn(name string, index int, isExact bool) {
	k.names = append(k.names, name)
	k.indices = append(k.indices, index)
	k.exact = append(k.exact, isExact)
}

// value returns the comparison form of the i-th key column.
func (k *keyColumns) value(record []string, i int) string {
	if text := record[k.indices[i]]; isBinary(text) {
		return text
	}
	if k.exact != nil && k.exact[i] {
		return strings.TrimSpace(record[k.indices[i]])
	}
	return model.PlainValue(record[k.indices[i]])
}

// isBinary reports whether a value is not text, such as a hash or a packed integer.
func isBinary(value string) bool {
	isControl := func(r rune) bool { return r < ' ' && !unicode.IsSpace(r) }
	return !utf8.ValidString(value) || strings.ContainsFunc(value, isControl)
}

// key returns a string that is equal for records with equal key values, including missing ones.
func (k *keyColumns) key(record []string) string {
	if len(k.indices) == 1 {
		return k.value(record, 0)
	}
	var key strings.Builder
	for i := range k.indices {
		value := k.value(record, i)
		fmt.Fprintf(&key, "%d:%s", len(value), value)
	}
	return key.String()
}

// isComplete reports whether no value of a record's key is empty.
func (k *keyColumns) isComplete(record []string) bool {
	for i := range k.indices {
		if k.value(record, i) == "" {
			return false
		}
	}
	return true
}

// rawValues returns the key columns of a record as spelled in the file.
func (k *keyColumns) rawValues(record []string) []string {
	values := make([]string, len(k.indices))
	for i, index := range k.indices {
		values[i] = strings.Clone(record[index])
	}
	return values
}

// quote returns the key of a record for a message.
func (k *keyColumns) quote(record []string) string {
	return fmt.Sprintf("%.80q", strings.Join(k.rawValues(record), ", "))
}

// describeMerge describes how the spelling of a key differs between record and the first record with that key, or
// returns "" if they match. first[i] is the i-th key value of that first record. Surrounding spaces are ignored.
func (k *keyColumns) describeMerge(first, record []string) string {
	for i, index := range k.indices {
		if a, b := strings.TrimSpace(first[i]), strings.TrimSpace(record[index]); a != b {
			return fmt.Sprintf("%.40q and %.40q count as the same key; if they are different, write exact(%s) instead of %[3]s",
				a, b, k.names[i])
		}
	}
	return ""
}

// warnIfMerged warns once if describeMerge finds a difference.
func (k *keyColumns) warnIfMerged(first, record []string) {
	if k.notes == nil {
		return
	}
	if merge := k.describeMerge(first, record); merge != "" {
		k.notes.Notef("%s: %s", k.setting, merge)
		k.notes, k.spellings = nil, nil
	}
}

// recordSpelling saves the spelling of a key's first record for checkMerge, for callers that store only keys. The usual
// canonical spelling needs no memory.
func (k *keyColumns) recordSpelling(key string, record []string, budget *memoryBudget) error {
	for i, index := range k.indices {
		if k.notes != nil && k.value(record, i) != strings.TrimSpace(record[index]) {
			k.spellings[key] = k.rawValues(record)
			return budget.charge(k.setting, k.spellings[key])
		}
	}
	return nil
}

// checkMerge is warnIfMerged for a key whose first record was passed to recordSpelling.
func (k *keyColumns) checkMerge(key string, record []string) {
	if k.notes == nil {
		return
	}
	first, hasSavedSpelling := k.spellings[key]
	if !hasSavedSpelling {
		var buf [4]string
		first = buf[:0]
		for i := range k.indices {
			first = append(first, k.value(record, i))
		}
	}
	k.warnIfMerged(first, record)
}
