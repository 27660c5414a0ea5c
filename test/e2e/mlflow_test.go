package e2e

import (
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// logWithMLflow lets an unmodified client log to a cluster.
func logWithMLflow(t *testing.T, c *cluster, interpreter, program string) {
	t.Helper()
	if out := runMLflowClient(t, c, interpreter, program); !strings.Contains(out, "\nlogged\n") {
		t.Fatal(out)
	}
}

// runMLflowClient runs a program with MLflow's variables set to the cluster, and returns its output.
func runMLflowClient(t *testing.T, c *cluster, interpreter, program string, arguments ...string) string {
	t.Helper()
	var members struct{ Coordinators []struct{ Address string } }
	if err := json.Unmarshal([]byte(c.weir(t, "api", "/cluster").stdout), &members); err != nil || len(members.Coordinators) == 0 {
		t.Fatalf("%v, %v", members, err)
	}
	command := exec.CommandContext(t.Context(), interpreter, append([]string{"testdata/mlflow/" + program}, arguments...)...)
	command.Env = append(
		slices.Clone(c.environment), "TMPDIR="+t.TempDir(), "MLFLOW_TRACKING_URI=http://"+members.Coordinators[len(members.Coordinators)-1].Address,
		"MLFLOW_TRACKING_TOKEN="+strings.TrimSpace(c.weir(t, "api", "--token").stdout), "MLFLOW_HTTP_REQUEST_MAX_RETRIES=2", "OMP_NUM_THREADS=1",
		"MLFLOW_DISABLE_TELEMETRY=true", "DO_NOT_TRACK=true", "GIT_PYTHON_REFRESH=quiet",
	)
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

// A client logs a run, its files and a model; commands find all of it, and the model answers.
func TestPythonLogsWithMLflow(t *testing.T) {
	interpreter := python.With(t, "mlflow", "onnx")
	c := pooledCluster(t)
	logWithMLflow(t, c, interpreter, "log.py")
	for _, asked := range []struct {
		arguments []string
		want      string
	}{
		{[]string{"run", "ls", "workflow = 'fraud' and params.depth = 5 and metrics.auc > 0.7"}, "fraud / first"},
		{[]string{"model", "ls"}, "champion"},
		{[]string{"deploy", "sum@champion"}, "sum is serving version 1"},
		{[]string{"predict", "sum", "3,4"}, "[43]"},
		{[]string{"deployment", "rm", "sum"}, ""},
	} {
		if r := c.weir(t, asked.arguments...); r.code != 0 || !strings.Contains(r.stdout, asked.want) {
			t.Errorf("weir %s: exit code %d\n%s%s\nwant %q", strings.Join(asked.arguments, " "), r.code, r.stdout, r.stderr, asked.want)
		}
	}
}

// TestPythonMLflowWhole belongs to the long suites, and has a cluster of its own, since it counts what is there.
func TestPythonMLflowWhole(t *testing.T) {
	onlyInSoak(t)
	interpreter := python.With(t, "mlflow", "sklearn", "matplotlib", "pandas", "skops")
	c := newCluster(t)
	logWithMLflow(t, c, interpreter, "all.py")
}
