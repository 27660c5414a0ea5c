package csv

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// separators are the characters that may separate fields.
const separators = dialect.Separators

// detectSeparator determines the field separator from the header alone, so that all readers of a file agree regardless
// of its records:
//   - A comma, if it splits the header.
//   - Otherwise the only other candidate that does: a semicolon, a tab or a vertical bar.
//   - In a .tsv file, a tab takes precedence.
//
// An ambiguous header is an error: two other candidates split it, or a semicolon or tab yields as many names as a
// comma. A vertical bar next to commas is not ambiguous, because names such as genre=a|b are common. Quoted text is
// never split. hasRawColumn, which means that a model expects raw text, only selects the advice in an error.
func detectSeparator(name string, s *scanner, lenient, hasRawColumn bool) (byte, error) {
	names, found, second := s.trySeparators()
	s.lenient = lenient
	if len(found) == 0 && lenient { // A name may contain a stray quote.
		names, found, second = s.trySeparators()
	}
	switch {
	case len(found) == 0 && second > 1 && hasRawColumn:
		return 0, fmt.Errorf("%s: the header has one column, but a later line has %d; "+
			"if a value contains one of , ; | or a tab, put it in double quotes", name, second)
	case len(found) == 0 && second > 1:
		return 0, fmt.Errorf("%s: the first line has one field, but a later line has %d; delete the lines above the header, or set read: {skip_rows: N}; "+
			"for a single column with decimal commas, set read: {separator: \";\"}", name, second)
	case len(found) == 0 && s.isSpaceSeparated():
		return 0, fmt.Errorf("%s: the columns are separated by spaces; use commas, as in a,b,c", name)
	case len(found) == 0:
		return ',', nil // The file has one column, or a malformed header, which readHeader reports.
	case IsTSV(name) && names['\t'] > 1:
		return '\t', nil
	case found[0] == ',':
		for _, other := range []byte(";\t") {
			if names[other] >= names[','] {
				return 0, errAmbiguousSeparator(name, ',', other)
			}
		}
	case len(found) > 1:
		return 0, errAmbiguousSeparator(name, found[0], found[1])
	}
	return found[0], nil
}

// trySeparators splits the header with each candidate separator. It returns the number of names that each candidate
// yields, the candidates that yield more than one name, and the largest number of fields in any of the next records.
func (s *scanner) trySeparators() (names map[byte]int, found []byte, below int) {
	names = make(map[byte]int, len(separators))
	for _, separator := range []byte(separators) {
		header, _ := s.peek(separator)
		names[separator] = len(header)
		if len(header) > 1 {
			found = append(found, separator)
		}
		below = max(below, s.maxFields)
	}
	return names, found, below
}

// separatorFor returns the candidate that splits the first record into one field per column.
func separatorFor(name string, s *scanner, columns []string, candidates string) (byte, error) {
	found := 0
	for _, separator := range []byte(candidates) {
		fields, _ := s.peek(separator)
		hasBlankSurplus := len(fields) > len(columns) && !slices.ContainsFunc(fields[len(columns):], tabular.IsNonBlank)
		if len(fields) == len(columns) || (s.lenient && hasBlankSurplus) {
			if len(columns) > 1 && slices.Equal(fields, columns) {
				return 0, fmt.Errorf("%s: the file already has a header line; do not specify the column names again", name)
			}
			return separator, nil
		}
		found = max(found, len(fields))
	}
	switch {
	case found == 0 && strings.TrimSpace(s.text) == "":
		return 0, &tabular.EmptyFileError{Text: name + " is empty"}
	case s.isSpaceSeparated():
		return 0, fmt.Errorf("%s: the columns are separated by spaces; use commas, as in 1,2,3", name)
	}
	const maxListed = 8
	return 0, fmt.Errorf("%s: the first record has %d values, but there are %d columns: %s",
		name, found, len(columns), strings.Join(columns[:min(len(columns), maxListed)], ", "))
}

// firstLineHasAny reports whether the first line contains one of the names, with any separator. It ignores case: such a
// line is still a header, and binding the columns then reports the mismatch.
func (s *scanner) firstLineHasAny(names []string) bool {
	isName := func(field string) bool {
		field = strings.TrimSpace(field)
		return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, field) })
	}
	return slices.ContainsFunc([]byte(separators), func(separator byte) bool {
		first, _ := s.peek(separator)
		return slices.ContainsFunc(first, isName)
	})
}

// isSpaceSeparated reports whether the first two lines of the chunk look like space-separated columns of numbers.
func (s *scanner) isSpaceSeparated() bool {
	first, rest, _ := strings.Cut(strings.TrimSpace(s.text[s.pos:]), "\n")
	second, _, _ := strings.Cut(rest, "\n")
	values := strings.Fields(second)
	return len(values) > 1 && len(strings.Fields(first)) == len(values) && slices.ContainsFunc(values, isNumber)
}

func errAmbiguousSeparator(name string, a, b byte) error {
	return fmt.Errorf("%s: the separator is ambiguous, because the header contains both %q and %q; "+
		"quote the names that contain one of them, or set read: {separator: %q}", name, a, b, strings.Replace(string(b), "\t", "tab", 1))
}

// peekedRecords is the number of records after the first that peek examines. Titles rarely have more lines.
const peekedRecords = 10

// peek returns the fields of the first record and of the next non-blank one, using the given separator. A record that
// cannot be parsed yields nil. The scanner stays positioned before the first record.
func (s *scanner) peek(separator byte) (first, second []string) {
	s.separator = separator
	fields, err := s.parseRecord()
	for errors.Is(err, errNeedMore) && s.fill() == nil {
		s.line = 0
		fields, err = s.parseRecord()
	}
	quote := s.nextQuote // still the chunk's first quote
	if err == nil {
		first = slices.Clone(fields)
		s.minFields, s.maxFields = len(first), 0
		for range peekedRecords {
			if fields, err = s.parseRecord(); err != nil {
				break
			}
			s.maxFields = max(s.maxFields, len(fields))
			if !slices.ContainsFunc(fields, tabular.IsNonBlank) {
				continue
			}
			s.minFields = min(s.minFields, len(fields))
			if second == nil {
				second = slices.Clone(fields)
			}
		}
	}
	s.pos, s.line, s.nextQuote = 0, 0, quote
	return first, second
}

// IsTSV reports whether a file name has the extension of tab-separated text.
func IsTSV(name string) bool {
	base, _ := tabular.CutCompression(strings.ToLower(name))
	return strings.HasSuffix(base, ".tsv")
}
