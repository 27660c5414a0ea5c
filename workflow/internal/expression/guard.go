package expression

import (
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/parser"
)

// IsFalseIf reports whether a condition is false whenever a boolean reference, such as run.backfill, is true. It
// evaluates only the operators "not", "and" and "or", and comparisons with true or false. It returns false if these do
// not determine the result.
func IsFalseIf(source, reference string) bool {
	tree, err := parser.Parse(source)
	return err == nil && truthOf(tree.Node, reference) == isFalse
}

// truth is a value of three-valued logic. Its order makes "and" a minimum and "or" a maximum.
type truth int

const isFalse, isUnknown, isTrue truth = -1, 0, 1

// truthOf evaluates a node on the assumption that the reference is true. All other values except literals are unknown.
func truthOf(node ast.Node, reference string) truth {
	switch n := node.(type) {
	case *ast.BoolNode:
		if n.Value {
			return isTrue
		}
		return isFalse
	case *ast.MemberNode:
		if n.String() == reference {
			return isTrue
		}
	case *ast.UnaryNode:
		if n.Operator == "not" || n.Operator == "!" {
			return -truthOf(n.Node, reference)
		}
	case *ast.BinaryNode:
		left, right := truthOf(n.Left, reference), truthOf(n.Right, reference)
		switch n.Operator {
		case "and", "&&":
			return min(left, right)
		case "or", "||":
			return max(left, right)
		case "==":
			return left * right
		case "!=":
			return -left * right
		}
	}
	return isUnknown
}
