package e2e

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// Random sequences of client calls have the same results on a cluster and on MLflow's own SQL store.
func TestPythonMLflowAgreesWithItsSQLStore(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "mlflow", "sqlalchemy", "alembic")
	const sequences = "10"
	t.Log(runMLflowClient(t, pooledCluster(t), interpreter, "differential.py", "0", sequences, "400"))
}

// A sweep and 'weir run compare' agree on the best run, and the flags that the comparison suggests rank the runs.
func TestCompareAgreesWithSweep(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	sweep := func(best string) string {
		spec := t.TempDir() + "/sweep.yaml"
		text := `apiVersion: weir/v1
kind: Workflow
name: compared-sweep
steps:
  trial:
    each: {size: [1, 3, 2]}
    ` + best + `
    steps:
      fit:
        operator: command
        with:
          command: [sh, -c, 'echo "{\"sharpness\": $0}" > $WEIR_OUTPUTS', "${each.size}"]
`
		if err := os.WriteFile(spec, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return strconv.FormatUint(c.mustSucceed(t, spec).Number, 10)
	}
	compare := func(want string, arguments ...string) string {
		r := c.weir(t, append([]string{"run", "compare"}, arguments...)...)
		if r.code != 0 || !strings.Contains(r.stdout, want) {
			t.Fatalf("weir run compare %q: exit code %d\n%s%s\nwant %q", arguments, r.code, r.stdout, r.stderr, want)
		}
		return r.stdout
	}
	compare("is the best of 3: sharpness 1.", sweep("best: lowest fit.sharpness"))

	run := sweep("")
	advice := regexp.MustCompile(`--best \w+`).FindAllString(compare("The runs are not ranked", run), -1)
	if len(advice) != 2 {
		t.Fatalf("suggested flags: %q", advice)
	}
	compare("is the best of 3: sharpness 3.", append(strings.Fields(advice[0]), run)...)
	compare("is the best of 3: sharpness 1.", append(strings.Fields(advice[1]), run)...)

	// The last step has outputs but no curves. The console shows this message under Metrics.
	child := strings.Fields(c.weir(t, "run", "ls", "--of", run, "params.size = 3", "-o", "name").stdout)
	if len(child) != 1 {
		t.Fatalf("runs of size 3: %q", child)
	}
	if r := c.weir(t, "api", "/curves?step=fit&runs="+child[0]); !strings.Contains(r.stdout, "has no metric curves; its outputs are sharpness 3") {
		t.Errorf("curves of a step that logged none: %s%s", r.stdout, r.stderr)
	}
}
