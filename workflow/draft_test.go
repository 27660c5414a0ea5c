package workflow

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
)

const draftSpec = `apiVersion: weir/v1
kind: Workflow
name: digits
inputs:
  data: {type: file}
  rate: {type: number, default: 0.1} # how fast it learns
  optimizer:
    type: string
    default: "sgd"
  epochs:
    type: integer # no default
    description: Rounds.
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: label, holdout: 0.5}}
  train:
    operator: train
    with: {data: "${steps.split.train}", model: {layers: []}, optimizer: {name: "${inputs.optimizer}", rate: "${inputs.rate}"}, epochs: "${inputs.epochs}"}
  trial:
    each: {units: [8, 16]}
    best: highest test.accuracy
    steps:
      fit: {operator: train, with: {data: "${steps.split.train}", epochs: 1, optimizer: {name: sgd, rate: 0.1}, model: {layers: [{type: dense, units: "${each.units}"}]}}}
      test: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.fit.model}"}}
`

func TestDraftDescribesInputConstraints(t *testing.T) {
	d := Check("spec.yaml", draftSpec, Options{Inputs: map[string]string{"epochs": "3"}})
	if d.Workflow == nil || len(d.Mistakes) > 0 {
		t.Fatalf("mistakes: %v", d.Mistakes)
	}
	if len(d.Inputs) != 4 || d.Inputs[0].Value != "" || d.Inputs[1].Form != "greater than 0" || !slices.Contains(d.Inputs[2].Choices, "adam") || d.Inputs[3].Value != "3" {
		t.Errorf("inputs %+v", d.Inputs)
	}
	trial := d.Units[2]
	if trial.Name != "trial" || trial.Line != 18 || !slices.Contains(trial.Outputs, "best.fit.model") || !slices.Contains(trial.Outputs, "best.each.units") {
		t.Errorf("step %+v", trial)
	}
}

func TestDraftOfInvalidSpec(t *testing.T) {
	spec := edit.All(draftSpec, "${steps.split.train}", "${steps.splitt.train}", "holdout", "holdot")
	d := Check("spec.yaml", spec, Options{})
	if d.Workflow != nil || len(d.Inputs) != 4 || !slices.Contains(d.Units[0].Outputs, "train") {
		t.Errorf("got the draft %+v for an invalid spec", d)
	}
	var fixes []string
	for _, mistake := range d.Mistakes {
		fixes = append(fixes, mistake.Fix)
	}
	want := []string{"holdout", "${steps.split.train}", "${steps.split.train}"}
	for i, fix := range fixes {
		if strings.Contains(fix, `"`) {
			fixes[i] = strings.Trim(fix, `"`) // The marked text includes the quotes.
		}
	}
	if !slices.Equal(fixes, want) {
		t.Errorf("fixes %q, want %q: %v", fixes, want, d.Mistakes)
	}
	if d := Check("spec.yaml", "name: [", Options{}); len(d.Mistakes) != 1 || d.Inputs != nil {
		t.Errorf("invalid YAML: got %+v", d)
	}
}

func TestWriteValuesPreservesFormatting(t *testing.T) {
	for _, c := range []struct{ name, value, old, new string }{
		{"rate", "0.25", "default: 0.1}", "default: 0.25}"},
		{"optimizer", `"adam"`, `default: "sgd"`, `default: adam`},
		{"optimizer", `"no \"x\": # y"`, `default: "sgd"`, `default: "no \"x\": # y"`},
		{"optimizer", `"true"`, `default: "sgd"`, `default: "true"`},
		{"epochs", "7", "    type: integer # no default\n", "    type: integer # no default\n    default: 7\n"},
		{"data", `"clicks@3"`, "{type: file}", "{type: file, default: clicks@3}"},
		{"nothing", "1", "", ""},
	} {
		want := edit.First(draftSpec, c.old, c.new)
		if got := WriteValues(draftSpec, map[string]string{c.name: c.value}); got != want {
			t.Errorf("%s = %s:\n%s", c.name, c.value, got)
		}
	}
	all := map[string]string{"data": `"a b"`, "rate": "1", "optimizer": `"ftrl"`, "epochs": "2"}
	inputs, err := ParseInputs("", WriteValues(draftSpec, all))
	if err != nil {
		t.Fatal(err)
	}
	for _, in := range inputs {
		if in.Default != all[in.Name] {
			t.Errorf("%s has the default %s, want %s", in.Name, in.Default, all[in.Name])
		}
	}
}

func TestWriteValuesSkipsYAMLAliases(t *testing.T) {
	const spec = "inputs:\n  a: {type: integer, default: &x 1}\n  b: {type: integer, default: *x}\n"
	if got := WriteValues(spec, map[string]string{"b": "2"}); got != spec {
		t.Errorf("b = 2 changed the spec to %s", got) // That edit would also change a.
	}
}

func FuzzWriteValues(f *testing.F) {
	f.Add(draftSpec, "rate", "0.5")
	f.Add("inputs: {a: {default: 'it''s', type: string}}", "a", `"b"`)
	f.Fuzz(func(t *testing.T, spec, name, value string) {
		got := WriteValues(spec, map[string]string{name: value})
		before, err := ParseInputs("", spec)
		if err != nil {
			return
		}
		after, err := ParseInputs("", got)
		if err != nil || len(after) != len(before) {
			t.Errorf("%q with %s = %s became %q: %v", spec, name, value, got, err)
		}
	})
}

func TestWriteSettingsPreservesFormatting(t *testing.T) {
	for _, c := range []struct{ name, value, old, new string }{
		{"train.batch", "64", `{data: "${steps.split.train}", model: {layers: []}`, `{data: "${steps.split.train}", batch: 64, model: {layers: []}`},
		{"train.resources.memory", `"8GiB"`, "    operator: train\n", "    operator: train\n    resources: {memory: \"8GiB\"}\n"},
		{"train.retries", "2", "    operator: train\n", "    operator: train\n    retries: 2\n"},
		{"split.holdout", "0.25", "holdout: 0.5", "holdout: 0.25"},
		{"split/split.holdout", "0.25", "holdout: 0.5", "holdout: 0.25"},
		{"trial/fit.optimizer.rate", "0.2", "optimizer: {name: sgd, rate: 0.1}", "optimizer: {name: sgd, rate: 0.2}"},
		{"split.holdout", "0.5", "", ""},
	} {
		want := edit.First(draftSpec, c.old, c.new)
		if got, inputs, err := WriteSettings(draftSpec, map[string]string{c.name: c.value}); err != nil || got != want || len(inputs) > 0 {
			t.Errorf("%s = %s: %v, inputs %v\n%s", c.name, c.value, err, inputs, got)
		}
	}
	got, inputs, err := WriteSettings(draftSpec, map[string]string{"train.epochs": "7"})
	if err != nil || got != draftSpec || inputs["epochs"] != "7" {
		t.Errorf("a setting that references an input: %v, inputs %v\n%s", err, inputs, got)
	}
	for name, problem := range map[string]string{"trian.epochs": "no such step", "train": "no such step", "trial/train.epochs": "no such step", "train.model.layers": "cannot override this setting"} {
		if _, _, err := WriteSettings(draftSpec, map[string]string{name: "1"}); err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDraftListsTunableSettings(t *testing.T) {
	spec := edit.First(draftSpec, `rate: "${inputs.rate}"`, "rate: 0.5")
	d := Check("spec.yaml", spec, Options{Inputs: map[string]string{"epochs": "3"}})
	if len(d.Settings) != 1 || d.Settings[0].Name != "train.optimizer.rate" || d.Settings[0].Value != "0.5" || d.Settings[0].Form != "greater than 0" {
		t.Errorf("got settings %+v, want only the one that is not an input", d.Settings)
	}
}

func TestNestedSettingNeedsQualifiedName(t *testing.T) {
	spec := "steps:\n  trial:\n    each: [1, 2]\n    steps:\n      train: {operator: train, with: {epochs: 3}}\n"
	for _, name := range []string{"train.epochs", "trial.train.epochs"} {
		if _, _, err := WriteSettings(spec, map[string]string{name: "7"}); err == nil || !strings.HasSuffix(err.Error(), "write trial/train.epochs") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if text, _, err := WriteSettings(spec, map[string]string{"trial/train.epochs": "7"}); err != nil || text != edit.First(spec, "3", "7") {
		t.Errorf("%v\n%s", err, text)
	}
}
