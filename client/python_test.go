package client

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A Python workflow is submitted like a YAML one, and a plain script as a workflow with one step. Errors point to the
// Python source.
func TestPythonFilesAreWorkflows(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	dir := t.TempDir()
	const sum = `import weir
print("not a part of the workflow")
@weir.operator
def add(a: int, b: int = 2) -> int:
    return a + b
@weir.workflow
def sums(a: int = 1):
    first = add(a)
    add(first)
@weir.workflow
def wrong(a: int = 1):
    weir.steps.export(model=add(a), name="/")
`
	for name, text := range map[string]string{"sum.py": sum, "my-script.py": "print(1)\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{
		"sum.py:sums":  `[python3, -m, weir, "sum.py:add", --a, "${steps.add.value}"]`,
		"my-script.py": `[python3, -m, weir, my-script.py]`,
		"sum.py":       "sum.py: defines several workflows (sums, wrong); select one, such as",
		"sum.py:add":   "not a @weir.workflow function",
		"sum.py:wrong": "sum.py:12:1: ",
		"none.py":      "none.py",
	} {
		s, err := Prepare(t.Context(), filepath.Join(dir, name), nil)
		got := ""
		if err != nil {
			got = err.Error()
		} else {
			got = s.Request.GetSpec()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s", name, got)
		}
	}
}
