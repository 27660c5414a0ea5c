package workflow

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/allocs"
	"github.com/weir-ml/weir/internal/test/edit"
)

// FuzzOutputs passes an arbitrary output of a command to settings and conditions. The run must continue, or fail and
// name the step. Every coordinator evaluates this while applying the log, so a panic would crash all of them, again
// after every restart.
func FuzzOutputs(f *testing.F) {
	const spec = `
apiVersion: weir/v1
kind: Workflow
name: x
inputs: {least: {type: number, default: 0.95}, table: {type: file, default: a.csv}}
steps:
  make: {operator: command, with: {command: [make]}}
  test: {operator: command, when: steps.make.value >= inputs.least and steps.make.value != "a", with: {command: "${steps.make.value}"}}
  halves: {operator: split, with: {data: "${inputs.table}", label: a}}
  use: {operator: OPERATOR, with: {SETTINGS}}
`
	settings := []string{
		`label: "${steps.make.value}"`,
		`label: a, categories: "${steps.make.value}"`,
		`optimizer: "${steps.make.value}"`,
		`optimizer: {name: sgd, rate: "${steps.make.value}"}`,
		`optimizer: {name: sgd, rate: 1}, model: "${steps.make.value}"`,
		`optimizer: {name: sgd, rate: 1}, model: {layers: "${steps.make.value}"}`,
		`optimizer: {name: sgd, rate: 1}, table: "${steps.make.value}"`,
		`optimizer: {name: sgd, rate: 1}, mode: "${steps.make.value}"`,
		`optimizer: {name: sgd, rate: 1}, model_parallel: {split: "${steps.make.value}", shards: 2}`,
	}
	for i := range settings {
		for _, value := range []string{`null`, `0.97`, `"a"`, `["a", "b*c"]`, `{"name": "adam", "rate": 1e-3, "schedule": {}}`, `[{"type": "dense", "units": 1e9}]`, `1e999`} {
			f.Add(uint8(i), value)
		}
	}
	f.Fuzz(func(t *testing.T, setting uint8, value string) {
		op, text := "train", `data: "${steps.halves.train}", `+settings[int(setting)%len(settings)]
		if strings.Contains(text, "label") {
			op, text = "split", edit.First(text, "steps.halves.train", "inputs.table")
		}
		w, err := Compile("spec.yaml", strings.NewReplacer("OPERATOR", op, "SETTINGS", text).Replace(spec), Options{})
		if err != nil {
			t.Fatal(err)
		}
		run := &weirv1.Run{State: weirv1.RunState_RUN_STATE_PENDING, Steps: w.Steps(), Inputs: w.Values()}
		Proceed(run, epoch)
		if err := SucceedStep(run, "halves", map[string]string{"train": `{}`}, epoch); err != nil {
			t.Fatal(err)
		}
		allocs.Limit(t, len(value), 500, func() {
			if err := SucceedStep(run, "make", map[string]string{"value": value}, epoch); err != nil {
				t.Fatal(err)
			}
		})
		if run.State == weirv1.RunState_RUN_STATE_FAILED && (run.Failure.GetStep() == "" || run.Failure.GetMessage() == "") {
			t.Errorf("failed without a reason: %v", run.Failure)
		}
	})
}
