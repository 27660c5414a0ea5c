package formula

import (
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"
)

// Marker returns a field whose text is a missing-value marker, such as NA. Because NA is also the country code of
// Namibia, the field counts as a string in text(column), and when ==, != or in compares the column with the same quoted
// text.
func Marker(text string) Value { return Value{Text: text} }

// markedField returns the evaluator of a string column. isString reports which markers count as strings, and may be
// nil.
func markedField(index int, isString func(marker string) bool) evaluator {
	return func(fields, _ []Value) Value {
		switch v := fields[index]; {
		case v.Is:
			return v
		case isString != nil && strings.TrimSpace(v.Text) != "" && isString(v.Text):
			return Field(v.Text, textCast)
		}
		return Value{}
	}
}

// keepMarkers treats the markers that isString accepts as strings in node, if node is a column. It must be called
// before node is built.
func (c *compiler) keepMarkers(node ast.Node, isString func(marker string) bool) {
	if c.keptMarkers == nil {
		c.keptMarkers = make(map[ast.Node]func(string) bool)
	}
	c.keptMarkers[node] = isString
}

// keepQuotedMarkers treats markers as strings if an equality test has them as quoted operands.
func (c *compiler) keepQuotedMarkers(n *ast.BinaryNode) {
	if n.Operator != "==" && n.Operator != "!=" && n.Operator != "in" {
		return
	}
	operands := []ast.Node{n.Left, n.Right}
	if list, ok := n.Right.(*ast.ArrayNode); ok {
		operands = append(operands, list.Nodes...)
	}
	var quoted []string
	for _, operand := range operands {
		if s, ok := operand.(*ast.StringNode); ok {
			quoted = append(quoted, s.Value)
		}
	}
	for _, operand := range operands {
		c.keepMarkers(operand, func(marker string) bool { return slices.Contains(quoted, marker) })
	}
}
