package model

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/text/canonical"
	"github.com/weir-ml/weir/internal/text/listtext"
)

// Keys computes the embedding keys of records from their fields. Data loading and serving both use it, so a record
// selects the same rows in training and inference. It is not safe for concurrent use.
//
// The caller sets the columns of a record and then appends its keys. An unchanged column need not be set again, and the
// values of a field can be cached with Values and Restore to avoid parsing it again.
type Keys struct {
	columns     []keyColumn // the columns that categories read, in order of first use
	categories  []boundCategory
	markers     Markers
	weighted    []weightedList // for Check
	hasGaps     bool           // a term keeps gaps
	times       []*uint64      // the values of the secondsTerm of each elapsed category
	timeColumns []int          // parallel to times: the index in columns
}

// weightedList is a category with weights.
type weightedList struct {
	category int    // index in Keys.categories
	place    int    // field index of the weights
	column   string // the column of the values
}

// keyColumn holds the distinct terms that read a column, and their values for the current record.
type keyColumn struct {
	index  int
	terms  []Term
	values []uint64   // one per term; for a list, its length
	lists  [][]uint64 // the elements of each list term; nil if there is none
	flat   []uint64   // buffer for Values
	field  string     // the field that produced values, if isSet
	isSet  bool
	isName bool // fast path: the only term hashes the field as is
	// isQuantity reports that all values are numbers or times.
	isQuantity bool
	// spellings counts values with several spellings, as normalized by spellingTerm. It is nil unless
	// CountSpellings was called.
	spellings    *Spellings
	spellingTerm *Term
}

// boundCategory points to the current values of a category's terms.
type boundCategory struct {
	salt    uint64
	terms   []*uint64
	columns []int // the distinct indexes in Keys.columns that the terms read
	// A list term reads the element field, which Append sets to each value of the list in turn.
	list    *[]uint64 // nil if no term is a list
	element *uint64
	weights *[]uint64 // parallel to list; nil unless the category is weighted
}

// ParseCategories parses category definitions, which must be distinct.
func ParseCategories(definitions []string) ([]Category, error) {
	categories := make([]Category, len(definitions))
	for i, text := range definitions {
		var err error
		if categories[i], err = ParseCategory(text); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(categories[:i], func(parser Category) bool { return parser.String() == categories[i].String() }) {
			return nil, fmt.Errorf("category %q is listed twice", text)
		}
	}
	return categories, nil
}

// MaxListValues limits the length of a list field, and with it the memory of a record.
const MaxListValues = 10_000

// missingValue is the value of a term for a missing field, which forms a separate category value except in a list.
// The constant is arbitrary.
const missingValue = 0x9e3779b97f4a7c15

// BindCategories returns the Keys for records in which column maps a name to a field index. The categories come from
// Schema.ParseCategories.
func BindCategories(categories []Category, column func(name string) (int, error)) (*Keys, error) {
	k := &Keys{}
	for _, c := range categories {
		for _, term := range c.Terms {
			index, err := column(term.Column)
			if err != nil {
				return nil, fmt.Errorf("category %q: %w", c, err)
			}
			i := slices.IndexFunc(k.columns, func(b keyColumn) bool { return b.index == index })
			if i < 0 {
				i = len(k.columns)
				k.columns = append(k.columns, keyColumn{index: index, isSet: true})
			}
			if b := &k.columns[i]; b.find(&term) < 0 {
				b.add(term)
				if c.IsElapsed() {
					b.add(term.secondsTerm())
				}
			}
		}
	}
	for i, c := range categories {
		k.categories = append(k.categories, k.bind(c))
		k.hasGaps = k.hasGaps || slices.ContainsFunc(c.Terms, Term.KeepsGaps)
		if c.IsElapsed() {
			seconds := k.bind(Category{Terms: []Term{c.Terms[0].secondsTerm()}})
			k.times, k.timeColumns = append(k.times, seconds.terms[0]), append(k.timeColumns, seconds.columns[0])
		}
		if c.IsWeighted() {
			place, _ := column(c.Terms[len(c.Terms)-1].Column) // It has succeeded above.
			k.weighted = append(k.weighted, weightedList{i, place, c.Terms[slices.IndexFunc(c.Terms, Term.IsList)].Column})
		}
	}
	return k, nil
}

// UseMarkers sets the missing-value markers. quantities lists the columns that hold only numbers or times; columns that
// a numeric or time function reads are included implicitly.
func (k *Keys) UseMarkers(markers Markers, quantities []string) {
	k.markers = markers
	for i := range k.columns {
		b := &k.columns[i]
		b.isQuantity = slices.Contains(quantities, b.terms[0].Column) ||
			slices.ContainsFunc(b.terms, func(t Term) bool { return t.TakesNumbers() || t.TakesTimes() })
	}
}

// find returns the index of a term in the column, or -1.
func (c *keyColumn) find(term *Term) int {
	return slices.IndexFunc(c.terms, func(t Term) bool { return t.equivalent(term) })
}

// add adds a term that reads the column.
func (c *keyColumn) add(term Term) {
	c.terms = append(c.terms, term)
	c.isName = len(c.terms) == 1 && !term.IsList() && (term.Function == "" || term.Function == exactFunction)
	if !term.IsList() {
		c.values = append(c.values, missingValue)
		return
	}
	c.values = append(c.values, 0)
	c.lists = append(c.lists, make([][]uint64, len(c.terms)-len(c.lists))...)
}

// bind locates the values of a category's terms. All terms must have been added to their columns.
func (k *Keys) bind(c Category) boundCategory {
	b := boundCategory{salt: c.salt}
	for _, term := range c.Terms {
		for i := range k.columns {
			column := &k.columns[i]
			j := column.find(&term)
			if j < 0 {
				continue
			}
			if !slices.Contains(b.columns, i) {
				b.columns = append(b.columns, i)
			}
			switch {
			case term.Function == weightFunction:
				b.weights = &column.lists[j]
			case term.IsList():
				b.list, b.element = &column.lists[j], new(uint64)
				b.terms = append(b.terms, b.element)
			default:
				b.terms = append(b.terms, &column.values[j])
			}
		}
	}
	return b
}

// NumColumns returns the number of columns that categories read.
func (k *Keys) NumColumns() int { return len(k.columns) }

// Place returns the field index of column i in a record.
func (k *Keys) Place(i int) int { return k.columns[i].index }

// Uses reports whether a category reads the field at the given index.
func (k *Keys) Uses(index int) bool {
	return slices.ContainsFunc(k.columns, func(b keyColumn) bool { return b.index == index })
}

// CountSpellings enables counting of the values of column i that occur in several spellings, if a category merges those
// spellings. The counts are added to s.
func (k *Keys) CountSpellings(i int, s *Spellings) {
	b := &k.columns[i]
	termIndex := slices.IndexFunc(b.terms, func(t Term) bool { return t.equalValues && (t.Function == "" || t.Function == hashFunction) })
	if termIndex >= 0 {
		b.spellings, b.spellingTerm = s, &b.terms[termIndex]
	}
}

// Set sets column i of the current record.
func (k *Keys) Set(i int, field string) error {
	b := &k.columns[i]
	if b.isSet && field == b.field {
		return nil // Data is often sorted by some column.
	}
	if value, isPlain := k.plainValue(b, field); isPlain {
		b.values[0], b.field, b.isSet = value, field, true
		return nil
	}
	b.isSet = false
	trimmed := strings.TrimSpace(field)
	isMissing := k.markers.Missing(trimmed, b.isQuantity)
	if b.spellings != nil {
		k.countSpellings(b, trimmed)
	}
	for j := range b.terms {
		if b.terms[j].IsList() {
			if err := k.setList(b, j, trimmed); err != nil {
				return err
			}
			continue
		}
		b.values[j] = missingValue
		if isMissing {
			continue
		}
		value, err := b.terms[j].Text(trimmed)
		if err != nil {
			return err
		}
		b.values[j] = value
	}
	b.field, b.isSet = field, true
	return nil
}

// plainValue is the common case of Set: a column of names, and a field in its canonical spelling.
func (k *Keys) plainValue(b *keyColumn, field string) (value uint64, isPlain bool) {
	if !b.isName || !canonical.Is(field) || hasExponent(field) || (!k.markers.Ordinary(field) && k.markers.Missing(field, b.isQuantity)) {
		return 0, false
	}
	value = xxhash.Sum64String(field)
	if b.spellings != nil {
		b.spellings.seen.AddCanonical(value, field)
	}
	return value, true
}

// countSpellings adds the values of a field to the column's Spellings.
func (k *Keys) countSpellings(b *keyColumn, field string) {
	t := b.spellingTerm
	count := func(text string) {
		if !k.markers.Missing(text, b.isQuantity) {
			value, canonical := t.hash(text)
			b.spellings.seen.Add(value, text, canonical)
		}
	}
	if !t.IsList() {
		count(field)
		return
	}
	for text := range t.elements(field) {
		count(strings.TrimSpace(text))
	}
}

// setList parses the elements of list term j. It trims spaces, and skips missing values unless the term keeps gaps.
func (k *Keys) setList(b *keyColumn, j int, field string) error {
	if b.terms[j].readsNotations && listtext.IsAbbreviated(field) {
		return fmt.Errorf("NumPy has abbreviated the list %.60q, so most of its values are lost; convert arrays with tolist() before writing them", field)
	}
	list := b.lists[j][:0]
	for text := range b.terms[j].elements(field) {
		text = strings.TrimSpace(text)
		isMissing := k.markers.Missing(text, b.isQuantity)
		if isMissing && !b.terms[j].keepsGaps {
			continue
		}
		if len(list) == MaxListValues {
			return fmt.Errorf("the list %.40q… has more than %d values", field, MaxListValues)
		}
		if isMissing {
			list = append(list, missingValue)
			continue
		}
		value, err := b.terms[j].Text(text)
		if err != nil {
			return b.terms[j].withSeparatorAdvice(err, text)
		}
		list = append(list, value)
	}
	if len(list) == 1 && list[0] == missingValue { // A missing field is an empty list.
		list = list[:0]
	}
	b.lists[j], b.values[j] = list, uint64(len(list))
	return nil
}

// Values returns the parsed values of column i, which are valid until the column is set again.
func (k *Keys) Values(i int) []uint64 {
	b := &k.columns[i]
	if b.lists == nil {
		return b.values
	}
	b.flat = append(b.flat[:0], b.values...)
	for _, list := range b.lists {
		b.flat = append(b.flat, list...)
	}
	return b.flat
}

// Restore sets column i from an earlier result of Values.
func (k *Keys) Restore(i int, values []uint64) {
	b := &k.columns[i]
	b.isSet = false
	copy(b.values, values)
	if b.lists == nil {
		return
	}
	values = values[len(b.values):]
	for j := range b.lists {
		if b.terms[j].IsList() {
			n := b.values[j]
			b.lists[j] = append(b.lists[j][:0], values[:n]...)
			values = values[n:]
		}
	}
}

// HasLists reports whether a category is a list, so that the number of keys varies between records.
func (k *Keys) HasLists() bool {
	return slices.ContainsFunc(k.categories, func(c boundCategory) bool { return c.list != nil })
}

// Append appends the keys of the current record to dst: one per category, or one per element of a list, in order.
func (k *Keys) Append(dst []uint64) []uint64 {
	for i := range k.categories {
		c := &k.categories[i]
		if c.list == nil {
			dst = append(dst, c.key())
			continue
		}
		for _, value := range *c.list {
			*c.element = value
			dst = append(dst, c.key())
		}
	}
	return dst
}

func (c *boundCategory) key() uint64 {
	key := c.salt
	for _, value := range c.terms {
		key = random.Murmur(key ^ *value)
	}
	return key
}

// AppendCounts appends the number of keys of each category of the current record to dst, in the order of Append.
func (k *Keys) AppendCounts(dst []uint32) []uint32 {
	for i := range k.categories {
		n := 1
		if list := k.categories[i].list; list != nil {
			n = len(*list)
		}
		dst = append(dst, uint32(n))
	}
	return dst
}

// HasWeights reports whether AppendWeights can yield anything but 1.
func (k *Keys) HasWeights() bool { return k.hasGaps }

// Check returns an error if a value in one of the current record's weighted lists has no weight. In that case, index is
// the field index of the weights.
func (k *Keys) Check() (index int, err error) {
	for _, w := range k.weighted {
		values, weights := *k.categories[w.category].list, *k.categories[w.category].weights
		if len(values) != len(weights) && (len(values) > 0 || len(weights) > 1) { // A list of one missing value is empty.
			return w.place, fmt.Errorf("%d weights for the %d values of column %s; list one weight per value", len(weights), len(values), w.column)
		}
		for i, value := range values {
			if value != missingValue && weights[i] == missingValue {
				return w.place, fmt.Errorf("value %d of column %s has no weight; list one weight per value", i+1, w.column)
			}
		}
	}
	return 0, nil
}

// AppendWeights appends the Batch.ListWeights of the current record to dst, in the order of Append. It appends nothing if
// HasWeights is false. The weights are meaningless if Check fails.
func (k *Keys) AppendWeights(dst []float32) []float32 {
	if !k.hasGaps {
		return dst
	}
	for i := range k.categories {
		c := &k.categories[i]
		if c.list == nil {
			dst = append(dst, 1)
			continue
		}
		for j, value := range *c.list {
			switch {
			case value == missingValue:
				dst = append(dst, 0)
			case c.weights != nil && j < len(*c.weights):
				dst = append(dst, math.Float32frombits(uint32((*c.weights)[j])))
			default:
				dst = append(dst, 1)
			}
		}
	}
	return dst
}

// Read sets all columns from a record and appends its keys to dst. On error, it also returns the index of the invalid
// field.
func (k *Keys) Read(dst []uint64, fields []string) (keys []uint64, index int, err error) {
	for i := range k.columns {
		index = k.columns[i].index
		if err := k.Set(i, fields[index]); err != nil {
			return dst, index, err
		}
	}
	if index, err := k.Check(); err != nil {
		return dst, index, err
	}
	return k.Append(dst), 0, nil
}

// Columns returns the distinct columns that the categories read, in order of first use.
func Columns(categories []Category) []string {
	var columns []string
	for _, c := range categories {
		for _, term := range c.Terms {
			if !slices.Contains(columns, term.Column) {
				columns = append(columns, term.Column)
			}
		}
	}
	return columns
}

// ListSeparators returns the separator of each column that a category reads in the notations of lists.
func ListSeparators(categories []Category) map[string]string {
	separators := make(map[string]string)
	for _, c := range categories {
		for _, term := range c.Terms {
			if term.ReadsNotations() {
				separators[term.Column] = term.Separator
			}
		}
	}
	return separators
}
