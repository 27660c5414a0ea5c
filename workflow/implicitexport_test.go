package workflow

import (
	"testing"

	"google.golang.org/protobuf/proto"
)

// When an implicit export runs out of memory, the suggested fix names that step, although the spec does not contain it.
func TestSettingsOfAnImplicitExportCanBeWritten(t *testing.T) {
	const head = `apiVersion: weir/v1
kind: Workflow
name: w
inputs: {data: {type: file, default: a.csv}, live: {type: boolean, default: true}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}}}
`
	for _, deploy := range []string{
		`  deploy: {operator: deploy, with: {model: "${steps.train.model}", name: shop}}`,
		`  deploy: {operator: deploy, image: "registry.example/serve:1", with: {model: "${steps.train.model}"}}`,
		"  deploy:\n    operator: deploy\n    when: inputs.live\n    after: [split]\n    with:\n      model: ${steps.train.model}\n",
	} {
		text, _, err := WriteSettings(head+deploy, map[string]string{"deploy-export.resources.memory": `"512MiB"`})
		if err != nil {
			t.Fatal(err)
		}
		before, err := Compile("w.yaml", head+deploy, Options{})
		if err != nil {
			t.Fatal(err)
		}
		after, err := Compile("w.yaml", text, Options{})
		if err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		oldSteps, newSteps := before.Steps(), after.Steps()
		oldSteps[2].Groups[0].Resources.MemoryBytes, oldSteps[2].Groups[0].MemoryGrows = 512<<20, false
		for i := range oldSteps {
			if len(newSteps) != len(oldSteps) || !proto.Equal(oldSteps[i], newSteps[i]) {
				t.Fatalf("step %d is\n%v\nwant\n%v\n%s", i, newSteps[i], oldSteps[i], text)
			}
		}
	}
}
