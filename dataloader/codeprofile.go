package dataloader

import (
	"cmp"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// codeCounter counts the numbers with underscores or in hexadecimal. A numeric column accepts them, as in 1_000, but a
// column with many of them holds codes, such as 2024_01.
type codeCounter struct {
	count int
	first string // describes the first one, with its position
}

func (c *codeCounter) add(number string, locate func(error) string) {
	if !strings.ContainsAny(number, "_xX") {
		return
	}
	c.count++
	if c.first == "" {
		c.first = locate(&tabular.ValueError{Text: tabular.Excerpt(number) + " looks like a code"})
	}
}

// resolveCodes counts the codes as strings if they are too many for a numeric column. It must be called once, after the
// last value.
func (c *columnProfiler) resolveCodes() {
	if c.codes.count > c.numPresent/valuesPerMismatch {
		c.numNumbers -= c.codes.count
		c.words += c.codes.count
		c.firstNonNumber = cmp.Or(c.firstNonNumber, c.codes.first)
	}
}
