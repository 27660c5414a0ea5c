package e2e

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

const workflowHead = "apiVersion: weir/v1\nkind: Workflow\nname: environments\n"

// newWheelCluster starts a cluster whose only package index is the returned directory.
func newWheelCluster(t *testing.T, interpreter string) (c *cluster, wheels string) {
	t.Helper()
	wheels = t.TempDir()
	c = newCluster(t, "WEIR_PYTHON="+interpreter, "PYTHONDONTWRITEBYTECODE=1", "PIP_NO_INDEX=1", "PIP_FIND_LINKS="+wheels, "UV_NO_CACHE=1")
	c.environment = append(c.environment, "TMPDIR="+t.TempDir())
	return c, wheels
}

// mustPrint runs a CLI command, and fails the test unless its output contains all the wanted strings. Without
// any, the command must succeed.
func (c *cluster) mustPrint(t *testing.T, command string, wanted ...string) {
	t.Helper()
	r := c.weir(t, strings.Fields(command)...)
	if len(wanted) == 0 && r.code != 0 {
		t.Errorf("weir %s: exit code %d\n%s%s", command, r.code, r.stdout, r.stderr)
	}
	for _, want := range wanted {
		if !strings.Contains(r.stdout+r.stderr, want) {
			t.Errorf("weir %s: want %q in\n%s%s", command, want, r.stdout, r.stderr)
		}
	}
}

//go:embed testdata/programs/report_version.py
var reportVersionScript string

//go:embed testdata/programs/locked_workflow.py
var lockedWorkflowScript string

func TestPythonStepsRunInTheirEnvironments(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "uv")
	c, wheels := newWheelCluster(t, interpreter)
	python.Wheel(t, wheels, "tool", "1.0")
	python.Wheel(t, wheels, "tool", "2.0")
	dir := t.TempDir()
	writeTestFile(t, filepath.Join(dir, "requirements.txt"), "tool\n")
	writeTestFile(t, filepath.Join(dir, "report.py"), reportVersionScript)
	writeTestFile(t, filepath.Join(dir, "job.sh"), "#!/bin/sh\nsrun python report.py\n")
	spec := writeTestFile(t, filepath.Join(dir, "w.yaml"), workflowHead+`python: {requirements: requirements.txt}
steps:
  new: {operator: command, cache: true, with: {command: [python3, report.py]}}
  job: {operator: command, with: {command: [job.sh], sbatch: true}}
  old: {operator: command, python: {requirements: [tool==1]}, with: {command: [sh, -c, python report.py]}}
`)
	first := c.mustSucceed(t, spec)
	for step, want := range map[string]string{"new": `"2.0"`, "job": `"2.0"`, "old": `"1.0"`} {
		if got := string(first.step(t, step).Outputs["version"]); got != want {
			t.Errorf("step %s had tool %s, want %s", step, got, want)
		}
	}
	c.mustPrint(t, "run show 1", "tool 2.0", "requirements.txt")

	// A new release changes the lock of a new run, and so its cache key, but not the lock of an earlier run.
	python.Wheel(t, wheels, "tool", "3.0")
	c.mustPrint(t, "submit --watch "+spec, "succeeded")
	c.mustPrint(t, "run compare 1 2", "package tool", "3.0")
	c.mustPrint(t, "run reproduce 1")
	c.mustPrint(t, "run show 3", "succeeded", "tool 2.0")
	if log := c.weir(t, "run", "logs", "3").stdout; strings.Contains(log, "building") {
		t.Errorf("an environment was built again:\n%s", log)
	}

	c.mustSucceed(t, writeTestFile(t, filepath.Join(dir, "loop.yaml"), workflowHead+`steps:
  loop: {each: [1], operator: command, python: {requirements: ["tool==${each}"]}, with: {command: [python, report.py]}}
`))
	c.mustPrint(t, "run show 5", "tool 1.0")

	c.mustPrint(t, "submit --from-run 1 --set new.python.requirements=other.txt", "other.txt has no lock")
	writeTestFile(t, filepath.Join(dir, "other.txt"), "tool==1\n")
	overridden := c.mustSucceed(t, spec, "--set", "new.python.requirements=other.txt")
	if got := string(overridden.step(t, "new").Outputs["version"]); got != `"1.0"` {
		t.Errorf("with other requirements, the step had tool %s", got)
	}
	writeTestFile(t, filepath.Join(dir, "requirements.txt"), "tool==1\ntool==2\n")
	c.mustPrint(t, "submit "+spec, "python: resolve requirements.txt", "unsatisfiable")

	writeTestFile(t, filepath.Join(dir, "flow.py"), lockedWorkflowScript)
	if got := c.runPython(t, interpreter, dir, "flow.py"); !strings.HasSuffix(strings.TrimSpace(got), "1.0") {
		t.Errorf("the Python client's step had %s, want tool 1.0", got)
	}
}

// lockedModule imports a package that the node lacks. It has no ONNX graph, because it mixes the records of a batch.
//
//go:embed testdata/programs/locked_module.py
var lockedModule string

//go:embed testdata/programs/push_locked.py
var pushLockedScript string

func TestPythonModelsKeepTheirEnvironments(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "uv", "torch", "safetensors")
	c, wheels := newWheelCluster(t, interpreter)
	python.Wheel(t, wheels, "tool", "7.0", "torch")
	dir := t.TempDir()
	writeTestFile(t, filepath.Join(dir, "net.py"), lockedModule)
	writeTestFile(t, filepath.Join(dir, "data.csv"), "x,y\n"+strings.Repeat("1,a\n2,b\n3,b\n", 40))
	requirements := writeTestFile(t, filepath.Join(dir, "requirements.txt"), "tool\n")
	c.mustSucceed(t, writeTestFile(t, filepath.Join(dir, "w.yaml"), workflowHead+`inputs: {data: {type: file, default: data.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train:
    operator: train
    python: {requirements: requirements.txt, preinstalled: [torch]}
    with: {data: "${steps.split.train}", model: {class: "net:Net"}, optimizer: {name: sgd, rate: 0.01}, workers: 1, epochs: 1, batch: 4}
  evaluate: {operator: evaluate, resources: {memory: 1GiB}, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
  deploy: {operator: deploy, resources: {memory: 2GiB}, with: {model: "${steps.train.model}", name: trained}}
`))
	c.mustPrint(t, "run show 1 --packages", "not locked: torch", "tool 7.0", " torch ")
	c.mustPrint(t, "run show 1 -o json", "threads 1 lock ")
	c.mustPrint(t, "predict trained 3", "PROBABILITY")

	imported := filepath.Join(dir, "imported")
	writeTestFile(t, filepath.Join(imported, "net.py"), lockedModule)
	writeTestFile(t, filepath.Join(imported, "torch.json"), `{"class": "net:Net", "inputs": [{"name": "x", "datatype": "FP32", "shape": [1]}], "outputs": ["y"]}`)
	c.runPython(t, interpreter, imported, "-c", pushLockedScript)
	c.mustPrint(t, "model push imported "+imported+" --preinstalled torch --requirements "+requirements, "outputs")
	c.mustPrint(t, "deploy imported --memory 2GiB")
	c.mustPrint(t, "predict imported 3", "77")
}

// TestPythonConflictingNumPyVersions downloads two releases of NumPy, which must have wheels for the tests' Python.
// It also logs what a cached environment adds to a step.
func TestPythonConflictingNumPyVersions(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	variables := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return !strings.HasPrefix(v, "PIP_") && !strings.HasPrefix(v, "UV_") && !strings.HasPrefix(v, "SSL_")
	})
	interpreter := python.With(t, "uv")
	c := newCluster(t, append(variables, "WEIR_PYTHON="+interpreter)...)
	step := func(name, version string) string {
		return fmt.Sprintf("  %s: {operator: command, python: {requirements: [numpy==%s]}, with: {command: [python3, -c, "+
			`"import numpy; assert numpy.__version__ == '%[2]s'"]}}`+"\n", name, version)
	}
	spec := filepath.Join(t.TempDir(), "w.yaml")
	c.mustSucceed(t, writeTestFile(t, spec, workflowHead+"steps:\n"+step("old", "2.3.5")+step("new", "2.4.1")))

	const steps = 10
	perStep := func(program, setting string) time.Duration {
		text := workflowHead + setting + "steps:\n  s0: {operator: command, with: {command: [/bin/true]}}\n"
		for i := range steps {
			text += fmt.Sprintf("  s%d: {operator: command, after: [s%d], with: {command: [%s, -c, pass]}}\n", i+1, i, program)
		}
		writeTestFile(t, spec, text)
		start := time.Now()
		c.mustSucceed(t, spec)
		return time.Since(start) / steps
	}
	without, with := perStep(interpreter, ""), perStep("python3", "python: {requirements: [numpy==2.4.1]}\n")
	t.Logf("a step takes %v in a cached environment, and %v without one; the submission is included", with, without)
}
