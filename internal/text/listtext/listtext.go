// Package listtext reads lists that are written as strings: 3|17, [3, 17], ['a', 'b'], [3 17] or {3,17}. Start with
// Elements. A Sample finds the separator of a column that does not state it.
//
// The elements determine embedding keys, so a change to Elements needs a new edition.
package listtext

import (
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// Bar is the default separator. Readers and clients join the elements of a typed list, such as a JSON array, with it.
const Bar = "|"

// Elements returns the untrimmed elements of a trimmed field. A missing element is empty.
//
// Brackets and quotes are removed. Without them, the field is split at separator, or at bars if it lacks the separator,
// because a typed list may stand in for the string. An element that is itself a list is flattened: once a typed list is
// joined, the two cannot be distinguished, and all formats must agree.
func Elements(field, separator string) iter.Seq[string] {
	if !mayHaveSyntax(field) {
		return strings.SplitSeq(field, separatorOf(field, separator))
	}
	return slices.Values(appendElements(nil, field, separator))
}

func mayHaveSyntax(field string) bool {
	return strings.IndexByte(field, '[') >= 0 || strings.IndexByte(field, '{') >= 0 || strings.IndexByte(field, '(') >= 0 || isQuoted(field)
}

func isQuoted(text string) bool { return text != "" && (text[0] == '"' || text[0] == '\'') }

func separatorOf(field, separator string) string {
	if separator == Bar || strings.Contains(field, separator) {
		return separator
	}
	return Bar
}

func appendElements(dst []string, field, separator string) []string {
	elements, isLiteral := Literal(field, separator)
	if !isLiteral && separator != Bar && isQuoted(field) {
		elements, isLiteral = scan(field, separator)
	}
	if isLiteral {
		for _, element := range elements {
			dst = appendElements(dst, strings.TrimSpace(element), Bar)
		}
		return dst
	}
	pieces := strings.Split(field, separatorOf(field, separator))
	if len(pieces) == 1 {
		return append(dst, field)
	}
	for _, piece := range pieces {
		dst = appendElements(dst, strings.TrimSpace(piece), Bar)
	}
	return dst
}

// Literal returns the elements of a trimmed field that is a flat list in brackets, as JSON, Python, NumPy, Spark and
// PostgreSQL write it. The elements may also be delimited by separator.
func Literal(field, separator string) (elements []string, ok bool) {
	if len(field) < 2 {
		return nil, false
	}
	brackets := [2]byte{field[0], field[len(field)-1]}
	isTuple := brackets == [2]byte{'(', ')'}
	if brackets != [2]byte{'[', ']'} && brackets != [2]byte{'{', '}'} && !isTuple {
		return nil, false
	}
	body := strings.TrimSpace(field[1 : len(field)-1])
	if body == "" {
		return nil, true
	}
	if isTuple { // Without a comma, it is a remark such as (no genres listed).
		elements, ok = scan(strings.TrimSuffix(body, ","), ",")
		return elements, ok && strings.Contains(body, ",")
	}
	if separator != Bar && separator != " " && strings.TrimSpace(separator) != "," {
		if elements, _ = scan(body, separator); len(elements) > 1 {
			return elements, true
		}
	}
	if elements, ok = scan(body, ","); len(elements) > 1 {
		return elements, true
	}
	// NumPy quotes its strings, so [New York] is one value, unless the workflow states that spaces separate values.
	if field[0] == '[' && (separator == " " || isQuoted(body) || hasOnlyNumbers(body)) {
		if spaced, isValid := scan(body, " "); isValid {
			return spaced, true
		}
	}
	return elements, ok
}

func hasOnlyNumbers(body string) bool {
	for word := range strings.FieldsSeq(body) {
		_, err := strconv.ParseFloat(word, 64)
		if err != nil && word != "True" && word != "False" && word != "None" && word != ellipsis {
			return false
		}
	}
	return true
}

// ellipsis replaces the middle of an array that NumPy has abbreviated.
const ellipsis = "..."

// IsAbbreviated reports whether a trimmed field is an array of which NumPy has printed only the first and last three elements.
func IsAbbreviated(field string) bool {
	if !strings.HasPrefix(field, "[") || !strings.Contains(field, " "+ellipsis) {
		return false
	}
	elements, _ := Literal(field, Bar)
	return len(elements) == 7 && elements[3] == ellipsis && !strings.Contains(field, ellipsis+"'") && !strings.Contains(field, ellipsis+`"`)
}

// scan splits a list without its brackets. The separator " " stands for any white space.
func scan(body, separator string) (elements []string, ok bool) {
	for {
		var element string
		if element, body, ok = cutElement(strings.TrimSpace(body), separator); !ok {
			return nil, false
		}
		elements = append(elements, element)
		if body == "" {
			return elements, true
		}
		if separator == " " {
			ok = strings.IndexByte(whiteSpace, body[0]) >= 0
		} else {
			body, ok = strings.CutPrefix(strings.TrimLeft(body, " \r\n"), separator)
		}
		if !ok {
			return nil, false
		}
	}
}

const whiteSpace = " \t\r\n"

// cutElement returns the value of the first element of text, and the text after it.
func cutElement(text, separator string) (element, rest string, ok bool) {
	if isQuoted(text) {
		return cutQuoted(text)
	}
	if inner, isScalar := cutScalarType(text); isScalar {
		if isQuoted(inner) {
			element, rest, ok = cutQuoted(inner)
		} else {
			element, rest, ok = cutBare(inner, ")")
		}
		rest, isClosed := strings.CutPrefix(rest, ")")
		return element, rest, ok && isClosed
	}
	return cutBare(text, separator)
}

// cutScalarType returns the text after the opening parenthesis of a scalar of NumPy 2, such as np.int64(3).
func cutScalarType(text string) (inner string, ok bool) {
	if !strings.HasPrefix(text, "np.") {
		return "", false
	}
	return strings.CutPrefix(strings.TrimLeft(text[len("np."):], "abcdefghijklmnopqrstuvwxyz0123456789_"), "(")
}

// cutBare is cutElement for an element without quotes. It rejects a part of a nested list.
func cutBare(text, separator string) (element, rest string, ok bool) {
	var end int
	if separator == " " {
		end = strings.IndexAny(text, whiteSpace)
	} else {
		end = strings.Index(text, separator)
	}
	if end < 0 {
		end = len(text)
	}
	element, rest = strings.TrimSpace(text[:end]), text[end:]
	if strings.ContainsAny(element, "[]{}") || strings.HasPrefix(element, "((") || strings.Count(element, "(") != strings.Count(element, ")") {
		return "", "", false
	}
	switch element {
	case "null", "NULL", "None", "nan", "NaN":
		element = ""
	}
	return element, rest, true
}

// cutQuoted is cutElement for a string in quotes, with the escapes of JSON, Python and PostgreSQL.
func cutQuoted(text string) (element, rest string, ok bool) {
	quote := text[0]
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case quote:
			return unescape(text[:i+1]), text[i+1:], true
		}
	}
	return "", "", false
}

// unescape returns the value of a quoted string.
func unescape(quoted string) string {
	text := quoted[1 : len(quoted)-1]
	if !strings.Contains(text, `\`) {
		return text
	}
	var decoded string
	if json.Unmarshal([]byte(quoted), &decoded) == nil { // Only JSON has surrogate pairs and \/.
		return decoded
	}
	var value strings.Builder
	for text != "" {
		r, _, rest, err := strconv.UnquoteChar(text, quoted[0])
		if err != nil {
			r, rest = rune(text[0]), text[1:]
		}
		value.WriteRune(r)
		text = rest
	}
	return value.String()
}
