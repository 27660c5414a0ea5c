package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// flatsProgram trains on a table without a workflow file. Its error messages must refer to the arguments of the Python
// calls.
const flatsProgram = `
import sys, weir

with open("flats.csv", "w") as table:
    print("rooms,area,price", file=table)
    for i in range(400):
        print(f"{i % 5 + 1},{i % 37 + 20},{(i % 5 + 1) * 20 + (i % 37) * 3}", file=table)

run = weir.train("flats.csv", label="price", epochs=20, batch=16, name="flats").wait(quiet=True)
print(sorted(name for name in run if name.startswith("evaluate.r")), run.get("deploy.name"))
print(weir.deploy(run, "rent"), len(weir.predict("rent", {"rooms": [2, 3], "area": [40, 50]})["prediction"]))
print(weir.push(sys.argv[1], "linear"), weir.models("linear")[0]["version"])
print(weir.init("first", "flats.csv", label="price", settings={"train.epochs": 3}).read_text().count("epochs: 3\n"))

for wrong in [
    lambda: weir.submit(["flats.csv"]),
    lambda: weir.train("flat.csv"),
    lambda: weir.train("flats.csv", lable="price"),
    lambda: weir.train("flats.csv", label="prize"),
    lambda: weir.submit("first/workflow.yaml", settings={"epochs": 3}),
    lambda: weir.submit("first/workflow.yaml", settings={"train.epoch": 3}),
    lambda: weir.deploy("nothing"),
]:
    try:
        wrong()
    except Exception as error:
        print(type(error).__name__, str(error).splitlines()[0])
`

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
