package model

import (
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
//
// See Term for the functions. A row's key depends only on the category's definition and the record, and only this
// package computes it, so training, evaluation and serving find the same row. Distinct values have distinct keys,
// barring 64-bit hash collisions.
type Category struct {
	Terms []Term
	salt  uint64 // separates equal values of different categories
}

// maxTerms is the maximum number of terms in a feature cross.
const maxTerms = 8

// ParseCategory parses the definition of a category.
func ParseCategory(text string) (Category, error) {
	var c Category
	parts := splitText(text, '*')
	if len(parts) > maxTerms {
		return Category{}, fmt.Errorf("feature cross %q has too many terms: got %d, the limit is %d", text, len(parts), maxTerms)
	}
	for _, part := range parts {
		term, err := parseTerm(strings.TrimSpace(part))
		if err != nil {
			return Category{}, fmt.Errorf("category %q: %w", text, err)
		}
		if term.IsList() && c.IsList() {
			return Category{}, fmt.Errorf("feature cross %q has two lists; at most one term can be a list", text)
		}
		c.Terms = append(c.Terms, term)
	}
	c.salt = xxhash.Sum64String(c.String())
	return c, nil
}

// IsList reports whether a record can have any number of values for the category.
func (c Category) IsList() bool { return slices.ContainsFunc(c.Terms, Term.IsList) }

// String returns the canonical definition of the category.
func (c Category) String() string {
	values := make([]string, len(c.Terms))
	for i, t := range c.Terms {
		values[i] = t.String()
	}
	return strings.Join(values, " * ")
}

// mix64 is a bijective 64-bit mixer: the finalizer of MurmurHash3 (Austin Appleby, public domain).
func mix64(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
