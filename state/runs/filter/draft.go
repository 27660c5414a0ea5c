package filter

import (
	"cmp"
	"slices"
	"strings"
)

// Expected is the kind of token that may come next in a filter.
type Expected int

// The kinds of tokens that may come next.
const (
	ExpectField      Expected = iota
	ExpectOperator            // after a field
	ExpectValue               // after an operator
	ExpectMore                // after a condition: and, order by
	ExpectOrder               // after order by: a field
	ExpectAfterOrder          // after a sort field: desc, a comma
)

// Draft is a partially typed filter, up to the cursor.
type Draft struct {
	Expected Expected
	// Field is the field that the expected operator or value belongs to.
	Field Field
	// Operator precedes the expected value.
	Operator Operator
	// Finished is the text before the current token. Prefix is the typed part of that token, without quotes.
	Finished, Prefix string
}

// ParseDraft determines what may follow text. It accepts any input; after a syntax error it expects a field.
func ParseDraft(text string) Draft {
	tokens, rest := tokenize(text)
	d := Draft{Finished: text}
	switch {
	case rest >= 0: // an unterminated quote
		d.Finished, d.Prefix = text[:rest], strings.ReplaceAll(text[rest+1:], text[rest:rest+1]+text[rest:rest+1], text[rest:rest+1])
	case len(tokens) > 0 && tokens[len(tokens)-1].kind == tokenWord && tokens[len(tokens)-1].end == len(text):
		last := tokens[len(tokens)-1]
		d.Finished = text[:last.start]
		d.Prefix = last.text
		tokens = tokens[:len(tokens)-1]
	}
	inList := false // inside (…)
	for _, t := range tokens {
		is := func(words ...string) bool {
			return t.kind != tokenQuoted && slices.ContainsFunc(words, func(text string) bool { return strings.EqualFold(t.text, text) })
		}
		switch d.Expected {
		case ExpectField:
			if is("by") {
				d.Expected = ExpectOrder
			} else if !is("order", "and") {
				d.readField(t.text, ExpectOperator)
			}
		case ExpectOrder:
			d.readField(t.text, ExpectAfterOrder)
		case ExpectOperator:
			if t.kind == tokenQuoted { // the name of a field such as tags.`my team`
				d.Field.Name = cmp.Or(d.Field.Name, t.text)
				continue
			}
			d.Operator = Operator(strings.ToLower(t.text))
			if !is("is", "not") {
				d.Expected = ExpectValue
			}
			if is("null") {
				d.Expected = ExpectMore
			}
		case ExpectValue:
			if is("(") {
				inList = true
			} else if !inList {
				d.Expected = ExpectMore
			} else if is(")") {
				inList, d.Expected = false, ExpectMore
			}
		case ExpectMore:
			d.Expected = ExpectField // after "and" or "order"
		case ExpectAfterOrder:
			if t.kind == tokenQuoted {
				d.Field.Name = cmp.Or(d.Field.Name, t.text)
			} else if is(",") {
				d.Expected = ExpectOrder
			}
		}
	}
	if d.Field.Name == "" && (d.Expected == ExpectOperator || d.Expected == ExpectAfterOrder) { // The cursor is inside a name in backticks.
		kind := string(d.Field.Kind) + "."
		d.Finished = strings.TrimSuffix(d.Finished, kind)
		d.Prefix = kind + d.Prefix
		d.Expected = map[Expected]Expected{ExpectOperator: ExpectField, ExpectAfterOrder: ExpectOrder}[d.Expected]
	}
	return d
}

func (d *Draft) readField(text string, next Expected) {
	if strings.HasSuffix(text, ".") { // The name follows in backticks.
		if kind, ok := kinds[strings.ToLower(strings.TrimSuffix(text, "."))]; ok {
			d.Field, d.Expected = Field{Kind: kind}, next
			return
		}
	}
	if field, err := ParseField(text); err == nil {
		d.Field, d.Expected = field, next
	}
}

// tokenize returns the tokens up to the first error. open is the offset of an unterminated quote, or -1.
func tokenize(text string) (tokens []token, open int) {
	p := &parser{text: text}
	defer func() {
		if recovered := recover(); recovered != nil {
			if _, ok := recovered.(*Error); !ok {
				panic(recovered)
			}
			pos := len(text) - len(strings.TrimLeft(text[p.pos:], " \t\r\n"))
			if pos < len(text) && strings.IndexByte("'\"`", text[pos]) >= 0 {
				open = pos
			}
		}
	}()
	open = -1
	for p.next(); p.token.kind != tokenEnd; p.next() {
		tokens = append(tokens, p.token)
	}
	return tokens, open
}

// ParsePartial returns the conditions that precede the first error in text, and that error.
func ParsePartial(text string) (f Filter, parseErr error) {
	if f, parseErr = Parse(text); parseErr == nil {
		return f, nil
	}
	tokens, _ := tokenize(text)
	for _, t := range slices.Backward(tokens) {
		if t.kind == tokenWord && (strings.EqualFold(t.text, "and") || strings.EqualFold(t.text, "order")) {
			if f, err := Parse(text[:t.start]); err == nil {
				return f, parseErr
			}
		}
	}
	return Filter{}, parseErr
}

// Without returns a copy of f without the condition at the given index.
func (f Filter) Without(condition int) Filter {
	f.Conditions = slices.Delete(slices.Clone(f.Conditions), condition, condition+1)
	return f
}

// String formats the condition in filter syntax.
func (c Condition) String() string { return Filter{Conditions: []Condition{c}}.String() }
