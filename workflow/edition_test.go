package workflow

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// During an upgrade, a cluster still has old nodes. Workflows that the last release accepts must be able to run
// there.
func TestExamplesNeedNoNewerEdition(t *testing.T) {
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
		if w.Edition() != 0 {
			t.Errorf("%s needs edition %d", path, w.Edition())
		}
	}
}

func compileNightly(split, train string) (*Workflow, error) {
	return Compile("spec.yaml", `
apiVersion: weir/v1
kind: Workflow
name: nightly
inputs:
  data: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, `+split+`}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}}, `+train+`}
`, Options{Inputs: map[string]string{"data": `"/data.csv"`}})
}

func TestHoldoutOfZeroIsNotStored(t *testing.T) {
	for holdout, want := range map[string]bool{"0": true, "0.0": true, "0.1": false} {
		w, err := compileNightly("holdout: "+holdout, "")
		if err != nil {
			t.Fatal(err)
		}
		// The recheck would reject the 0.
		if config := w.Steps()[0].Config; strings.Contains(config, "holdout") == want {
			t.Errorf("holdout %s: settings %s", holdout, config)
		}
	}
	_, err := checkResolved(&weirv1.Run{Packs: true}, "split", map[string]any{"holdout": json.Number("0")})
	if err == nil || err.Error() != "holdout must be greater than 0 and less than 1, got 0" {
		t.Errorf("a holdout of 0 from a step: %v", err)
	}
}

func TestGPUsOfATrainStep(t *testing.T) {
	for gpus, want := range map[string]int{"0": 0, "1": 1} {
		w, err := compileNightly("", "resources: {gpus: "+gpus+"}")
		if err != nil {
			t.Fatal(err)
		}
		if got := w.Warnings(); len(got) != want || (want > 0 && got[0].Message != UnusedGPUs) {
			t.Errorf("gpus: %s: warnings %v", gpus, got)
		}
	}
	if _, err := compileNightly("", "resources: {gpu: 1}"); err == nil || !strings.Contains(err.Error(), `did you mean "gpus"`) {
		t.Errorf("gpu: %v", err)
	}
}
