package e2e

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func TestImageIsRefusedWithoutKubernetes(t *testing.T) {
	t.Parallel()
	spec := writeTestFile(t, filepath.Join(t.TempDir(), "w.yaml"), workflowHead+"steps: {a: {operator: command, image: torch, with: {command: [ls]}}}\n")
	if r := pooledCluster(t).weir(t, "submit", spec); r.code == 0 || !strings.Contains(r.stderr, "step a: 'image' needs a Kubernetes engine") {
		t.Errorf("got %+v", r)
	}
}

func TestPythonStepLogsOnlyToItsOwnRun(t *testing.T) {
	t.Parallel()
	interpreter, c, dir := python.With(t, "mlflow"), pooledCluster(t), t.TempDir()
	other := c.mustSucceed(t, writeTestFile(t, filepath.Join(dir, "other.yaml"), workflowHead+
		`steps: {a: {operator: command, with: {command: [sh, -c, 'test -z "$MLFLOW_TRACKING_URI$MLFLOW_TRACKING_TOKEN"']}}}`))
	id := strings.TrimSpace(c.weir(t, "api", fmt.Sprint("/runs/", other.Number)).stdout)
	id = strings.Split(id[strings.Index(id, `"id"`):], `"`)[3]
	addresses, userToken := c.credentials(t)
	model := c.runPython(t, interpreter, dir, "-c", `import requests, sys
response = requests.post(sys.argv[1], json={}, headers={"Authorization": "Bearer " + sys.argv[2]})
print(response.json()["model"]["info"]["model_id"], end="")`, "http://"+addresses[0]+"/api/2.0/mlflow/logged-models", userToken)
	tokenFile := filepath.Join(dir, "token")
	own := c.mustSucceed(t, writeTestFile(t, filepath.Join(dir, "own.yaml"), workflowHead+fmt.Sprintf(`steps:
  a:
    operator: command
    resources: {memory: 1GiB}
    with:
      command: [%q, %q, %q, %q, %q]
      environment: {MLFLOW_DISABLE_TELEMETRY: "true", MLFLOW_HTTP_REQUEST_MAX_RETRIES: 1, GIT_PYTHON_REFRESH: quiet}
      mlflow: true
`, interpreter, absPath(t, "testdata", "mlflow", "ownrun.py"), id, tokenFile, model)))
	c.mustPrint(t, fmt.Sprint("run show ", own.Number), "score", "note.txt", `"depth" has several values`)
	token, err := os.ReadFile(tokenFile)
	if log := c.weir(t, "run", "logs", fmt.Sprint(own.Number)).stdout; err != nil || !strings.Contains(log, "the token is") || strings.Contains(log, string(token)) {
		t.Errorf("the log must mask the token: %v\n%s", err, log)
	}
	if r := run(t, c.binary, append(slices.Clone(c.environment), "WEIR_TOKEN="+string(token)), "run", "ls"); !strings.Contains(r.stderr, "not valid") {
		t.Errorf("the token must expire with its command: %+v", r)
	}
}

//go:embed testdata/programs/variables_module.py
var variablesModule string

// Python reads PYTHONWARNINGS at startup, so a forked program would miss it.
func TestPythonModuleReceivesEnvironment(t *testing.T) {
	t.Parallel()
	c, dir := newCluster(t, "WEIR_PYTHON="+python.With(t, "torch")), t.TempDir()
	writeTestFile(t, filepath.Join(dir, "data.csv"), "x,y\n"+strings.Repeat("1,a\n2,b\n", 20))
	writeTestFile(t, filepath.Join(dir, "net.py"), variablesModule)
	c.mustSucceed(t, writeTestFile(t, filepath.Join(dir, "w.yaml"), workflowHead+`inputs: {data: {type: file, default: data.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: "y"}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: {class: "net:Net"}
      environment: {DEPTH: 7, PYTHONWARNINGS: "ignore:marker"}
      optimizer: {name: sgd, learning_rate: 0.01}
      replicas: 1
      batch: 4
      servers: 1
`))
	if r := c.weir(t, "run", "debug", "1", "train", "--", "sh", "-c", "ls net.py && echo $DEPTH"); r.stdout != "net.py\n7\n" {
		t.Errorf("a debug shell must have the model's code and variables: %+v", r)
	}
}

func TestPythonDebugActivatesTheEnvironment(t *testing.T) {
	t.Parallel()
	c, wheels := newWheelCluster(t, python.With(t, "uv"))
	python.Wheel(t, wheels, "tool", "1.0")
	c.mustSucceed(t, writeTestFile(t, filepath.Join(t.TempDir(), "w.yaml"), workflowHead+
		`steps: {a: {operator: command, python: {requirements: [tool]}, with: {command: [python3, -c, "import tool, weir; print(tool.VERSION)"]}}}`))
	python.Wheel(t, wheels, "tool", "2.0")
	if r := c.weir(t, "run", "debug", "1", "a", "--", "sh", "-c", "run-step && python -c 'import tool; print(tool.VERSION)'"); r.stdout != "1.0\n1.0\n" {
		t.Errorf("got %+v, want the locked version twice", r)
	}
}
