package workflow

import (
	"reflect"
	"testing"
)

func TestFindNeeds(t *testing.T) {
	const outer = `apiVersion: weir/v1
kind: Workflow
name: outer
inputs:
  raw: {type: file, default: raw.csv}
  exam: {type: file}
  known: {type: file, default: clicks@3}
steps:
  clean: {operator: command, with: {command: [sh, clean.sh, "${inputs.raw}", "${inputs.exam}", "${inputs.known}"], code: tools}}
  inner: {operator: ./lib/inner.yaml}
`
	const inner = `apiVersion: weir/v1
kind: Workflow
name: inner
inputs: {table: {type: file, default: ../table.csv}}
steps: {show: {operator: command, with: {command: [cat, "${inputs.table}"]}}}
`
	inputs := map[string]string{"exam": `"exams/*.csv"`}
	needs, err := FindNeeds("outer.yaml", outer, Options{Inputs: inputs})
	if want := (Needs{Workflows: []string{"lib/inner.yaml"}}); err != nil || !reflect.DeepEqual(needs, want) {
		t.Errorf("without the inner workflow: got %+v, %v", needs, err)
	}
	needs, err = FindNeeds("outer.yaml", outer, Options{Inputs: inputs, Workflows: map[string]string{"lib/inner.yaml": inner}})
	want := Needs{
		Files: []NeededFile{
			{Input: "raw", Path: "raw.csv", Default: true, Whole: true},
			{Input: "exam", Path: "exams/*.csv", Whole: true},
			{Input: "lib/inner.yaml#table", Path: "../table.csv", Default: true, Folder: "lib", Whole: true},
		},
		Code: []string{"lib", "tools"},
	}
	if err != nil || !reflect.DeepEqual(needs, want) {
		t.Errorf("with the inner workflow: got %+v, %v; want %+v", needs, err, want)
	}
	if _, err := FindNeeds("outer.yaml", outer, Options{Workflows: map[string]string{"lib/inner.yaml": inner}}); err == nil {
		t.Error("a missing input is not reported")
	}
}
