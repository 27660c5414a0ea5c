package dataloader

import (
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/model"
)

// Layout holds the columns of a file and the caller's choice of which to decode. A reader fills in the header; the
// caller then binds the label, the features and the categories before it reads the first record.
type layout struct {
	rules
	name   string // file name, for messages
	header []string
	// Constants are the trailing columns of Header, which the file does not store. If records name their columns, the
	// constants are added to each record instead.
	constants []Constant
	indexes   map[string]int // index in Header, by name; built lazily
	// OpenEnded is set while there is no fixed header: records name their columns, so any requested column may exist.
	openEnded bool
	// Collect adds every column that a record names to Header.
	collect bool
	// Sparse means that a column that a record omits is 0 rather than missing.
	sparse bool

	// Shapes records the columns in which ReadStrings has found lists or nested values, because the strings do not show
	// that.
	shapes     map[int]Kind
	hasStrings map[int]bool // columns in which an exact read has found a string, in formats that distinguish strings from numbers

	lists map[int]*listStats // statistics of list columns, gathered while Collect is set
	// VectorLength returns the number of numeric columns into which a list column expands, or 0. It is nil for formats
	// whose header has no lists.
	vectorLength func(column int) (int, error)
	elements     map[int]vectorElement // the columns after the file's own, each of which is one element of a vector

	projection []int       // columns that ReadStrings must return; nil for all
	transcoder *Transcoder // nil for formats that define their text encoding
	label      int         // index of the label column; -1 if the label is numeric
	threshold  *float32    // if not nil, turns a numeric label into two classes
	belowClass string      // class name for numbers below the threshold; set lazily
	aboveClass string      // class name for the other numbers
	// Classify returns the index of a class. It can reject a single record with an ordinary error, or the whole read
	// with a ClassError. It is called at least once for each class that a record has, and for no others.
	classify   func(class string) (int32, error)
	bad        *badRecords // policy for invalid records; nil makes them fatal
	features   []int       // column index of each feature
	optional   []bool      // features that may be missing, and are then NaN; nil for none
	categories *model.Keys
	keys       []uint64 // category keys of the last record
	caches     []*Cache // for each categorical column; nil where parsing is as fast as a lookup
	// Markers are the strings that denote a missing value. Quantities are the categorical columns that hold only
	// numbers or times, in which placeholders such as "?" are missing too. NumericLabels means that the same applies to
	// the label, except for the strings in Classes.
	markers       model.Markers
	quantities    []string
	numericLabels bool
	classes       []string
	traits        []*columnTraits // for each categorical column; nil unless the caller collects them
	nominal       []bool          // categorical columns whose values a term uses as names, so that numbers must be valid names
	separable     []bool          // categorical columns whose list elements can be converted to keys independently
}

// NewLayout returns the layout of a file with the given header. It rejects duplicate names and too many columns.
func newLayout(name string, columns []string) (layout, error) {
	if len(columns) > maxColumns {
		return layout{}, fmt.Errorf("%s has too many columns: got %d, the limit is %d", name, len(columns), maxColumns)
	}
	seen := make(map[string]int, len(columns))
	for i, column := range columns {
		first, twice := seen[column]
		if twice && column == "" {
			return layout{}, fmt.Errorf("%s: columns %d and %d have no name; the first line must name every column, with no title line above it", name, first+1, i+1)
		}
		if twice {
			return layout{}, fmt.Errorf("%s: columns %d and %d are both named %q; if the file has no header, add one, or pass the names with --header a,b,c in 'weir init' or 'header: [a, b, c]' in the split step",
				name, first+1, i+1, column)
		}
		seen[column] = i
	}
	return layout{name: name, header: columns, label: -1, categories: new(model.Keys)}, nil
}

// NumericColumns returns, in file order, the names of all columns except the label, the ignored columns and the
// categorical columns.
func (l *layout) numericColumns(label string, ignore []string, categories []model.Category) ([]string, error) {
	if err := l.bindCategories(categories); err != nil {
		return nil, err
	}
	for _, name := range append([]string{label}, ignore...) {
		if _, err := l.column(name); err != nil {
			return nil, err
		}
	}
	if slices.Contains(ignore, label) {
		return nil, fmt.Errorf("column %q is the label and cannot be ignored", label)
	}
	var names []string
	for i, name := range l.header {
		if name != label && !slices.Contains(ignore, name) && !l.categories.Uses(i) {
			names = append(names, name)
		}
	}
	if len(names) == 0 && len(categories) == 0 {
		return nil, fmt.Errorf("%s has no features: all columns except the label %q are ignored", l.name, label)
	}
	return names, nil
}

// Bind selects the label and the features by name. A numeric label is read as an extra feature after the others.
func (l *layout) bind(label string, isNumber bool, features []string) (err error) {
	if l.label, err = l.column(label); err != nil {
		return err
	}
	if isNumber {
		l.label, features = -1, append(slices.Clip(features), label)
	}
	l.features = make([]int, len(features))
	for i, name := range features {
		if l.features[i], err = l.column(name); err != nil {
			return err
		}
	}
	return nil
}

// BindCategories selects the categories to read.
func (l *layout) bindCategories(categories []model.Category) (err error) {
	if l.categories, err = model.BindCategories(categories, l.column); err != nil {
		return err
	}
	l.categories.UseMarkers(l.markers, l.quantities)
	n := l.categories.NumColumns()
	l.caches, l.nominal, l.separable = make([]*Cache, n), make([]bool, n), make([]bool, n)
	for i := range l.caches {
		column := l.header[l.categories.Place(i)]
		l.nominal[i] = anyTerm(categories, column, model.Term.TakesNames)
		l.separable[i] = len(l.categories.Values(i)) == 1 && !anyTerm(categories, column, needsWholeField)
		if !l.categories.HasLists() && anyTerm(categories, column, needsParsing) {
			m := newCache(len(l.categories.Values(i)))
			l.caches[i] = &m
		}
	}
	return nil
}

// anyTerm reports whether a term that reads the column satisfies a predicate.
func anyTerm(categories []model.Category, column string, is func(model.Term) bool) bool {
	return slices.ContainsFunc(categories, func(c model.Category) bool {
		return slices.ContainsFunc(c.Terms, func(t model.Term) bool { return t.Column == column && is(t) })
	})
}

// needsParsing reports whether a term parses its field as a time or a number.
func needsParsing(t model.Term) bool { return t.Function != "" }

// needsWholeField reports whether a term needs the whole field, rather than the elements between each ListSeparator.
func needsWholeField(t model.Term) bool { return t.Separator != listSeparator }

// SetCategoryCached is SetCategory with a cache, for columns that are expensive to parse.
func (l *layout) setCategoryCached(i int, field string) error {
	m := l.caches[i]
	if m == nil {
		return l.setCategory(i, field)
	}
	hash, text := xxhash.Sum64String(field), stringBytes(field)
	known, ok := m.find(hash, text)
	if ok {
		l.categories.Restore(i, known)
		return nil
	}
	if err := l.setCategory(i, field); err != nil {
		return err
	}
	copy(known, l.categories.Values(i))
	m.store(hash, text)
	return nil
}

// lookup returns the index of a column that is already in the header.
func (l *layout) lookup(name string) (place int, known bool) {
	if l.indexes == nil {
		l.indexes = make(map[string]int, len(l.header))
	}
	for i := len(l.indexes); i < len(l.header); i++ { // Names are unique, so the map's size is the number of columns indexed.
		l.indexes[l.header[i]] = i
	}
	place, known = l.indexes[name]
	return place, known
}

// Column returns the index of the named column. It adds the column to the header if the layout is open-ended or the
// name refers to a vector element. Otherwise the error suggests similar names.
func (l *layout) column(name string) (int, error) {
	if i, known := l.lookup(name); known {
		return i, nil
	}
	if l.openEnded {
		l.header = append(l.header, name)
		return len(l.header) - 1, nil
	}
	if l.vectorLength != nil {
		if place, ok, err := l.vectorColumn(name); ok || err != nil {
			return place, err
		}
	}
	return 0, fmt.Errorf("%s has no column %q%s", l.name, name, suggest(name, l.header))
}

// vectorColumn adds a column for a name that refers to a vector element, such as embedding3.
func (l *layout) vectorColumn(name string) (column int, ok bool, err error) {
	for vector, header := range l.header {
		place, ok := elementIndex(header, name)
		if !ok {
			continue
		}
		if length, err := l.vectorLength(vector); err != nil || place >= length {
			if err != nil {
				return 0, false, err
			}
			continue
		}
		if l.elements == nil {
			l.elements = make(map[int]vectorElement)
		}
		l.header = append(l.header, name)
		l.elements[len(l.header)-1] = vectorElement{vector, place}
		return len(l.header) - 1, true, nil
	}
	return 0, false, nil
}

// NoteShape records that a column holds lists or nested values. Nested takes precedence, because such a column is
// unusable.
func (l *layout) noteShape(column int, shape Kind) {
	if l.shapes[column] >= shape {
		return
	}
	if l.shapes == nil {
		l.shapes = make(map[int]Kind)
	}
	l.shapes[column] = shape
}

// noteString records that a column has a value of type string, even if it looks like a number.
func (l *layout) noteString(column int) {
	if l.hasStrings[column] {
		return
	}
	if l.hasStrings == nil {
		l.hasStrings = make(map[int]bool)
	}
	l.hasStrings[column] = true
}

// AbsentText returns the string for a column that a record omits.
func (l *layout) absentText() string {
	if l.sparse {
		return "0"
	}
	return ""
}

// IsLabel reports whether a column is the label. A numeric label is the last feature.
func (l *layout) isLabel(column int) bool {
	return column == l.label || l.label < 0 && len(l.features) > 0 && column == l.features[len(l.features)-1]
}

// IsAllowedMissing reports whether value is missing (NaN) and feature i is optional.
func (l *layout) isAllowedMissing(i int, value float32) bool {
	return value != value && i < len(l.optional) && l.optional[i]
}

// Class validates a label and returns its class name, applying the threshold if there is one.
func (l *layout) class(text string) (string, error) {
	if err := l.checkLabel(text); err != nil {
		return "", err
	}
	switch {
	case len(text) > maxLabelBytes:
		return "", fmt.Errorf("the label is longer than %d bytes", maxLabelBytes)
	case l.threshold == nil:
		return text, nil
	}
	if l.belowClass == "" {
		l.belowClass, l.aboveClass = model.ThresholdClasses(*l.threshold)
	}
	number, err := parseNumber(text)
	if number < *l.threshold {
		return l.belowClass, err
	}
	return l.aboveClass, err
}

// Suggest returns a suffix for an error about an unknown name: the closest match, if any, and the available names.
func suggest(name string, names []string) string {
	const listed = 8
	best, distance := "", len(name)/2+1
	for _, n := range names {
		if d := editDistance(strings.ToLower(name), strings.ToLower(n)); d < distance {
			best, distance = n, d
		}
	}
	list := strings.Join(names[:min(len(names), listed)], ", ")
	if len(names) > listed {
		list += fmt.Sprintf(" … %s, %d in total", names[len(names)-1], len(names))
	}
	if best == "" {
		return fmt.Sprintf(" (available: %s)", list)
	}
	return fmt.Sprintf(" (did you mean %q? available: %s)", best, list)
}

// editDistance counts the bytes to insert, delete or replace that turn a into b (Levenshtein 1966).
func editDistance(a, b string) int {
	row := make([]int, len(b)+1) // distances of the prefix of a so far to every prefix of b
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replace := diagonal
			if a[i] != b[j] {
				replace++
			}
			diagonal = row[j+1]
			row[j+1] = min(replace, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}
