// Package explain explains a run to users: why it failed or is waiting, its progress, its result, and what to do next.
// It is pure, and both the CLI and the console display its output. Start with Explain.
package explain

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/proc"
)

// Facts is the input of Explain. Only Run is required.
type Facts struct {
	// Run includes the wait reasons of its steps.
	Run      *weirv1.Run
	Progress []*weirv1.Progress
	// Failed is the run in which the failure originated, and Path lists the steps that lead to it from Run. See
	// FailedChild.
	Failed *weirv1.Run
	Path   []string
	// Lines is an excerpt of the log of the task that LogTask returns. ErrorLine is the index of the line that shows
	// the error, or -1. See Excerpt.
	Lines     []*weirv1.NumberedLine
	ErrorLine int
	Location  string
	// Earlier is the most recent similar run that succeeded. Comparable is set if the metrics of the two runs can be
	// compared.
	Earlier    *weirv1.RunSummary
	Comparable bool
	Models     []*weirv1.MadeModel
	// Moved lists the names that a failed top-level run uses and that now refer to a different version.
	Moved []Moved
	// Warnings are clauses about the run's parent and child runs. See StaleParent and ChildWarnings.
	Warnings []string
	Now      time.Time
}

// Explain describes the state of a run and suggests next actions. For a failed run, it reports the root cause and not
// the failures that followed from it.
func Explain(f Facts) *weirv1.ExplainRunResponse {
	r := &weirv1.ExplainRunResponse{RunId: f.Run.GetId(), Number: f.Run.GetNumber(), State: f.Run.GetState(), ComparedWith: f.Earlier.GetNumber()}
	if f.Run.GetLogged().GetAlone() {
		explainLogged(f, r)
		return r
	}
	switch f.Run.GetState() {
	case weirv1.RunState_RUN_STATE_FAILED:
		f.Failed = cmp.Or(f.Failed, f.Run)
		r.Cause = f.cause()
		r.Step, r.Sentence = f.describeFailure(r.Cause)
		r.Sentence += cmp.Or(f.omissionSuffix(r.Cause), f.restartsSuffix(r.Cause))
		r.Advice = f.adviseFailed(r.Cause)
	case weirv1.RunState_RUN_STATE_SUCCEEDED:
		r.Outcome = f.outcome()
		r.Sentence = f.describeOutcome(r.Outcome) + f.skippedStepsWarning()
		r.Advice = f.adviseSucceeded(r.Outcome)
	case weirv1.RunState_RUN_STATE_CANCELLED:
		r.Sentence = "Cancelled" + f.durationSuffix()
		r.Advice = []*weirv1.Advice{f.retry("Resume", nil)}
		if wasReplaced(f.Run) {
			_, command := intervals.Repetition(f.Run)
			r.Sentence += ", because a later trigger arrived and 'overlap' is 'replace'"
			r.Advice = append([]*weirv1.Advice{{Kind: "command", Text: "Run its time again", Command: command}}, r.Advice...)
		}
	default:
		r.Waits, r.Headway = f.waits(), f.progress()
		r.Step, r.Sentence = f.describeActive(r.Waits, r.Headway)
		r.Advice = f.adviseActive(r.Waits)
	}
	r.Sentence += f.leakWarning()
	for _, warning := range f.Warnings {
		r.Sentence += ". " + capitalize(warning)
	}
	return r
}

// durationSuffix returns " after " and the run's duration, or "" if the run has not both started and ended.
func (f Facts) durationSuffix() string {
	if f.Run.GetStartedAt() == nil || f.Run.GetEndedAt() == nil {
		return ""
	}
	return " after " + humanize.Duration(f.Run.EndedAt.AsTime().Sub(f.Run.StartedAt.AsTime()))
}

// FailedChild returns the first failed child run of the step that failed, which holds the root cause. It returns nil if
// there is none.
func FailedChild(run *weirv1.Run) *weirv1.Child {
	for _, child := range proc.FindStep(run, run.GetFailure().GetStep()).GetChildren().GetList() {
		if child.GetState() == weirv1.RunState_RUN_STATE_FAILED && child.GetRunId() != "" {
			return child
		}
	}
	return nil
}

// ProcessName returns the display name of a step's process, such as "worker 1".
func ProcessName(role weirv1.Role, index uint32) string {
	name := strings.ToLower(strings.TrimPrefix(role.String(), "ROLE_"))
	if role == weirv1.Role_ROLE_PS {
		name = "server"
	}
	return fmt.Sprintf("%s %d", name, index)
}

// formatUsage formats two sizes in the unit of the second, as in "4.1 of 4.0 GiB".
func formatUsage(used, limit uint64) string {
	value, unit := humanize.BinaryUnit(limit)
	return fmt.Sprintf("%.1f of %.1f %s", float64(used)*value/float64(limit), value, unit)
}

// Size formats a size in the syntax of settings, such as "8GiB".
func Size(size uint64) string {
	value, unit := humanize.BinaryUnit(size)
	if value != float64(int64(value)) { // Settings must be exact.
		return fmt.Sprintf("%dB", size)
	}
	return fmt.Sprintf("%d%s", int64(value), unit)
}

// capitalize converts the first letter of text to uppercase.
func capitalize(text string) string {
	return strings.ToUpper(text[:min(1, len(text))]) + text[min(1, len(text)):]
}

// describeEach formats the loop values of a child run, as in "rate 0.1, units 16".
func describeEach(child *weirv1.Child) string {
	return strings.Trim(strings.NewReplacer(`"`, "", "{", "", "}", "", ":", " ", ",", ", ").Replace(child.GetEach()), " ")
}

// explainLogged explains a run that an external program logs through the MLflow API. Weir cannot restart such a run, so
// there is no advice.
func explainLogged(f Facts, r *weirv1.ExplainRunResponse) {
	switch f.Run.GetState() {
	case weirv1.RunState_RUN_STATE_SUCCEEDED:
		r.Outcome = f.outcome()
		r.Sentence = f.describeOutcome(r.Outcome)
	case weirv1.RunState_RUN_STATE_FAILED:
		r.Sentence = "The logging program reported a failure" + f.durationSuffix()
		if f.Run.GetLogged().GetLost() {
			r.Sentence = "No contact with the logging program for a day; it has probably crashed"
		}
		r.Cause = &weirv1.Cause{Kind: kindOther, Message: r.Sentence}
	case weirv1.RunState_RUN_STATE_CANCELLED:
		r.Sentence = "Cancelled" + f.durationSuffix()
	default:
		r.Sentence = "Running in an external program"
		if started := f.Run.GetStartedAt(); started != nil {
			r.Sentence += " (" + humanize.Duration(f.Now.Sub(started.AsTime())) + " elapsed)"
		}
	}
}
