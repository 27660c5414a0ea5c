package lint

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// problems checks a source text by numericProblem.
func problems(t *testing.T, source string) []string {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "p.go", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	config := types.Config{Importer: importer.ForCompiler(files, "source", nil)}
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

const maxFileLines = 600

// TestPackagesSayWhatTheyAre wants a package comment everywhere and no package or file that has become two.
func TestPackagesSayWhatTheyAre(t *testing.T) {
	for path, p := range load(t, 0, "...") {
		if base := filepath.Base(path); base == "util" || base == "utils" || base == "common" || base == "helpers" || base == "types" {
			t.Errorf("%s: a package is a noun of the system, not a drawer", path)
		}
		documented := false
		for _, name := range p.GoFiles {
			if strings.HasSuffix(name, ".pb.go") {
				documented = true
				continue
			}
			content, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if lines := strings.Count(string(content), "\n"); lines > maxFileLines {
				t.Errorf("%s has %d lines: is there a part that wants a name of its own?", name, lines)
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, content, parser.PackageClauseOnly|parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			documented = documented || file.Doc != nil
		}
		if !documented {
			t.Errorf("%s has no package comment", path)
		}
	}
}
