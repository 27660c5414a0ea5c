package stateview

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
	"google.golang.org/protobuf/proto"
)

// OpenStep is a step that is waiting for child runs.
type OpenStep struct {
	// Parent is the step's run, and Origin is its top-level ancestor. Neither includes events.
	Parent, Origin *weirv1.Run
	Step           string
	// Slots are the indexes of the open slots that may start now.
	Slots []int
	// Previous holds, by slot, the existing runs that must be resumed instead of created.
	Previous map[int]*weirv1.Run
}

// OpenSteps returns the steps that are waiting for child runs, with at most limit slots in total.
func OpenSteps(m *state.Machine, limit int) []OpenStep {
	var open []OpenStep
	for _, id := range m.AwaitingChildren() {
		run := m.RunByID(id)
		for _, step := range run.GetSteps() {
			slots := proc.OpenSlots(step)
			slots = slots[:min(len(slots), limit)]
			if len(slots) == 0 {
				continue
			}
			limit -= len(slots)
			o := OpenStep{Parent: withoutEvents(run), Origin: withoutEvents(m.RootRun(run)), Step: step.Name, Slots: slots, Previous: make(map[int]*weirv1.Run)}
			for _, i := range slots {
				// The rows of a step that was reused from another run name the children of that run.
				previous := m.RunByID(loops.Row(step.Children, i).RunId)
				if strings.HasPrefix(previous.GetParent(), id+"/") {
					o.Previous[i] = withoutEvents(previous)
				}
			}
			open = append(open, o)
		}
	}
	return open
}

// withoutEvents returns a copy of a run without its events.
func withoutEvents(run *weirv1.Run) *weirv1.Run {
	if run == nil {
		return nil
	}
	return proto.CloneOf(rules.ShallowCopy(run, "events"))
}

// WaitingLoop is a large loop that is waiting for a LoopChange.
type WaitingLoop struct {
	// Run is a copy without events, and Step is one of its steps.
	Run  *weirv1.Run
	Step *weirv1.Step
	// Evictable are the rows that should leave the window.
	Evictable []*weirv1.Child
	// Inline lists the names that conditions and loops read; see workflow.LookedAt.
	Inline []string
}

// WaitingLoops returns the large loops that are waiting for a LoopChange.
func WaitingLoops(m *state.Machine) (waiting []WaitingLoop) {
	for _, id := range m.AwaitingChildren() {
		if !slices.ContainsFunc(m.RunByID(id).GetSteps(), proc.NeedsLoopChange) {
			continue
		}
		run := withoutEvents(m.RunByID(id))
		for _, step := range run.Steps {
			if !proc.NeedsLoopChange(step) {
				continue
			}
			isRival := workflow.IsRival(step.Children)
			// Steps that must wait for the loop's processes find them through the window.
			evictable := slices.DeleteFunc(loops.Evictable(step.Children, workflow.BestChild(step.Children)), func(row *weirv1.Child) bool {
				return m.IsRunAlive(m.RunByID(row.RunId)) || isRival(row)
			})
			waiting = append(waiting, WaitingLoop{Run: run, Step: step, Evictable: evictable, Inline: inlineOutputs(m, run)})
		}
	}
	return waiting
}

// OpenSearch is a step whose adaptive search is in progress.
type OpenSearch struct {
	RunID string
	Seed  uint64
	Step  *weirv1.Step
	// Replays is Run.replays of the top-level run.
	Replays string
	// Logging holds the indexes of the running trials that may have logged the metric by which the search prunes.
	Logging []int
}

// OpenSearches returns copies of the searches that are in progress.
func OpenSearches(m *state.Machine) []OpenSearch {
	var open []OpenSearch
	for _, id := range m.AwaitingChildren() {
		run := m.RunByID(id)
		for _, step := range run.GetSteps() {
			if !proc.IsSearching(step) {
				continue
			}
			o := OpenSearch{RunID: id, Seed: run.Seed, Step: proto.CloneOf(step), Replays: m.RootRun(run).GetReplays()}
			for i, trial := range step.Children.List {
				if trial.State != weirv1.RunState_RUN_STATE_RUNNING {
					continue
				}
				logger := proc.FindStep(m.RunByID(trial.RunId), step.Children.Search.Pruning.GetStep())
				if logger != nil && (logger.State == weirv1.StepState_STEP_STATE_RUNNING || workflow.StepEnded(logger.State)) {
					o.Logging = append(o.Logging, i)
				}
			}
			open = append(open, o)
		}
	}
	return open
}
