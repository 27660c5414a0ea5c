package workflow

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
)

func compileTrees(with string) (*weirv1.Step, error) {
	w, err := Compile("spec.yaml", `apiVersion: weir/v1
kind: Workflow
name: w
inputs: {data: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, validation: 0.1}}
  train: {operator: train, with: {data: "${steps.split.train}", `+with+`}}
`, Options{})
	if err != nil {
		return nil, err
	}
	return w.Steps()[1], nil
}

func TestDefaultsOfTrees(t *testing.T) {
	for with, want := range map[string][]string{
		"":                        {`"workers":1`, `"servers":1`, `"replicas":8`, `"partitions":2`, `"rounds":2000`, `"leaves":16`},
		"workers: 12, servers: 3": {`"replicas":12`, `"partitions":3`},
		"copies: 2, mode: sync":   {`"servers":2`},
		`validation: "${steps.split.validation}"`: {`"patience":50`},
	} {
		step, err := compileTrees("model: {trees: {}}, " + with)
		if err != nil {
			t.Fatal(err)
		}
		for _, setting := range want {
			if !strings.Contains(step.Config, setting) {
				t.Errorf("%s: %s lacks %s", with, step.Config, setting)
			}
		}
		if strings.Contains(step.Config, "epochs") || strings.Contains(step.Config, "batch") {
			t.Errorf("%s has defaults that do not apply", step.Config)
		}
	}
}

func TestSettingsThatTreesReject(t *testing.T) {
	const trees = "model: {trees: {}}, "
	for with, want := range map[string]string{
		trees + "optimizer: {name: sgd, rate: 1}":                                "'optimizer' is not supported with a model of trees",
		trees + "epochs: 10":                                                     "set rounds under model.trees",
		trees + "codec: none":                                                    "'codec' is not supported with a model of trees",
		trees + "speculate_after: 2":                                             "'speculate_after' is not supported with a model of trees",
		trees + "mode: async":                                                    "mode 'async' is not supported with a model of trees",
		trees + "patience: 5":                                                    "'patience' requires a validation set",
		trees + "workers: 4, replicas: 2":                                        "4 workers for 2 replicas",
		"model: {trees: {}, factors: 4}":                                         "'factors' does not apply to trees",
		"model: {trees: {}, loss: ranking}":                                      `loss "ranking" does not apply to trees`,
		"model: {trees: {quantile: 0.9}}":                                        "quantile applies only to the quantile loss",
		"model: {trees: {leaves: 1}}":                                            "leaves must be",
		"model: {loss: poisson}, optimizer: {name: sgd, rate: 1}":                "applies only to trees",
		"model: {trees: {variance_power: 1.2}}":                                  "variance_power applies only to the tweedie loss",
		"model: {trees: {}, offset: days}":                                       "'offset' applies only to trees with the poisson or tweedie loss",
		"model: {trees: {}, monotone: {debt: 1}}":                                "increasing or decreasing",
		"model: {trees: {}, monotone: {debt: increasing}, loss: quantile}":       "not to the quantile loss",
		"model: {monotone: {debt: increasing}}, optimizer: {name: sgd, rate: 1}": "'monotone' applies only to trees",
		"model: {}": `the field "optimizer" is missing`,
	} {
		_, err := compileTrees(with)
		if err == nil || !strings.Contains(err.Error(), want) || (strings.Contains(with, "trees") && strings.Contains(err.Error(), "is missing")) {
			t.Errorf("%s: got %v, want %q", with, err, want)
		}
	}
}

func TestTweedieStartsOnlyInRunsThatNoEarlierReleaseApplies(t *testing.T) {
	for format, want := range map[uint32]bool{6: false, 7: true} {
		_, err := checkResolved(&weirv1.Run{LogFormat: format}, "train", map[string]any{"model": map[string]any{"loss": "tweedie"}})
		if (err == nil) != want {
			t.Errorf("log format %d: %v", format, err)
		}
	}
}

func TestSettingsOfDefaultTreesCanBeOverridden(t *testing.T) {
	const spec = "steps:\n  train:\n    operator: train\n    with:\n      model: {trees: {}} # a comment\n"
	got, _, err := WriteSettings(spec, map[string]string{"train.model.trees.leaves": "31", "train.model.trees.rounds": "9"})
	if want := edit.First(spec, "{}", "{leaves: 31, rounds: 9}"); got != want || err != nil {
		t.Errorf("got %v\n%s", err, got)
	}
}
