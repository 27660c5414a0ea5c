package filter

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// ParseFor parses a filter for objects other than runs, which have the given attributes.
func ParseFor(text string, attributes ...string) (f Filter, err error) {
	err = parse(text, func(p *parser) { p.attributes = attributes; f = p.filter() })
	return f, err
}

// ParseOrderFor is like ParseOrder for objects that have the given attributes.
func ParseOrderFor(text string, attributes ...string) (orders []Order, err error) {
	err = parse(text, func(p *parser) { p.attributes = attributes; orders = p.order() })
	return orders, err
}

// mlflowAttributes are the names that exist only in MLflow's filters or have a different meaning there.
var mlflowAttributes = map[string]string{"created": Started, "run name": Name}

// ParseMLflow parses the filter and order of an MLflow search. In an equality, a quoted value is a string even if it
// looks like a number.
func ParseMLflow(text, order string) (f Filter, err error) {
	if err := parse(text, func(p *parser) { p.aliases = mlflowAttributes; f = p.filter() }); err != nil {
		return Filter{}, fmt.Errorf("filter %q: %w", text, err)
	}
	if order != "" {
		if err := parse(order, func(p *parser) { p.aliases = mlflowAttributes; f.Order = p.order() }); err != nil {
			return Filter{}, fmt.Errorf("order_by %q: %w", order, err)
		}
	}
	for _, c := range f.Conditions {
		isText := c.Field.Kind != Metric && (c.Field.Kind != Attribute || (!isTime(c.Field.Name) && c.Field.Name != Number && c.Field.Name != Duration))
		for i, v := range c.Values {
			if isText && v.Quoted && slices.Contains([]Operator{Equal, NotEqual, In, NotIn}, c.Operator) {
				c.Values[i] = Value{Text: v.Text, Quoted: true}
			}
		}
	}
	return f, nil
}

// Matches reports whether value satisfies the condition. value is a string, a float64, or nil if it is missing.
func (c Condition) Matches(value any) bool {
	switch {
	case c.Operator == IsNull, c.Operator == IsNotNull:
		return (value == nil) == (c.Operator == IsNull)
	case value == nil:
		return false
	}
	number, isNumber := value.(float64)
	text, _ := value.(string)
	equal := func(v Value) bool {
		return (isNumber && v.IsNumber && v.Number == number) || (!isNumber && v.Text == text)
	}
	switch c.Operator {
	case Equal, In:
		return slices.ContainsFunc(c.Values, equal)
	case NotEqual, NotIn:
		return !slices.ContainsFunc(c.Values, equal)
	case Like:
		return !isNumber && matchLike(c.Values[0].Text, text)
	case ILike:
		return !isNumber && matchLike(strings.ToLower(c.Values[0].Text), strings.ToLower(text))
	}
	order := strings.Compare(text, c.Values[0].Text)
	if isNumber {
		if !c.Values[0].IsNumber {
			return false
		}
		switch other := c.Values[0].Number; {
		case number < other:
			order = -1
		case number > other:
			order = 1
		default:
			order = 0
		}
	}
	switch c.Operator {
	case Less:
		return order < 0
	case AtMost:
		return order <= 0
	case Greater:
		return order > 0
	default:
		return order >= 0
	}
}

// matchLike reports whether text matches an SQL LIKE pattern, in which % matches any string and _ any character.
func matchLike(pattern, text string) bool {
	expression := strings.NewReplacer("%", "(?s:.*)", "_", "(?s:.)").Replace(regexp.QuoteMeta(pattern))
	found, err := regexp.MatchString("^"+expression+"$", text)
	return err == nil && found
}
