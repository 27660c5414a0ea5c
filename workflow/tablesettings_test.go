package workflow

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func compileTableStep(op, settings string) (*Workflow, error) {
	return Compile("spec.yaml", `apiVersion: weir/v1
kind: Workflow
name: tables
inputs: {data: {type: file, default: a.csv}}
steps:
  only: {operator: `+op+`, with: {data: "${inputs.data}", `+settings+`}}
`, Options{})
}

// Released coordinators reject normalize: robust when the step starts, and all coordinators must compute the same state.
func TestRobustIsHiddenFromReleasedCoordinators(t *testing.T) {
	w, err := compileTableStep("split", "label: y, normalize: robust")
	if err != nil {
		t.Fatal(err)
	}
	config, err := resolveConfig(new(weirv1.Run), w.Steps()[0], nil)
	if err != nil || strings.Contains(config, "normalize") || !strings.Contains(config, `"robust":true`) {
		t.Errorf("written in the spec: %s, %v", config, err)
	}
	_, err = checkResolved(new(weirv1.Run), "split", map[string]any{"normalize": "robust"})
	if err == nil || strings.Count(err.Error(), "robust") != 1 {
		t.Errorf("the output of a step: %v", err)
	}
}

func TestSortFirstIsOptional(t *testing.T) {
	const latest = "sort: [-at], unique: [user]"
	for _, settings := range []string{latest, latest + ", sort_first: true", latest + ", sort_first: false"} {
		if w, err := compileTableStep("transform", settings); err != nil || len(w.Warnings()) > 0 {
			t.Errorf("%s is invalid, or has a warning: %v", settings, err)
		}
	}
	if _, err := compileTableStep("transform", latest+", group: [user], sort_first: true"); err == nil {
		t.Error("sort_first is accepted with group")
	}
}
