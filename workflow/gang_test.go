package workflow

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

func compileTraining(step, with string) (*weirv1.Step, error) {
	w, err := Compile("spec.yaml", `apiVersion: weir/v1
kind: Workflow
name: w
inputs: {data: {type: file, default: a.csv}, size: {type: string, default: 3..5}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train: {operator: train, `+step+` with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}, replicas: 8, `+with+`}}
`, Options{})
	if err != nil {
		return nil, err
	}
	return w.Steps()[1], nil
}

// A range of workers is stored only in the task group. The settings hold its minimum, so that the cache key does not
// change and every release can read them.
func TestWorkersMayBeARange(t *testing.T) {
	const wantWorkers = "a number such as 4, or a range such as 2..8"
	for text, want := range map[string]Replicas{"2..8": {Least: 2, Most: 8}, "4..4": {Least: 4, Most: 4}, "4": {Least: 4, Most: 4}, `"${inputs.size}"`: {Least: 3, Most: 5}} {
		step, err := compileTraining("", "workers: "+text)
		if err != nil {
			t.Fatal(err)
		}
		fixed, err := compileTraining("", "workers: "+Replicas{Least: want.Least, Most: want.Least}.String())
		if err != nil {
			t.Fatal(err)
		}
		if got := CountOf(step.Groups[0]); got != want || step.Groups[1].Most != 0 || step.Config != fixed.Config {
			t.Errorf("workers: %s gives %v and %s, want %v and %s", text, step.Groups, step.Config, want, fixed.Config)
		}
	}
	for text, want := range map[string]string{
		"0..4": "workers must be from 1 to", "0": "workers must be from 1 to", "8..2": "an ascending range, such as 2..8", "2..9": "9 workers for 8 replicas",
		"2..": wantWorkers, "many": wantWorkers, "2.5": wantWorkers, "[2, 8]": wantWorkers, "2..99999999999": "workers must be from 1 to",
	} {
		if _, err := compileTraining("", "workers: "+text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("workers: %s: %v, want %q", text, err, want)
		}
	}
}

func TestPreemptibleField(t *testing.T) {
	for setting, want := range map[string]string{"": "unset", "preemptible: false,": "false", "preemptible: true,": "true"} {
		step, err := compileTraining(setting, "workers: 2")
		if err != nil {
			t.Fatal(err)
		}
		got := "unset"
		if step.Preemptible != nil {
			got = syntax.EncodeJSON(*step.Preemptible)
		}
		if got != want {
			t.Errorf("%q gives %s", setting, got)
		}
	}
}

func TestCommandMayBeElasticAndDetectStalls(t *testing.T) {
	compileCommand := func(fields, settings string) (*Workflow, error) {
		return Compile("spec.yaml", "{apiVersion: weir/v1, kind: Workflow, name: w, steps: {a: {operator: command, "+fields+"with: {command: [a.sh], "+settings+"}}}}", Options{})
	}
	for settings, want := range map[string]struct {
		size    Replicas
		stallMS uint64
	}{
		"processes: 2":    {Replicas{Least: 2, Most: 2}, 0},
		"processes: 2..8": {Replicas{Least: 2, Most: 8}, 0},
		"stall: 10m":      {Replicas{Least: 1, Most: 1}, 600_000},
	} {
		w, err := compileCommand("", settings)
		if err != nil {
			t.Fatal(err)
		}
		if step := w.Steps()[0]; CountOf(step.Groups[0]) != want.size || step.StallMs != want.stallMS {
			t.Errorf("%s gives %v", settings, step)
		}
	}
	for want, c := range map[string][2]string{
		"cannot be cached":                 {"cache: true, ", "processes: 2..8"},
		"processes must be from 1 to 4096": {"", "processes: 2..5000"},
		"stall must be":                    {"", "stall: 10ms"},
		"'stall' cannot be combined":       {"", "stall: 10m, sbatch: true"},
	} {
		if _, err := compileCommand(c[0], c[1]); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", c, err, want)
		}
	}
}
