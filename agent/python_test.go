package agent

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/workdir"
)

// Scripts import the package of the agent's release, and function steps use the node's Python interpreter.
func TestCommandsHaveThePythonPackage(t *testing.T) {
	a := &runner{cfg: Config{Directory: t.TempDir()}, store: newMemStore(t)}
	a.openWorkdirs(t.TempDir())
	a.cfg.Environment = []string{"PATH=" + os.Getenv("PATH"), "WEIR_PYTHON=/opt/python"}
	launch := func(environment map[string]string, command ...string) process.Launch {
		t.Helper()
		w := new(workdir.Dir)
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

func TestDeletedFilesOfThePythonPackageAreRestored(t *testing.T) {
	var p pythonPackage
	directory := t.TempDir()
	for range 2 {
		dir, err := p.ensure(directory)
		if err == nil {
			err = os.Remove(filepath.Join(dir, "weir", "__init__.py"))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
