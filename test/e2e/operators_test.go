package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// clusterFor starts a cluster whose nodes run functions in a Python of the test's choice.
func clusterFor(t *testing.T, python string) *cluster {
	t.Helper()
	c := newCluster(t, "WEIR_PYTHON="+python, "PYTHONDONTWRITEBYTECODE=1")
	c.environment = append(c.environment, "TMPDIR="+t.TempDir()) // of programs beside it: libraries leave files there
	return c
}

// interpret runs Python beside a cluster, in a folder, and returns what it prints.
func (c *cluster) interpret(t *testing.T, python, folder string, arguments ...string) string {
	t.Helper()
	source := absPath(t, "..", "..", "python")
	programs := filepath.Join(c.directory, "bin") // as people have weir on their PATH
	if err := os.MkdirAll(programs, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(c.binary, filepath.Join(programs, "weir")); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), python, arguments...)
	command.Dir, command.Env = folder, append(c.environment, "PYTHONPATH="+source, "PATH="+programs+":"+os.Getenv("PATH"))
	var told strings.Builder
	command.Stderr = &told
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%.200q: %v\n%s%s", arguments, err, out, &told)
	}
	return string(out)
}

// One file gives one model: submitted, run in a notebook, on the cluster and in its own process, and as a step of another workflow.
func TestPythonWorkflowIsTheSameEverywhere(t *testing.T) {
	interpreter := python.With(t, "pandas", "pyarrow", "nbclient", "ipykernel")
	c, folder := clusterFor(t, interpreter), t.TempDir()
	if err := os.CopyFS(folder, os.DirFS("testdata/flats")); err != nil {
		t.Fatal(err)
	}
	table := "id,rooms,size,price\n"
	for i := range 300 {
		table += fmt.Sprintf("%03d,%d,%g,%d\n", i, i%5+1, float64(i%5*20)+float64(i%7)/3, i%5*30+i%11)
	}
	if err := os.WriteFile(filepath.Join(folder, "flats.csv"), []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}

	digestOf := func(file string) string {
		t.Helper()
		var run struct{ Outputs struct{ Digest string } }
		r := c.weir(t, "submit", filepath.Join(folder, file), "--watch", "-o", "json")
		if err := json.Unmarshal([]byte(r.stdout), &run); err != nil || len(run.Outputs.Digest) != 64 {
			t.Fatalf("%s: %v, %+v", file, err, r)
		}
		return run.Outputs.Digest
	}
	digest := digestOf("flats.py")

	text, err := os.ReadFile(filepath.Join(folder, "flats.py"))
	if err != nil {
		t.Fatal(err)
	}
	got := c.interpret(t, interpreter, folder, "notebook.py", string(text), `
import pandas
frame = pandas.read_csv("flats.csv")
submitted, here = flats.submit(frame).wait(quiet=True), flats.run(frame)
print(submitted["digest"], here["digest"], submitted["mean"] == here["mean"] == describe(clean(frame, 10))["mean"])`)
	if got != digest+" "+digest+" True\n" {
		t.Errorf("the notebook has\n%s, and the file %s", got, digest)
	}

	c.interpret(t, interpreter, folder, "-c", "import flats; flats.flats.save()")
	const outer = "apiVersion: weir/v1\nkind: Workflow\nname: outer\nsteps:\n  flats: {operator: ./flats.yaml}\noutputs: {digest: '${steps.flats.digest}'}\n"
	if err := os.WriteFile(filepath.Join(folder, "outer.yaml"), []byte(outer), 0o600); err != nil {
		t.Fatal(err)
	}
	if inner := digestOf("outer.yaml"); inner != digest {
		t.Errorf("as a step it makes %s, and by itself %s", inner, digest)
	}
}

// A pipeline of scikit-learn becomes a model that answers by the names of its columns.
func TestPythonPipelineIsServed(t *testing.T) {
	interpreter := python.With(t, "sklearn", "skl2onnx", "onnxruntime", "pandas", "pyarrow")
	c := clusterFor(t, interpreter)
	example := filepath.Join("..", "..", "examples", "scikit-learn")
	var auc float64
	c.succeed(t, filepath.Join(example, "tips.py"), "-p", "trees=20").step(t, "score").output(t, "auc", &auc)
	if auc < 0.75 {
		t.Errorf("the AUC is %v", auc)
	}
	got := c.interpret(t, interpreter, example, "-c", `
import weir
answer = weir.predict("tips", [{"distance": 3.2, "price": 12.5, "hour": 14, "payment": payment, "borough": "Harbour"} for payment in ("card", "cash")])
print(answer["label"])`)
	if got != "[1, 0]\n" {
		t.Errorf("card and cash give %s", got)
	}
}
