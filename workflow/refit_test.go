package workflow_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/workflow"
)

const refitSpec = `
apiVersion: weir/v1
kind: Workflow
name: refit
inputs:
  data: {type: file, default: /data.csv}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, validation: 0.1}}
  train:
    operator: train
    resources: {memory: 1GiB}
    with: {data: "${steps.split.train}", validation: "${steps.split.validation}", patience: 2, optimizer: {name: adam, learning_rate: 0.1}}
  refit: {operator: train, with: {refit: "${steps.train.model}", data: "${steps.split.all}"}}
`

func TestRefitFollowsOverridesOfItsOriginal(t *testing.T) {
	text, _, err := workflow.WriteSettings(refitSpec, map[string]string{"train.epochs": "7"})
	if err != nil {
		t.Fatal(err)
	}
	w, err := workflow.Compile("refit.yaml", text, workflow.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var configs [3]map[string]any
	for i, step := range w.Steps() {
		if err := json.Unmarshal([]byte(step.Config), &configs[i]); err != nil || workflow.IsRefit(step) != (i == 2) {
			t.Fatalf("step %s: %s, %v", step.Name, step.Config, err)
		}
	}
	split, want, got := configs[0], configs[1], configs[2]
	delete(want, "validation")
	delete(want, "patience")
	want["data"], want["refit"] = "${steps.split.all}", "${steps.train.model}"
	if !reflect.DeepEqual(got, want) || got["epochs"] != 7.0 || split["all"] != true || w.Steps()[2].Groups[0].Resources.MemoryBytes != 1<<30 {
		t.Errorf("got %v after the split %v, want %v", got, split, want)
	}
}

func TestRefitMistakes(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{`data: "${steps.split.all}"`, `data: "${steps.split.all}", epochs: 3`, "set 'epochs' in step train instead"},
		{`data: "${steps.split.all}"`, `data: "${steps.split.all}", fork: {scored: [3]}`, "its own fork can only skip"},
		{`, data: "${steps.split.all}"`, ``, "'refit' requires 'data'"},
		{`refit: "${steps.train.model}"`, `refit: clicks@latest`, "must be the model of a train step"},
		{`refit: "${steps.train.model}"`, `refit: "${steps.refit.model}"`, "must be the model of a train step"},
		{`validation: 0.1`, `validation: 0.1, all: false`, "a step uses that output"},
		{`validation: 0.1`, `follow: true`, "a stream has no output 'all'"},
	} {
		_, err := workflow.Compile("refit.yaml", edit.First(refitSpec, c.old, c.new), workflow.Options{})
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "optimizer\"") {
			t.Errorf("%s: %v", c.new, err)
		}
	}
}

// Workers of edition 5 cannot renumber skipped records, and its compiler gave a refit the numbers of the other step.
func TestRefitWithSkipsNeedsItsOriginal(t *testing.T) {
	_, err := workflow.DecodeTrain(`{"data": {"records": 10}, "refit": {}, "fork": {"skip_records": [{"record": 7}]}}`)
	if err == nil || !strings.Contains(err.Error(), "would leave out the wrong ones") {
		t.Errorf("the settings that edition 5 compiled: got %v", err)
	}
}
