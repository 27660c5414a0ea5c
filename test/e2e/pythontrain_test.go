package e2e

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// flatsProgram trains on a table without a workflow file. Its error messages must refer to the arguments of the Python
// calls.
//
//go:embed testdata/programs/train_flats.py
var flatsProgram string

const flatsOutput = `['evaluate.r2', 'evaluate.records', 'evaluate.report', 'evaluate.rmse'] None
rent 2
linear@1 1
1
TypeError workflow: expected a @weir.workflow function, a path or YAML text, got list
FileNotFoundError flat.csv: no such file (did you mean flats.csv?)
TypeError unknown argument 'lable' (did you mean 'label'?)
Invalid flats.csv: label column "prize" not found (available: rooms, area, price)
ValueError setting 'epochs': missing step name; use the form 'train.epochs'
Invalid workflow.yaml:28:7: unknown field "epoch" (did you mean "epochs"?)
Invalid model: there is no model "nothing"
`

func TestTrainOnTableFromPython(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("SKIPPED: python3 is not installed")
	}
	c := pooledCluster(t)
	root := absPath(t, "..", "..")
	program := exec.CommandContext(t.Context(), python, "-W", "ignore", "-c", flatsProgram, filepath.Join(root, "model", "onnx", "testdata", "scikit-linear.onnx"))
	program.Dir, program.Stderr = t.TempDir(), os.Stderr
	program.Env = append(c.environment, "PYTHONPATH="+filepath.Join(root, "python"), "PYTHONDONTWRITEBYTECODE=1")
	out, err := program.Output()
	got, want := strings.Split(string(out), "\n"), strings.Split(flatsOutput, "\n")
	for i, line := range want {
		if i >= len(got) || !strings.HasPrefix(got[i], line) {
			t.Fatalf("%v: no %q in\n%s", err, line, out)
		}
	}
}

// The default address of a client may belong to another service, so the records must not go there.
func TestPredictFromPythonWithoutDeployments(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("SKIPPED: python3 is not installed")
	}
	// Without the class Client, a regression cannot send a request.
	const program = "import weir.cluster\nweir.cluster.Client = None\nweir.predict('flats', {'rooms': 2})"
	environment := append(newCluster(t).environment, "PYTHONPATH="+absPath(t, "..", "..", "python"), "PYTHONDONTWRITEBYTECODE=1")
	if r := run(t, python, environment, "-c", program); !strings.Contains(r.stderr, "NotFound: deployment flats: not found") {
		t.Errorf("exit code %d\n%s", r.code, r.stderr)
	}
}
