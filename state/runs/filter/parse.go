package filter

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits that keep the SQL query for a filter within the database's limits.
const (
	maxBytes      = 64 << 10
	maxConditions = 50
	maxValues     = 1000
	maxOrders     = 5
)

// Error is a syntax error in a filter.
type Error struct {
	// Column is the position in runes, starting at 1.
	Column  int
	Message string
}

func (e *Error) Error() string { return fmt.Sprintf("column %d: %s", e.Column, e.Message) }

// Parse parses a filter. An empty filter selects all runs. Errors are of type *Error.
func Parse(text string) (f Filter, err error) {
	err = parse(text, func(p *parser) { f = p.filter() })
	if err != nil {
		return Filter{}, err
	}
	return f, nil
}

func (p *parser) filter() (f Filter) {
	if !p.isWord("order") && p.token.kind != tokenEnd {
		f.Conditions = append(f.Conditions, p.condition())
		for p.acceptWord("and") {
			if len(f.Conditions) == maxConditions {
				p.fail(p.token.start, "too many conditions: the limit is %d", maxConditions)
			}
			f.Conditions = append(f.Conditions, p.condition())
		}
	}
	if p.isWord("or") {
		p.fail(p.token.start, "'or' is not supported; join conditions with 'and', or match several values with: FIELD in ('a', 'b')")
	}
	if p.acceptWord("order") {
		if !p.acceptWord("by") {
			p.fail(p.token.start, "expected 'by' after 'order', as in: order by metrics.auc desc")
		}
		f.Order = p.order()
	}
	return f
}

// ParseOrder parses the list that follows "order by".
func ParseOrder(text string) (orders []Order, err error) {
	err = parse(text, func(p *parser) { orders = p.order() })
	return orders, err
}

// ParseField parses a single field, such as metrics.auc.
func ParseField(text string) (f Field, err error) {
	err = parse(text, func(p *parser) { f = p.field() })
	return f, err
}

// parse runs read on text, requires it to consume all input, and converts parser panics to errors.
func parse(text string, read func(p *parser)) (err error) {
	p := &parser{text: text}
	defer func() {
		switch recovered := recover().(type) {
		case nil:
		case *Error:
			err = recovered
		default:
			panic(recovered)
		}
	}()
	if len(text) > maxBytes || !utf8.ValidString(text) {
		p.fail(0, "must be valid UTF-8 of at most %d bytes", maxBytes)
	}
	p.next()
	read(p)
	if p.token.kind != tokenEnd {
		p.fail(p.token.start, "unexpected %s; join conditions with 'and', and put 'order by' last", p.token)
	}
	return nil
}

func (p *parser) order() (orders []Order) {
	for {
		if len(orders) == maxOrders {
			p.fail(p.token.start, "too many sort fields: the limit is %d", maxOrders)
		}
		o := Order{Field: p.field()}
		if p.acceptWord("desc") {
			o.Descending = true
		} else {
			p.acceptWord("asc")
		}
		orders = append(orders, o)
		if !p.acceptSymbol(",") {
			return orders
		}
	}
}

func (p *parser) condition() Condition {
	pos := p.token.start
	c := Condition{Field: p.field()}
	p.operator(&c)
	switch c.Operator {
	case IsNull, IsNotNull:
	case In, NotIn:
		if !p.acceptSymbol("(") {
			p.fail(p.token.start, "%s requires a list in parentheses, such as ('a', 'b')", c.Operator)
		}
		for first := true; first || p.acceptSymbol(","); first = false {
			if len(c.Values) == maxValues {
				p.fail(p.token.start, "too many values in the list: the limit is %d", maxValues)
			}
			c.Values = append(c.Values, p.value())
		}
		if !p.acceptSymbol(")") {
			p.fail(p.token.start, "expected a comma or a closing parenthesis, got %s", p.token)
		}
	default:
		c.Values = []Value{p.value()}
	}
	if p.attributes != nil {
		return c
	}
	if err := c.normalize(); err != nil {
		p.fail(pos, "%v", err)
	}
	return c
}

// field parses "metrics.auc", "metrics.`a name`" or an attribute.
func (p *parser) field() Field {
	t := p.token
	if t.kind != tokenWord {
		p.fail(t.start, "expected a field such as metrics.auc, params.rate or tags.team, got %s", t)
	}
	p.next()
	prefix, name, hasDot := strings.Cut(t.text, ".")
	kind, known := kinds[strings.ToLower(prefix)]
	if hasDot && known && name == "" && p.token.kind == tokenQuoted && p.token.start == t.end {
		name = p.token.text
		p.next()
	}
	if !hasDot && !known {
		kind, known, name = Attribute, true, t.text
	}
	switch {
	case !known:
		p.fail(t.start, "unknown prefix in %q; use metrics, params, tags or attributes", t.text)
	case name == "":
		p.fail(t.start, "%s needs a name: %s.NAME", prefix, prefix)
	case kind == Attribute && p.attributes != nil:
		if !slices.Contains(p.attributes, name) {
			p.fail(t.start, "unknown attribute %q; use %s, or tags.NAME", name, strings.Join(p.attributes, ", "))
		}
	case kind == Attribute:
		canonical, ok := p.aliases[strings.ToLower(name)]
		if !ok {
			canonical, ok = attributes[strings.ToLower(name)]
		}
		if !ok {
			p.fail(t.start, "unknown attribute %q; use metrics.%[1]s, params.%[1]s or tags.%[1]s, or one of %s", name, strings.Join(Attributes(), ", "))
		}
		name = canonical
	}
	return Field{kind, name}
}

// operators holds the single-token operators.
var operators = map[string]Operator{
	"=": Equal, "==": Equal, "!=": NotEqual, "<>": NotEqual, "<": Less, "<=": AtMost, ">": Greater, ">=": AtLeast,
	"like": Like, "ilike": ILike, "in": In,
}

func (p *parser) operator(c *Condition) {
	t := p.token
	operator, ok := operators[strings.ToLower(t.text)]
	switch {
	case p.acceptWord("is"):
		c.Operator = IsNull
		if p.acceptWord("not") {
			c.Operator = IsNotNull
		}
		if !p.acceptWord("null") {
			p.fail(p.token.start, "expected 'null' or 'not null' after 'is'")
		}
	case p.acceptWord("not"):
		c.Operator = NotIn
		if !p.acceptWord("in") {
			p.fail(p.token.start, "expected 'in' after 'not'")
		}
	case ok && (t.kind == tokenSymbol || t.kind == tokenWord):
		c.Operator = operator
		p.next()
	default:
		p.fail(t.start, "expected a comparison after %s (= != < <= > >= like ilike in), got %s", c.Field, t)
	}
}

func (p *parser) value() Value {
	t := p.token
	p.next()
	x, err := strconv.ParseFloat(t.text, 64)
	isNumber := err == nil && !math.IsNaN(x) && !math.IsInf(x, 0)
	if !isNumber {
		x = 0
	}
	switch {
	case t.kind == tokenQuoted && t.quote != '`':
		return Value{Text: t.text, Number: x, IsNumber: isNumber, Quoted: true}
	case t.kind == tokenWord && isNumber:
		return Value{Text: t.text, Number: x, IsNumber: true}
	case t.kind == tokenWord && slices.Contains([]string{"true", "false"}, strings.ToLower(t.text)):
		return Value{Text: strings.ToLower(t.text), Quoted: true}
	case t.kind == tokenWord:
		p.fail(t.start, "strings must be quoted: '%s'", t.text)
	}
	p.fail(t.start, "expected a number or a quoted string, got %s", t)
	return Value{}
}

// parser is a recursive-descent parser with one token of lookahead. It reports errors by panicking with an *Error.
type parser struct {
	text  string
	pos   int // offset at which to scan the next token
	token token
	// attributes, if not nil, replaces the attributes of runs.
	attributes []string
	// aliases take precedence over the usual names of attributes.
	aliases map[string]string
}

type tokenKind int

const (
	tokenEnd tokenKind = iota
	tokenWord
	tokenQuoted
	tokenSymbol
)

type token struct {
	kind       tokenKind
	text       string
	quote      rune // the quote character of a quoted token
	start, end int  // start and end offsets
}

func (t token) String() string {
	if t.kind == tokenEnd {
		return "end of input"
	}
	return strconv.Quote(t.text)
}

func (p *parser) fail(pos int, format string, args ...any) {
	panic(&Error{Column: utf8.RuneCountInString(p.text[:min(pos, len(p.text))]) + 1, Message: fmt.Sprintf(format, args...)})
}

func (p *parser) isWord(text string) bool {
	return p.token.kind == tokenWord && strings.EqualFold(p.token.text, text)
}

func (p *parser) acceptWord(text string) bool {
	if !p.isWord(text) {
		return false
	}
	p.next()
	return true
}

func (p *parser) acceptSymbol(text string) bool {
	if p.token.kind != tokenSymbol || p.token.text != text {
		return false
	}
	p.next()
	return true
}

// isNameRune reports whether r can be part of a word. Step names contain hyphens, and numbers contain signs and points.
func isNameRune(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("_-+./@:", r)
}

func isPlainName(name string) bool {
	return name != "" && strings.IndexFunc(name, func(r rune) bool { return !isNameRune(r) }) < 0
}

func (p *parser) next() {
	rest := strings.TrimLeftFunc(p.text[p.pos:], unicode.IsSpace)
	at := len(p.text) - len(rest)
	emit := func(kind tokenKind, bytes int) {
		p.token = token{kind: kind, text: rest[:bytes], start: at, end: at + bytes}
		p.pos = at + bytes
	}
	first, _ := utf8.DecodeRuneInString(rest)
	switch {
	case rest == "":
		emit(tokenEnd, 0)
	case strings.ContainsRune("'\"`", first):
		p.scanQuoted(rest, at, first)
	case isNameRune(first):
		stop := strings.IndexFunc(rest, func(r rune) bool { return !isNameRune(r) })
		if stop < 0 {
			stop = len(rest)
		}
		emit(tokenWord, stop)
	case len(rest) > 1 && operators[rest[:2]] != "":
		emit(tokenSymbol, 2)
	case strings.ContainsRune("=<>(),", first):
		emit(tokenSymbol, 1)
	default:
		p.fail(at, "unexpected %q", first)
	}
}

// scanQuoted scans a quoted string, in which a quote is escaped by doubling it.
func (p *parser) scanQuoted(rest string, pos int, quote rune) {
	var text strings.Builder
	for i := 1; i < len(rest); i++ {
		if rune(rest[i]) != quote {
			text.WriteByte(rest[i])
			continue
		}
		if i+1 < len(rest) && rune(rest[i+1]) == quote {
			text.WriteByte(rest[i])
			i++
			continue
		}
		p.token = token{kind: tokenQuoted, text: text.String(), quote: quote, start: pos, end: pos + i + 1}
		p.pos = pos + i + 1
		return
	}
	p.fail(pos, "unterminated string: missing closing %c", quote)
}
