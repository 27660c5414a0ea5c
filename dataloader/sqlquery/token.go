package sqlquery

import (
	"slices"
	"strings"
)

// Tokens serve to locate errors, to find common mistakes and to mark time literals. They play no part in deciding what
// a query may do; the authorizer does that (SQ1).

type tokenKind int

const (
	noToken tokenKind = iota
	wordToken
	quotedToken // a name in quotes, backticks or brackets
	stringToken
	numberToken
	parameterToken
	symbolToken
)

type token struct {
	kind       tokenKind
	start, end int
	// text has no quotes, and no prefix in a parameter.
	text string
	// opener is the index of the innermost open parenthesis before the token, or -1.
	opener int
}

func (t token) isName() bool { return t.kind == wordToken || t.kind == quotedToken }

// is reports whether the token is one of the given keywords or symbols.
func (t token) is(words ...string) bool {
	return (t.kind == wordToken || t.kind == symbolToken) && slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, t.text) })
}

// precedesName reports whether a string after the token is a name, such as an alias, which SQLite allows.
func (t token) precedesName() bool {
	return t.is("AS", ")", ".", "END") || (t.kind != wordToken && t.kind != symbolToken)
}

type tokens []token

// at returns a token, or the zero token if there is none.
func (list tokens) at(i int) token {
	if i < 0 || i >= len(list) {
		return token{}
	}
	return list[i]
}

// has reports whether the query contains one of the given keywords or symbols.
func (list tokens) has(words ...string) bool {
	return slices.ContainsFunc(list, func(t token) bool { return t.is(words...) })
}

// takesJSON reports whether a token is inside a call of a JSON function, or precedes ->, ->> or IS.
func (list tokens) takesJSON(i int) bool {
	for opener := list[i].opener; opener >= 0; opener = list[opener].opener {
		if strings.HasPrefix(fold(list.at(opener-1).text), "json") {
			return true
		}
	}
	return list.at(i+1).is("IS") || (list.at(i+1).is("-") && list.at(i+2).is(">"))
}

// tokenize splits any string as SQLite does, except that each symbol has one byte. It drops white space and comments.
func tokenize(query string) (list tokens) {
	opener := -1
	for i := 0; i < len(query); {
		t := token{start: i, opener: opener}
		switch c := query[i]; {
		case c <= ' ':
			i++
			continue
		case strings.HasPrefix(query[i:], "--"):
			i = skipPast(query, i+2, "\n")
			continue
		case strings.HasPrefix(query[i:], "/*"):
			i = skipPast(query, i+2, "*/")
			continue
		case c == '[':
			i = skipPast(query, i+1, "]")
			t.kind, t.text = quotedToken, strings.TrimSuffix(query[t.start+1:i], "]")
		case c == '\'' || c == '"' || c == '`':
			mark := query[i : i+1]
			for i < len(query) && query[i] == c { // A doubled quote continues the token.
				i = skipPast(query, i+1, mark)
			}
			t.kind, t.text = quotedToken, strings.ReplaceAll(strings.TrimSuffix(query[t.start+1:i], mark), mark+mark, mark)
			if c == '\'' {
				t.kind = stringToken
			}
		case (c == ':' || c == '@' || c == '$') && skipWord(query, i+1) > i+1:
			i = skipWord(query, i+1)
			t.kind, t.text = parameterToken, query[t.start+1:i]
		case skipWord(query, i) > i:
			i = skipWord(query, i)
			t.kind, t.text = wordToken, query[t.start:i]
			if isDigit(c) {
				t.kind = numberToken
			}
		default:
			i++
			t.kind, t.text = symbolToken, query[t.start:i]
			if c == '(' {
				opener = len(list)
			} else if c == ')' && opener >= 0 {
				opener = list[opener].opener
			}
		}
		t.end = i
		list = append(list, t)
	}
	return list
}

// skipPast returns the index after the first occurrence of end from start on, or the length of text.
func skipPast(text string, start int, end string) int {
	if i := strings.Index(text[start:], end); i >= 0 {
		return start + i + len(end)
	}
	return len(text)
}

func isWordByte(c byte) bool {
	isLetter := c|0x20 >= 'a' && c|0x20 <= 'z'
	return isLetter || isDigit(c) || c == '_' || c == '$' || c >= 0x80
}

func skipWord(text string, i int) int {
	for i < len(text) && isWordByte(text[i]) {
		i++
	}
	return i
}

// fold returns the form in which SQLite compares names, which ignores the case of ASCII letters only.
func fold(name string) string {
	folded := []byte(name)
	for i, c := range folded {
		if c >= 'A' && c <= 'Z' {
			folded[i] += 'a' - 'A'
		}
	}
	return string(folded)
}

// quoteName returns a name for use in a statement.
func quoteName(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// markTimes returns the query with timeCollation applied to the literals and parameters that are times. A comparison uses
// an explicit collation whatever its other operand is, whereas a column's collation is lost in an expression such as
// max(at) or lag(at).
func markTimes(query string, list tokens, isTime func(parameter string) bool) string {
	var marked strings.Builder
	end := 0
	for i, t := range list {
		m, isLiteral := parseMoment(t.text)
		isLiteral = isLiteral && t.kind == stringToken && !list.at(i-1).precedesName()
		if !isLiteral && (t.kind != parameterToken || !isTime(t.text)) {
			continue
		}
		marked.WriteString(query[end:t.end] + " COLLATE " + timeCollation + " ")
		end = t.end
		// IN uses only the collation of its left operand, so the list gets the stored forms too.
		isInList := list.at(t.opener-1).is("IN") && !list.at(t.opener+1).is("SELECT", "WITH", "VALUES")
		isWholeItem := list.at(i-1).is("(", ",") && list.at(i+1).is(")", ",")
		if isLiteral && isInList && isWholeItem {
			stored := m.at.Format(timeLayout)
			marked.WriteString(", '" + stored + "', '" + string(timeKey([]byte(stored))) + "'")
		}
	}
	return marked.String() + query[end:]
}
