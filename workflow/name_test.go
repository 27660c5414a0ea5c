package workflow

import (
	"strings"
	"testing"
)

// Only a registered version can be served, so deploying a trained model adds an export step.
func TestDeployingATrainedModelExportsIt(t *testing.T) {
	w, err := Compile("spec.yaml", `apiVersion: weir/v1
kind: Workflow
name: clicks
inputs: {data: {type: file, default: a.csv}}
steps:
  deploy: {operator: deploy, when: steps.train.loss < 1, with: {model: "${steps.train.model}"}}
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 1}}}
  own: {operator: export, with: {model: "${steps.train.model}", name: m}}
  again: {operator: deploy, with: {model: "${steps.own.model}"}}
`, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var steps []string
	for _, step := range w.Steps() {
		steps = append(steps, step.Name)
		switch step.Name {
		case "deploy-export":
			if step.When != "steps.train.loss < 1" || !strings.Contains(step.Config, `"name":"clicks"`) {
				t.Errorf("the export has the condition %q and the settings %s", step.When, step.Config)
			}
		case "deploy":
			if !strings.Contains(step.Config, "steps.deploy-export.model") {
				t.Errorf("the deploy step has the settings %s", step.Config)
			}
		}
	}
	if got, want := strings.Join(steps, " "), "split train deploy-export deploy own again"; got != want {
		t.Errorf("steps are %s, want %s", got, want)
	}
}

// Names are resolved at compile time, but only in settings that take a file, dataset or model.
func TestNamesAreLookedUp(t *testing.T) {
	lookedUp := ""
	names := func(kind Kind, name Name) (string, error) {
		lookedUp += string(kind) + " " + name.String() + "; "
		if name.OrNone {
			return "null", nil
		}
		return `{"$file":"a.csv","bytes":3,"object":"x"}`, nil
	}
	w, err := Compile("spec.yaml", `apiVersion: weir/v1
kind: Workflow
name: x
inputs: {raw: {type: file, default: clicks@latest}}
steps:
  look: {operator: command, with: {command: [cat, "${inputs.raw}", "a ${inputs.raw}", clicks@latest]}}
  compare: {operator: compare, with: {data: exam@1, model: m@2, against: m@champion or none}}
`, Options{Inputs: map[string]string{"raw": `"clicks@3"`}, Names: names})
	if err != nil {
		t.Fatal(err)
	}
	const file = `{"$file":"a.csv","bytes":3,"object":"x"}`
	if got, want := w.Steps()[0].Config, `{"command":["cat",`+file+`,"a `+strings.ReplaceAll(file, `"`, `\"`)+`","clicks@latest"]}`; got != want {
		t.Errorf("the command is\n%s, want\n%s", got, want)
	}
	if config := w.Steps()[1].Config; strings.Contains(config, "against") {
		t.Errorf("the optional model that does not exist was not omitted: %s", config)
	}
	if want := "file clicks@3; dataset or table exam@1; model m@2; model m@champion or none; "; lookedUp != want {
		t.Errorf("resolved %s, want %s", lookedUp, want)
	}
}
