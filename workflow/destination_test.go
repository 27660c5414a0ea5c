package workflow_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

func writingSpec(to, fields string) string {
	return `apiVersion: weir/v1
kind: Workflow
name: w
inputs: {data: {type: file, default: a.csv}}
steps:
  pick: {operator: command, with: {command: [pick]}}
  copy: {operator: transform, with: {data: "${inputs.data}", new: {one: "1"}, to: "` + to + `"}` + fields + "}\n"
}

func TestBucketTargetsAreCheckedAsFarAsKnown(t *testing.T) {
	for _, c := range []struct {
		to, fields, checked, problem string
		mayWrite                     bool
	}{
		{to: "a.parquet"},
		{to: "${each}.csv", fields: ", each: [a, b]"},
		{to: "s3://lake/out/a.parquet?region=x", checked: "s3://lake/out/a.parquet?region=x", mayWrite: true},
		{to: "s3://lake/${run.id}/a.csv?region=x", checked: "s3://lake/...?region=x", mayWrite: true},
		{to: "s3://lake/out/${steps.pick.name}.csv", checked: "s3://lake/out/...", mayWrite: true},
		{to: "s3://lake/${steps.pick.name}/a.csv", mayWrite: true},
		{to: "${steps.pick.url}", mayWrite: true},
		{to: "s3://lake/${each}.csv", fields: ", each: [a, b]", checked: "s3://lake/a.csv s3://lake/b.csv", mayWrite: true},
		{to: "s3://lake/a.csv", fields: ", each: [a, b]", problem: "replace the same object"},
		{to: "s3://lake/out/", problem: "must name one file"},
		{to: "s3://lake/auto", problem: "unknown output format"},
		{to: "https://lake/a.csv", problem: "not a valid file name"},
	} {
		var checked []string
		draft := workflow.Check("w.yaml", writingSpec(c.to, c.fields), workflow.Options{Buckets: func(url string) error {
			checked = append(checked, url)
			return nil
		}})
		if c.problem != "" || draft.Workflow == nil {
			if c.problem == "" || !strings.Contains(fmt.Sprint(draft.Mistakes), c.problem) {
				t.Errorf("%s: got %v, want %q", c.to, draft.Mistakes, c.problem)
			}
			continue
		}
		if got := strings.Join(slices.Compact(checked), " "); got != c.checked || draft.Units[1].MayWriteBucket != c.mayWrite || draft.Units[0].MayWriteBucket {
			t.Errorf("%s: checked %q, steps %+v", c.to, got, draft.Units)
		}
	}
}

func TestWritingToABucketIsASideEffect(t *testing.T) {
	for to, isEffect := range map[string]bool{"a.csv": false, "s3://lake/a.csv": true} {
		step := &weirv1.Step{Name: "s", Operator: "sql", Reuse: true, Config: `{"to":"` + to + `"}`, State: weirv1.StepState_STEP_STATE_SUCCEEDED}
		before := &weirv1.Run{Steps: []*weirv1.Step{step}}
		again := &weirv1.Run{Steps: []*weirv1.Step{{Name: "s", Operator: "sql", Config: `{"to":"${steps.pick.url}"}`}}}
		workflow.Reproduce(again, before)
		if key, from := workflow.ResultKey(before, step), again.Steps[0].ReusedFrom; (key == "") != isEffect || (from != "") != isEffect {
			t.Errorf("%s: cache key %q; a reproduction reuses %q", to, key, from)
		}
	}
}
