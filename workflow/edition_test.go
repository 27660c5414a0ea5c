package workflow

import (
	"os"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// During an upgrade, a cluster still has old nodes. Workflows that the first release accepted must be able to run
// there.
func TestFirstEditionExamplesNeedNoNewerEdition(t *testing.T) {
	for _, path := range []string{
		"hello/hello", "digits/digits", "fashion/conv", "fashion/fashion", "fashion/deep", "synthetic-ctr/clicks", "flights/flights", "flights/deep",
	} {
		source, err := os.ReadFile("../examples/" + path + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		w, err := Compile(path, string(source), Options{})
		if err != nil {
			t.Fatal(err)
		}
		if w.Edition() > edition.First {
			t.Errorf("%s needs edition %d", path, w.Edition())
		}
	}
}

// A step must not reach an old node if that node could not load its model or data.
func TestOtherModelsNeedANewerEdition(t *testing.T) {
	for step, want := range map[string]edition.Edition{
		`{operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}`:                                                                   edition.First,
		`{operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.export.model}"}}`:                                                                  edition.Names,
		`{operator: evaluate, with: {data: "${inputs.data}", model: "${steps.train.model}"}}`:                                                                        edition.Names,
		`{operator: export, with: {model: "${steps.export.model}", name: n}}`:                                                                                        edition.Names,
		`{operator: deploy, with: {model: "${steps.export.model}"}}`:                                                                                                 edition.First,
		`{operator: deploy, with: {model: "${steps.train.model}"}}`:                                                                                                  edition.First, // implicit export
		`{operator: train, each: [1, 2], best: lowest loss, search: {halving: true}, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: "${each}"}}}`: edition.Halving,
		`{operator: train, each: [1, 2], best: lowest loss, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: "${each}"}}}`:                          edition.First,
	} {
		w, err := Compile("spec.yaml", `apiVersion: weir/v1
kind: Workflow
name: clicks
inputs: {data: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 1}}}
  export: {operator: export, with: {model: "${steps.train.model}", name: m}}
  last: `+step, Options{})
		if err != nil {
			t.Errorf("%s: %v", step, err)
		} else if got := max(w.Edition(), edition.First); got != want {
			t.Errorf("%s needs edition %d, want %d", step, got, want)
		}
	}
}
