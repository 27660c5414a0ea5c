package lint

import (
	"bytes"
	"go/ast"
	"go/types"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// Size limits, which apply to hand-written code outside tests. A package has none: it is as large as its job.
const (
	maxFileLines    = 700
	maxMethods      = 120
	maxFuncLines    = 150
	maxCommandLines = 1000 // of cmd/weir, which only calls cmd/weir/internal/cli
)

// Every log entry can affect every part of the state, so the state machine has no limit on methods.
const stateMachine = "state"

func TestCodeIsSmallAndDocumented(t *testing.T) {
	for name, p := range load(t, packages.NeedSyntax, "...") {
		if slices.Contains([]string{"util", "utils", "common", "helpers", "types"}, path.Base(name)) {
			t.Errorf("%s: name the package after its responsibility", name)
		}
		documented, lines, methods := false, 0, make(map[string]int)
		for _, file := range p.Syntax {
			documented = documented || file.Doc != nil || strings.HasPrefix(name, "api/")
			if ast.IsGenerated(file) {
				continue
			}
			source := p.Fset.File(file.Pos())
			if source.LineCount() > maxFileLines {
				t.Errorf("%s has %d lines, the limit is %d", source.Name(), source.LineCount(), maxFileLines)
			}
			lines += countCodeLines(t, source.Name())
			for _, declaration := range file.Decls {
				f, ok := declaration.(*ast.FuncDecl)
				if !ok {
					continue
				}
				if n := source.Line(f.End()) - source.Line(f.Pos()) + 1; n > maxFuncLines {
					t.Errorf("%s: %s has %d lines, the limit is %d", source.Name(), f.Name, n, maxFuncLines)
				}
				if f.Recv != nil {
					methods[strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*")]++
				}
			}
		}
		if !documented {
			t.Errorf("%s has no package comment", name)
		}
		if name == "cmd/weir" && lines > maxCommandLines {
			t.Errorf("%s has %d lines of code, the limit is %d", name, lines, maxCommandLines)
		}
		for receiver, n := range methods {
			if n > maxMethods && name != stateMachine {
				t.Errorf("%s.%s has %d methods, the limit is %d", name, receiver, n, maxMethods)
			}
		}
	}
}

func countCodeLines(t *testing.T, name string) (n int) {
	t.Helper()
	content, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(content) {
		line = bytes.TrimSpace(line)
		if len(line) > 0 && !bytes.HasPrefix(line, []byte("//")) {
			n++
		}
	}
	return n
}
