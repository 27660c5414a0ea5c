package python_test

import (
	_ "embed"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/workflow"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden and generated files")

// interpret runs python3 in dir with only this package on PYTHONPATH. It returns the combined output, and whether the
// process succeeded.
func interpret(t *testing.T, dir string, arguments ...string) (output string, ok bool) {
	t.Helper()
	interpreter := python.System(t)
	packageDir, err := filepath.Abs(".")
	if err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), interpreter, arguments...)
	command.Dir = dir
	command.Env = append(command.Environ(), "PYTHONPATH="+packageDir, "PYTHONDONTWRITEBYTECODE=1")
	out, err := command.CombinedOutput()
	return string(out), err == nil
}

// A Python workflow compiles to concise YAML; testdata/flats.yaml is the golden file.
func TestWorkflowsBecomeYAML(t *testing.T) {
	got, ok := interpret(t, "testdata", "-m", "weir", "flats.py:flats")
	if !ok {
		t.Fatal(got)
	}
	if *rewrite {
		if err := os.WriteFile("testdata/flats.yaml", []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile("testdata/flats.yaml"); err != nil || got != string(want) {
		t.Errorf("%v: got\n%s", err, got)
	}
	compiled, err := workflow.Compile("flats.yaml", got, workflow.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if steps := len(compiled.Steps()); steps != 10 {
		t.Errorf("got %d steps, want 10", steps)
	}
}

func TestLoopsAndConditionsCompile(t *testing.T) {
	if yaml, ok := interpret(t, "testdata", "-m", "weir", "sums.py:sums"); !ok {
		t.Error(yaml)
	} else if _, err := workflow.Compile("sums.yaml", yaml, workflow.Options{}); err != nil {
		t.Errorf("%v in\n%s", err, yaml)
	}
}

//go:embed testdata/local_model.py
var localModelScript string

// Operators accept models only as step outputs, so a local run adds a pass-through step for a function's model.
func TestLocalRunPassesModelToCluster(t *testing.T) {
	yaml, ok := interpret(t, "testdata", "-c", localModelScript)
	if !ok || !strings.Contains(yaml, "forest") {
		t.Fatal(yaml)
	}
	if _, err := workflow.Compile("flow.yaml", yaml, workflow.Options{Inputs: map[string]string{"fit_model": `"/forest.onnx"`}}); err != nil {
		t.Errorf("%v in\n%s", err, yaml)
	}
}
