package rollout

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

func TestSpecifiesCPU(t *testing.T) {
	const spec = `apiVersion: weir/v1
kind: Workflow
name: w
inputs: {data: {type: file}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}}}
  export: {operator: export, with: {model: "${steps.train.model}", name: m}}
  silent: {operator: deploy, with: {model: "${steps.export.model}"}}
  stated: {operator: deploy, with: {model: "${steps.export.model}", name: c}, resources: {cpu: 0.25}}
`
	run := &weirv1.Run{Spec: spec, Inputs: map[string]string{"data": `"a.csv"`}}
	for step, want := range map[string]bool{"silent": false, "stated": true, "gone": true} {
		if got := specifiesCPU(stateview.Deployer{Run: run, Step: step}); got != want {
			t.Errorf("step %s: %v, want %v", step, got, want)
		}
	}
	if !specifiesCPU(stateview.Deployer{Run: &weirv1.Run{Spec: "unreadable"}, Step: "silent"}) {
		t.Error("an unreadable spec must keep its reservation")
	}
}
