package csv

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/text/textfile"
)

// ruleCharacters draw the line that database clients and Markdown put below a header.
const ruleCharacters = "-=+:"

// filler recognizes the lines of a table that are not records: a header that is repeated because files were concatenated, a rule,
// and a row of separators. It is read-only.
type filler struct {
	names      []string  // the header in lower case; nil if a name is a number, since a record may then equal it
	initials   [256]bool // the bytes with which such a line can start
	keepsBlank bool
}

func newFiller(header []string, separator string, rules tabular.Rules) *filler {
	f := &filler{keepsBlank: rules.KeepsBlankRows}
	initials := []byte(ruleCharacters + " \"" + separator[:1] + textfile.Mark[:1])
	if !slices.ContainsFunc(header, isNumber) {
		for _, name := range header {
			f.names = append(f.names, strings.ToLower(name))
			if name != "" {
				initials = append(initials, strings.ToLower(name)[0], strings.ToUpper(name)[0])
			}
		}
	}
	for _, initial := range initials {
		f.initials[initial] = true
	}
	return f
}

// mayStart reports whether a line or a first field needs a closer look. It is false for nil.
func (f *filler) mayStart(text string) bool { return f != nil && (text == "" || f.initials[text[0]]) }

// isFiller reports whether the fields of the last line are not a record.
func (c *Reader) isFiller(fields []string) (bool, error) {
	f := c.filler
	switch {
	case !f.mayStart(fields[0]):
		return false, nil
	case filledWidth(fields) == 0:
		return !f.keepsBlank, nil
	case isRule(fields):
		return true, nil
	case f.names == nil || len(fields) < len(f.names) || filledWidth(fields) > len(f.names):
		return false, nil
	}
	var names []string
	for _, field := range fields[:len(f.names)] {
		// A mark in the middle of a file keeps the scanner from removing the quotes.
		field = strings.Trim(textfile.TrimMark(field), `" `)
		i := slices.IndexFunc(f.names, func(name string) bool { return strings.EqualFold(name, field) })
		if i < 0 {
			return false, nil
		}
		names = append(names, f.names[i])
	}
	if slices.Equal(names, f.names) {
		return true, nil
	}
	if slices.Equal(slices.Sorted(slices.Values(names)), slices.Sorted(slices.Values(f.names))) {
		// It is no RecordError, because all later records would be misread.
		return false, fmt.Errorf("%s:%d: the line is a header with the columns in another order; "+
			"put the files into one directory instead of concatenating them", c.Name, c.scanner.firstLine)
	}
	return false, nil
}

// isRule reports whether the fields only draw a line. One or two dashes may stand for a missing value.
func isRule(fields []string) bool {
	const minLength = 3
	longest := 0
	for _, field := range fields {
		field = strings.TrimSpace(field)
		if strings.Trim(field, ruleCharacters) != "" {
			return false
		}
		longest = max(longest, len(field))
	}
	return longest >= minLength
}
