package syntax

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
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
	MaxSourceBytes = 256 << 10
	MaxTokens      = 20_000
	maxDepth       = 50
	// maxNodes counts the target of a YAML alias once for each use.
	maxNodes = 20_000
)

// exponentPattern matches numbers such as 1e-3, which the YAML parser reads as strings.
var exponentPattern = regexp.MustCompile(`^[-+]?[0-9]+[eE][-+]?[0-9]+$`)

// converter converts the parser's tree to nodes, and reports YAML features that a spec must not use.
type converter struct {
	report  func(at Span, format string, args ...any)
	lines   []string
	anchors map[string]*Node
	size    int
}

// offsetOf returns the offset of a string's value from its position; see Node.
func (c *converter) offsetOf(at Span, text string) int {
	if at.Line > len(c.lines) {
		return -1
	}
	line := []rune(c.lines[at.Line-1])
	for lead := range 2 {
		if from := at.Column - 1 + lead; from <= len(line) && strings.HasPrefix(string(line[from:]), text) {
			return lead
		}
	}
	return -1
}

// linesFrom returns the lines of the file from the given one on.
func (c *converter) linesFrom(line int) []string { return c.lines[min(line-1, len(c.lines)):] }

// Parse parses the source of p and reports problems to p. It returns nil if nothing usable could be parsed.
func Parse(p *Reporter) *Node { return defaultCache.get(p, parseText) }

func parseText(p *Reporter) *Node {
	source, report := p.Source, p.Report
	start := Span{1, 1, 1}
	if len(source) > MaxSourceBytes {
		report(start, "the file has %d bytes; the limit is %d", len(source), MaxSourceBytes)
		return nil
	}
	if !utf8.ValidString(source) {
		report(start, "the file is not UTF-8 text")
		return nil
	}
	file, err := parseYAML(source)
	if err != nil {
		var yamlErr yaml.Error
		if !errors.As(err, &yamlErr) || yamlErr.GetToken() == nil {
			report(start, "%v", err)
			return nil
		}
		at, message := explainSyntax(p.Lines, spanOf(yamlErr.GetToken()), yamlErr.GetMessage())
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
	c := &converter{report: report, lines: p.Lines, anchors: make(map[string]*Node)}
	return c.read(file.Docs[0].Body, 0)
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
	if len(tokens) > MaxTokens {
		return nil, fmt.Errorf("the file has %d YAML tokens; the limit is %d", len(tokens), MaxTokens)
	}
	if depth := nestingDepth(tokens); depth > maxDepth {
		return nil, fmt.Errorf("the file is nested %d levels deep; the limit is %d", depth, maxDepth)
	}
	return parser.Parse(tokens, 0, parser.AllowDuplicateMapKey())
}

// nestingDepth returns the maximum nesting depth, counting open brackets and the nested lists that start on the same
// line. Nesting by indentation takes a line per level, so it needs no limit before parsing.
func nestingDepth(tokens token.Tokens) int {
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

func spanOf(t *token.Token) Span {
	if t == nil || t.Position == nil {
		return Span{1, 1, 1}
	}
	width := utf8.RuneCountInString(t.Value)
	if t.Type == token.SingleQuoteType || t.Type == token.DoubleQuoteType {
		width += 2
	}
	return Span{max(t.Position.Line, 1), max(t.Position.Column, 1), max(width, 1)}
}

// read converts a subtree. It returns nil after reporting a problem.
func (c *converter) read(from ast.Node, depth int) *Node {
	if from == nil {
		return &Node{At: Span{1, 1, 1}, Size: 1}
	}
	at := spanOf(from.GetToken())
	if depth > maxDepth {
		c.report(at, "nested deeper than %d levels", maxDepth)
		return nil
	}
	n := c.convert(from, at, depth)
	if n == nil {
		return nil
	}
	c.size++
	if c.size > maxNodes {
		c.report(at, "the file has more than %d values after YAML aliases are expanded", maxNodes)
		return nil
	}
	return n
}

func (c *converter) convert(from ast.Node, at Span, depth int) *Node {
	n := &Node{At: at, Text: from.GetToken().Value, Size: 1}
	switch from := from.(type) {
	case *ast.NullNode:
		n.Form = FormNull
	case *ast.BoolNode:
		n.Form, n.Value = FormBoolean, from.Value
	case *ast.IntegerNode:
		n.Form, n.Value = FormInteger, from.Value
	case *ast.FloatNode:
		n.Form, n.Value = FormNumber, from.Value
		if math.IsInf(from.Value, 0) {
			c.report(at, "%s is too large", n.Text)
			return nil
		}
	case *ast.StringNode:
		n.Form, n.Value, n.Offset = FormString, from.Value, c.offsetOf(at, from.Value)
		if exponentPattern.MatchString(from.Value) && from.Token.Type == token.StringType {
			n.Form, n.Value = parseNumber(json.Number(from.Value))
		}
		n.block, n.blockLine = c.linesFrom(at.Line), at.Line
	case *ast.LiteralNode:
		n.Form, n.Value, n.Text, n.Offset = FormString, from.Value.Value, from.Value.Value, -1
		n.block, n.blockLine = c.linesFrom(at.Line+1), at.Line+1 // The value starts on the line after "|" or ">".
	case *ast.SequenceNode:
		n.Form = FormList
		for _, item := range from.Values {
			if child := c.read(item, depth+1); child != nil {
				n.Items = append(n.Items, child)
				n.Size += child.Size
			}
		}
	case *ast.MappingNode:
		c.mapping(n, from.Values, depth)
	case *ast.MappingValueNode:
		c.mapping(n, []*ast.MappingValueNode{from}, depth)
	case *ast.AnchorNode:
		n = c.read(from.Value, depth+1)
		if n != nil {
			c.anchors[from.Name.GetToken().Value] = n
		}
	case *ast.AliasNode:
		name := from.Value.GetToken().Value
		n = c.anchors[name]
		if n == nil {
			c.report(at, "YAML alias *%s: no anchor &%s is defined before it", name, name)
			return nil
		}
		c.size += n.Size
	default:
		c.report(at, "%s is not supported in a workflow file", n.Text)
		return nil
	}
	return n
}

// mapping converts fields in source order. Explicit keys override those that are merged with "<<".
func (c *converter) mapping(n *Node, values []*ast.MappingValueNode, depth int) {
	n.Form = FormMapping
	if len(values) > 0 {
		n.At = spanOf(values[0].Key.GetToken())
	}
	var merged []Field
	lines := make(map[string]int)
	for _, value := range values {
		key := keyToken(value.Key)
		at := spanOf(key)
		child := c.read(value.Value, depth+1)
		if child == nil {
			// The problem is reported. Keep the key, so that it is not also reported as missing.
			child = &Node{At: at, Size: 1, Form: FormNull, Value: Invalid}
		}
		n.Size += child.Size
		if value.Key.IsMergeKey() {
			if child.Form != FormMapping {
				c.report(at, `"<<" requires an alias of a mapping, got %s`, child)
			}
			merged = append(merged, child.Fields...)
			continue
		}
		if child.Form == FormNull && child.Value == nil {
			child = &Node{At: at, Size: 1} // An empty value has no position.
		}
		if line, isDuplicate := lines[key.Value]; isDuplicate {
			c.report(at, "duplicate key %q; it is first defined on line %d", key.Value, line)
			continue
		}
		lines[key.Value] = at.Line
		n.Fields = append(n.Fields, Field{key.Value, at, child})
	}
	for _, f := range merged {
		if _, exists := lines[f.Name]; !exists {
			lines[f.Name] = f.At.Line
			n.Fields = append(n.Fields, f)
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
