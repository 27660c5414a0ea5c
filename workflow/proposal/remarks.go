package proposal

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

// Remarks lists the suspicious or surprising properties of a column, the most important first.
func Remarks(c dataloader.Column, records int) (remarks []string) {
	add := func(format string, args ...any) { remarks = append(remarks, fmt.Sprintf(format, args...)) }
	if c.Odd > 0 {
		add("%s", OddValues(c, records))
	}
	if c.Without != "" {
		add("missing from %s", c.Without)
	}
	remarks = append(remarks, Spellings(c)...)
	if len(c.Orders) > 1 {
		add("ambiguous date order: %s", strings.Join(c.Orders, " or "))
	}
	if c.Thousands != "" {
		add("%s is read as a decimal number", c.Thousands)
	}
	if c.Outlier != nil {
		add("%s", workflow.DescribeOutlier(*c.Outlier))
	}
	if hasStamps(c) {
		add("the numbers look like timestamps")
	}
	switch numPresent := records - c.Missing; {
	case c.Type == dataloader.TypeStructure:
		add("only a PyTorch module can read nested values; list the column under 'text' in the split step")
	case numPresent == 0:
		add("all values are missing")
	case c.Distinct == 1 && numPresent > 1:
		add("all values are the same")
	}
	return remarks
}

// Spellings describes which differently spelled values of a column are merged, and which are kept separate.
func Spellings(c dataloader.Column) (remarks []string) {
	if c.Merged > 0 {
		remarks = append(remarks, fmt.Sprintf("%s several spellings that are merged, such as %q and %q; use the category exact(%s) to keep them separate",
			humanize.Plural(c.Merged, "value has", "values have"), c.Spellings[0], c.Spellings[1], oneLine(c.Name)))
	}
	if len(c.InCase) > 0 {
		remarks = append(remarks, quotedList(c.InCase)+" differ only in case and are treated as separate values")
	}
	return remarks
}

// quotedList formats values as "a", "b" and "c".
func quotedList(values []string) string {
	quoted := make([]string, len(values))
	for i, value := range values {
		quoted[i] = strconv.Quote(value)
	}
	return humanize.List(quoted, "and")
}
