package workflow

import (
	"strings"
	"testing"
)

const inputSpec = `
apiVersion: weir/v1
kind: Workflow
name: x
inputs:
  data: {type: file, default: a.csv, description: What to read.}
  name: {type: string}
  epochs: {type: integer, default: 3}
  rate: {type: number, default: 0.5}
  fast: {type: boolean, default: false}
steps:
  a: {operator: command, with: {command: [run, "${inputs.name}", "${inputs.epochs}", "at ${inputs.rate}", "${inputs.fast}"]}}
`

func TestInputs(t *testing.T) {
	declared, err := ParseInputs("spec.yaml", inputSpec)
	if err != nil {
		t.Fatal(err)
	}
	typed := map[string]string{"name": `${steps.a.x} "q"`, "epochs": "007", "rate": "1e-3", "fast": "true"}
	values := make(map[string]string)
	for _, in := range declared {
		text, given := typed[in.Name]
		if !given {
			continue
		}
		if values[in.Name], err = in.Encode(text); err != nil {
			t.Error(err)
		}
	}
	w, err := Compile("spec.yaml", inputSpec, Options{Inputs: values})
	if err != nil {
		t.Fatal(err)
	}
	// The value of an input is never read as a reference: it stays escaped until Advance has resolved the real ones.
	want := `{"command":["run","$${steps.a.x} \"q\"","7","at 0.001","true"]}`
	if got := w.Steps()[0].Config; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got := w.Inputs()[0]; got.Value != `"a.csv"` || got.Kind != File || got.Description != "What to read." {
		t.Errorf("data is %+v", got)
	}
}

func TestInputValuesAreChecked(t *testing.T) {
	for _, test := range []struct{ name, value, want string }{
		{"name", `[5]`, "input name must be a string, got a list"},
		{"epochs", `"3"`, `input epochs must be an integer, got "3"`},
		{"epochs", `3 4`, "the value given for input epochs is not JSON: expected a single JSON value, got several"},
		{"epochs", `1.5`, "input epochs must be an integer, got 1.5"},
		{"fast", `{}`, "input fast must be true or false, got a mapping"},
		{"epoch", `3`, `the workflow has no input "epoch" (did you mean "epochs"?)`},
	} {
		_, err := Compile("spec.yaml", inputSpec, Options{Inputs: map[string]string{"name": `"x"`, test.name: test.value}})
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s = %s: got %v\nwant …%s…", test.name, test.value, err, test.want)
		}
	}
	for _, test := range []struct {
		kind Kind
		text string
	}{{Integer, "1.5"}, {Integer, ""}, {Number, "NaN"}, {Number, "fast"}, {Boolean, "yes"}} {
		if got, err := (Input{Name: "x", Kind: test.kind}).Encode(test.text); err == nil {
			t.Errorf("%q is accepted as the %s %s", test.text, test.kind, got)
		}
	}
}
