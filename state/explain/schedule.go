package explain

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
)

// adviseResubmit returns the advice to run a corrected workflow. fix describes the correction. For the run of a
// schedule, 'weir submit' would neither count for its interval nor change the next runs.
func (f Facts) adviseResubmit(fix string) []*weirv1.Advice {
	if f.Run.GetSchedule() == "" {
		return []*weirv1.Advice{{Kind: "submit", Text: fix + " and resubmit", Command: resubmitCommand(f.Run)}}
	}
	return []*weirv1.Advice{{Kind: "command", Text: fix + " and update the schedule", Command: "weir schedule add FILE"}, f.rerunInterval()}
}

// rerunInterval returns the advice to start a new run of the schedule for the same logical time.
func (f Facts) rerunInterval() *weirv1.Advice {
	again := &weirv1.Advice{Kind: "command", Text: "Then trigger the schedule", Command: TriggerCommand(f.Run)}
	if t := f.Run.GetLogicalTime(); t.GetTime() == t.GetIntervalEnd() && t.GetIntervalStart() != t.GetIntervalEnd() { // a scheduled time
		again.Text = "Then backfill the interval"
		again.Command = fmt.Sprintf("weir schedule backfill %s --from %s --to %[2]s", f.Run.Schedule, t.Time)
	}
	return again
}

// wasReplaced reports whether "overlap: replace" ended the last attempt of a canceled run.
func wasReplaced(run *weirv1.Run) bool {
	states := 0
	for _, event := range slices.Backward(run.GetEvents()) {
		if wording.RunReplaced.In(event.Message) {
			return true
		}
		if wording.RunState.In(event.Message) {
			states++
			if states > 1 { // The first is the cancellation.
				break
			}
		}
	}
	return false
}

// maxDataSources limits the steps that adviseNewData suggests.
const maxDataSources = 3

// adviseNewData returns the advice to rerun the steps that produced the data of a failed check. A plain retry would
// check the same data again.
func (f Facts) adviseNewData(check *weirv1.Step) (list []*weirv1.Advice) {
	seen := make(map[string]bool)
	var visit func(step *weirv1.Step)
	visit = func(step *weirv1.Step) {
		for _, name := range step.GetNeeds() {
			source := proc.FindStep(f.Run, name)
			if seen[name] || source.GetState() != weirv1.StepState_STEP_STATE_SUCCEEDED || len(list) == maxDataSources {
				continue
			}
			seen[name] = true
			if _, runsCode := workflow.CodeOf(source); !runsCode && source.Reuse && len(source.Needs) > 0 {
				visit(source) // A deterministic operator would repeat its result.
				continue
			}
			list = append(list, f.retryFrom("Correct the source data and rerun "+name, name, f.movingInputs(source)))
		}
	}
	visit(check)
	return list
}
