package model

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The functions that pool a list, and the keyword that shares the rows of another category.
const (
	sumFunction  = "sum"
	meanFunction = "mean"
	asKeyword    = "as"
)

// cutShared splits "definition as other". A definition must end in a parenthesis unless isBare is set, because the name
// of a column may contain " as ".
func cutShared(text string, isBare bool) (definition, other string, found bool) {
	words := splitOutside(text, ' ')
	for i, word := range words {
		if word != asKeyword {
			continue
		}
		definition = strings.TrimSpace(strings.Join(words[:i], " "))
		if isBare || strings.HasSuffix(definition, ")") {
			return definition, strings.Join(words[i+1:], " "), true
		}
	}
	return text, "", false
}

// parseShared parses the category "definition as other".
func parseShared(definition, other string) (Category, error) {
	if strings.HasPrefix(definition, "(") {
		definition = definition[1 : len(definition)-1]
	}
	c, err := parsePooled(definition)
	if err != nil {
		return c, err
	}
	owner, err := parsePooled(other)
	if err != nil {
		return c, err
	}
	if !slices.EqualFunc(c.keyTerms(), owner.keyTerms(), Term.hasSameValues) {
		return c, fmt.Errorf("%s and %s apply different functions, so equal values would not share a row; "+
			"apply the same to both, as in hash(each(history), 1000) as hash(item, 1000)", c, owner)
	}
	c.Shares = owner.String()
	return c, nil
}

// parsePooled parses a feature cross, which may be the argument of sum or mean.
func parsePooled(text string) (Category, error) {
	function, rest, _ := strings.Cut(strings.TrimSpace(text), "(")
	inner, isCall := strings.CutSuffix(rest, ")")
	function = strings.TrimSpace(function)
	if isPooling := function == sumFunction || function == meanFunction; !isCall || !isPooling || len(splitOutside(text, '*')) > 1 {
		return parseCross(text)
	}
	arguments := splitOutside(inner, ',')
	c, err := parseCross(arguments[0])
	if err != nil {
		return c, err
	}
	list := slices.IndexFunc(c.Terms, Term.IsList)
	c.Sums = function == sumFunction
	if list < 0 || len(arguments) > 2 {
		return c, fmt.Errorf("%s expects a list and optionally a column of weights, as in %[1]s(each(history), ratings)", function)
	}
	if len(arguments) == 1 {
		return c, nil
	}
	weights, err := parseTerm(strings.TrimSpace(arguments[1]))
	if err != nil || weights.Function != "" || weights.IsList() || c.Terms[list].Words {
		return c, fmt.Errorf("weighted pooling expects each() and the name of a column that lists one number per value, as in %s(each(history), ratings)",
			function)
	}
	weights.Function = weightFunction
	weights.Separator = c.Terms[list].Separator
	weights.keepsGaps = true
	c.Terms[list].keepsGaps = true
	c.Terms = append(c.Terms, weights)
	return c, nil
}

// ResolveShared checks that every category with "as" refers to another of the definitions. It returns the definitions in
// the form that ParseCategory reads. For example, "previous as item" becomes "(previous) as item", unless isColumn
// reports that a column has exactly that name.
func ResolveShared(definitions []string, isColumn func(name string) bool) ([]string, error) {
	categories, err := ParseCategories(definitions)
	if err != nil {
		return nil, err
	}
	isOwner := func(text string) bool {
		return slices.ContainsFunc(categories, func(c Category) bool { return c.String() == text })
	}
	resolved := slices.Clone(definitions)
	for i, c := range categories {
		if c.Shares != "" && !isOwner(c.Shares) {
			return nil, fmt.Errorf("category %q: %s is not one of the categories; add it, or name a category that has rows of its own",
				definitions[i], c.Shares)
		}
		definition, other, found := cutShared(definitions[i], true)
		owner, err := ParseCategory(other)
		namesOwner := found && c.Shares == "" && err == nil && isOwner(owner.String())
		isMisread := func(t Term) bool { return strings.Contains(t.Column, " "+asKeyword+" ") && !isColumn(t.Column) }
		if !namesOwner || !slices.ContainsFunc(c.Terms, isMisread) {
			continue
		}
		resolved[i] = fmt.Sprintf("(%s) %s %s", definition, asKeyword, other)
	}
	_, err = ParseCategories(resolved)
	return resolved, err
}

// splitOutside splits text at the separators outside parentheses and quotes. A quote is recognized only after a comma, so
// that column names may contain quotes.
func splitOutside(text string, separator byte) []string {
	var parts []string
	depth, from, prev := 0, 0, byte(0)
	for i := 0; i < len(text); i++ {
		if prev == ',' {
			if quoted, err := strconv.QuotedPrefix(text[i:]); err == nil {
				i += len(quoted) - 1
			}
		}
		switch c := text[i]; {
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == separator && depth <= 0:
			parts = append(parts, text[from:i])
			from = i + 1
		}
		if text[i] != ' ' {
			prev = text[i]
		}
	}
	return append(parts, text[from:])
}
