package workflow

import "testing"

// A deployment reserves no CPU unless the spec requests it. All other steps get the default resources.
func TestDefaultResources(t *testing.T) {
	const spec = `apiVersion: weir/v1
kind: Workflow
name: w
inputs: {data: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}}}
  export: {operator: export, with: {model: "${steps.train.model}", name: m}}
  silent: {operator: deploy, with: {model: "${steps.export.model}"}}
  memory: {operator: deploy, with: {model: "${steps.export.model}", name: b}, resources: {memory: 1GiB}}
  stated: {operator: deploy, with: {model: "${steps.export.model}", name: c}, resources: {cpu: 0.25}}
`
	w, err := Compile("spec.yaml", spec, Options{})
	if err != nil {
		t.Fatal(err)
	}
	type amount struct {
		cpuMillis uint32
		memory    uint64
	}
	want := map[string]amount{
		"split": {250, 256 << 20}, "train": {250, 256 << 20}, "export": {250, 256 << 20},
		"silent": {0, 256 << 20}, "memory": {0, 1 << 30}, "stated": {250, 256 << 20},
	}
	for _, step := range w.Steps() {
		for _, group := range step.Groups {
			if got := (amount{group.Resources.CpuMillis, group.Resources.MemoryBytes}); got != want[step.Name] {
				t.Errorf("step %s: %+v, want %+v", step.Name, got, want[step.Name])
			}
		}
	}
}
