package csv

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// useRequested reads a file whose first line names none of the requested columns as a file without a header. A numeric
// column rejects a header of other names, but a string column accepts anything, so the doubtful cases are refused or noted.
func (c *Reader) useRequested(rules tabular.Rules) error {
	if len(rules.Requested) == 1 {
		if err := c.checkSingleColumn(rules); err != nil {
			return err
		}
	}
	if err := c.useHeader(rules.Requested); err != nil {
		return err
	}
	if first, _ := c.scanner.peek(c.scanner.separator); rules.Note != nil && mayBeHeader(first, rules) {
		rules.Note(fmt.Sprintf("%s: line %d counts as a record, because it does not name the column %q; "+
			"if it is a header, rename its columns to %.200s", c.Name, c.options.SkipLines+1, rules.Requested[0], strings.Join(rules.Requested, ",")))
	}
	return nil
}

// checkSingleColumn refuses a file whose lines would each be taken for one value, although they hold several.
func (c *Reader) checkSingleColumn(rules tabular.Rules) error {
	column := rules.Requested[0]
	isVerbatim := slices.Contains(rules.Verbatim, column)
	for _, separator := range c.candidates() {
		first, second := c.scanner.peek(separator)
		if strings.HasPrefix(c.scanner.text, `{"`) {
			if slices.Contains(rules.JSON, column) {
				return nil
			}
			return fmt.Errorf("%s contains JSON, not CSV; pass a file whose name ends in .json or .jsonl", c.Name)
		}
		isTable := second != nil && c.scanner.minFields == len(first) && c.scanner.maxFields == len(first) &&
			max(filledWidth(first), filledWidth(second)) > 1
		// One value can also be a list such as a|b, or a number with a decimal comma.
		isOneValue := !isVerbatim && (separator == "|" || (separator == "," && len(first) == 2 && isNumber(first[0]) && isNumber(first[1])))
		if isTable && !isOneValue {
			return fmt.Errorf("%s has no column %q, but %d others, beginning with %s; name the input column %[2]q in the first line, "+
				"or, if each line is one value, put it in double quotes", c.Name, column, len(first), tabular.Excerpt(strings.Join(first, separator)))
		}
	}
	return nil
}

// filledWidth returns the number of fields without the trailing blank ones.
func filledWidth(fields []string) int {
	width := len(fields)
	for width > 0 && !tabular.IsNonBlank(fields[width-1]) {
		width--
	}
	return width
}

// mayBeHeader reports whether the first record could also be a header: it has no number outside the columns of raw text, or
// it numbers the columns from 0, as pandas does.
func mayBeHeader(first []string, rules tabular.Rules) bool {
	hasNumber, isNumbering := false, len(first) > 1
	for i, field := range first[:min(len(first), len(rules.Requested))] {
		hasNumber = hasNumber || (isNumber(field) && !slices.Contains(rules.Verbatim, rules.Requested[i]))
		isNumbering = isNumbering && field == strconv.Itoa(i)
	}
	return !hasNumber || isNumbering
}

func isNumber(text string) bool {
	_, err := tabular.ParseNumber(strings.TrimSpace(text))
	return err == nil
}
