package workflow

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

const spellingHead = "apiVersion: weir/v1\nkind: Workflow\nname: a\n"

func TestPaddedNumberIsRefused(t *testing.T) {
	_, err := Compile("a.yaml", spellingHead+"steps: {a: {each: [07, 10], operator: command, with: {command: [echo, '2027-${each}']}}}", Options{})
	if err == nil || !strings.Contains(err.Error(), `write "07" in quotes`) {
		t.Errorf("got %v", err)
	}
}

func TestChangedSpellingIsReported(t *testing.T) {
	const echo = "operator: command, with: {command: [echo, %]}"
	for _, c := range []struct{ inputs, step, argument, want string }{
		{"", "each: [3.9, 3.10, 1e3, 0x10, '3.20', 7], " + echo, `"py${each}"`, "3.10 1e3 0x10"},
		{"", "each: {v: [11.0, 1e-3, True]}, " + echo, `"${each.v}"`, "11.0 True"},
		{"", "each: [{v: 1e-3, w: 2.0}], steps: {b: {" + echo + "}}", `"model-${each.v}"`, "1e-3"},
		{"", "each: [2.0], steps: {b: {each: 1..2, " + echo + "}}", `"x${each}"`, ""},
		{"", "each: [2.0], operator: command, with: {command: [python3, -m, weir, 'a.py:f', --x, %]}", `"${each}"`, ""},
		{"inputs: {n: {type: number, default: 1.10}}\n", echo, `"v${inputs.n}"`, "1.10"},
		{"inputs: {n: {type: number, default: 1.10}}\n", echo, `"${inputs.n}"`, ""},
		{"inputs: {n: {type: string, default: 1.10}}\n", echo, `"v${inputs.n}"`, ""},
	} {
		spec := spellingHead + c.inputs + "steps: {a: {" + edit.First(c.step, "%", c.argument) + "}}\n"
		w, err := Compile("a.yaml", spec, Options{})
		if err != nil {
			t.Fatalf("%v\n%s", err, spec)
		}
		var got []string
		for _, warning := range w.Warnings() {
			got = append(got, strings.Fields(warning.Message)[0])
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("warned of %q, want %q in\n%s", got, c.want, spec)
		}
	}
}

func TestSettingsTakeListsAndMappingsAsYAML(t *testing.T) {
	for _, c := range []struct{ operator, before, name, value, after string }{
		{"split", "{label: y}", "classes", "[no, yes]", `{label: y, classes: ["no", "yes"]}`},
		{"split", "{classes: ['a]', b], label: y}", "classes", "[3.10, 010]", `{classes: [3.10, "010"], label: y}`},
		{"split", "\n      classes:\n      - a\n      # b\n      - c\n      label: y", "classes", "[b]", "\n      classes: [b]\n      label: y"},
		{"train", "\n      optimizer:\n        name: sgd\n\n      epochs: 1", "optimizer", "{rate: 1e-3, name: adam}", "\n      optimizer: {name: adam, rate: 1e-3}\n\n      epochs: 1"},
		{"command", "{environment: {A: x}}", "environment.A", "[a, b]", `{environment: {A: "[a, b]"}}`},
		{"split", "{label: y}", "classes", "[a, b", ""},
	} {
		spec := func(with string) string {
			return spellingHead + "steps:\n  a:\n    operator: " + c.operator + "\n    with: " + with + "\n  b: {operator: command, with: {command: [x]}}\n"
		}
		got, _, err := WriteSettings(spec(c.before), map[string]string{"a." + c.name: syntax.EncodeJSON(c.value)})
		if (c.after == "" && (err == nil || !strings.Contains(err.Error(), "not a valid list"))) || (c.after != "" && got != spec(c.after)) {
			t.Errorf("%s=%s: %v\n%s", c.name, c.value, err, got)
		}
	}
}

func FuzzWriteCollection(f *testing.F) {
	f.Add("steps:\n  a:\n    operator: split\n    with: {classes: [a, 'b']}\n", "[no, {a: 1}]")
	f.Fuzz(func(_ *testing.T, spec, value string) {
		_, _, _ = WriteSettings(spec, map[string]string{"a.classes": syntax.EncodeJSON(value)}) // It must not panic.
	})
}
