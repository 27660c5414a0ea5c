package scoring

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/model"
)

const (
	// MinMiscasedShare is the share of the records from which a CaseCheck fails. Fewer are typos, which training data has too.
	MinMiscasedShare = 0.05
	// maxCountedValues bounds the distinct values that are counted per column.
	maxCountedValues = 4096
	// A CaseCheck counts each of the first denseRecords records, and then one in countStride, so that it costs little time.
	// The stride is prime, because data is often periodic.
	denseRecords, countStride = 4096, 31
)

// CaseCheck detects a column whose values a model knows only in another case, such as Pro for pro, or with other leading zeros. A model stores only the
// hashes of its values, so the check looks up the usual spellings of each unknown value. It is not safe for concurrent use.
type CaseCheck struct {
	predictor *model.Predictor
	columns   []countedColumn
	records   int
}

type countedColumn struct {
	category model.Category
	counts   map[string]int // the estimated number of records of each value
}

// NewCaseCheck returns the check for a model. It has no columns for an imported model, or for an embedding table on disk, where
// an unexpected lookup would download all rows.
func NewCaseCheck(m Model) *CaseCheck {
	n, ok := m.(*native)
	if !ok || n.predictor.Query != nil || streamedTables(n.predictor) != nil {
		return new(CaseCheck)
	}
	p := n.predictor
	c := &CaseCheck{predictor: p}
	for _, category := range p.Categories {
		if term := category.Terms[0]; len(category.Terms) == 1 && term.Function == "" && !term.IsList() {
			c.columns = append(c.columns, countedColumn{category, make(map[string]int)})
		}
	}
	return c
}

// Columns returns the names of the columns that are checked.
func (c *CaseCheck) Columns() (names []string) {
	for _, column := range c.columns {
		names = append(names, column.category.Terms[0].Column)
	}
	return names
}

// NeedsNext reports whether the next call of Add reads its fields.
func (c *CaseCheck) NeedsNext() bool {
	return c.records < denseRecords || (c.records+1-denseRecords)%countStride == 0
}

// Add counts a record, given the fields of c.Columns.
func (c *CaseCheck) Add(fields []string) {
	isCounted := c.NeedsNext()
	c.records++
	if !isCounted {
		return
	}
	weight := 1
	if c.records > denseRecords {
		weight = countStride
	}
	for i, column := range c.columns {
		value := fields[i]
		if column.counts[value] > 0 || len(column.counts) < maxCountedValues {
			column.counts[strings.Clone(value)] += weight
		}
	}
}

// Mismatch returns the problem with the records so far, or nil. err reports a failed lookup.
func (c *CaseCheck) Mismatch(ctx context.Context) (problem, err error) {
	problems := make([]error, len(c.columns))
	var checking errgroup.Group
	checking.SetLimit(runtime.GOMAXPROCS(0))
	for i, column := range c.columns {
		checking.Go(func() (err error) {
			problems[i], err = c.mismatchOf(ctx, column)
			return err
		})
	}
	err = checking.Wait()
	return cmp.Or(problems...), err
}

func (c *CaseCheck) mismatchOf(ctx context.Context, column countedColumn) (problem, err error) {
	values := slices.SortedFunc(maps.Keys(column.counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(column.counts[b], column.counts[a]), cmp.Compare(a, b))
	})
	var spellings []string
	for _, value := range values {
		spellings = append(append(spellings, value), usualSpellings(value)...)
	}
	known, err := c.knownValues(ctx, column.category, spellings)
	if err != nil {
		return nil, err
	}
	var example string
	numUnknown, numMiscased := 0, 0
	for _, value := range values {
		if known[value] {
			continue
		}
		numUnknown += column.counts[value]
		others := usualSpellings(value)
		if i := slices.IndexFunc(others, func(other string) bool { return known[other] }); i >= 0 {
			numMiscased += column.counts[value]
			example = cmp.Or(example, fmt.Sprintf("%.60q where it was trained on %.60q", value, others[i]))
		}
	}
	// Among case-sensitive IDs, a few new ones match by chance.
	if 2*numMiscased <= numUnknown || float64(numMiscased) < MinMiscasedShare*float64(c.records) {
		return nil, nil
	}
	return fmt.Errorf("column %s: the model knows the values of %.0f%% of the records only in another case or with other leading zeros, such as %s; "+
		"spell them as in the training data", column.category.Terms[0].Column,
		100*float64(numMiscased)/float64(c.records), example), nil
}

// knownValues returns those values of a category that have a row in one of the model's tables.
func (c *CaseCheck) knownValues(ctx context.Context, category model.Category, values []string) (map[string]bool, error) {
	p := c.predictor
	binding, err := model.BindCategories([]model.Category{category}, func(string) (int, error) { return 0, nil })
	if err != nil {
		return nil, err
	}
	binding.UseMarkers(p.Markers, p.Bundle.Schema.Quantities)
	var keys []uint64
	var readable []string // The model reports the others, with their records.
	for _, value := range values {
		if more, _, err := binding.Read(keys, []string{value}); err == nil {
			keys, readable = more, append(readable, value)
		}
	}
	known := make(map[string]bool)
	for i, table := range p.Model.Tables() {
		isUnknown := make([]bool, len(keys))
		rows := make([]float32, len(keys)*table.Dimension)
		if err := p.Bundle.TableAt(i).ReadRows(ctx, rows, keys, func(index int) { isUnknown[index] = true }); err != nil {
			return nil, err
		}
		for j, value := range readable {
			known[value] = known[value] || !isUnknown[j]
		}
	}
	return known, nil
}

// usualSpellings returns a value in lower case, in upper case, with a capital first letter, and with a capital in each word. For
// digits, it returns the value with the zeros that a tool may have removed or kept.
func usualSpellings(value string) []string {
	if value != "" && strings.Trim(value, "0123456789") == "" {
		const maxZeros = 8
		spellings := []string{cmp.Or(strings.TrimLeft(value, "0"), value)}
		for n := range maxZeros {
			spellings = append(spellings, strings.Repeat("0", n+1)+value)
		}
		return spellings
	}
	lower := strings.ToLower(value)
	sentence, title := []rune(lower), []rune(lower)
	for i, letter := range title {
		if i == 0 {
			sentence[i] = unicode.ToUpper(letter)
		}
		if i == 0 || !unicode.IsLetter(title[i-1]) {
			title[i] = unicode.ToUpper(letter)
		}
	}
	return []string{lower, strings.ToUpper(value), string(sentence), string(title)}
}
