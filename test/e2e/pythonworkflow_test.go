package e2e

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// newPythonCluster starts a cluster whose nodes run Python code with the given interpreter.
func newPythonCluster(t *testing.T, python string) *cluster {
	t.Helper()
	c := newCluster(t, "WEIR_PYTHON="+python, "PYTHONDONTWRITEBYTECODE=1")
	c.environment = append(c.environment, "TMPDIR="+t.TempDir()) // Client programs get a separate TMPDIR, because libraries leave files there.
	return c
}

// runPython runs Python in dir as a client of the cluster, and returns its standard output.
func (c *cluster) runPython(t *testing.T, python, dir string, arguments ...string) string {
	t.Helper()
	source := absPath(t, "..", "..", "python")
	programs := filepath.Join(c.directory, "bin") // Users have weir on their PATH.
	if err := os.MkdirAll(programs, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(c.binary, filepath.Join(programs, "weir")); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), python, arguments...)
	// OpenMP threads spin while they wait for each other, which makes small fits many times slower on a busy machine.
	command.Dir, command.Env = dir, append(c.environment, "PYTHONPATH="+source, "PATH="+programs+":"+os.Getenv("PATH"), "OMP_NUM_THREADS=1")
	var stderr strings.Builder
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%.200q: %v\n%s%s", arguments, err, out, &stderr)
	}
	return string(out)
}

//go:embed testdata/programs/flats_cell.py
var flatsCell string

// A Python workflow produces the same model when it is submitted from the CLI, run from a notebook on the cluster or
// locally, or nested in another workflow.
func TestPythonWorkflowIsTheSameEverywhere(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "pandas", "pyarrow", "nbclient", "ipykernel")
	c, dir := newPythonCluster(t, interpreter), t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/flats")); err != nil {
		t.Fatal(err)
	}
	table := "id,rooms,size,price\n"
	for i := range 300 {
		table += fmt.Sprintf("%03d,%d,%g,%d\n", i, i%5+1, float64(i%5*20)+float64(i%7)/3, i%5*30+i%11)
	}
	if err := os.WriteFile(filepath.Join(dir, "flats.csv"), []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}

	digestOf := func(file string) string {
		t.Helper()
		var run struct{ Outputs struct{ Digest string } }
		r := c.weir(t, "submit", filepath.Join(dir, file), "--watch", "-o", "json")
		if err := json.Unmarshal([]byte(r.stdout), &run); err != nil || len(run.Outputs.Digest) != 64 {
			t.Fatalf("%s: %v, %+v", file, err, r)
		}
		return run.Outputs.Digest
	}
	digest := digestOf("flats.py")

	text, err := os.ReadFile(filepath.Join(dir, "flats.py"))
	if err != nil {
		t.Fatal(err)
	}
	got := c.runPython(t, interpreter, dir, "notebook.py", string(text), flatsCell)
	if got != digest+" "+digest+" True\n" {
		t.Errorf("the notebook printed\n%s, want the digest %s twice", got, digest)
	}

	c.runPython(t, interpreter, dir, "-c", "import flats; flats.flats.save()")
	const outer = "apiVersion: weir/v1\nkind: Workflow\nname: outer\nsteps:\n  flats: {operator: ./flats.yaml}\noutputs: {digest: '${steps.flats.digest}'}\n"
	if err := os.WriteFile(filepath.Join(dir, "outer.yaml"), []byte(outer), 0o600); err != nil {
		t.Fatal(err)
	}
	if inner := digestOf("outer.yaml"); inner != digest {
		t.Errorf("digest as a nested workflow = %s, want %s", inner, digest)
	}
}

//go:embed testdata/programs/predict_tips.py
var predictTipsScript string

// A scikit-learn pipeline is served as a model whose inputs are its named columns.
func TestPythonPipelineIsServed(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "sklearn", "skl2onnx", "onnxruntime", "pandas", "pyarrow")
	c := newPythonCluster(t, interpreter)
	example := filepath.Join("..", "..", "examples", "scikit-learn")
	var auc float64
	c.mustSucceed(t, filepath.Join(example, "tips.py"), "-p", "trees=20").step(t, "evaluate").output(t, "auc", &auc)
	if auc < 0.75 {
		t.Errorf("AUC = %v, want at least 0.75", auc)
	}
	got := c.runPython(t, interpreter, example, "-c", predictTipsScript)
	if got != "[1, 0]\n" {
		t.Errorf("predictions for card and cash = %s, want [1, 0]", got)
	}
}
