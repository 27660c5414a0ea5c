package workflow_test

import (
	"strings"
	"testing"
)

func TestUnlabeledData(t *testing.T) {
	const (
		module = `model: {class: "net:Net"}`
		model  = `model: "${steps.train.model}"`
	)
	for _, c := range []struct{ split, train, next, want string }{
		{"text: [a]", module + ", accumulate: 4, no_decay: [bias]", `{operator: evaluate, with: {data: "${steps.split.test}", ` + model + `}}`, ""},
		{"unlabeled: true", module, "", ""},
		{"ignore: [a]", module, "", `"label" is missing`},
		{"unlabeled: true, label: y", module, "", "conflicts with 'label'"},
		{"text: [a], weight: w", module, "", "'weight' is not supported for data without a label"},
		{"text: [a]", "model: {layers: [{type: dense, units: 4}]}", "", "requires a PyTorch module"},
		{"text: [a]", "epochs: 1", "", "requires a PyTorch module"},
		{"text: [a]", module + `, validation: "${steps.split.test}", score: accuracy`, "", "scored by its loss"},
		{"label: y", "accumulate: 2", "", "accumulate requires a PyTorch module"},
		{"label: y", "instruction_set: avx2", "", "instruction_set requires a PyTorch module"},
		{"label: y", "no_decay: [bias]", "", "no_decay requires a PyTorch module"},
		{"text: [a]", module, `{operator: deploy, with: {name: lm, ` + model + `}}`, "not predictions"},
		{"text: [a]", module, `{operator: predict, with: {data: '${inputs.data}', ` + model + `}}`, "not predictions"},
		{"text: [a]", module, `{operator: compare, with: {data: "${steps.split.test}", ` + model + `}}`, "not predictions"},
	} {
		steps := "split: {operator: split, with: {data: '${inputs.data}', " + c.split + "}}, " +
			`train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 1}, ` + c.train + "}}"
		if c.next != "" {
			steps += ", next: " + c.next
		}
		_, err := compileFields("inputs: {data: {type: file, default: a.csv}}, steps: {" + steps + "}")
		if (c.want == "" && err != nil) || (c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want))) {
			t.Errorf("%s: got %v, want %q", steps, err, c.want)
		}
	}
}
