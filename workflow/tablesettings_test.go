package workflow

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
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

func TestTypedSettingsRequireTheirEdition(t *testing.T) {
	for _, c := range []struct {
		operator, settings string
		want               edition.Edition
	}{
		{"split", "label: y, normalize: standard", edition.First},
		{"split", "label: y, normalize: robust", edition.RobustScaling},
		{"transform", "new: {m: month(time)}, where: text > 3", edition.Tables},
		{"transform", `new: {m: "month(at, DMY)"}`, edition.TypedFormulas},
		{"transform", "where: text(a) < b", edition.TypedFormulas},
		{"transform", "sort: [a], unique: [b], sort_first: true", edition.TypedFormulas},
		{"transform", "unique: [exact], group: [exact]", edition.Tables},
		{"transform", "unique: [exact(a)]", edition.ExactKeys},
		{"transform", "group: [b, exact(a)]", edition.ExactKeys},
		{"transform", `join: [{data: "${inputs.data}", on: "b, a = exact(c)"}]`, edition.ExactKeys},
		{"check", "expect: [time(a) < b]", edition.TypedFormulas},
	} {
		if w, err := compileTableStep(c.operator, c.settings); err != nil {
			t.Errorf("%s: %v", c.settings, err)
		} else if w.Edition() != c.want {
			t.Errorf("%s requires edition %d, want %d", c.settings, w.Edition(), c.want)
		}
	}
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
