package e2e

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// The modules draw a matrix in their constructors. The label is 2a − b, so the right prediction for 1,1 is 1. With another
// matrix, the error is above 2.
func TestPythonTrainedModulesAreVerified(t *testing.T) {
	t.Parallel()
	interpreter, dir := python.With(t, "torch", "numpy"), t.TempDir()
	write := func(name, content string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}
	if err := os.CopyFS(dir, os.DirFS(absPath(t, "testdata", "verified"))); err != nil {
		t.Fatal(err)
	}
	table, draw := "a,b,user,item,y\n", rand.New(rand.NewPCG(1, 2))
	for range 400 {
		a, b := draw.NormFloat64(), draw.NormFloat64()
		table += fmt.Sprintf("%.3f,%.3f,u%d,i%d,%.3f\n", a, b, draw.IntN(10), draw.IntN(30), 2*a-b)
	}
	data, spec := "data="+write("data.csv", table), filepath.Join(dir, "module.yaml")
	c := newPythonCluster(t, interpreter)
	arguments := func(settings []string) []string {
		flags := []string{"-p", data}
		for _, setting := range settings {
			flags = append(flags, "--set", setting)
		}
		return flags
	}
	train := func(spec string, settings ...string) *runRecord {
		t.Helper()
		r := c.mustSucceed(t, spec, arguments(settings)...)
		if shown := c.weir(t, "run", "show").stdout; strings.Contains(shown, "verified") {
			t.Errorf("%v: the model was not verified:\n%s", settings, shown)
		}
		return r
	}
	mustFit := func(spec string, settings ...string) *runRecord {
		t.Helper()
		r, rmse := train(spec, settings...), 0.0
		r.step(t, "evaluate").output(t, "rmse", &rmse)
		if rmse > 0.8 {
			t.Errorf("%v: the evaluation has the error %v", settings, rmse)
		}
		return r
	}
	mustRefuse := func(spec, cause string, settings ...string) {
		t.Helper()
		r := c.weir(t, append([]string{"submit", spec, "--watch"}, arguments(append(settings, "export.name=refused"))...)...)
		if shown := c.weir(t, "run", "show").stdout; r.code == 0 || !strings.Contains(strings.Join(strings.Fields(shown), " "), cause) {
			t.Errorf("%v: want a failure with %q, got\n%s", settings, cause, shown)
		}
		if models := c.weir(t, "model", "ls").stdout; strings.Contains(models, "refused") {
			t.Errorf("%v: the model was registered:\n%s", settings, models)
		}
	}
	class := func(name string) string { return fmt.Sprintf(`train.model={class: "nets:%s"}`, name) }

	mustFit(spec, "export.name=graph")
	mustFit(spec, "export.name=sharded", "train.model_parallel={split: pipeline, shards: 2}")
	validated := mustFit(spec, "export.name=prepared", class("Prepared"), "train.validation=${steps.split.validation}", "train.validate_every=3",
		"train.patience=4")
	var best, last int
	validated.step(t, "train").output(t, "best", &best)
	validated.step(t, "train").output(t, "versions", &last)
	if best == last {
		t.Errorf("the last step, %d, is the best, so the test does not cover an earlier one", last)
	}
	content, err := os.ReadFile(spec)
	if err != nil {
		t.Fatal(err)
	}
	mustFit(write("seeded.yaml", string(content)+"seed: 99\n"), "export.name=warm", class("Prepared"), "train.from=prepared@1", "train.again=true",
		"train.stop_after=1", "train.optimizer.learning_rate=0.0001")
	train(spec, "export.name=unseeded", class("Unseeded"))
	train(spec, "export.name=listed", class("Listed"))
	mustRefuse(spec, "0.matrix, which has other values in each process", class("UnseededPrepared"))
	towers := filepath.Join(dir, "towers.yaml")
	train(towers)
	mustRefuse(towers, "steps, which calls of the module change", `train.model={class: "nets:Towers", arguments: {warms_up: true}}`)

	loads := []string{"load.py"}
	models := [][2]string{{"Fourier", "graph"}, {"Fourier", "sharded"}, {"Prepared", "warm"}, {"Unseeded", "unseeded"}, {"Listed", "listed"}}
	for _, m := range models {
		pulled := filepath.Join(t.TempDir(), "model")
		c.mustPrint(t, "model pull "+m[1]+" "+pulled)
		if files, _ := filepath.Glob(pulled + "*/*records*"); len(files) > 0 {
			t.Errorf("the download has %v", files)
		}
		loads = append(loads, m[0], pulled)
	}
	lines := strings.Split(c.runPython(t, interpreter, dir, loads...), "\n")
	for i, m := range models[:3] {
		c.mustPrint(t, "deploy "+m[1])
		var served float64
		printed := c.weir(t, "predict", m[1], "1,1").stdout
		if _, err := fmt.Sscanf(strings.Join(strings.Fields(printed), " "), "PREDICTION %g", &served); err != nil || math.Abs(served-1) > 0.6 {
			t.Errorf("%s predicts %q", m[1], printed)
		}
		if loaded, err := strconv.ParseFloat(lines[i], 64); err != nil || math.Abs(loaded-served) > 1e-4 {
			t.Errorf("%s predicts %v, but weir.load prints %q", m[1], served, lines[i])
		}
	}
	if !strings.Contains(lines[3], "0.matrix is not in state_dict") {
		t.Errorf("weir.load gives no warning: %s", lines[3])
	}
	if !strings.Contains(lines[4], "shifts is not in state_dict") || !strings.Contains(lines[4], "PYTHONHASHSEED=0") {
		t.Errorf("weir.load lacks a warning: %s", lines[4])
	}

	// A model that was right at its export is verified again whenever it is loaded.
	train(spec, fmt.Sprintf(`train.model={class: "nets:ReadsFile", arguments: {path: %q}}`, write("scale", "1")))
	write("scale", "2")
	c.mustPrint(t, "deploy module", "verification: nets:ReadsFile does not compute what was trained")
	c.mustPrint(t, "submit --watch -p "+data+" "+write("predict.yaml", `{apiVersion: weir/v1, kind: Workflow, name: score, inputs: {data: {type: file}},
  steps: {predict: {operator: predict, with: {model: module@1, data: "${inputs.data}"}}}}`), "verification: nets:ReadsFile")
}
