package fork

import (
	"cmp"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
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
		"an argument":         {request: &weirv1.ForkRequest{At: 10}, after: `{"command":["train","--lr=1"]}`, want: "changing 'command'"},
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
