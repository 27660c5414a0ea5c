package dataloader

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
)

// classIndex maps label strings to class indexes. From encoding.EqualValues on, a label matches the class with an equal
// value (see model.PlainValue), or else the only class that differs from it in case alone.
type classIndex struct {
	byName      map[string]int32 // class names, and other spellings seen so far
	byValue     map[string]int32 // nil if every distinct string is a separate class
	byLowercase map[string]int32 // by lowercase value; ambiguousClass if several classes match
}

const (
	ambiguousClass = -1
	// maxSpellings limits the label strings that a classIndex or a splitter stores.
	maxSpellings = 8 * maxClasses
)

func newClassIndex(e edition.Edition, names []string) *classIndex {
	index := &classIndex{byName: make(map[string]int32, len(names))}
	for i, name := range names {
		index.byName[name] = int32(i)
	}
	if !e.Has(encoding.EqualValues) {
		return index
	}
	index.byValue = make(map[string]int32, len(names))
	index.byLowercase = make(map[string]int32, len(names))
	for i, name := range names {
		value := model.PlainValue(name)
		index.byValue[value] = int32(i)
		lower := strings.ToLower(value)
		if _, exists := index.byLowercase[lower]; exists {
			i = ambiguousClass
		}
		index.byLowercase[lower] = int32(i)
	}
	return index
}

// mergesSpellings reports whether equal values, such as 1 and 1.0, are the same class.
func (f *classIndex) mergesSpellings() bool { return f.byValue != nil }

// find returns the index of the class that matches text.
func (f *classIndex) find(text string) (index int32, found bool) {
	if index, found = f.byName[text]; found || !f.mergesSpellings() {
		return index, found
	}
	value := model.PlainValue(text)
	if index, found = f.byValue[value]; !found {
		index, found = f.byLowercase[strings.ToLower(value)]
		found = found && index != ambiguousClass
	}
	if found && len(f.byName) < maxSpellings {
		f.byName[strings.Clone(text)] = index
	}
	return index, found
}

// classNames returns the distinct classes among labels, in the order of the model's outputs: numerically if all are
// integers, otherwise lexicographically. A class with several spellings is named by the spelling that sorts first, and
// merged lists two spellings of each such class.
func classNames(e edition.Edition, labels []string) (names []string, merged [][2]string) {
	type class struct {
		name, value string
		other       string // another spelling, if any
		number      int64
	}
	var classes []class
	indexes := make(map[string]int, len(labels)) // index in classes, by value
	allIntegers := true
	for _, text := range labels {
		value := text
		if e.Has(encoding.EqualValues) {
			value, text = model.PlainValue(text), model.DecodeText(text)
		}
		if index, found := indexes[value]; found {
			c := &classes[index]
			c.name, c.other = min(c.name, text), max(c.name, c.other, text)
			continue
		}
		indexes[value] = len(classes)
		number, err := strconv.ParseInt(value, 10, 64)
		allIntegers = allIntegers && err == nil
		classes = append(classes, class{name: text, value: value, number: number})
	}
	slices.SortFunc(classes, func(a, b class) int {
		if allIntegers && a.number != b.number {
			return cmp.Compare(a.number, b.number)
		}
		return cmp.Compare(a.value, b.value)
	})
	for _, c := range classes {
		names = append(names, c.name)
		if c.other != "" && c.other != c.name {
			merged = append(merged, [2]string{c.name, c.other})
		}
	}
	return names, merged
}

// mergeCase merges classes that differ only in case. A merged class has the name of its most frequent member and the
// sum of their record counts. variants lists the members of the first such group, if any.
func mergeCase(names []string, records []int) (merged []ValueCount, variants []string) {
	groups := make(map[string][]int, len(names)) // indexes in names, by lowercase value
	fold := func(name string) string { return strings.ToLower(model.PlainValue(name)) }
	for i, name := range names {
		lower := fold(name)
		groups[lower] = append(groups[lower], i)
	}
	for i, name := range names {
		group := groups[fold(name)]
		if best := slices.MaxFunc(group, func(a, b int) int { return cmp.Compare(records[a], records[b]) }); best == i {
			all := 0
			for _, index := range group {
				all += records[index]
			}
			merged = append(merged, ValueCount{Value: name, Records: all})
		}
		if len(group) > 1 && variants == nil {
			for _, index := range group {
				variants = append(variants, names[index])
			}
		}
	}
	return merged, variants
}
