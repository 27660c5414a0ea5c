package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// numeric packages compute values that reach a parameter, a metric or a digest.
var numeric = []string{
	"model", "model/internal/...", "model/onnx", "worker/...", "training/codec", "training/optim", "training/shard",
	"dataloader", "dataloader/synth", "dataloader/internal/tabular", "dataloader/internal/format/...",
	"model/evaluation", "internal/text/canonical", "internal/text/formula", "internal/kernel", "internal/kernel/random",
	"model/forest/...", "model/boost", "cmd/weir/internal/leaderboard", "dataloader/sqlquery", "training/single",
}

// inexact functions differ between machines or versions of Go; internal/kernel has deterministic ones.
var inexact = []string{
	"Exp", "Exp2", "Expm1", "Log", "Log2", "Log10", "Log1p", "Pow", "Tanh", "Sinh", "Cosh", "Sin", "Cos", "Tan", "Sincos",
	"Atan", "Atan2", "Asin", "Acos", "Cbrt", "Hypot", "Erf", "Erfc", "Gamma", "Lgamma",
}

// inexactPackages may call the inexact functions, as docs/concepts/determinism.md states. The ONNX operators round their
// float64 results to float32, and replacing them would change the predictions of deployed models.
var inexactPackages = []string{"model/onnx"}

// exactFiles are exempt from the rule, each for the given reason.
var exactFiles = map[string]string{
	"fma.go": "it multiplies float32 numbers in float64, which is exact, so that fusing changes nothing",
}

// TestNumericsAreExplicit finds products that are added without explicit rounding, which the compiler fuses on some
// architectures, and calls of math functions whose last bits are not portable.
func TestNumericsAreExplicit(t *testing.T) {
	for path, p := range load(t, packages.NeedSyntax|packages.NeedTypes|packages.NeedTypesInfo, numeric...) {
		for _, file := range p.Syntax {
			if exactFiles[filepath.Base(p.Fset.Position(file.Pos()).Filename)] != "" {
				continue
			}
			ast.Inspect(file, func(n ast.Node) bool {
				_, isCall := n.(*ast.CallExpr)
				if problem := numericProblem(p.TypesInfo, n); problem != "" && !(isCall && slices.Contains(inexactPackages, path)) {
					t.Errorf("%s: %s", p.Fset.Position(n.Pos()), problem)
				}
				return true
			})
		}
	}
}

func numericProblem(info *types.Info, n ast.Node) string {
	const fused = "a product feeds a sum: write float32(a*b) + c, so that it is rounded on every machine"
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if (n.Op == token.ADD || n.Op == token.SUB) && (isFloatProduct(info, n.X) || isFloatProduct(info, n.Y)) {
			return fused
		}
	case *ast.AssignStmt:
		if (n.Tok == token.ADD_ASSIGN || n.Tok == token.SUB_ASSIGN) && isFloatProduct(info, n.Rhs[0]) {
			return fused
		}
	case *ast.CallExpr:
		selector, ok := n.Fun.(*ast.SelectorExpr)
		if !ok {
			return ""
		}
		if f, ok := info.Uses[selector.Sel].(*types.Func); ok && f.Pkg() != nil && f.Pkg().Path() == "math" && slices.Contains(inexact, f.Name()) {
			return "math." + f.Name() + " is not the same on every machine: use internal/kernel"
		}
	}
	return ""
}

// isFloatProduct reports whether e is a product of floats that is computed at run time and not rounded by a conversion.
func isFloatProduct(info *types.Info, e ast.Expr) bool {
	for {
		parens, ok := e.(*ast.ParenExpr)
		if !ok {
			break
		}
		e = parens.X
	}
	product, ok := e.(*ast.BinaryExpr)
	if !ok || product.Op != token.MUL {
		return false
	}
	value := info.Types[e]
	basic, ok := value.Type.Underlying().(*types.Basic)
	return ok && basic.Info()&types.IsFloat != 0 && value.Value == nil
}

// TestRuleFindsFusedProducts makes sure that the rule above can fail.
func TestRuleFindsFusedProducts(t *testing.T) {
	const source = `package p
import "math"
func f(a, b, c float32, n int) float32 {
	c += a * b              // fused
	c = c - (a*b)           // fused
	c = float32(a*b) + c    // rounded
	n = n*n + n             // integers
	return c + float32(math.Exp(2))
}`
	found := problems(t, source)
	if len(found) != 3 {
		t.Errorf("found %d problems, want 3:\n%s", len(found), strings.Join(found, "\n"))
	}
}

// problems returns the findings of numericProblem in the source of one file.
func problems(t *testing.T, source string) []string {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "p.go", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	config := types.Config{Importer: importerFunc(func(path string) (*types.Package, error) {
		list, err := packages.Load(&packages.Config{Mode: packages.NeedTypes}, path)
		if err != nil {
			return nil, err
		}
		return list[0].Types, nil
	})}
	if _, err := config.Check("p", files, []*ast.File{file}, info); err != nil {
		t.Fatal(err)
	}
	var found []string
	ast.Inspect(file, func(n ast.Node) bool {
		if problem := numericProblem(info, n); problem != "" {
			found = append(found, files.Position(n.Pos()).String()+": "+problem)
		}
		return true
	})
	return found
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }
