package formula

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/expr-lang/expr/ast"
)

// build returns the evaluator for a node. Type inference must be complete.
func (c *compiler) build(node ast.Node) (evaluator, error) {
	if name, ok := columnOf(node); ok {
		index := slices.Index(c.names, name)
		if !c.inAggregate && c.bareColumn == "" {
			c.bareColumn = name
		}
		if c.typed && c.columns[name].resolve() == Text {
			return markedField(index, c.keptMarkers[node]), nil
		}
		return func(fields, _ []Value) Value { return fields[index] }, nil
	}
	switch n := node.(type) {
	case *ast.IntegerNode:
		if c.typed {
			return constant(integer(big.NewInt(int64(n.Value)))), nil
		}
		return constant(number(float64(n.Value))), nil
	case *ast.FloatNode:
		return constant(number(n.Value)), nil
	case *ast.StringNode:
		if c.typed {
			return constant(literal(n.Value)), nil
		}
		return constant(Value{Text: n.Value, Is: n.Value != ""}), nil
	case *ast.BoolNode:
		return constant(boolean(n.Value)), nil
	case *ast.UnaryNode:
		return c.buildUnary(n)
	case *ast.ConditionalNode:
		return c.apply(functions["if"], []ast.Node{n.Cond, n.Exp1, n.Exp2})
	case *ast.BinaryNode:
		return c.buildBinary(n)
	case *ast.CallNode:
		return c.buildCall(n)
	}
	return nil, fmt.Errorf("%s is not allowed in a formula", node)
}

func constant(v Value) evaluator { return func(_, _ []Value) Value { return v } }

func (c *compiler) buildUnary(n *ast.UnaryNode) (evaluator, error) {
	inner, err := c.build(n.Node)
	if err != nil {
		return nil, err
	}
	return func(fields, totals []Value) Value {
		v := inner(fields, totals)
		switch {
		case !v.Is || n.Operator == "+":
		case n.Operator == "-":
			v = v.negated()
		default:
			v.Number = 1 - v.Number
		}
		return v
	}, nil
}

func (c *compiler) buildBinary(n *ast.BinaryNode) (evaluator, error) {
	c.keepQuotedMarkers(n)
	if n.Operator == "in" {
		return c.buildIn(n)
	}
	left, err := c.build(n.Left)
	if err != nil {
		return nil, err
	}
	if n.Operator == "matches" {
		return buildMatch(left, n.Right)
	}
	right, err := c.build(n.Right)
	if err != nil {
		return nil, err
	}
	if isOr := n.Operator == "or" || n.Operator == "||"; isOr || n.Operator == "and" || n.Operator == "&&" {
		// Three-valued logic: one decisive operand is enough, even if the other is missing.
		return func(fields, totals []Value) Value {
			a := left(fields, totals)
			if a.Is && (a.Number != 0) == isOr {
				return a
			}
			b := right(fields, totals)
			if (b.Is && (b.Number != 0) == isOr) || a.Is || (a.err == nil && b.err != nil) {
				return b
			}
			return a
		}, nil
	}
	kind, isFree := c.types[n.Left].resolve(), c.types[n.Left].root().kind == 0
	if c.typed {
		return buildTyped(n, left, right, kind, isFree)
	}
	op, err := operation(n.Operator, kind, isFree)
	if err != nil {
		return nil, err
	}
	return func(fields, totals []Value) Value {
		a := left(fields, totals)
		if !a.Is {
			return a
		}
		b := right(fields, totals)
		if !b.Is {
			return b
		}
		return op(a, b)
	}, nil
}

// buildTyped builds a binary operator of a typed formula.
func buildTyped(n *ast.BinaryNode, left, right evaluator, kind Kind, isFree bool) (evaluator, error) {
	operate, err := operation(n.Operator, kind, false)
	if err != nil {
		return nil, err
	}
	switch n.Operator {
	case "==", "!=":
		want := n.Operator == "=="
		if isEmpty(n.Left) {
			left, right = right, left
		}
		if isEmpty(n.Left) || isEmpty(n.Right) { // An empty field is a missing value.
			return func(fields, totals []Value) Value {
				v := left(fields, totals)
				if v.err != nil {
					return v
				}
				return boolean((v.Text == "") == want)
			}, nil
		}
		if kind == Text {
			operate = func(a, b Value) Value {
				v := equalStrings(a, b, isFree)
				if v.Is {
					v = boolean(v.True() == want)
				}
				return v
			}
		}
	case "<", "<=", ">", ">=":
		if kind == Text {
			ofNumbers, _ := operation(n.Operator, Number, false) // Cannot fail: the same operator succeeded for strings.
			operate = func(a, b Value) Value { return applyIfPresent(orderStrings(a, b), number(0), ofNumbers) }
		}
	default:
		if kind == Number {
			operate = exactOperations[n.Operator]
		}
	}
	return func(fields, totals []Value) Value {
		return applyIfPresent(left(fields, totals), right(fields, totals), operate)
	}, nil
}

func isEmpty(node ast.Node) bool {
	text, ok := node.(*ast.StringNode)
	return ok && text.Value == ""
}

// operation returns the implementation of a binary operator for two non-missing values. isFree indicates that the
// formula does not determine whether they are numbers or strings.
func operation(operator string, kind Kind, isFree bool) (func(a, b Value) Value, error) {
	ordered := func(accept func(order int) bool) func(a, b Value) Value {
		return func(a, b Value) Value {
			if isFree {
				return boolean(accept(compareFree(a, b)))
			}
			return boolean(accept(compare(a, b, kind)))
		}
	}
	switch operator {
	case "==":
		return ordered(func(order int) bool { return order == 0 }), nil
	case "!=":
		return ordered(func(order int) bool { return order != 0 }), nil
	case "<":
		return ordered(func(order int) bool { return order < 0 }), nil
	case "<=":
		return ordered(func(order int) bool { return order <= 0 }), nil
	case ">":
		return ordered(func(order int) bool { return order > 0 }), nil
	case ">=":
		return ordered(func(order int) bool { return order >= 0 }), nil
	case "contains":
		return func(a, b Value) Value { return boolean(strings.Contains(a.Text, b.Text)) }, nil
	case "startsWith":
		return func(a, b Value) Value { return boolean(strings.HasPrefix(a.Text, b.Text)) }, nil
	case "endsWith":
		return func(a, b Value) Value { return boolean(strings.HasSuffix(a.Text, b.Text)) }, nil
	case "+":
		if kind == Text {
			return func(a, b Value) Value { return Value{Text: a.Text + b.Text, Is: true} }, nil
		}
		return func(a, b Value) Value { return number(a.Number + b.Number) }, nil
	case "-":
		return func(a, b Value) Value { return number(a.Number - b.Number) }, nil
	case "*":
		return func(a, b Value) Value { return number(a.Number * b.Number) }, nil
	case "/":
		return func(a, b Value) Value { return number(a.Number / b.Number) }, nil
	case "%":
		return func(a, b Value) Value { return number(math.Mod(a.Number, b.Number)) }, nil
	}
	return power, nil
}

// power uses repeated multiplication, so that the result is identical on every machine. The result is missing unless
// the exponent is an integer from 0 to 100.
func power(a, b Value) Value {
	if b.Number != math.Trunc(b.Number) || b.Number < 0 || b.Number > 100 {
		return Value{}
	}
	result := 1.0
	for range int(b.Number) {
		result *= a.Number
	}
	return number(result)
}

// compare returns -1, 0 or 1 for two values of the given kind.
func compare(a, b Value, kind Kind) int {
	if kind == Text {
		return strings.Compare(a.Text, b.Text)
	}
	return Compare(a, b)
}

// Compare returns -1, 0 or 1 for two numbers, or two results of Value.Time.
func Compare(a, b Value) int {
	switch {
	case a.Number < b.Number:
		return -1
	case a.Number > b.Number:
		return 1
	}
	return cmp.Compare(a.rest, b.rest)
}

// compareFree compares two fields numerically if both are numbers, so that 9 sorts before 10, and as strings otherwise.
func compareFree(a, b Value) int {
	x, err := strconv.ParseFloat(a.Text, 64)
	y, other := strconv.ParseFloat(b.Text, 64)
	if err != nil || other != nil {
		return strings.Compare(a.Text, b.Text)
	}
	return compare(Value{Number: x}, Value{Number: y}, Number)
}

func buildMatch(left evaluator, pattern ast.Node) (evaluator, error) {
	text, ok := pattern.(*ast.StringNode)
	if !ok {
		return nil, fmt.Errorf(`'matches' needs a quoted pattern, as in id matches "^[0-9]+$"`)
	}
	expression, err := regexp.Compile(text.Value)
	if err != nil {
		return nil, fmt.Errorf("matches %q: %w", text.Value, err)
	}
	return func(fields, totals []Value) Value {
		v := left(fields, totals)
		if !v.Is {
			return v
		}
		return boolean(expression.MatchString(v.Text))
	}, nil
}

func (c *compiler) buildIn(n *ast.BinaryNode) (evaluator, error) {
	left, err := c.build(n.Left)
	if err != nil {
		return nil, err
	}
	items := []ast.Node{}
	r, isRange := n.Right.(*ast.BinaryNode)
	if isRange {
		items = []ast.Node{r.Left, r.Right}
	} else if list, ok := n.Right.(*ast.ArrayNode); ok {
		items = list.Nodes
	}
	values := make([]evaluator, len(items))
	for i, item := range items {
		if values[i], err = c.build(item); err != nil {
			return nil, err
		}
	}
	kind := c.types[n.Left].resolve()
	if c.typed && isRange {
		return inRange(left, values[0], values[1]), nil
	}
	if c.typed {
		return inList(left, values, kind, c.types[n.Left].root().kind == 0), nil
	}
	return func(fields, totals []Value) Value {
		v := left(fields, totals)
		if !v.Is {
			return v
		}
		if isRange {
			return boolean(v.Number >= values[0](fields, totals).Number && v.Number <= values[1](fields, totals).Number)
		}
		for _, value := range values {
			if other := value(fields, totals); other.Is && compare(v, other, kind) == 0 {
				return boolean(true)
			}
		}
		return boolean(false)
	}, nil
}

// inRange evaluates low <= x and x <= high. One bound can decide the result even if the other is missing.
func inRange(x, low, high evaluator) evaluator {
	return func(fields, totals []Value) Value {
		v, from, to := x(fields, totals), low(fields, totals), high(fields, totals)
		switch {
		case !v.Is:
			return v
		case from.Is && Compare(v, from) < 0, to.Is && Compare(v, to) > 0:
			return boolean(false)
		}
		return applyIfPresent(from, to, func(_, _ Value) Value { return boolean(true) })
	}
}

// inList evaluates x == a or x == b, and so on for all items.
func inList(x evaluator, items []evaluator, kind Kind, isFree bool) evaluator {
	equal := func(a, b Value) Value {
		if kind == Text {
			return equalStrings(a, b, isFree)
		}
		return boolean(Compare(a, b) == 0)
	}
	return func(fields, totals []Value) Value {
		v, result := x(fields, totals), boolean(false)
		for _, item := range items {
			switch match := applyIfPresent(v, item(fields, totals), equal); {
			case match.True():
				return match
			case !match.Is && result.err == nil:
				result = match
			}
		}
		return result
	}
}

func (c *compiler) buildCall(n *ast.CallNode) (evaluator, error) {
	name := n.Callee.(*ast.IdentifierNode).Value // Checked by kindOfCall.
	f := functions[name]
	if c.typed && exactFunctions[name] != nil {
		f.apply = exactFunctions[name]
	}
	if name == "text" {
		c.keepMarkers(n.Arguments[0], func(string) bool { return true })
	}
	switch {
	case c.typed && f.evalTime != nil:
		return c.buildTime(f, n.Arguments)
	case !f.isAggregate:
		return c.apply(f, n.Arguments)
	case f.scalar != nil && len(n.Arguments) > 1:
		return c.apply(*f.scalar, n.Arguments)
	}
	c.inAggregate = true
	defer func() { c.inAggregate = false }()
	agg := aggregate{name: n.String(), function: name, typed: c.typed}
	for _, argument := range n.Arguments {
		value, err := c.build(argument)
		if err != nil {
			return nil, err
		}
		agg.arguments, agg.kind = append(agg.arguments, value), c.types[argument].resolve()
	}
	c.aggregates = append(c.aggregates, agg)
	index := len(c.aggregates) - 1
	return func(_, totals []Value) Value { return totals[index] }, nil
}

// apply returns an evaluator that calls a scalar function.
func (c *compiler) apply(f function, nodes []ast.Node) (evaluator, error) {
	arguments := make([]evaluator, len(nodes))
	for i, node := range nodes {
		var err error
		if arguments[i], err = c.build(node); err != nil {
			return nil, err
		}
	}
	return func(fields, totals []Value) Value {
		var buf [4]Value
		values, isComplete := buf[:0], true
		for _, argument := range arguments {
			v := argument(fields, totals)
			if v.err != nil && !f.acceptsMissing {
				return v
			}
			values, isComplete = append(values, v), isComplete && v.Is
		}
		if !isComplete && !f.acceptsMissing {
			return Value{}
		}
		return f.apply(values)
	}, nil
}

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
