package runs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow/loops"
)

// A run may end before the agent has reported the exit of a killed process.
const (
	exitPollInterval = 100 * time.Millisecond
	exitTimeout      = time.Minute
)

// checkFaultsFired fails for a run that has succeeded without one of its planned kills, because its result then looks like
// a recovery. The run itself stays successful, and keeps its models.
func checkFaultsFired(ctx context.Context, control weirv1.ControlClient, run *weirv1.Run) error {
	recordsFaults := rules.Rule(run.GetLogFormat()) >= max(rules.Experiments, rules.UnfiredFaults)
	if run.GetState() != weirv1.RunState_RUN_STATE_SUCCEEDED || !recordsFaults {
		return nil
	}
	var problems []error
	for _, step := range run.GetSteps() {
		for _, f := range step.GetFaults() {
			if cmp.Or(fault.Kind(f.Kind), fault.Kill) != fault.Kill {
				continue
			}
			isUnfired, err := hasNeverFired(ctx, control, run, f)
			if err != nil {
				return err
			}
			if isUnfired {
				problems = append(problems, fmt.Errorf("--fault: the kill of %s %d of step %s at training step %d never fired, so run %d has not tested it; "+
					"its outputs are kept; choose a training step that the process reaches",
					taskid.RoleName(f.Role), f.Index, f.Step, f.Version, run.Number))
			}
		}
	}
	return errors.Join(problems...)
}

// hasNeverFired reports whether a kill is known not to have fired in a run that has ended, or in one of its child runs.
func hasNeverFired(ctx context.Context, control weirv1.ControlClient, run *weirv1.Run, f *weirv1.Fault) (bool, error) {
	name, inChild, _ := strings.Cut(f.Step, "/")
	step := runview.Step(run, name)
	if step.GetChildren() != nil {
		return hasNeverFiredInChild(ctx, control, step.Children, f, inChild)
	}
	index := slices.IndexFunc(step.GetFaults(), func(planned *weirv1.Fault) bool { return proto.Equal(planned, f) })
	if index < 0 {
		return true, nil
	}
	if !proc.IsTraining(step) && !step.Reproducible { // The state records no fault of other steps.
		return false, nil
	}
	isOutstanding := func(task *weirv1.Task) bool { return task.Role == f.Role && task.Index == f.Index && proc.IsLive(task) }
	deadline := time.Now().Add(exitTimeout)
	for !slices.Contains(step.GetFiredFaults(), uint32(index)) {
		if !slices.ContainsFunc(step.GetTasks(), isOutstanding) {
			return true, nil
		}
		if time.Now().After(deadline) || !wait.Sleep(ctx, exitPollInterval) {
			return false, context.Cause(ctx)
		}
		response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: run.Id})
		if err != nil {
			return false, err
		}
		step = runview.Step(response.GetRun(), name)
	}
	return false, nil
}

// hasNeverFiredInChild is hasNeverFired for a target such as "3/train" among the child runs of a step.
func hasNeverFiredInChild(ctx context.Context, control weirv1.ControlClient, children *weirv1.Children, f *weirv1.Fault, target string) (bool, error) {
	if loops.IsLarge(children) { // The run does not list all its items.
		return false, nil
	}
	item, step, _ := strings.Cut(target, "/")
	index, err := strconv.Atoi(item)
	if err != nil || index < 0 || index >= len(children.List) || children.List[index].RunId == "" {
		return true, nil
	}
	response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: children.List[index].RunId})
	if err != nil {
		return false, err
	}
	f = proto.CloneOf(f)
	f.Step = step
	return hasNeverFired(ctx, control, response.GetRun(), f)
}
