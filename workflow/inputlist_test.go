package workflow

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestListsFromTheCommandLine(t *testing.T) {
	for _, test := range []struct {
		items      Kind
		text, want string
	}{
		{"", "eu, us", `["eu","us"]`},
		{"", "16,0.5,true,007,3.10", `[16,0.5,true,"007","3.10"]`},
		{"", "", `[]`},
		{"", ` [{"a": 1}, "b,c"]`, `[{"a":1},"b,c"]`},
		{"", "\ufeffeu\r\n\r\n\"Rome, Italy\"\r\n", `["eu","Rome, Italy"]`},
		{Text, "1,2", `["1","2"]`},
		{Number, "3.10,1e3", `[3.1,1000]`},
		{Integer, "1,x", `input v[1] must be an integer, got "x"`},
		{"", "[a, b]", "is not a JSON array"},
		{"", "[1] [2]", "is not a JSON array"},
		{"", "eu\nRome, Italy", "write one item per line"},
		{"", "Z\xfcrich", "is not UTF-8"},
	} {
		got, err := Input{Name: "v", Kind: List, items: test.items}.Encode(test.text)
		if (err == nil && got != test.want) || (err != nil && !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%q: got %s, %v; want %s", test.text, got, err, test.want)
		}
	}
}

func TestListInputs(t *testing.T) {
	const inputs = "inputs: {names: {type: list, default: [a, '${x}']}, n: {type: list, items: integer, default: [1, 2]}}\nsteps:\n"
	const child = "apiVersion: weir/v1\nkind: Workflow\nname: child\n" + inputs + `
  a: {operator: command, with: {command: [echo, "${inputs.names}${inputs.n}"]}}
outputs: {said: "${steps.a.said}"}`
	for _, test := range []struct{ name, steps, want string }{
		{"as an argument", `  z: {operator: command, with: {command: [echo, "${inputs.names}"]}}`, `["a","${x}"]`},
		{"as a list setting", `  z: {operator: command, with: {command: "${inputs.names}"}}`, `${x}`},
		{"in a condition", `  z: {operator: command, when: 2 in inputs.n, with: {command: [echo, ok]}}`, `ok`},
		{"as the values of nested loops", `
  a:
    each: {name: "${inputs.names}"}
    steps:
      b: {operator: command, each: {n: "${inputs.n}"}, with: {command: [echo, "${each.name}${each.n}"]}}
      c: {operator: command, with: {command: [echo, "=${steps.b.said}", "${inputs.n}"]}}
  z: {operator: command, with: {command: [echo, "=${steps.a.c.said}"]}}`, `=["=[\"a1\",\"a2\"] [1,2]","=[\"${x}1\",\"${x}2\"] [1,2]"]`},
		{"passed to another workflow", `
  s: {operator: command, with: {command: [echo, "7"]}}
  a: {operator: ./child.yaml, with: {n: [3, "${steps.s.value}"]}}
  b: {operator: ./child.yaml, with: {n: "${inputs.n}", names: "${inputs.names}"}}
  z: {operator: command, with: {command: [echo, "${steps.a.said}", "${steps.b.said}"]}}`, `["a","${x}"][3,7] ["a","${x}"][1,2]`},
	} {
		t.Run(test.name, func(t *testing.T) {
			sim := &simulator{t: t, execute: echo}
			run := sim.run(inputs+test.steps, map[string]string{"child.yaml": child})
			if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || lastEcho(run) != test.want {
				t.Errorf("%s: %v\ngot  %s\nwant %s", states(run), run.Failure, lastEcho(run), test.want)
			}
		})
	}
}

func TestLoopOverListInputDoesNotCopyTheList(t *testing.T) {
	sim := &simulator{t: t, execute: echo}
	sim.run(`inputs: {names: {type: list, default: [first, later]}}
steps: {a: {operator: command, each: "${inputs.names}", with: {command: [echo, "${each}"]}}}`, nil)
	if child := sim.runs[1].String(); !strings.Contains(child, "first") || strings.Contains(child, "later") {
		t.Errorf("the first child run must have only its own value: %s", child)
	}
}

func TestInvalidListInputs(t *testing.T) {
	for _, test := range []struct{ input, value, want string }{
		{"{type: string, items: string}", `"a"`, "'items' applies only to an input of type list"},
		{"{type: list}", `"a"`, "input v must be a list"},
		{"{type: list, items: integer}", `[1, "a"]`, "input v[1] must be an integer"},
		{"{type: list}", `["` + strings.Repeat("a", maxListBytes) + `"]`, "the limit for a list is"},
	} {
		spec := "apiVersion: weir/v1\nkind: Workflow\nname: x\ninputs: {v: " + test.input + "}\nsteps: {a: {operator: command, with: {command: [ls]}}}"
		if _, err := Compile("spec.yaml", spec, Options{Inputs: map[string]string{"v": test.value}}); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %s", test.input, err, test.want)
		}
	}
}
