package workflows

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// makeInspection reduces a fork to its training step and that step's dependencies. The run gets a separate name, so that
// it does not count as the latest run of its workflow.
func makeInspection(run *weirv1.Run, branch *weirv1.Step) {
	upstream := workflow.Upstream(run.Steps, branch.Name)
	workflow.OmitSteps(run, func(step *weirv1.Step) bool { return step != branch && !upstream[step.Name] })
	run.Workflow = run.Workflow + "-inspection"
	run.Results = nil
	run.Notify = nil
	run.Fork.Inspects, branch.Reuse = true, false // Two runs with the same settings may differ, which is what compare looks for.
}

// checkNoInspection refuses to derive a run from an inspection. fromRun may be nil.
func checkNoInspection(fromRun *weirv1.Run) error {
	if fork := fromRun.GetFork(); fork.GetInspects() {
		return fmt.Errorf("run %d only examines a training step of run %d; specify run %[2]d instead", fromRun.Number, fork.Number)
	}
	return nil
}
