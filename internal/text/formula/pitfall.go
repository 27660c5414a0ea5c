package formula

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"
)

// Pitfall returns a warning about the first subexpression whose result may be wrong in an untyped formula, with
// the reason and a fix, or "" if there is none. It inspects only the formula, not the data. isNumber reports whether a
// column is known to hold no times or ids.
func (f *Formula) Pitfall(isNumber func(column string) bool) string {
	if f.typed {
		return ""
	}
	finder := pitfallFinder{formula: f, isNumber: isNumber}
	root := f.root
	ast.Walk(&root, &finder)
	return finder.found
}

type pitfallFinder struct {
	formula  *Formula
	isNumber func(column string) bool
	found    string
}

// Visit implements ast.Visitor.
func (p *pitfallFinder) Visit(node *ast.Node) {
	if problem := p.problemOf(*node); problem != "" && p.found == "" {
		p.found = fmt.Sprintf("%s: %s", *node, problem)
	}
}

func (p *pitfallFinder) problemOf(node ast.Node) string {
	const roundingWarning = "integers beyond 2^53 are rounded; match a long id as a string, with quotes or endsWith"
	if n, ok := node.(*ast.IntegerNode); ok && math.Abs(float64(n.Value)) >= maxFloatInteger {
		return roundingWarning
	}
	n, ok := node.(*ast.BinaryNode)
	if !ok {
		return ""
	}
	operands := []ast.Node{n.Left, n.Right}
	if list, ok := n.Right.(*ast.ArrayNode); ok {
		operands = append(operands, list.Nodes...)
	}
	isOrdering := slices.Contains([]string{"<", "<=", ">", ">="}, n.Operator)
	switch {
	case n.Operator == "%" && p.input(n.Left) != nil:
		return roundingWarning
	case !isOrdering && !slices.Contains([]string{"==", "!=", "in"}, n.Operator):
		return ""
	case slices.ContainsFunc(operands, isDateLiteral):
		return "dates are compared as strings; make sure that all values are written as YYYY-MM-DD, in one time zone"
	case slices.ContainsFunc(operands, isEmpty):
		return `"" is a missing value, so the comparison has no result; use missing()`
	}
	if left, right := p.input(n.Left), p.input(n.Right); isOrdering && left != nil && right != nil && left.Kind == Text {
		return fmt.Sprintf("if these columns hold dates, they are compared as strings; for numbers, write %s - %s %s 0",
			n.Left, n.Right, n.Operator)
	}
	return ""
}

// input returns the column that node refers to, or nil if there is none or it is known to hold plain numbers.
func (p *pitfallFinder) input(node ast.Node) *Column {
	name, ok := columnOf(node)
	i := slices.IndexFunc(p.formula.columns, func(c Column) bool { return c.Name == name })
	if !ok || i < 0 || p.isNumber(name) {
		return nil
	}
	return &p.formula.columns[i]
}

func isDateLiteral(node ast.Node) bool {
	s, ok := node.(*ast.StringNode)
	return ok && !isDigits(s.Value) && (mayBeTime(strings.TrimSpace(s.Value)) || isoPrefix.MatchString(s.Value))
}
