package agent

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Scripts import the package of the agent's release, and function steps use the node's Python interpreter.
func TestCommandsHaveThePythonPackage(t *testing.T) {
	a := newManager(t)
	a.cfg.Environment = []string{"PATH=" + os.Getenv("PATH"), "WEIR_PYTHON=/opt/python"}
	launch := func(environment map[string]string, command ...string) Launch {
		t.Helper()
		w := new(Dir)
		t.Cleanup(w.Remove)
		l, err := a.prepare(t.Context(), commandSpec(t, map[string]any{"command": command, "environment": environment}), w)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := launch(nil, "python3", "-m", "weir", "clean.py:clean")
	if l.Arguments[0] != "/opt/python" {
		t.Errorf("arguments of a function = %q", l.Arguments)
	}
	l = launch(map[string]string{"PYTHONPATH": "lib"}, "python3", "train.py")
	if l.Arguments[0] != "python3" {
		t.Errorf("arguments of a script = %q", l.Arguments)
	}
	paths := l.Environment[slices.IndexFunc(l.Environment, func(v string) bool { return strings.HasPrefix(v, "PYTHONPATH=") })]
	if !strings.HasPrefix(paths, "PYTHONPATH=lib:") {
		t.Errorf("the command's own directory is not first: %s", paths)
	}
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("Python is not installed")
	}
	command := exec.CommandContext(t.Context(), python, "-c", "import weir; weir.output(x=1)")
	command.Env = l.Environment
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// A pattern lets a command choose the format of a file output.
func TestOutputPatternMustMatchOneFile(t *testing.T) {
	a := newManager(t)
	for name, test := range map[string]struct {
		files []string
		want  string
	}{
		"one":  {[]string{"table.parquet", "other.csv"}, `"$file":"table.parquet"`},
		"none": {nil, "did not create table.* for the output table"},
		"two":  {[]string{"table.csv", "table.parquet"}, "created both table.csv and table.parquet"},
	} {
		w := &Dir{Cwd: t.TempDir(), files: map[string]string{"table": "table.*"}}
		for _, file := range test.files {
			writeInput(t, filepath.Join(w.Cwd, file), "x")
		}
		values, err := a.Collect(t.Context(), new(weirv1.TaskSpec), w)
		got := values["table"]
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: got %s", name, got)
		}
	}
}
