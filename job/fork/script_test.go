package fork

import (
	"cmp"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

func TestPlanScript(t *testing.T) {
	const parent = `{"command":["train"],"fork":{"rate_scales":[{"after":5,"factor":0.5}]}}`
	steps := func(first uint64) []*weirv1.StepRange { return []*weirv1.StepRange{{First: first}} }
	for name, c := range map[string]struct {
		request     *weirv1.ForkRequest
		after, want string
	}{
		"the history grows": {
			request: &weirv1.ForkRequest{At: 10, ScaleLearningRate: 0.1, SkipSteps: steps(12)},
			want:    `{"skip_steps":[{"first":12,"last":12}],"rate_scales":[{"after":5,"factor":0.5},{"after":10,"factor":0.1}]}`,
		},
		"another history":     {request: &weirv1.ForkRequest{At: 10}, after: `{"command":["train"]}`, want: "changing 'fork'"},
		"nothing to accept":   {request: &weirv1.ForkRequest{At: 10, AcceptChanges: true}, want: "have not changed"},
		"a kept step":         {request: &weirv1.ForkRequest{At: 10, SkipSteps: steps(10)}, want: "cannot skip step 10"},
		"a step past the end": {request: &weirv1.ForkRequest{At: 10, SkipSteps: steps(21)}, want: "no effect"},
		"a rate at the end":   {request: &weirv1.ForkRequest{At: 20, ScaleLearningRate: 2}, want: "no effect"},
		"a negative factor":   {request: &weirv1.ForkRequest{At: 10, ScaleLearningRate: -1}, want: "above 0"},
		"records":             {request: &weirv1.ForkRequest{At: 10, Inspect: true}, want: "loads its own records"},
	} {
		branch, err := PlanScript(Settings{Before: parent, After: cmp.Or(c.after, parent), Last: 20, HasSucceeded: true}, c.request)
		if (err == nil && branch.Added["fork"] != c.want) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %+v, %v; want %s", name, branch, err, c.want)
		}
	}
}

func TestForkKeepsTheNumberingOfItsParent(t *testing.T) {
	for _, c := range []struct {
		parent  string
		edition edition.Edition
		want    int
	}{
		{`{}`, 6, 0},
		{`{}`, 7, 2},
		{`{"fork":{"skip_steps":[{"first":3,"last":3}]}}`, 7, 0},
		{`{"fork":{"numbering":1}}`, 7, 0},
		{`{"fork":{"numbering":2}}`, 7, 2},
	} {
		branch, err := PlanScript(Settings{Before: c.parent, After: c.parent, Last: 20, Edition: c.edition}, &weirv1.ForkRequest{At: 10})
		if err != nil {
			t.Fatal(err)
		}
		resubmitted, err := ScriptHistory(`{"fork":`+branch.Added["fork"]+`}`, edition.Newest)
		if err != nil || resubmitted.Numbering != c.want {
			t.Errorf("%s in edition %d: got %+v, %v; want the numbering %d", c.parent, c.edition, resubmitted, err, c.want)
		}
	}
}
