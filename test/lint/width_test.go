package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// maxColumns limits the lines of hand-written source. A tab counts as four columns.
const maxColumns = 160

var (
	testFile      = regexp.MustCompile(`_test\.go$|(^|/)testdata/|^web/test/`)
	generatedFile = regexp.MustCompile(`(?i)\A(.*\n){0,5}.*(do not edit|auto-generated)`)
)

func TestLinesAreShort(t *testing.T) {
	for name, text := range textFiles(t, ".go", ".proto", ".py", ".ts", ".tsx", ".css") {
		if testFile.MatchString(name) {
			continue
		}
		var rows map[int]bool
		for i, line := range strings.Split(text, "\n") {
			columns := utf8.RuneCountInString(line) + 3*strings.Count(line, "\t")
			if columns <= maxColumns {
				continue
			}
			if generatedFile.MatchString(text) {
				break
			}
			if rows == nil && path.Ext(name) == ".go" {
				rows = tableRows(t, name, text)
			}
			if !rows[i+1] {
				t.Errorf("%s:%d has %d columns, the limit is %d; name its parts, or wrap it", name, i+1, columns, maxColumns)
			}
		}
	}
}

// tableRows returns the numbers of the lines that are rows of a table of data. A row is a composite literal without code,
// alone on its line, in a list of several elements.
func tableRows(t *testing.T, name, text string) map[int]bool {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	rows := make(map[int]bool)
	for node := range ast.Preorder(file) {
		var list []ast.Expr
		switch node := node.(type) {
		case *ast.CompositeLit:
			list = node.Elts
		case *ast.CallExpr:
			list = node.Args
		}
		for _, element := range list {
			start, end := files.Position(element.Pos()), files.Position(element.End())
			isFirst := strings.TrimSpace(text[start.Offset-start.Column+1:start.Offset]) == ""
			if len(list) > 1 && isFirst && start.Line == end.Line && isData(element) {
				rows[start.Line] = true
			}
		}
	}
	return rows
}

func isData(element ast.Expr) bool {
	if pair, ok := element.(*ast.KeyValueExpr); ok {
		element = pair.Value
	}
	for node := range ast.Preorder(element) {
		if _, isCode := node.(*ast.FuncLit); isCode {
			return false
		}
	}
	_, isComposite := element.(*ast.CompositeLit)
	return isComposite
}
