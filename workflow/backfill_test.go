package workflow

import (
	"strings"
	"testing"
)

func TestStepsSkippedInBackfill(t *testing.T) {
	spec := "apiVersion: weir/v1\nkind: Workflow\nname: w\ninputs: {x: {type: boolean, default: true}}\nsteps:\n"
	for name, fields := range map[string]string{ // A backfill skips the steps whose names begin with "skip".
		"plain":        `after: []`,
		"skip_guard":   `when: inputs.x and not run.backfill`,
		"skip_equal":   `when: run.backfill == false`,
		"skip_negated": `when: "!(run.backfill || inputs.x)"`,
		"either":       `when: inputs.x or not run.backfill`,
		"only":         `when: run.backfill`,
		"skip_after":   `after: [skip_guard, skip_equal]`,
		"skip_chain":   `after: [skip_after]`,
		"join":         `after: [skip_guard, plain]`,
		"handler":      `after: [skip_guard], when: always`,
		"skip_reader":  `after: [plain], when: 'steps.skip_guard.stdout == "a"'`,
	} {
		spec += "  " + name + ": {operator: command, with: {command: [a]}, " + fields + "}\n"
	}
	draft := Check("w.yaml", spec, Options{})
	if draft.Workflow == nil {
		t.Fatal(draft.Mistakes)
	}
	skipped := draft.Workflow.SkippedInBackfill()
	for _, step := range draft.Units {
		if skipped[step.Name] != strings.HasPrefix(step.Name, "skip") {
			t.Errorf("%s: skipped is %v", step.Name, skipped[step.Name])
		}
	}
}
