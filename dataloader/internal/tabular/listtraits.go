package tabular

import (
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/text/listtext"
	"github.com/weir-ml/weir/model"
)

// ListTraits records whether a column that each() reads has the separator that the workflow expects.
type ListTraits struct {
	// IsSplit is set by a typed list, a list in brackets, or a field with the separator.
	IsSplit bool `json:",omitempty"`
	// Unsplit samples the fields until then.
	Unsplit listtext.Sample `json:",omitempty"`
}

func (t *ListTraits) merge(other *ListTraits) {
	t.Unsplit.Merge(other.Unsplit)
	if t.IsSplit || other.IsSplit {
		*t = ListTraits{IsSplit: true}
	}
}

func (t *ListTraits) add(field string, separators []string) {
	field = strings.TrimSpace(field)
	if field == "" {
		return
	}
	_, isLiteral := listtext.Literal(field, ListSeparator)
	occurs := func(separator string) bool { return strings.Contains(field, separator) }
	if isLiteral || occurs(ListSeparator) || slices.ContainsFunc(separators, occurs) {
		*t = ListTraits{IsSplit: true}
		return
	}
	if listtext.SeparatorIn(field) == "" || !model.IsQuantity(field) { // A time may contain spaces and commas.
		t.Unsplit.Add(field)
	}
}

// listSeparators returns the separators of the terms that read a column in the notations of lists.
func listSeparators(categories []model.Category, column string) (separators []string) {
	for _, c := range categories {
		for _, t := range c.Terms {
			if t.Column == column && t.ReadsNotations() {
				separators = append(separators, t.Separator)
			}
		}
	}
	return separators
}

// NoteTypedList records that the file stores categorical column i as lists, which need no separator.
func (l *Layout) NoteTypedList(i int) {
	if l.Traits != nil && l.separators[i] != nil {
		l.Traits[i].Lists = ListTraits{IsSplit: true}
	}
}
