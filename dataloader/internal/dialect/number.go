package dialect

import (
	"strings"
	"unicode/utf8"
)

// neutralSeparators are thousands separators that work with either decimal mark: three kinds of spaces, and
// apostrophes.
const neutralSeparators = " \u00a0\u202f'\u2019"

// Convert rewrites a number with the given decimal mark, such as "1.234,5", to "1234.5". Other text is unchanged.
func Convert(text string, mark byte) string {
	if number, ok := normalize(strings.TrimSpace(text), mark); ok {
		return number
	}
	return text
}

// normalize converts a number to the form 1234.5. It accepts [sign] digits with optional thousands separators [mark
// digits] [exponent or %].
func normalize(text string, mark byte) (number string, ok bool) {
	if isDigits(text) {
		return text, true
	}
	if strings.ContainsFunc(text, isLetterOfWord) { // This rejects most identifiers early.
		return "", false
	}
	sign, suffix := "", ""
	if first, size := utf8.DecodeRuneInString(text); first == '-' || first == '+' || first == '−' {
		sign, text = strings.Replace(text[:size], "−", "-", 1), text[size:]
	}
	if percent, found := strings.CutSuffix(text, "%"); found {
		text, suffix = strings.TrimRight(percent, " \u00a0\u202f"), "%"
	} else if pos := strings.IndexAny(text, "eE"); pos >= 0 {
		if exponent := strings.TrimLeft(text[pos+1:], "+-"); !isDigits(exponent) || len(text)-pos-len(exponent) > 2 {
			return "", false
		}
		text, suffix = text[:pos], text[pos:]
	}
	intPart, fraction, hasMark := strings.Cut(text, string(mark))
	if hasMark {
		if !isDigits(fraction) {
			return "", false
		}
		fraction = "." + fraction
	}
	startsWithPoint := intPart == "" && mark == '.' && hasMark
	if !isDigits(intPart) && !startsWithPoint {
		if intPart, ok = ungroup(intPart, mark); !ok {
			return "", false
		}
	}
	if hasMark && len(intPart) > 1 && intPart[0] == '0' { // a code, such as 01,02
		return "", false
	}
	return sign + intPart + fraction + suffix, true
}

// isLetterOfWord reports whether r is an ASCII letter that no number has.
func isLetterOfWord(r rune) bool {
	lower := r | 0x20
	return lower >= 'a' && lower <= 'z' && lower != 'e'
}

// ungroup removes thousands separators. With commas, groups of two are allowed before the last one, as in India.
func ungroup(text string, mark byte) (string, bool) {
	at := strings.IndexFunc(text, func(r rune) bool { return r < '0' || r > '9' })
	if at < 1 || at > 3 || text[0] == '0' {
		return "", false
	}
	separator, _ := utf8.DecodeRuneInString(text[at:])
	if separator == rune(mark) || !strings.ContainsRune(".,"+neutralSeparators, separator) {
		return "", false
	}
	groups := strings.Split(text, string(separator))
	isIndian := separator == ',' && at <= 2 && len(groups[1]) == 2
	for i, group := range groups[1:] {
		isLast := i == len(groups)-2
		wantDigits := 3
		if isIndian && !isLast {
			wantDigits = 2
		}
		if len(group) != wantDigits || !isDigits(group) {
			return "", false
		}
	}
	return strings.Join(groups, ""), true
}

func isDigits(text string) bool {
	for i := range len(text) {
		if text[i]-'0' > 9 {
			return false
		}
	}
	return text != ""
}

// Column collects evidence of how a column writes numbers. Its fields are exported so that it can be stored.
type Column struct {
	// Separator is the file's field separator.
	Separator byte

	Values, Other      int
	NumComma, NumPoint int  // values that are numbers with only this decimal mark
	IsList             bool // A value is a list such as 1,2,3.
	Grouped            bool // A value with a decimal point has thousands separators.
	// The first values of the forms 1,234 and 1.234, whose meaning depends on the decimal mark, and of the form 1 234.
	EitherComma, EitherPoint, Spaced string
	Length                           int // common length of all values, or -1 if they differ
}

// Add adds a value, which must be trimmed and not missing.
func (c *Column) Add(text string) {
	c.Values++
	if c.Values == 1 {
		c.Length = len(text)
	} else if c.Length != len(text) {
		c.Length = -1
	}
	withPoint, pointOK := normalize(text, '.')
	withComma, commaOK := normalize(text, ',')
	setExample := func(example *string) {
		if *example == "" {
			*example = strings.Clone(text)
		}
	}
	switch {
	case commaOK && !pointOK && strings.Count(text, ".") == 3 && !strings.Contains(text, ","): // most likely an IP address
		c.Other++
	case commaOK && !pointOK:
		c.NumComma++
	case pointOK && !commaOK:
		c.NumPoint++
		c.Grouped = c.Grouped || strings.ContainsAny(strings.TrimRight(text, "% "), ","+neutralSeparators)
	case !pointOK:
		c.Other++
		c.IsList = c.IsList || (strings.Count(text, ",") > 1 && isDigits(strings.ReplaceAll(text, ",", "")))
	case withPoint != withComma && strings.Contains(text, ","):
		setExample(&c.EitherComma)
	case withPoint != withComma:
		setExample(&c.EitherPoint)
	case strings.ContainsAny(strings.TrimRight(text, "% "), neutralSeparators):
		setExample(&c.Spaced)
	}
}

// valuesPerException is the minimum ratio of values to those that contradict a decision.
const valuesPerException = 10

// isNumeric reports whether nearly all values are numbers. Decimal commas are the norm in semicolon-separated files, so
// in those files a column with decimal commas needs only a majority of numbers: the other values are typically a word for
// "unknown".
func (c *Column) isNumeric() bool {
	isExpected := c.Separator == ';' && c.NumComma > 0 && c.NumPoint == 0
	return !c.IsList && (c.Other*valuesPerException <= c.Values || (isExpected && 2*c.Other < c.Values))
}

// mark returns the decimal mark that the column's values determine, or 0.
func (c *Column) mark() byte {
	switch {
	case !c.isNumeric():
		return 0
	case c.NumComma > 0 && c.NumPoint*valuesPerException <= c.NumComma:
		return ','
	case c.NumPoint > 0 && c.NumComma*valuesPerException <= c.NumPoint:
		return '.'
	}
	return 0
}

// Evidence summarizes the columns of a file or a table.
type Evidence struct{ comma, point, grouped bool }

// Add adds the evidence of the columns.
func (e *Evidence) Add(columns []Column) {
	for i := range columns {
		mark := columns[i].mark()
		e.comma, e.point = e.comma || mark == ',', e.point || mark == '.'
		e.grouped = e.grouped || (mark == '.' && (columns[i].Grouped || columns[i].EitherComma != ""))
	}
}

// Decision specifies how to read the numbers of a column.
type Decision struct {
	// Mark is the argument for Convert, or 0 to leave the values as they are.
	Mark byte
	// Changes reports whether a sampled value is converted.
	Changes bool
	// Ambiguous is an example of a value that is left unchanged because it has two interpretations.
	Ambiguous string
}

// Given returns the decision for a decimal mark that the user has set. String columns, and columns that contradict the
// mark, are left unchanged.
func (c *Column) Given(mark byte) Decision {
	if c.IsList || 2*c.Other > c.Values || (c.mark() != 0 && c.mark() != mark) {
		return Decision{}
	}
	return Decision{Mark: mark}
}

// Infer returns the decision that follows from the column's values, or else from the other columns if they are
// unanimous.
func (c *Column) Infer(others Evidence) Decision {
	if !c.isNumeric() || c.Values == 0 {
		return Decision{}
	}
	mark := c.mark()
	switch {
	case mark != 0:
	case c.NumComma > 0: // Both marks are common, so the values with a comma fail as numbers.
		return Decision{}
	case c.Spaced != "" && c.Length > 0: // Phone numbers and other codes have a fixed length.
		return Decision{Ambiguous: c.Spaced}
	case others.point && !others.comma:
		mark = '.'
	case others.comma && !others.point && (c.Separator != ',' || c.EitherPoint == ""):
		mark = ','
	case c.EitherComma != "":
		return Decision{Ambiguous: c.EitherComma}
	case c.EitherPoint != "" && (others.comma || c.Separator != ','):
		return Decision{Ambiguous: c.EitherPoint}
	case c.Spaced != "":
		mark = '.'
	}
	dropsSeparators := c.Spaced != "" || (mark == '.' && c.Grouped) || (mark == ',' && c.EitherPoint != "")
	convertsCommas := c.EitherComma != "" || (mark == ',' && c.NumComma > 0)
	changes := dropsSeparators || convertsCommas
	if mark == '.' && !changes && !others.grouped { // An ordinary file needs no conversion.
		return Decision{}
	}
	return Decision{Mark: mark, Changes: changes}
}
