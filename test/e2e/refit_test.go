package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The orders grow only within the last fifth of the history, which neither the model comparison nor the evaluated model
// sees. Without those records, the error on the following days is over five times the noise.
func TestGeneratedWorkflowDeploysModelOfLatestRecords(t *testing.T) {
	t.Parallel()
	const days, later, noise = 1500, 30, 20.0
	r, directory := rand.New(rand.NewPCG(1, 1)), t.TempDir()
	var lines []string
	var orders []float64
	for n := range days + later {
		day := time.Date(2021, 1, 1+n, 0, 0, 0, 0, time.UTC)
		value := math.Round(500 + 0.5*float64(max(0, n-1220)) + noise*r.NormFloat64())
		if day.Weekday() == time.Sunday {
			value -= 400
		}
		lines, orders = append(lines, fmt.Sprintf("%s,%g", day.Format(time.DateOnly), value)), append(orders, value)
	}
	write := func(name string, lines []string) string {
		path := filepath.Join(directory, name)
		if err := os.WriteFile(path, []byte("date,orders\n"+strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	c, workflow := pooledCluster(t), filepath.Join(directory, "late-trend")
	if r := c.weir(t, "init", workflow, "--data", write("history.csv", lines[:days]), "--label", "orders"); r.code != 0 {
		t.Fatalf("weir init: %s%s", r.stdout, r.stderr)
	}
	var evaluated string
	c.mustSucceed(t, filepath.Join(workflow, "workflow.yaml")).step(t, "train").output(t, "digest", &evaluated)
	defer c.weir(t, "deployment", "rm", "late-trend")

	var response struct{ Predictions []float64 }
	output := c.weir(t, "predict", "late-trend", "--file", write("later.csv", lines[days:]), "-o", "json")
	if err := json.Unmarshal([]byte(output.stdout), &response); err != nil || len(response.Predictions) != later {
		t.Fatalf("weir predict: %v\n%s%s", err, output.stdout, output.stderr)
	}
	squares := 0.0
	for i, prediction := range response.Predictions {
		squares += (prediction - orders[days+i]) * (prediction - orders[days+i])
	}
	if rmse := math.Sqrt(squares / later); rmse > 2*noise {
		t.Errorf("the deployed model has an RMSE of %.1f on the following days", rmse)
	}
	c.mustPrint(t, "model show late-trend", "records of model "+evaluated[:12])
	if report := c.weir(t, "model", "report", "late-trend"); report.code != 0 || !strings.Contains(report.stderr, evaluated[:12]) {
		t.Errorf("the report does not name the evaluated model: %s", report.stderr)
	}
}

// The test enters only commands that Weir has printed. A model that trains on the poisoned record reports a spike.
func TestPrintedCommandsKeepAPoisonedRecordOutOfTheDeployedModel(t *testing.T) {
	t.Parallel()
	r, directory := rand.New(rand.NewPCG(1, 1)), t.TempDir()
	table := "a,b,y\n"
	for i := range 1200 {
		a, b := r.NormFloat64(), r.NormFloat64()
		y := 2*a - b + r.NormFloat64()/10
		if i == 300 {
			y = 1e6
		}
		table += fmt.Sprintf("%.3f,%.3f,%.3f\n", a, b, y)
	}
	data, workflow := filepath.Join(directory, "line.csv"), filepath.Join(directory, "poisoned")
	if err := os.WriteFile(data, []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	c := pooledCluster(t)
	defer c.weir(t, "deployment", "rm", "poisoned")
	var printed string
	enter := func(arguments ...string) {
		result := c.weir(t, arguments...)
		printed = result.stdout + result.stderr
		if result.code != 0 {
			t.Fatalf("weir %v: %s", arguments, printed)
		}
	}
	follow := func(pattern string, flags ...string) {
		command := strings.Fields(regexp.MustCompile(pattern).FindString(printed))
		if len(command) == 0 {
			t.Fatalf("no command like %q in:\n%s", pattern, printed)
		}
		enter(append(command[1:], flags...)...)
	}
	enter("init", workflow, "--data", data, "--label", "y", "--model", "network")
	enter("submit", filepath.Join(workflow, "workflow.yaml"), "--watch")
	follow(`weir run records \d+( --step \w+)? --at \d+`)
	follow(`weir run fork \d+ .*--skip-records [\d,]+`, "--watch")
	if strings.Contains(printed, "spike") {
		t.Errorf("the fork or its refit has trained on the record:\n%s", printed)
	}
	follow(`weir submit --from-run \d+`, "--watch")

	var response struct{ Predictions []float64 }
	output := c.weir(t, "predict", "poisoned", "1,1", "-o", "json")
	if err := json.Unmarshal([]byte(output.stdout), &response); err != nil || math.Abs(response.Predictions[0]-1) > 0.1 {
		t.Errorf("want a prediction near 1, got %s%s (%v)", output.stdout, output.stderr, err)
	}
}
