package dataloader

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/text/listtext"
	"github.com/weir-ml/weir/model"
)

// readsLists reports whether the split must find out if the separators of its lists occur.
func (s *splitter) readsLists() bool {
	return slices.ContainsFunc(s.categories, func(c model.Category) bool { return slices.ContainsFunc(c.Terms, model.Term.ReadsNotations) })
}

// checkSeparators rejects a column whose lists have another separator than its term, so that each would be one value.
func (s *splitter) checkSeparators() error {
	for _, c := range s.categories {
		for _, t := range c.Terms {
			traits := s.traits[t.Column]
			if !t.ReadsNotations() || traits == nil {
				continue
			}
			if example := nestedExample(traits.Lists.Unsplit); example != "" {
				return fmt.Errorf("column %s: values such as %s are nested lists or objects, which each() cannot read; "+
					"write flat lists, or list the column under 'ignore'", t.Column, tabular.Excerpt(example))
			}
			separator, example := traits.Lists.Unsplit.ListSeparator()
			if separator == "" {
				continue
			}
			return fmt.Errorf("column %s: its separator %q never occurs, and values such as %s are separated by %s; "+
				"write '%s' in 'categories', or '%[1]s' if each field is one value",
				t.Column, t.Separator, tabular.Excerpt(example), listtext.Name(separator), model.Term{Column: t.Column, Separator: separator})
		}
	}
	return nil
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
func ListColumns(e edition.Edition, definitions []string) (columns []string) {
	categories, _ := model.Schema{Edition: e}.ParseCategories(definitions) // The reader reports the error.
	for _, c := range categories {
		for _, t := range c.Terms {
			if t.ReadsNotations() {
				columns = append(columns, t.Column)
			}
		}
	}
	return columns
}
