package syntax

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// explainSyntax improves a YAML syntax error at position at. The parser reports where it gave up, often well after the
// mistake, and in terms of its grammar. explainSyntax searches the source for the most common mistakes instead.
func explainSyntax(lines []string, at Span, message string) (Span, string) {
	if at.Line > len(lines) {
		return at, message
	}
	if line := lines[at.Line-1]; strings.Contains(line[:indentation(line)], "\t") {
		return at, "YAML does not allow tabs for indentation; use spaces"
	}
	if quotePos, quote, found := unclosedQuote(lines); found {
		return quotePos, fmt.Sprintf("the string that starts here has no closing %c", quote)
	}
	if reference, text, found := unquotedReference(lines, at); found {
		return reference, fmt.Sprintf(`a reference inside { } or [ ] must be quoted: "%s"`, text)
	}
	if strings.Contains(message, "not allowed in this context") {
		return explainIndentation(lines, at, message)
	}
	if strings.Contains(message, "non-map value is specified") {
		return at, "expected a key and a value separated by a colon, such as retries: 2"
	}
	return at, message
}

// indentation returns the number of bytes before the first character of a line.
func indentation(line string) int { return len(line) - len(strings.TrimLeft(line, " \t")) }

// scalarScanner tracks quotes, comments and brackets across lines, just accurately enough to find common mistakes.
type scalarScanner struct {
	quote    byte // the open quote, or 0
	quotePos Span // position of the open quote
	depth    int  // the nesting depth of { } and [ ]
}

// scan calls visit for each character outside of quotes and comments.
func (s *scalarScanner) scan(number int, line string, visit func(offset int)) {
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case s.quote == '"' && c == '\\':
			i++
		case s.quote != 0:
			if c == s.quote {
				s.quote = 0
			}
		case (c == '"' || c == '\'') && opensString(line[:i]):
			s.quote, s.quotePos = c, Span{number, utf8.RuneCountInString(line[:i]) + 1, 1}
		case c == '#' && (i == 0 || line[i-1] == ' ' || line[i-1] == '\t'):
			return
		default:
			visit(i)
			switch c {
			case '{', '[':
				s.depth++
			case '}', ']':
				s.depth = max(s.depth-1, 0)
			}
		}
	}
}

// opensString reports whether a quote after prefix starts a quoted string. Within a plain scalar, as in don't, it is an
// ordinary character.
func opensString(prefix string) bool {
	prefix = strings.TrimRight(prefix, " \t")
	return prefix == "" || strings.ContainsRune("{[,:-?", rune(prefix[len(prefix)-1]))
}

// unquotedReference finds the last unquoted "${…}" inside brackets, if it is on the line where the parser gave up.
func unquotedReference(lines []string, at Span) (position Span, text string, found bool) {
	var s scalarScanner
	for number, line := range lines[:at.Line] {
		s.scan(number+1, line, func(i int) {
			if s.depth == 0 || !strings.HasPrefix(line[i:], "${") {
				return
			}
			text = line[i:]
			if end := strings.IndexByte(text, '}'); end >= 0 {
				text = text[:end+1]
			}
			found = true
			position = Span{number + 1, utf8.RuneCountInString(line[:i]) + 1, utf8.RuneCountInString(text)}
		})
	}
	// A reference on an earlier line did not stop the parser.
	return position, text, found && position.Line == at.Line
}

// unclosedQuote finds a string without a closing quote. The parser pairs its opening quote with that of the next
// string, and so reports the error much later.
func unclosedQuote(lines []string) (began Span, quote byte, found bool) {
	for number, line := range lines {
		var s scalarScanner
		s.scan(number+1, line, func(int) {})
		if s.quote == 0 {
			continue
		}
		next := slices.IndexFunc(lines[number+1:], func(line string) bool { return strings.IndexByte(line, s.quote) >= 0 })
		if next >= 0 {
			if before, _, _ := strings.Cut(lines[number+1+next], string(s.quote)); !opensString(before) {
				continue // a multi-line string
			}
		}
		return s.quotePos, s.quote, true
	}
	return Span{}, 0, false
}

// explainIndentation finds a wrongly indented line: the one where the parser gave up, or the next.
func explainIndentation(lines []string, at Span, message string) (Span, string) {
	prevLine := 0 // number of the last line that is not blank or a comment
	for number := 1; number <= len(lines) && number <= at.Line+1; number++ {
		line := lines[number-1]
		indent := indentation(line)
		if indent == len(line) || line[indent] == '#' {
			continue
		}
		if number >= at.Line && prevLine > 0 {
			position := Span{number, indent + 1, utf8.RuneCountInString(line[indent:])}
			switch before := lines[prevLine-1]; {
			case indent > indentation(before) && !strings.HasSuffix(strings.TrimRight(before, " \t"), ":"):
				return position, fmt.Sprintf("this line is indented deeper than line %d, which already has a value; align the two lines", prevLine)
			case indent < indentation(before):
				if shallower, deeper := columnsAround(lines[:prevLine], indent); deeper > indent {
					return position, fmt.Sprintf("inconsistent indentation: this line starts in column %d, but the lines above start in column %d or %d",
						indent+1, shallower+1, deeper+1)
				}
			}
		}
		prevLine = number
	}
	return at, message
}

// columnsAround returns the indentation levels of the preceding lines that enclose the indentation begin. If begin
// continues one of those levels, both results are begin.
func columnsAround(lines []string, begin int) (shallower, deeper int) {
	deeper = -1
	for i := len(lines) - 1; i >= 0; i-- {
		line := lines[i]
		switch indent := indentation(line); {
		case indent == len(line) || line[indent] == '#':
		case indent > begin:
			if deeper < 0 || indent < deeper {
				deeper = indent
			}
		case indent == begin:
			return begin, begin
		default:
			return indent, deeper
		}
	}
	return begin, begin
}
