package model

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Category is a categorical feature, such as a city. A record uses one row of the model's embedding table for each
// category. A category is written as a term, which is a column or a function of one, or as a feature cross of terms:
//
//	origin
//	weekday(date)
//	origin * hour(date)
//	each(genres)
//	sum(each(genres))             the sum of the list's rows instead of their mean
//	mean(each(history), ratings)  weighted by the numbers of a parallel list; also for sum
//	each(history) as item         the rows of the category item
//
// See Term for the functions. A row's key depends only on the category's definition and the record, and only this
// package computes it, so training, evaluation and serving find the same row. Distinct values have distinct keys,
// barring 64-bit hash collisions.
type Category struct {
	// Terms ends with the column of the weights if the category IsWeighted.
	Terms []Term
	// Sums pools a list by the sum of its rows.
	Sums bool
	// Shares is the canonical definition of the category whose rows this one uses, if any.
	Shares string
	salt   uint64 // separates equal values of different categories
}

// maxTerms is the maximum number of terms in a feature cross.
const maxTerms = 8

// ParseCategory parses the definition of a category.
func ParseCategory(text string) (c Category, err error) {
	if definition, other, isShared := cutShared(text, false); isShared {
		c, err = parseShared(definition, other)
	} else {
		c, err = parsePooled(text)
	}
	if err = cmp.Or(err, c.checkElapsed()); err != nil {
		if !errors.As(err, new(crossError)) {
			err = fmt.Errorf("category %q: %w", text, err)
		}
		return Category{}, err
	}
	c.salt = xxhash.Sum64String(cmp.Or(c.Shares, c.String()))
	return c, nil
}

// crossError is an error that already quotes its feature cross.
type crossError struct{ error }

// parseCross parses terms that are joined by *.
func parseCross(text string) (c Category, err error) {
	parts := splitOutside(text, '*')
	if len(parts) > maxTerms {
		return c, crossError{fmt.Errorf("feature cross %q has too many terms: got %d, the limit is %d", text, len(parts), maxTerms)}
	}
	for _, part := range parts {
		term, err := parseTerm(strings.TrimSpace(part))
		if err != nil {
			return c, err
		}
		if term.IsList() && c.IsList() {
			return c, crossError{fmt.Errorf("feature cross %q has two lists; at most one term can be a list", text)}
		}
		c.Terms = append(c.Terms, term)
	}
	return c, nil
}

// IsList reports whether a record can have any number of values for the category.
func (c Category) IsList() bool { return slices.ContainsFunc(c.Terms, Term.IsList) }

// IsWeighted reports whether the category is a list whose values have weights.
func (c Category) IsWeighted() bool {
	return len(c.Terms) > 0 && c.Terms[len(c.Terms)-1].Function == weightFunction
}

// keyTerms returns the terms from which keys derive.
func (c Category) keyTerms() []Term {
	if c.IsWeighted() {
		return c.Terms[:len(c.Terms)-1]
	}
	return c.Terms
}

// String returns the canonical definition of the category.
func (c Category) String() string {
	var values []string
	for _, t := range c.keyTerms() {
		values = append(values, t.String())
	}
	text := strings.Join(values, " * ")
	if c.IsWeighted() {
		text += ", " + c.Terms[len(values)].Column
	}
	switch {
	case c.Sums:
		text = sumFunction + "(" + text + ")"
	case c.IsWeighted():
		text = meanFunction + "(" + text + ")"
	}
	if c.Shares == "" {
		return text
	}
	if !strings.HasSuffix(text, ")") {
		text = "(" + text + ")"
	}
	return text + " " + asKeyword + " " + c.Shares
}
