package tabular

import (
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

// Layout holds the columns of a file and the caller's choice of which to decode. A reader fills in the header; the
// caller then binds the label, the features and the categories before it reads the first record.
type Layout struct {
	Rules
	Name   string // file name, for messages
	Header []string
	// Constants are the trailing columns of Header, which the file does not store. If records name their columns, the
	// constants are added to each record instead.
	Constants []Constant
	indexes   map[string]int // index in Header, by name; built lazily
	// OpenEnded is set while there is no fixed header: records name their columns, so any requested column may exist.
	OpenEnded bool
	// Collect adds every column that a record names to Header.
	Collect bool
	// Sparse means that a column that a record omits is 0 rather than missing.
	Sparse bool

	// Shapes records the columns in which ReadStrings has found lists or nested values, because the strings do not show
	// that.
	Shapes     map[int]Kind
	HasStrings map[int]bool // columns in which an exact read has found a string, in formats that distinguish strings from numbers

	Lists map[int]*ListStats // statistics of list columns, gathered while Collect is set
	// VectorLength returns the number of numeric columns into which a list column expands, or 0. It is nil for formats
	// whose header has no lists.
	VectorLength func(column int) (int, error)
	Elements     map[int]VectorElement // the columns after the file's own, each of which is one element of a vector

	JSONProjection []int          // columns that JSONReader must return
	DurationUnits  map[string]int // see FileOptions

	Projection []int       // columns that ReadStrings must return; nil for all
	Transcoder *Transcoder // nil for formats that define their text encoding
	Label      int         // index of the label column; -1 if the label is numeric
	numLabels  int         // trailing features that are labels; see BindLabels
	Threshold  *float32    // if not nil, turns a numeric label into two classes
	noLabel    bool        // the records have no label at all
	belowClass string      // class name for numbers below the threshold; set lazily
	aboveClass string      // class name for the other numbers
	// Classify returns the index of a class. It can reject a single record with an ordinary error, or the whole read
	// with a ClassError. It is called at least once for each class that a record has, and for no others.
	Classify func(class string) (int32, error)
	Bad      *BadRecords // policy for invalid records; nil makes them fatal
	Features []int       // column index of each feature
	Optional []bool      // features that may be missing, and are then NaN; nil for none
	// Weight and Group are the roles of model.Schema. Readers ignore them; package dataloader adds them to each block.
	Weight, Group string
	Definitions   []model.Category // the argument of BindCategories
	Categories    *model.Keys
	Keys          []uint64      // category keys of the last record
	Needs         Need          // lets stored records be read without their keys
	Deferred      *ColumnBatch  // see DeferCategories
	caches        []*Cache      // for each categorical column; nil where parsing is as fast as a lookup
	timeTerms     []*model.Term // for each categorical column, a term that reads it as times, or nil
	// Markers are the strings that denote a missing value. Quantities are the categorical columns that hold only
	// numbers or times, in which placeholders such as "?" are missing too. NumericLabels means that the same applies to
	// the label, except for the strings in Classes.
	Markers       model.Markers
	Quantities    []string
	NumericLabels bool
	Classes       []string
	Joined        JoinedLines
	Traits        []*ColumnTraits    // for each categorical column; nil unless the caller collects them
	Spellings     []*model.Spellings // likewise; see CountSpellings
	Nominal       []bool             // categorical columns whose values a term uses as names, so that numbers must be valid names
	Separable     []bool             // categorical columns whose list elements can be converted to keys independently
}

// JoinedLines counts the records in which quotes join lines that each look like a record, and has the lines of the first.
type JoinedLines struct{ Records, FirstLine, LastLine int }

// Warning describes the records. There must be some.
func (j JoinedLines) Warning(file string) string {
	return fmt.Sprintf("%s:%d: quotes join lines %[2]d to %d into one record, although each looks like a record (%s in the file); "+
		"if the file does not use quoting, set read: {quote: none}",
		file, j.FirstLine, j.LastLine, humanize.Amount(j.Records, "such record"))
}

// NewLayout returns the layout of a file with the given header. It rejects duplicate names and too many columns.
func NewLayout(name string, columns []string) (Layout, error) {
	if len(columns) > MaxColumns {
		return Layout{}, fmt.Errorf("%s has too many columns: got %d, the limit is %d", name, len(columns), MaxColumns)
	}
	seen := make(map[string]int, len(columns))
	for i, column := range columns {
		first, isDuplicate := seen[column]
		if isDuplicate && column == "" {
			return Layout{}, fmt.Errorf("%s: columns %d and %d have no name; name every column, and check for merged cells or lines above the header",
				name, first+1, i+1)
		}
		if isDuplicate {
			return Layout{}, fmt.Errorf("%s: columns %d and %d are both named %q; "+
				"if the file has no header, add one, or pass the names with --header a,b,c in 'weir init' or 'header: [a, b, c]' in the split step",
				name, first+1, i+1, column)
		}
		seen[column] = i
	}
	return Layout{Name: name, Header: columns, Label: -1, Categories: new(model.Keys)}, nil
}

// NumericColumns returns, in file order, the names of all columns except the label, the ignored columns and the
// categorical columns.
func (l *Layout) NumericColumns(label string, ignore []string, categories []model.Category) ([]string, error) {
	if err := l.BindCategories(categories); err != nil {
		return nil, err
	}
	for i, name := range append([]string{label}, ignore...) {
		if _, err := l.Column(name); err != nil && (i > 0 || label != "") {
			return nil, err
		}
	}
	if label != "" && slices.Contains(ignore, label) {
		return nil, fmt.Errorf("column %q is the label and cannot be ignored", label)
	}
	var names []string
	for i, name := range l.Header {
		if name != label && !slices.Contains(ignore, name) && !l.Categories.Uses(i) {
			names = append(names, name)
		}
	}
	return names, nil
}

// Bind selects the label and the features by name. A numeric label is read as an extra feature after the others.
func (l *Layout) Bind(label string, isNumber bool, features []string) (err error) {
	l.noLabel = label == ""
	if l.noLabel {
		l.Label = -1
	} else if l.Label, err = l.Column(label); err != nil {
		return err
	} else if isNumber {
		l.Label, features = -1, append(slices.Clip(features), label)
	}
	l.Features = make([]int, len(features))
	for i, name := range features {
		if l.Features[i], err = l.Column(name); err != nil {
			return err
		}
	}
	return nil
}

// BindLabels replaces the single numeric label that Bind selected with several labels, each of which may be missing. It
// does nothing if labels is empty.
func (l *Layout) BindLabels(labels []string) error {
	if len(labels) == 0 || len(l.Features) == 0 {
		return nil
	}
	l.Features = l.Features[:len(l.Features)-1]
	l.Optional = append(make([]bool, 0, len(l.Features)+len(labels)), l.Optional...)[:len(l.Features)]
	for _, name := range labels {
		column, err := l.Column(name)
		if err != nil {
			return err
		}
		l.Features = append(l.Features, column)
		l.Optional = append(l.Optional, true)
	}
	l.numLabels = len(labels)
	return nil
}

// BindCategories selects the categories to read.
func (l *Layout) BindCategories(categories []model.Category) (err error) {
	if l.Categories, err = model.BindCategories(categories, l.Column); err != nil {
		return err
	}
	l.Definitions = categories
	l.Categories.UseMarkers(l.Markers, l.Quantities)
	n := l.Categories.NumColumns()
	l.caches = make([]*Cache, n)
	l.Nominal = make([]bool, n)
	l.Separable = make([]bool, n)
	l.timeTerms = make([]*model.Term, n)
	for i := range l.caches {
		column := l.Header[l.Categories.Place(i)]
		l.timeTerms[i] = timeTermOf(categories, column)
		l.Nominal[i] = anyTerm(categories, column, model.Term.TakesNames)
		l.Separable[i] = len(l.Categories.Values(i)) == 1 && !anyTerm(categories, column, needsWholeField)
		if !l.Categories.HasLists() && anyTerm(categories, column, needsParsing) {
			cache := NewCache(len(l.Categories.Values(i)))
			l.caches[i] = &cache
		}
	}
	return nil
}

// CountSpellings makes the reader count the spellings of each categorical column in the result of of, given its name.
func (l *Layout) CountSpellings(of func(column string) *model.Spellings) {
	l.Spellings = make([]*model.Spellings, l.Categories.NumColumns())
	for i := range l.Spellings {
		l.Spellings[i] = of(l.CategoryColumn(i))
		l.Categories.CountSpellings(i, l.Spellings[i])
	}
}

// CategoryColumn returns the name of categorical column i.
func (l *Layout) CategoryColumn(i int) string { return l.Header[l.Categories.Place(i)] }

// anyTerm reports whether a term that reads the column satisfies a predicate.
func anyTerm(categories []model.Category, column string, match func(model.Term) bool) bool {
	return slices.ContainsFunc(categories, func(c model.Category) bool {
		return slices.ContainsFunc(c.Terms, func(t model.Term) bool { return t.Column == column && match(t) })
	})
}

// timeTermOf returns a term that reads the column as times, or nil.
func timeTermOf(categories []model.Category, column string) *model.Term {
	for _, c := range categories {
		for i, t := range c.Terms {
			if t.Column == column && t.TakesTimes() {
				return &c.Terms[i]
			}
		}
	}
	return nil
}

// needsParsing reports whether a term parses its field as a time or a number.
func needsParsing(t model.Term) bool { return t.Function != "" }

// needsWholeField reports whether a term needs the whole field, rather than the elements between each ListSeparator.
func needsWholeField(t model.Term) bool { return t.Separator != ListSeparator || t.KeepsGaps() }

// SetCategoryCached is SetCategory with a cache, for columns that are expensive to parse.
func (l *Layout) SetCategoryCached(i int, field string) error {
	cache := l.caches[i]
	if cache == nil {
		return l.SetCategory(i, field)
	}
	key, text := keyOf(field)
	found, ok := cache.Find(key, text)
	if ok {
		l.Categories.Restore(i, found)
		return nil
	}
	if err := l.SetCategory(i, field); err != nil {
		return err
	}
	copy(found, l.Categories.Values(i))
	cache.Store(key, text)
	return nil
}

// lookup returns the index of a column that is already in the header.
func (l *Layout) lookup(name string) (index int, found bool) {
	if l.indexes == nil {
		l.indexes = make(map[string]int, len(l.Header))
	}
	for i := len(l.indexes); i < len(l.Header); i++ { // Names are unique, so the map's size is the number of columns indexed.
		l.indexes[l.Header[i]] = i
	}
	index, found = l.indexes[name]
	return index, found
}

// Column returns the index of the named column. It adds the column to the header if the layout is open-ended or the
// name refers to a vector element. Otherwise the error suggests similar names.
func (l *Layout) Column(name string) (int, error) {
	if i, found := l.lookup(name); found {
		return i, nil
	}
	if i, found := l.lookup(""); found && name == IndexName(l.Header) {
		return i, nil
	}
	if l.OpenEnded {
		l.Header = append(l.Header, name)
		return len(l.Header) - 1, nil
	}
	if l.VectorLength != nil {
		if index, ok, err := l.vectorColumn(name); ok || err != nil {
			return index, err
		}
	}
	return 0, fmt.Errorf("%s has no column %q%s", l.Name, name, Suggest(name, l.Header))
}

// IndexName returns the name that pandas gives to an unnamed first column, which is usually the index that it has written.
func IndexName(taken []string) string {
	name := "Unnamed: 0"
	for n := 1; slices.Contains(taken, name); n++ {
		name = fmt.Sprintf("Unnamed: 0.%d", n)
	}
	return name
}

// vectorColumn adds a column for a name that refers to a vector element, such as embedding3.
func (l *Layout) vectorColumn(name string) (column int, ok bool, err error) {
	for vector, header := range l.Header {
		index, ok := elementIndex(header, name)
		if !ok {
			continue
		}
		if length, err := l.VectorLength(vector); err != nil || index >= length {
			if err != nil {
				return 0, false, err
			}
			continue
		}
		if l.Elements == nil {
			l.Elements = make(map[int]VectorElement)
		}
		l.Header = append(l.Header, name)
		l.Elements[len(l.Header)-1] = VectorElement{vector, index}
		return len(l.Header) - 1, true, nil
	}
	return 0, false, nil
}

// NoteShape records that a column holds lists or nested values. Nested takes precedence.
func (l *Layout) NoteShape(column int, shape Kind) {
	if l.Shapes[column] >= shape {
		return
	}
	if l.Shapes == nil {
		l.Shapes = make(map[int]Kind)
	}
	l.Shapes[column] = shape
}

// noteString records that a column has a value of type string, even if it looks like a number.
func (l *Layout) noteString(column int) {
	if l.HasStrings[column] {
		return
	}
	if l.HasStrings == nil {
		l.HasStrings = make(map[int]bool)
	}
	l.HasStrings[column] = true
}

// IsExact reports whether ReadStrings returns a column's values as they are written.
func (l *Layout) IsExact(column int) bool {
	return l.Exact || (len(l.Verbatim) > 0 && slices.Contains(l.Verbatim, l.Header[column]))
}

// AbsentText returns the string for a column that a record omits.
func (l *Layout) AbsentText() string {
	if l.Sparse {
		return "0"
	}
	return ""
}

// LabelAdvice returns the fix for an invalid value in a column, or "" if the column is not a label.
func (l *Layout) LabelAdvice(column int) string {
	switch {
	case !l.isLabel(column):
		return ""
	case l.numLabels > 1:
		// Skipping is not offered: the value is more likely a class, all of whose records would be lost.
		return "each of several labels must be 0 or 1, false or true, or a number that 'predict' declares; " +
			"derive such a column in a transform step, or train one model per label"
	}
	return "set 'bad_records' to skip such records"
}

// isLabel reports whether a column is a label. Numeric labels are the last features.
func (l *Layout) isLabel(column int) bool {
	isNumeric := l.Label < 0 && !l.noLabel && len(l.Features) > 0
	return column == l.Label || (isNumeric && slices.Contains(l.Features[len(l.Features)-max(l.numLabels, 1):], column))
}

// IsAllowedMissing reports whether value is missing (NaN) and feature i is optional.
func (l *Layout) IsAllowedMissing(i int, value float32) bool {
	return value != value && i < len(l.Optional) && l.Optional[i]
}

// Class validates a label and returns its class name, applying the threshold if there is one.
func (l *Layout) Class(text string) (string, error) {
	if err := l.checkLabel(text); err != nil {
		return "", err
	}
	switch {
	case len(text) > maxLabelBytes:
		return "", fmt.Errorf("the label is longer than %d bytes", maxLabelBytes)
	case l.Threshold == nil:
		return model.ClassName(l.Edition, text), nil
	}
	if l.belowClass == "" {
		l.belowClass, l.aboveClass = model.ThresholdClasses(*l.Threshold)
	}
	if l.Rules.Edition.Has(encoding.BooleanNumbers) {
		text = model.BooleanAsInteger(text)
	}
	number, err := ParseNumber(text)
	if number < *l.Threshold {
		return l.belowClass, err
	}
	return l.aboveClass, err
}

// AddConstants appends to the header the constant columns that the file does not store.
func (l *Layout) AddConstants(constants []Constant) {
	for _, c := range constants {
		if _, isStored := l.lookup(c.Name); !isStored {
			l.Header = append(slices.Clip(l.Header), c.Name)
			l.Constants = append(l.Constants, c)
		}
	}
}
