// Package formula evaluates expressions over table columns, such as total = price * quantity or age <= 120. Start with
// Parse.
//
// Column types are inferred from the expression: price * 2 requires a number, and city == "Rome" a string. No schema is
// needed. Missing values propagate like NULL in SQL: missing * 2, missing > 3 and "missing or false" are missing, but
// "missing or true" is true. Use missing(x) and coalesce(x, 0) to handle them.
//
// In a typed formula, integers are exact up to 64 bits, and columns are compared according to their content
// (see Origin). An invalid operand makes the result an error (see Value.Err).
//
// Aggregate functions, such as mean(age), reduce a table or a group to one value. Results are identical on every
// machine.
package formula

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/builtin"
	"github.com/expr-lang/expr/conf"
	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser"
)

// Kind is the type of a value.
type Kind uint8

// The value types: string, number and boolean.
const (
	Text Kind = iota + 1
	Number
	Truth
)

func (k Kind) String() string {
	return [...]string{"a value", "a string", "a number", "true or false"}[k]
}

// Value is a field of a record or the result of an expression. The zero value is missing.
type Value struct {
	Text   string
	Number float64 // 1 and 0 for true and false
	Is     bool    // false if the value is missing or an error

	rest   int32   // the exact integer minus Number (its nearest float64), or the nanoseconds of a time
	origin *Origin // source of a string
	err    *Error  // reason for an invalid value; nil if the value is merely missing
}

// True reports whether v is present and true.
func (v Value) True() bool { return v.Is && v.Number != 0 }

// Size limits of a formula.
const (
	maxBytes = 4000
	maxNodes = 500
)

// Column is a column that a formula reads.
type Column struct {
	Name string
	Kind Kind
	// Free reports that the formula does not constrain the type, in which case Kind is Text.
	Free bool
}

// Formula is a parsed and type-checked expression. It is safe for concurrent use.
type Formula struct {
	text       string
	root       ast.Node
	columns    []Column
	kind       Kind
	eval       evaluator
	aggregates []aggregate
	typed      bool // unless it comes from ParseUntyped
}

// evaluator computes an expression from the fields of a record and the results of the formula's aggregates.
type evaluator func(fields, totals []Value) Value

// Parse parses a formula. A column whose name is not an identifier is written as column("total price").
func Parse(text string) (*Formula, error) { return parse(text, true, 0) }

// ParseNumber parses a formula whose result is a number or a boolean (1 or 0). A column that is only passed through is
// read as a number.
func ParseNumber(text string) (*Formula, error) { return parseNumber(text, true) }

// ParseUntyped is ParseNumber for the metrics of a deployment, which sees one request at a time and so knows no column types.
// All numbers are floats, and times are compared as strings.
func ParseUntyped(text string) (*Formula, error) { return parseNumber(text, false) }

func parseNumber(text string, typed bool) (*Formula, error) {
	f, err := parse(text, typed, Number)
	if err == nil && f.kind == Text {
		return nil, fmt.Errorf("the result is %s, but must be %s or %s", Text, Number, Truth)
	}
	return f, err
}

// parse parses and type-checks a formula. fallback is the result type if inference leaves it open; 0 means Text.
func parse(text string, typed bool, fallback Kind) (*Formula, error) {
	if len(text) > maxBytes {
		return nil, fmt.Errorf("the formula has %d bytes, the limit is %d", len(text), maxBytes)
	}
	config := conf.CreateNew()
	config.MaxNodes, config.DisableIfOperator = maxNodes, true
	for name := range functions {
		config.Functions[name] = &builtin.Function{Name: name} // Shadow the parser's built-in of the same name.
	}
	tree, err := parser.ParseWithConfig(text, config)
	if err != nil {
		return nil, simplifyParseError(err)
	}
	c := &compiler{types: make(map[ast.Node]*typeVar), columns: make(map[string]*typeVar), typed: typed}
	root, err := c.infer(tree.Node)
	if err != nil {
		return nil, err
	}
	if result := root.root(); result.kind == 0 {
		result.kind = fallback
	}
	f := &Formula{text: text, root: tree.Node, typed: c.typed}
	for _, name := range c.names {
		f.columns = append(f.columns, Column{name, c.columns[name].resolve(), c.columns[name].root().kind == 0})
	}
	f.kind = root.root().resolve()
	if f.eval, err = c.build(tree.Node); err != nil {
		return nil, err
	}
	f.aggregates = c.aggregates
	if len(c.aggregates) > 0 && c.bareColumn != "" {
		return nil, fmt.Errorf("cannot mix the per-record value %s with the aggregate %s; aggregate both, as in mean(%s)",
			c.bareColumn, c.aggregates[0].name, c.bareColumn)
	}
	return f, nil
}

// String returns the source of the formula.
func (f *Formula) String() string { return f.text }

// Columns returns the columns that the formula reads, in the order in which Eval expects the fields.
func (f *Formula) Columns() []Column { return f.columns }

// Kind returns the type of the result.
func (f *Formula) Kind() Kind { return f.kind }

// Format formats a result as a table field.
func (f *Formula) Format(v Value) string {
	switch {
	case !v.Is:
		return ""
	case f.kind == Number && f.typed:
		return v.digits()
	case f.kind == Number:
		return strconv.FormatFloat(v.Number, 'f', -1, 64)
	case f.kind == Truth:
		return strconv.FormatBool(v.Number != 0)
	}
	return v.Text
}

// IsAggregate reports whether the formula reduces many records to one value.
func (f *Formula) IsAggregate() bool { return len(f.aggregates) > 0 }

// Eval evaluates the formula for one record.
func (f *Formula) Eval(fields []Value) Value { return f.eval(fields, nil) }

// simplifyParseError strips the source excerpt and the internal token names from a parser error.
func simplifyParseError(err error) error {
	var exprErr *file.Error
	if !errors.As(err, &exprErr) {
		return err
	}
	message := strings.ReplaceAll(exprErr.Message, "unexpected token EOF", "unexpected end of formula")
	return fmt.Errorf("at character %d: %s", exprErr.From+1, tokenPattern.ReplaceAllString(message, "$1"))
}

var tokenPattern = regexp.MustCompile(`token [A-Z][a-z]+\((".*")\)`)

// typeVar is a type variable. Unified variables form a union-find tree whose root holds the type.
type typeVar struct {
	next *typeVar
	kind Kind // 0 while unconstrained
}

func (v *typeVar) root() *typeVar {
	for v.next != nil {
		v = v.next
	}
	return v
}

// resolve returns the inferred type. An unconstrained value is Text, so it passes through unchanged.
func (v *typeVar) resolve() Kind {
	if kind := v.root().kind; kind != 0 {
		return kind
	}
	return Text
}

// unify merges two type variables. It returns false if their types conflict.
func unify(a, b *typeVar) bool {
	a, b = a.root(), b.root()
	if a == b {
		return true
	}
	if a.kind != 0 && b.kind != 0 && a.kind != b.kind {
		return false
	}
	b.kind = max(a.kind, b.kind)
	a.next = b
	return true
}

// compiler infers the types of all nodes and then builds their evaluators.
type compiler struct {
	types       map[ast.Node]*typeVar
	columns     map[string]*typeVar
	names       []string // column names in order of first use
	aggregates  []aggregate
	inAggregate bool   // inside the arguments of an aggregate
	bareColumn  string // first column used outside an aggregate
	typed       bool   // see Formula
	// keptMarkers reports, for one use of a column, which missing-value markers count as ordinary strings; see Marker.
	keptMarkers map[ast.Node]func(marker string) bool
}

// column returns the type variable of a column.
func (c *compiler) column(name string) *typeVar {
	if c.columns[name] == nil {
		c.columns[name] = new(typeVar)
		c.names = append(c.names, name)
	}
	return c.columns[name]
}

// columnOf returns the name of the column that node refers to, if any.
func columnOf(node ast.Node) (name string, ok bool) {
	switch n := node.(type) {
	case *ast.IdentifierNode:
		return n.Value, true
	case *ast.CallNode:
		if callee, ok := n.Callee.(*ast.IdentifierNode); ok && callee.Value == "column" && len(n.Arguments) == 1 {
			name, ok := n.Arguments[0].(*ast.StringNode)
			if ok {
				return name.Value, true
			}
		}
	}
	return "", false
}

// expectKind constrains node to the given type. context names the operator for the error message.
func (c *compiler) expectKind(node ast.Node, kind Kind, context string) error {
	s, err := c.infer(node)
	if err != nil {
		return err
	}
	if !unify(s, &typeVar{kind: kind}) {
		return fmt.Errorf("%s is %s, but %s needs %s", node, s.resolve(), context, kind)
	}
	return nil
}

// expectSameKind constrains two nodes to the same type.
func (c *compiler) expectSameKind(a, b ast.Node, by string) (*typeVar, error) {
	left, err := c.infer(a)
	if err != nil {
		return nil, err
	}
	right, err := c.infer(b)
	if err != nil {
		return nil, err
	}
	if !unify(left, right) {
		return nil, fmt.Errorf("mismatched operand types for '%s': %s is %s, but %s is %s", by, a, left.resolve(), b, right.resolve())
	}
	return left, nil
}

// infer returns the type variable of node, inferring its children first.
func (c *compiler) infer(node ast.Node) (*typeVar, error) {
	if s := c.types[node]; s != nil {
		return s, nil
	}
	s, err := c.kindOf(node)
	c.types[node] = s
	return s, err
}

func (c *compiler) kindOf(node ast.Node) (*typeVar, error) {
	if name, ok := columnOf(node); ok {
		return c.column(name), nil
	}
	switch n := node.(type) {
	case *ast.IntegerNode, *ast.FloatNode:
		return &typeVar{kind: Number}, nil
	case *ast.StringNode:
		return &typeVar{kind: Text}, nil
	case *ast.BoolNode:
		return &typeVar{kind: Truth}, nil
	case *ast.UnaryNode:
		kind := Number
		if n.Operator == "not" || n.Operator == "!" {
			kind = Truth
		}
		return &typeVar{kind: kind}, c.expectKind(n.Node, kind, n.Operator)
	case *ast.ConditionalNode:
		if err := c.expectKind(n.Cond, Truth, "?"); err != nil {
			return nil, err
		}
		return c.expectSameKind(n.Exp1, n.Exp2, "?")
	case *ast.BinaryNode:
		return c.kindOfBinary(n)
	case *ast.CallNode:
		return c.kindOfCall(n)
	}
	return nil, fmt.Errorf("%s is not allowed in a formula", node)
}

func (c *compiler) kindOfBinary(n *ast.BinaryNode) (*typeVar, error) {
	boolType := &typeVar{kind: Truth}
	switch n.Operator {
	case "and", "&&", "or", "||":
		return boolType, errors.Join(c.expectKind(n.Left, Truth, n.Operator), c.expectKind(n.Right, Truth, n.Operator))
	case "==", "!=", "<", "<=", ">", ">=":
		_, err := c.expectSameKind(n.Left, n.Right, n.Operator)
		return boolType, err
	case "contains", "startsWith", "endsWith", "matches":
		return boolType, errors.Join(c.expectKind(n.Left, Text, n.Operator), c.expectKind(n.Right, Text, n.Operator))
	case "in":
		return boolType, c.inferIn(n)
	case "+":
		s, err := c.expectSameKind(n.Left, n.Right, "+")
		if err != nil {
			return nil, err
		}
		if s.root().kind == Text {
			return s, nil
		}
	case "-", "*", "/", "%", "**", "^":
	default:
		return nil, fmt.Errorf("operator %s is not supported in formulas", n.Operator)
	}
	return &typeVar{kind: Number}, errors.Join(c.expectKind(n.Left, Number, n.Operator), c.expectKind(n.Right, Number, n.Operator))
}

func (c *compiler) inferIn(n *ast.BinaryNode) error {
	if r, ok := n.Right.(*ast.BinaryNode); ok && r.Operator == ".." {
		return errors.Join(c.expectKind(n.Left, Number, "in"), c.expectKind(r.Left, Number, ".."), c.expectKind(r.Right, Number, ".."))
	}
	list, ok := n.Right.(*ast.ArrayNode)
	if !ok || len(list.Nodes) == 0 {
		return errors.New(`'in' needs a list, as in city in ["Rome", "Oslo"], or a range such as 0..120`)
	}
	for _, item := range list.Nodes {
		if _, err := c.expectSameKind(n.Left, item, "in"); err != nil {
			return err
		}
	}
	return nil
}

func (c *compiler) kindOfCall(n *ast.CallNode) (*typeVar, error) {
	callee, ok := n.Callee.(*ast.IdentifierNode)
	if !ok {
		return nil, fmt.Errorf("%s is not a function", n.Callee)
	}
	f, ok := functions[callee.Value]
	if !ok {
		for _, name := range functionNames() {
			if strings.EqualFold(name, callee.Value) || (strings.HasPrefix(callee.Value, name) && len(callee.Value) <= len(name)+2) {
				return nil, fmt.Errorf("unknown function %s (did you mean %s?)", callee.Value, name)
			}
		}
		return nil, fmt.Errorf("unknown function %s (available: %s)", callee.Value, strings.Join(functionNames(), ", "))
	}
	arguments, err := c.valueArguments(n, f)
	if err != nil {
		return nil, err
	}
	count := len(arguments)
	if f.isAggregate && (count < 2 || f.scalar == nil) {
		if c.inAggregate {
			return nil, fmt.Errorf("%s cannot be nested in another aggregate", n)
		}
		c.inAggregate = true
		defer func() { c.inAggregate = false }()
	} else if f.scalar != nil {
		f = *f.scalar
	}
	if count < f.minArgs || count > f.maxArgs {
		return nil, fmt.Errorf("%s: expected %s", n, f.usage)
	}
	result := &typeVar{kind: f.result}
	for i, argument := range arguments {
		s, err := c.infer(argument)
		if err != nil {
			return nil, err
		}
		switch want := f.params[min(i, len(f.params)-1)]; {
		case want == sameKind && !unify(s, result):
			return nil, fmt.Errorf("%s: all arguments must have the same type, but %s is %s, unlike the previous arguments", n, argument, s.resolve())
		case want == sameKind || want == anyKind:
		case !unify(s, &typeVar{kind: want}):
			return nil, fmt.Errorf("%s: %s is %s, but must be %s", n, argument, s.resolve(), want)
		}
	}
	return result, nil
}

// valueArguments returns the arguments of a call, excluding a date order argument, and records the edition that the
// call requires.
func (c *compiler) valueArguments(n *ast.CallNode, f function) ([]ast.Node, error) {
	hasOrder := f.evalTime != nil && len(n.Arguments) == 2
	if !hasOrder && !f.isCast {
		return n.Arguments, nil
	}
	if !c.typed {
		return nil, fmt.Errorf("%s: available only in check and transform steps", n)
	}
	if !hasOrder {
		return n.Arguments, nil
	}
	_, err := orderOf(n.Arguments[1])
	return n.Arguments[:1], err
}

// Functions returns the sorted names of the scalar and the aggregate functions. Some names are in both lists.
func Functions() (scalars, aggregates []string) {
	for name, f := range functions {
		if f.isAggregate {
			aggregates = append(aggregates, name)
		}
		if !f.isAggregate || f.scalar != nil {
			scalars = append(scalars, name)
		}
	}
	slices.Sort(scalars)
	slices.Sort(aggregates)
	return scalars, aggregates
}

func functionNames() []string {
	names := slices.Concat(Functions())
	slices.Sort(names)
	return slices.Compact(names)
}
