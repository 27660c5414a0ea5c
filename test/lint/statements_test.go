package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

func TestStatementsDoOneThing(t *testing.T) {
	for name, text := range textFiles(t, ".go") {
		for _, problem := range packedStatements(t, name, text) {
			t.Error(problem)
		}
	}
}

func TestPackedStatementsAreFound(t *testing.T) {
	for statement, want := range map[string]int{
		"if found = true; write {}":          1,
		"if flush(); done {}":                1,
		"if a, b = 1, 2; a > 0 {}":           1,
		"switch n := f(); { case ready: }":   1,
		"_ = a && b || c":                    1,
		"_ = (a && b) || c":                  0,
		"if v, err = f(); err != nil {}":     0,
		"if s.count++; s.count > limit {}":   1,
		"switch n := f(); { case n > 100: }": 0,
	} {
		if got := packedStatements(t, "a.go", "package a; func f() { "+statement+" }"); len(got) != want {
			t.Errorf("%s: got %q, want %d problems", statement, got, want)
		}
	}
}

// packedStatements describes the places in a file at which a reader must look twice.
func packedStatements(t *testing.T, name, text string) (problems []string) {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, text, parser.SkipObjectResolution|parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	if ast.IsGenerated(file) {
		return nil
	}
	for node := range ast.Preorder(file) {
		if unrelatedInit(node) != nil {
			problems = append(problems, files.Position(node.Pos()).String()+": the header does two things; give its first statement a separate line")
		}
		if len(bareConjunctions(node)) > 0 {
			problems = append(problems, files.Position(node.Pos()).String()+": && meets ||; add parentheses")
		}
	}
	return problems
}

// bareConjunctions returns the operands of an || that are an && without parentheses.
func bareConjunctions(node ast.Node) (operands []ast.Expr) {
	or, ok := node.(*ast.BinaryExpr)
	if !ok || or.Op != token.LOR {
		return nil
	}
	for _, operand := range []ast.Expr{or.X, or.Y} {
		if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
			operands = append(operands, operand)
		}
	}
	return operands
}

// unrelatedInit returns the statement in the header of an if or a switch, unless it exists only for the conditions: it
// declares a value that they test, or assigns the results of an operation whose success they test.
func unrelatedInit(node ast.Node) ast.Stmt {
	init, conditions := header(node)
	assignment, ok := init.(*ast.AssignStmt)
	if !ok {
		return init
	}
	isTested := slices.ContainsFunc(assignment.Lhs, func(target ast.Expr) bool { return mentions(conditions, types.ExprString(target)) })
	assignsError := strings.HasSuffix(strings.ToLower(types.ExprString(assignment.Lhs[0])), "err")
	canFail := len(assignment.Rhs) == 1 && (len(assignment.Lhs) > 1 || assignsError)
	if isTested && (assignment.Tok == token.DEFINE || canFail) {
		return nil
	}
	return init
}

// header returns the initial statement of an if or a switch, and the expressions that choose its branch.
func header(node ast.Node) (init ast.Stmt, conditions []ast.Expr) {
	switch node := node.(type) {
	case *ast.IfStmt:
		_, further := header(node.Else)
		return node.Init, append(further, node.Cond)
	case *ast.SwitchStmt:
		if node.Tag != nil {
			conditions = append(conditions, node.Tag)
		}
		for _, clause := range node.Body.List {
			conditions = append(conditions, clause.(*ast.CaseClause).List...)
		}
		return node.Init, conditions
	}
	return nil, nil
}

func mentions(conditions []ast.Expr, text string) bool {
	for _, condition := range conditions {
		for node := range ast.Preorder(condition) {
			if part, ok := node.(ast.Expr); ok && types.ExprString(part) == text {
				return true
			}
		}
	}
	return false
}
