package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

const reportingSweep = workflowHead + `steps:
  trial:
    each: [3, 2]
    best: lowest %s
    operator: command
    with:
      code: none
      command:
      - sh
      - -c
      - |
        echo '{"step": 2, "val/loss": 9, "both": 1, "ruined": NaN}
        {"step": 2, "val/loss": ${each}}
        {"step": 1, "val/loss": 0}' > $WEIR_METRICS; echo '{"both": 5}' > $WEIR_OUTPUTS
  after:
    when: steps.trial.best["val/loss"] == 2 and steps.trial.best.both == 5
    operator: command
    cache: true
    with: {code: none, command: [sh, -c, 'echo {\"accuracy\": 0.${steps.trial.best.val/loss}5} > $WEIR_METRICS']}
`

func TestReportedMetricsCountLikeOutputs(t *testing.T) {
	t.Parallel()
	c, spec := newCluster(t), filepath.Join(t.TempDir(), "sweep.yaml")
	c.mustExit(t, true, "submit --watch "+writeTestFile(t, spec, fmt.Sprintf(reportingSweep, "val/loss")))
	c.mustExit(t, true, "run compare 1", "val/loss")
	c.mustExit(t, true, "submit --watch "+spec, "cached from run 1")
	c.mustExit(t, true, "submit --watch --from-run 1")
	if found := c.outputOrFail(t, "run", "ls", "metrics.accuracy = 0.25", "-o", "name"); len(strings.Fields(found)) != 3 {
		t.Errorf("the filter found the runs %q, want all three", found)
	}
	writeTestFile(t, spec, fmt.Sprintf(reportingSweep, "val_loss"))
	c.mustExit(t, false, "submit --watch "+spec, `no output or metric "val_loss"; cancel the run, and use one of: both, ruined, val/loss`)
}

// submitLogging runs a script of testdata/saved with MLflow through a kill, and returns what --watch has printed.
func (c *cluster) submitLogging(t *testing.T, name string, arguments ...string) string {
	t.Helper()
	flags := fmt.Sprintf(`--reproducible --watch --fault %s/command/0@17 --set %[1]s.mlflow=true --set %[1]s.retries=0 --set %[1]s.restarts=1 `+
		`--set %[1]s.environment={"WEIR_CHECKPOINT_EVERY":"10","MLFLOW_DISABLE_TELEMETRY":"true"} -- %s`, name, strings.Join(arguments, " "))
	return c.outputOrFail(t, append([]string{"submit", absPath(t, "testdata", "saved", name+".py")}, strings.Fields(flags)...)...)
}

func TestPythonLoopReachesFiltersAndRegistry(t *testing.T) {
	t.Parallel()
	c := newCluster(t, hubEnvironment(t, python.With(t, "torch", "mlflow", "tensorboard", "safetensors"))...)
	if printed := c.submitLogging(t, "loop"); !regexp.MustCompile(`step \d+/30  ETA \S+  \S+ (steps/s|s/step)`).MatchString(printed) {
		t.Errorf("no progress in\n%s", printed)
	}
	const filter = "metrics.`loop.Loss/val` = 0.25 and metrics.loop.countdown = 1 and metrics.loop.late = 7 and metrics.rounds = 2"
	if found := c.outputOrFail(t, "run", "ls", filter, "-o", "name"); strings.TrimSpace(found) != "1" {
		t.Errorf("the filter found %q\n%s", found, c.outputOrFail(t, "run", "show"))
	}
	c.mustExit(t, false, "model push larger --run 1 loop.files/last.pt", "loop.files/last.pt is a pickle", "--class")
	c.mustExit(t, false, "model push larger --run 1 loop.files/../last.pt", "escapes")
	c.mustExit(t, true, `model push larger --run 1 loop.files/last.pt --class net:Net --arguments {"hidden":4} --columns a,b --classes first,second`)
	c.mustExit(t, true, "model ls -o json", `"step": "loop"`)
	c.mustExit(t, true, "predict larger@1 0,3", "second")
}

func TestPythonFrameworksLogAfterTraining(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	c := newCluster(t, hubEnvironment(t, python.With(t, "transformers", "lightning", "mlflow", "tensorboard"))...)
	for _, framework := range []string{"trainer", "lightning"} {
		if printed := c.submitLogging(t, "frameworks", framework); !strings.Contains(printed, "verified for steps 11 to 17") {
			t.Errorf("%s:\n%s", framework, printed)
		}
		curves := c.outputOrFail(t, "run", "metrics", "--step", "frameworks", "-o", "json")
		if !strings.Contains(curves, "test_loss") || strings.Contains(curves, "train/loss") || strings.Contains(curves, "hp_metric") {
			t.Errorf("%s: want the test's metrics, and no copies from TensorBoard:\n%s", framework, curves)
		}
	}
}

func TestPythonTrainerSweepServesItsBestTrial(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "transformers", "accelerate", "fastapi", "uvicorn")
	c, example := newCluster(t, hubEnvironment(t, interpreter)...), absPath(t, "..", "..", "examples", "trainer-sweep")
	c.mustSucceed(t, filepath.Join(example, "trainer-sweep.yaml"))
	c.mustExit(t, true, "predict tickets invoice", "billing")
	ids := writeTestFile(t, filepath.Join(t.TempDir(), "ids.csv"), "text,label\nthe lamp stopped working,2\nthe invoice for the lamp is wrong,0\n")
	for _, table := range []string{filepath.Join(example, "test.csv"), ids} {
		c.mustExit(t, true, "model evaluate tickets --data "+table)
	}
	c.mustExit(t, true, "run show", "evaluate.accuracy 1 ")

	pulled := filepath.Join(t.TempDir(), "model")
	c.mustExit(t, true, "model pull tickets "+pulled)
	c.mustExit(t, true, "deploy tickets --replicas 2")
	url := regexp.MustCompile(`http://\S+/predict`).FindString(c.outputOrFail(t, "deployment", "show", "tickets"))
	t.Log(c.runPython(t, interpreter, pulled, absPath(t, "testdata", "saved", "throughput.py"), pulled, url))
}
