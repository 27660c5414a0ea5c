package workflow

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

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

func TestServersHaveTheirOwnResources(t *testing.T) {
	const spec = `apiVersion: weir/v1
kind: Workflow
name: w
inputs: {data: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train:
    operator: train
    with: {data: "${steps.split.train}", model: {trees: {}}}
    resources: %s
`
	for resources, want := range map[string]string{ // CPU, MiB, and whether the memory grows
		"{cpu: 2}":                                         "workers 2000 256 true, servers 2000 256 true",
		"{cpu: 2, servers: {memory: 4GiB}}":                "workers 2000 256 true, servers 2000 4096 false",
		"{memory: 1GiB, servers: {cpu: 0.5}}":              "workers 250 1024 false, servers 500 1024 false",
		"{memory: 1GiB, servers: {cpu: 1, memory: 64MiB}}": "workers 250 1024 false, servers 1000 64 false",
	} {
		w, err := Compile("spec.yaml", fmt.Sprintf(spec, resources), Options{})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for i, g := range w.Steps()[1].Groups {
			got = append(got, fmt.Sprint([]string{"workers ", "servers "}[i], g.Resources.CpuMillis, g.Resources.MemoryBytes>>20, g.MemoryGrows))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: got %q, want %s", resources, got, want)
		}
	}
	overridden, _, err := WriteSettings(fmt.Sprintf(spec, "{cpu: 2}"), map[string]string{"split.resources.servers.memory": `"1GiB"`})
	if err != nil {
		t.Fatal(err)
	}
	for source, want := range map[string]string{overridden: "it has no parameter servers", fmt.Sprintf(spec, "{servers: {gpus: 1}}"): `unknown field "gpus"`} {
		if _, err := Compile("spec.yaml", source, Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestServersHaveTheirOwnPlacement(t *testing.T) {
	const spec = `{apiVersion: weir/v1, kind: Workflow, name: x, inputs: {data: {type: file, default: a.csv}}, steps: {
		split: {operator: split, with: {data: "${inputs.data}", label: y}},
		train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}},
			where: {capacity: spot}, resources: {servers: %s}}}}`
	for servers, want := range map[string]string{ // the selectors of the step, the workers and the servers, and the label
		"{cpu: 1}":                   "[spot] [] [] ",
		"{spread: zone}":             "[spot] [] [] zone",
		"{where: {capacity: fixed}}": "[] [spot] [fixed] ",
		"{where: {}}":                "[] [spot] [] ",
	} {
		w, err := Compile("spec.yaml", fmt.Sprintf(strings.ReplaceAll(spec, "\t", " "), servers), Options{})
		if err != nil {
			t.Fatal(err)
		}
		step, got := w.Steps()[1], ""
		for _, where := range [][]*weirv1.Where{step.Where, step.Groups[0].Where, step.Groups[1].Where} {
			var values []string
			for _, requirement := range where {
				values = append(values, requirement.Values...)
			}
			got += fmt.Sprint(values, " ")
		}
		got += step.Groups[1].Spread
		if got != want {
			t.Errorf("%s: got %q, want %q", servers, got, want)
		}
	}
}
