package model

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/model/internal/binning"
)

// Display names for a missing value, and for a value outside a vocabulary.
const (
	missingName = "(missing)"
	otherName   = "(other)"
)

// ValueName names a value of a category.
type ValueName struct {
	// Text is the display name, such as "ORD * 21".
	Text string
	// Value is the canonical form that all its spellings share; see PlainValue.
	Value string
}

// AppendNames appends the category's value in a record to dst, or every value of a list. fields holds the columns that
// Columns returns for this category alone.
func (c Category) AppendNames(dst []ValueName, fields []string) ([]ValueName, error) {
	columns := Columns([]Category{c})
	names := []ValueName{{}}
	for i, term := range c.keyTerms() {
		values, err := term.names(fields[slices.Index(columns, term.Column)])
		if err != nil {
			return dst, err
		}
		var crossed []ValueName
		for _, name := range names {
			for _, value := range values {
				if i > 0 {
					value = ValueName{name.Text + " * " + value.Text, name.Value + " * " + value.Value}
				}
				crossed = append(crossed, value)
			}
		}
		names = crossed
	}
	return append(dst, names...), nil
}

// names returns the names of the term's values for a field.
func (t *Term) names(field string) ([]ValueName, error) {
	field = strings.TrimSpace(field)
	if !t.IsList() {
		name, err := ValueName{missingName, missingName}, error(nil)
		if field != "" {
			name, err = t.name(field)
		}
		return []ValueName{name}, err
	}
	var names []ValueName
	for text := range t.elements(field) {
		text = strings.TrimSpace(text)
		if text == "" {
			continue
		}
		name, err := t.name(text)
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

// name returns the name of a value that is not missing.
func (t *Term) name(field string) (ValueName, error) {
	value, err := t.Text(field)
	if err != nil {
		return ValueName{}, err
	}
	if t.Function == "" || t.Function == exactFunction || (t.Function == vocabularyFunction && value != otherValue) {
		_, canonical := t.hash(field)
		return ValueName{field, canonical}, nil
	}
	text := t.nameOf(value)
	return ValueName{text, text}, nil
}

// nameOf returns the display name of a result of the term's function.
func (t *Term) nameOf(value uint64) string {
	switch t.Function {
	case "weekday":
		return time.Weekday(value).String()
	case vocabularyFunction:
		return otherName
	case binFunction:
		return binning.BinName(t.Width, value)
	case bucketFunction:
		return binning.BucketName(t.Borders, value)
	case logFunction:
		return binning.LogName(value)
	}
	return strconv.FormatUint(value, 10)
}
