package dataloader

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/text/listtext"
	"github.com/weir-ml/weir/model"
)

// checkLists rejects a file whose first records have lists with another separator than p.Lists states, so that each would be one
// value. It leaves all other problems to the reader.
func (p Preparation) checkLists(ctx context.Context, r tabular.Reader) error {
	l := r.Columns()
	columns := slices.DeleteFunc(slices.Sorted(maps.Keys(p.Lists)), func(name string) bool {
		return p.Lists[name] == "" || (!l.OpenEnded && !slices.Contains(l.Header, name))
	})
	samples, isSplit := make([]listtext.Sample, len(columns)), make([]bool, len(columns))
	_ = visitStrings(ctx, r, nil, columns, func(fields []string, number int64, at *fieldLocator) error { // An error only ends the sample.
		for i, field := range fields {
			field = strings.TrimSpace(field)
			_, isLiteral := listtext.Literal(field, listtext.Bar)
			hasSeparator := strings.Contains(field, listtext.Bar) || strings.Contains(field, p.Lists[columns[i]])
			isSplit[i] = isSplit[i] || isLiteral || hasSeparator || l.Shapes[at.columns[i]] == tabular.List
			if field != "" && (listtext.SeparatorIn(field) == "" || !model.IsQuantity(field)) { // A time may contain spaces and commas.
				samples[i].Add(field)
			}
		}
		if number == sampleRecords || !slices.Contains(isSplit, false) {
			return errEnough
		}
		return nil
	})
	for i, column := range columns {
		if err := checkSeparator(column, p.Lists[column], samples[i]); err != nil && !isSplit[i] {
			return fmt.Errorf("%s: column %s: %w", l.Name, column, err)
		}
	}
	return nil
}

// checkSeparator judges a sample of values that lack the stated separator.
func checkSeparator(column, stated string, sample listtext.Sample) error {
	if example := nestedExample(sample); example != "" {
		return fmt.Errorf("values such as %s are nested lists or objects, which each() cannot read; "+
			"write flat lists, or list the column under 'ignore'", tabular.Excerpt(example))
	}
	separator, example := sample.ListSeparator()
	if separator == "" {
		return nil
	}
	return fmt.Errorf("its separator %q never occurs, and values such as %s are separated by %s; "+
		"write '%s' in the 'categories' of the split, or '%s' if each field is one value; for a trained model, write the lists as [a, b]",
		stated, tabular.Excerpt(example), listtext.Name(separator), model.Term{Column: column, Separator: separator}, column)
}

// checkListsOf is checkLists for a file that has its options.
func (p Preparation) checkListsOf(ctx context.Context, open Opener, f File, rules tabular.Rules) error {
	if len(p.Lists) == 0 {
		return nil
	}
	in, err := openInput(ctx, open, f, rules)
	if err != nil {
		return err
	}
	defer in.close()
	r, _ := in.newReader() // The full pass reports the error.
	if r == nil {
		return nil
	}
	return p.checkLists(ctx, r)
}

// nestedExample returns a value that starts a nested list or an object, or "".
func nestedExample(sample listtext.Sample) string {
	for _, v := range sample {
		if slices.Contains([]string{"[[", "[{", "[(", "{{", `{"`, "{'"}, v.Text[:min(len(v.Text), 2)]) {
			return v.Text
		}
	}
	return ""
}

// ListTerm returns the category that reads a column of lists, such as each(genres) or each(history, " ").
func (c *Column) ListTerm() string {
	if c.Separator == "" {
		return "each(" + c.Name + ")"
	}
	return model.Term{Column: c.Name, Separator: c.Separator}.String()
}

// listProfiler recognizes the strings of a column as lists.
type listProfiler struct {
	numBars     int // strings that contain a bar
	numLiterals int // lists in brackets
	// hasSeveral is set by brackets around several elements. Remarks such as [deleted] have one.
	hasSeveral bool
	vectors    tabular.ListStats
	others     listtext.Sample
}

// add adds a string that is neither a number nor a time. It returns the string, or its elements joined by bars
// if it has several in brackets.
func (p *listProfiler) add(text string) string {
	elements, isLiteral := listtext.Literal(text, tabular.ListSeparator)
	switch {
	case isLiteral:
		p.numLiterals++
		p.hasSeveral = p.hasSeveral || len(elements) > 1
		joined := strings.Join(elements, tabular.ListSeparator)
		p.vectors.Add(joined)
		if len(elements) > 1 {
			return joined
		}
	case strings.Contains(text, tabular.ListSeparator):
		p.numBars++
		p.vectors.Add(text)
	default:
		p.others.Add(text)
	}
	return text
}

// notation reports whether a string column with the given number of values holds lists. separator is empty if
// each(COLUMN) reads them.
func (p *listProfiler) notation(values int) (separator string, isList bool) {
	if 4*p.numBars > values {
		return "", true
	}
	if 2*p.numLiterals > values {
		return "", p.hasSeveral && p.vectors.VectorLength() == 0 // The elements of a vector are not categories.
	}
	separator = p.others.InferSeparator()
	return separator, separator != ""
}

// ListColumns returns Preparation.Lists for the categories of a split or a model.
func ListColumns(e edition.Edition, definitions []string) map[string]string {
	categories, _ := model.Schema{Edition: e}.ParseCategories(definitions) // The reader reports the error.
	return model.ListSeparators(categories)
}
