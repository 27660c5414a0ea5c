package csv

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// separators are the separators that a reader detects by itself.
var separators = strings.Split(dialect.Separators, "")

// hiveSeparator and doubleColon are the separators of Hive's text files and of MovieLens.
const (
	hiveSeparator = "\x01"
	doubleColon   = "::"
)

// FindRareSeparator returns the separator of a table that starts with text if a reader would not detect it, or else "". width is
// the number of columns, or 0 if that is unknown.
func FindRareSeparator(text string, width int, options tabular.FileOptions) string {
	s := newScanner(strings.NewReader(text), options)
	s.lenient = true
	fits := func(separator string) bool {
		first, second := s.peek(separator)
		isRegular := second == nil || (s.minFields == len(first) && s.maxFields == len(first))
		return len(first) > 1 && isRegular && (width == 0 || len(first) == width)
	}
	_, usual, _ := s.trySeparators()
	switch {
	case fits(hiveSeparator):
		return hiveSeparator
	case slices.ContainsFunc(usual, fits):
		return ""
	case fits(doubleColon):
		return doubleColon
	}
	// Without a number, the spaces may be those of one column of text.
	if _, second := s.peek(spaces); usual == nil && fits(spaces) && slices.ContainsFunc(second, isNumber) && !dialect.IsLibSVM(text) {
		return spaces
	}
	return ""
}

// detectSeparator determines the field separator from the header alone, so that all readers of a file agree regardless
// of its records:
//   - A comma, if it splits the header.
//   - Otherwise the only other candidate that does: a semicolon, a tab or a vertical bar.
//   - In a .tsv file, a tab takes precedence.
//
// An ambiguous header is an error: two other candidates split it, or a semicolon or tab yields as many names as a
// comma. A vertical bar next to commas is not ambiguous, because names such as genre=a|b are common. Quoted text is
// never split. hasRawColumn, which means that a model expects raw text, only selects the advice in an error.
func detectSeparator(name string, s *scanner, lenient, hasRawColumn bool) (string, error) {
	names, found, second := s.trySeparators()
	s.lenient = lenient
	if len(found) == 0 && lenient { // A name may contain a stray quote.
		names, found, second = s.trySeparators()
	}
	switch {
	case dialect.IsLibSVM(s.text):
		return "", errLibSVM(name)
	case len(found) == 0 && second > 1 && hasRawColumn:
		return "", fmt.Errorf("%s: the header has one column, but a later line has %d; "+
			"if a value contains one of , ; | or a tab, put it in double quotes", name, second)
	case len(found) == 0 && second > 1:
		return "", fmt.Errorf("%s: the first line has one field, but a later line has %d; delete the lines above the header, or set read: {skip_rows: N}; "+
			"for a single column with decimal commas, set read: {separator: \";\"}", name, second)
	case len(found) == 0 && s.isSpaceSeparated():
		return "", errSpaces(name)
	case len(found) == 0:
		return ",", nil // The file has one column, or a malformed header, which readHeader reports.
	case IsTSV(name) && names["\t"] > 1:
		return "\t", nil
	case found[0] == ",":
		for _, other := range []string{";", "\t"} {
			if names[other] >= names[","] {
				return "", errAmbiguousSeparator(name, ",", other)
			}
		}
	case len(found) > 1:
		return "", errAmbiguousSeparator(name, found[0], found[1])
	}
	return found[0], nil
}

// trySeparators splits the header with each candidate separator. It returns the number of names that each candidate
// yields, the candidates that yield more than one name, and the largest number of fields in any of the next records.
func (s *scanner) trySeparators() (names map[string]int, found []string, below int) {
	names = make(map[string]int, len(separators))
	for _, separator := range separators {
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
func separatorFor(name string, s *scanner, columns, candidates []string) (string, error) {
	found := 0
	for _, separator := range candidates {
		fields, _ := s.peek(separator)
		hasBlankSurplus := len(fields) > len(columns) && !slices.ContainsFunc(fields[len(columns):], tabular.IsNonBlank)
		if len(fields) == len(columns) || (s.lenient && hasBlankSurplus) {
			if len(columns) > 1 && slices.Equal(fields, columns) {
				return "", fmt.Errorf("%s: the file already has a header line; do not specify the column names again", name)
			}
			return separator, nil
		}
		found = max(found, len(fields))
	}
	switch {
	case found == 0 && strings.TrimSpace(s.text) == "":
		return "", &tabular.EmptyFileError{Text: name + " is empty"}
	case dialect.IsLibSVM(s.text):
		return "", errLibSVM(name)
	case found == 1 && s.isSpaceSeparated():
		return "", errSpaces(name)
	}
	const maxListed = 8
	return "", fmt.Errorf("%s: the first record has %d values, but there are %d columns: %s%s",
		name, found, len(columns), strings.Join(columns[:min(len(columns), maxListed)], ", "), s.separatorAdvice(len(columns)))
}

var punctuation = lazyregexp.New(`[^\pL\pN\s"._-]+`)

// separatorAdvice proposes the punctuation that divides the first record into width fields, if there is any.
func (s *scanner) separatorAdvice(width int) string {
	const maxTried = 20
	line, _, _ := strings.Cut(strings.TrimSpace(s.text), "\n")
	for _, separator := range punctuation().FindAllString(line, maxTried) {
		if first, _ := s.peek(separator); len(first) == width {
			return fmt.Sprintf("; if %q separates the values, set read: {separator: %[1]q}", separator)
		}
	}
	return ""
}

func errLibSVM(name string) error {
	return fmt.Errorf("%s is in the LibSVM format; set read: {format: libsvm}", name)
}

func errSpaces(name string) error {
	return fmt.Errorf("%s: the columns are separated by spaces; set read: {separator: space}", name)
}

// firstLineHasAny reports whether the first line contains one of the names, with any candidate. It ignores case: such a
// line is still a header, and binding the columns then reports the mismatch.
func (s *scanner) firstLineHasAny(names, candidates []string) bool {
	isName := func(field string) bool {
		field = strings.TrimSpace(field)
		return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, field) })
	}
	return slices.ContainsFunc(candidates, func(separator string) bool {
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

func errAmbiguousSeparator(name string, a, b string) error {
	return fmt.Errorf("%s: the separator is ambiguous, because the header contains both %q and %q; "+
		"quote the names that contain one of them, or set read: {separator: %q}", name, a[0], b[0], strings.Replace(b, "\t", "tab", 1))
}

// peekedRecords is the number of records after the first that peek examines. Titles rarely have more lines.
const peekedRecords = 10

// peek returns the fields of the first record and of the next non-blank one, using the given separator. A record that
// cannot be parsed yields nil. The scanner stays positioned before the first record.
func (s *scanner) peek(separator string) (first, second []string) {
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
