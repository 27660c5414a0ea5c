package runs

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/job/ledger"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/training/profile"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// minVerdictTime is the minimum training time for a run to get a verdict. Shorter jobs are not worth tuning.
const minVerdictTime = 5 * time.Second

// GetProfile returns how the processes of a training job spend their time, and what slows it most.
func (h Handler) GetProfile(ctx context.Context, request *weirv1.GetProfileRequest) (response *weirv1.GetProfileResponse, _ error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	step, err := profiledStep(run, request.GetStep())
	if err != nil {
		return nil, err
	}
	var trace []byte
	if err := c.profiler.View(ctx, run.Id, step.Name, func(p *profile.Profile) {
		analysis := currentAnalysis(p, step)
		response = analysis.Response()
		if request.GetTrace() {
			trace, err = analysis.Trace()
		}
	}); err != nil {
		return nil, err
	}
	response.Step, response.Trace = step.Name, string(trace)
	return response, err
}

// profiledStep returns the named training step, or the only one if name is empty.
func profiledStep(run *weirv1.Run, name string) (*weirv1.Step, error) {
	var found *weirv1.Step
	var names []string
	for _, step := range run.Steps {
		if workflow.TraitsOf(step.Operator).Trains && step.Children == nil {
			if step.Name == name {
				return step, nil
			}
			if name != "" || !workflow.IsRefit(step) {
				found, names = step, append(names, step.Name)
			}
		}
	}
	switch {
	case found != nil && name != "":
		return nil, status.Errorf(codes.FailedPrecondition, "run %d has no training job %q; specify the step %s", run.Number, name, humanize.List(names, "or"))
	case found == nil:
		return nil, status.Errorf(codes.FailedPrecondition,
			"run %d has no 'train' or 'replicate' step; for a loop or a nested workflow, specify a child run; for a script, use torch.profiler", run.Number)
	case len(names) > 1:
		return nil, status.Errorf(codes.FailedPrecondition, "run %d has several training jobs; specify the step %s", run.Number, humanize.List(names, "or"))
	case found.ReusedFrom != "":
		return nil, status.Errorf(codes.FailedPrecondition,
			"step %s did not train, because it reused the result of %s; profile that run, or submit with --fresh",
			found.Name, found.ReusedFrom)
	}
	return found, nil
}

// currentAnalysis analyzes the last few seconds of a running step, or the whole duration of a step that is not running.
func currentAnalysis(p *profile.Profile, step *weirv1.Step) *profile.Analysis {
	if step.State == weirv1.StepState_STEP_STATE_RUNNING {
		return p.Recent(stateview.ProfileJob(step))
	}
	return p.Whole(stateview.ProfileJob(step))
}

// addProfile corrects the ledger of a step with the measured time, and adds the verdict if the job loses a large share of
// its time.
func (c *call) addProfile(ctx context.Context, run *weirv1.Run, step *weirv1.Step) error {
	return c.profiler.View(ctx, run.Id, step.Name, func(p *profile.Profile) {
		whole := p.Whole(stateview.ProfileJob(step))
		waiting, reason := whole.Waiting()
		ledger.Correct(step.Ledger, waiting, reason)
		if v := currentAnalysis(p, step).Verdict(); v.GetLost() > profile.Notable && whole.Seconds() >= minVerdictTime.Seconds() {
			step.Verdict = v
		}
	})
}
