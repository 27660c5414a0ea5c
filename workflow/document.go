package workflow

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

// Limits of a document. They are far above what is written by hand, and low enough for a recursive parser with
// superlinear running time.
const (
	maxSourceBytes = 256 << 10
	maxTokens      = 20_000
	maxDepth       = 50
	// maxNodes counts the target of a YAML alias once for each use.
	maxNodes = 20_000
)

// exponent matches numbers such as 1e-3, which the YAML parser reads as strings.
var exponent = regexp.MustCompile(`^[-+]?[0-9]+[eE][-+]?[0-9]+$`)

// form is the YAML type of a node.
type form int

// The forms. Scalars come first, so a form below formList is a scalar.
const (
	formNull form = iota
	formBoolean
	formInteger
	formNumber
	formString
	formList
	formMapping
)

// span is a position in a file. The line and column start at 1, and the column and width count runes.
type span struct{ line, column, width int }

// node is a YAML value with its position. Nodes are immutable, because YAML aliases and the parse cache share them.
type node struct {
	form form
	// value is a bool, int64, uint64, float64 or string, depending on form. Lists and mappings have a value only if
	// they were built from JSON.
	value any
	// text is a scalar as it is spelled in the file.
	text   string
	items  []*node
	fields []field
	at     span
	// offset is the number of characters between the start of a string in the file and its value: 1 if it is quoted. It
	// is negative if the string is folded or has escapes. Substrings are then searched in block, the lines of the file
	// from line blockLine on.
	offset    int
	block     []string
	blockLine int
	// literal marks a value that was supplied as JSON, such as an input. Its strings contain no references.
	literal bool
	// size is the number of nodes in the subtree, including this one.
	size int
}

// field is an entry of a mapping. at is the position of its key.
type field struct {
	name  string
	at    span
	value *node
}

// get returns the value of a field, or nil.
func (n *node) get(name string) *node {
	if n != nil {
		for _, f := range n.fields {
			if f.name == name {
				return f.value
			}
		}
	}
	return nil
}

// equal reports whether two nodes have the same content, regardless of position, quoting and layout.
func (n *node) equal(other *node) bool {
	if n == nil || other == nil {
		return n == other
	}
	return n.form == other.form && (len(n.items)+len(n.fields) > 0 || n.form >= formList || n.text == other.text) &&
		slices.EqualFunc(n.items, other.items, (*node).equal) &&
		slices.EqualFunc(n.fields, other.fields, func(a, b field) bool { return a.name == b.name && a.value.equal(b.value) })
}

// String describes the node for an error message.
func (n *node) String() string {
	switch n.form {
	case formNull:
		return "nothing"
	case formList:
		return "a list"
	case formMapping:
		return "a mapping"
	case formString:
		return fmt.Sprintf("%q", shorten(fmt.Sprint(n.value)))
	default:
		return shorten(n.text)
	}
}

// shorten truncates a long value for a message.
func shorten(s string) string {
	const limit = 40
	if utf8.RuneCountInString(s) <= limit {
		return s
	}
	return string([]rune(s)[:limit-1]) + "…"
}

// converter converts the parser's tree to nodes, and reports YAML features that a spec must not use.
type converter struct {
	report  func(at span, format string, args ...any)
	lines   []string
	anchors map[string]*node
	size    int
}

// offsetOf returns the offset of a string's value from its position; see node.
func (r *converter) offsetOf(at span, text string) int {
	if at.line > len(r.lines) {
		return -1
	}
	line := []rune(r.lines[at.line-1])
	for lead := range 2 {
		if from := at.column - 1 + lead; from <= len(line) && strings.HasPrefix(string(line[from:]), text) {
			return lead
		}
	}
	return -1
}

// linesFrom returns the lines of the file from the given one on.
func (r *converter) linesFrom(line int) []string { return r.lines[min(line-1, len(r.lines)):] }

// parseDocument parses the source of p and reports problems to p. It returns nil if nothing usable could be parsed.
func parseDocument(p *reporter) *node { return parsed.get(p, parseText) }

func parseText(p *reporter) *node {
	source, report := p.source, p.report
	start := span{1, 1, 1}
	if len(source) > maxSourceBytes {
		report(start, "the file has %d bytes; the limit is %d", len(source), maxSourceBytes)
		return nil
	}
	if !utf8.ValidString(source) {
		report(start, "the file is not UTF-8 text")
		return nil
	}
	file, err := parseYAML(source)
	if err != nil {
		var located yaml.Error
		if !errors.As(err, &located) || located.GetToken() == nil {
			report(start, "%v", err)
			return nil
		}
		at, message := explainSyntax(p.lines, spanOf(located.GetToken()), located.GetMessage())
		report(at, "%s", message)
		return nil
	}
	if len(file.Docs) == 0 || file.Docs[0].Body == nil {
		report(start, "the file is empty")
		return nil
	}
	if len(file.Docs) > 1 {
		report(spanOf(file.Docs[1].Start), "a workflow file must contain one YAML document; a second one starts here")
	}
	r := &converter{report: report, lines: p.lines, anchors: make(map[string]*node)}
	return r.read(file.Docs[0].Body, 0)
}

// parseYAML parses untrusted input. It turns a panic of the parser into an error, so that a spec cannot crash a
// coordinator.
func parseYAML(source string) (file *ast.File, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the file is not valid YAML: %v", cause)
		}
	}()
	tokens := lexer.Tokenize(source)
	if len(tokens) > maxTokens {
		return nil, fmt.Errorf("the file has %d YAML tokens; the limit is %d", len(tokens), maxTokens)
	}
	if deepest := nesting(tokens); deepest > maxDepth {
		return nil, fmt.Errorf("the file is nested %d levels deep; the limit is %d", deepest, maxDepth)
	}
	return parser.Parse(tokens, 0, parser.AllowDuplicateMapKey())
}

// nesting returns the maximum depth of brackets plus lists that start on one line. Each level of indentation needs a
// line, so that kind of nesting needs no limit before parsing.
func nesting(tokens token.Tokens) int {
	deepest, brackets, lists, line := 0, 0, 0, 0
	for _, t := range tokens {
		if t.Position.Line != line {
			line, lists = t.Position.Line, 0
		}
		switch t.Type {
		case token.MappingStartType, token.SequenceStartType:
			brackets++
		case token.MappingEndType, token.SequenceEndType:
			brackets--
		case token.SequenceEntryType, token.MappingKeyType:
			lists++
		}
		deepest = max(deepest, brackets+lists)
	}
	return deepest
}

func spanOf(t *token.Token) span {
	if t == nil || t.Position == nil {
		return span{1, 1, 1}
	}
	width := utf8.RuneCountInString(t.Value)
	if t.Type == token.SingleQuoteType || t.Type == token.DoubleQuoteType {
		width += 2
	}
	return span{max(t.Position.Line, 1), max(t.Position.Column, 1), max(width, 1)}
}

// read converts a subtree. It returns nil after reporting a problem.
func (r *converter) read(from ast.Node, depth int) *node {
	if from == nil {
		return &node{at: span{1, 1, 1}, size: 1}
	}
	at := spanOf(from.GetToken())
	if depth > maxDepth {
		r.report(at, "nested deeper than %d levels", maxDepth)
		return nil
	}
	n := r.convert(from, at, depth)
	if n == nil {
		return nil
	}
	if r.size++; r.size > maxNodes {
		r.report(at, "the file has more than %d values after YAML aliases are expanded", maxNodes)
		return nil
	}
	return n
}

func (r *converter) convert(from ast.Node, at span, depth int) *node {
	n := &node{at: at, text: from.GetToken().Value, size: 1}
	switch from := from.(type) {
	case *ast.NullNode:
		n.form = formNull
	case *ast.BoolNode:
		n.form, n.value = formBoolean, from.Value
	case *ast.IntegerNode:
		n.form, n.value = formInteger, from.Value
	case *ast.FloatNode:
		n.form, n.value = formNumber, from.Value
		if math.IsInf(from.Value, 0) {
			r.report(at, "%s is too large", n.text)
			return nil
		}
	case *ast.StringNode:
		n.form, n.value, n.offset = formString, from.Value, r.offsetOf(at, from.Value)
		if exponent.MatchString(from.Value) && from.Token.Type == token.StringType {
			n.form, n.value = parseNumber(json.Number(from.Value))
		}
		n.block, n.blockLine = r.linesFrom(at.line), at.line
	case *ast.LiteralNode:
		n.form, n.value, n.text, n.offset = formString, from.Value.Value, from.Value.Value, -1
		n.block, n.blockLine = r.linesFrom(at.line+1), at.line+1 // The value starts on the line after "|" or ">".
	case *ast.SequenceNode:
		n.form = formList
		for _, item := range from.Values {
			if child := r.read(item, depth+1); child != nil {
				n.items = append(n.items, child)
				n.size += child.size
			}
		}
	case *ast.MappingNode:
		r.mapping(n, from.Values, depth)
	case *ast.MappingValueNode:
		r.mapping(n, []*ast.MappingValueNode{from}, depth)
	case *ast.AnchorNode:
		if n = r.read(from.Value, depth+1); n != nil {
			r.anchors[from.Name.GetToken().Value] = n
		}
	case *ast.AliasNode:
		name := from.Value.GetToken().Value
		if n = r.anchors[name]; n == nil {
			r.report(at, "YAML alias *%s: no anchor &%s is defined before it", name, name)
			return nil
		}
		r.size += n.size
	default:
		r.report(at, "%s is not supported in a workflow file", n.text)
		return nil
	}
	return n
}

// mapping converts fields in source order. Explicit keys override those that are merged with "<<".
func (r *converter) mapping(n *node, values []*ast.MappingValueNode, depth int) {
	n.form = formMapping
	if len(values) > 0 {
		n.at = spanOf(values[0].Key.GetToken())
	}
	var merged []field
	lines := make(map[string]int)
	for _, value := range values {
		key := keyToken(value.Key)
		at := spanOf(key)
		child := r.read(value.Value, depth+1)
		if child == nil {
			// The problem is reported. Keep the key, so that it is not also reported as missing.
			child = &node{at: at, size: 1, form: formNull, value: invalid}
		}
		n.size += child.size
		if value.Key.IsMergeKey() {
			if child.form != formMapping {
				r.report(at, `"<<" requires an alias of a mapping, got %s`, child)
			}
			merged = append(merged, child.fields...)
			continue
		}
		if child.form == formNull && child.value == nil {
			child = &node{at: at, size: 1} // An empty value has no position.
		}
		if line, twice := lines[key.Value]; twice {
			r.report(at, "duplicate key %q; it is first defined on line %d", key.Value, line)
			continue
		}
		lines[key.Value] = at.line
		n.fields = append(n.fields, field{key.Value, at, child})
	}
	for _, f := range merged {
		if _, given := lines[f.name]; !given {
			lines[f.name] = f.at.line
			n.fields = append(n.fields, f)
		}
	}
}

// keyToken returns the token of a key, including an explicit "? key".
func keyToken(key ast.MapKeyNode) *token.Token {
	if explicit, ok := key.(*ast.MappingKeyNode); ok && explicit.Value != nil {
		return explicit.Value.GetToken()
	}
	return key.GetToken()
}

// invalidValue is the type of invalid.
type invalidValue struct{}

// invalid is the value of a node whose problem has been reported, which prevents follow-up reports.
var invalid = invalidValue{}
