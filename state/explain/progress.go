package explain

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
)

// waits returns the steps that are queued or blocked.
func (f Facts) waits() []*weirv1.Wait {
	var list []*weirv1.Wait
	for _, step := range f.Run.GetSteps() {
		wait := &weirv1.Wait{Step: step.GetName(), Reason: step.GetReason(), Since: step.GetQueuedAt()}
		switch step.GetState() {
		case weirv1.StepState_STEP_STATE_QUEUED:
			wait.Reason = cmp.Or(wait.Reason, "its tasks are about to start")
		case weirv1.StepState_STEP_STATE_RUNNING:
			if wait.Reason == "" {
				continue
			}
			wait.Since = nil // It has run since it was queued.
		case weirv1.StepState_STEP_STATE_WAITING:
			if !f.Run.AwaitsTurn || len(list) > 0 {
				continue
			}
			wait.Since = f.Run.SubmittedAt
		default:
			continue
		}
		list = append(list, wait)
	}
	return list
}

// HasLoss reports whether a job has measured its loss. A custom loop, which reports neither epochs nor rounds, is not
// required to measure a loss.
func HasLoss(p *weirv1.Progress) bool {
	return p.GetLoss() != 0 || p.GetEpoch() > 0 || p.GetTotalRounds() > 0
}

// ScriptTimeLeft returns the time that a script needs for its remaining steps, or 0 if that is unknown. More than a year
// is taken for a loop that ends with a break.
func ScriptTimeLeft(p *weirv1.Progress) time.Duration {
	const year = 365 * 24 * time.Hour
	seconds := (float64(p.GetTotalVersions()) - float64(p.GetVersion())) / p.GetStepsPerSecond()
	if seconds > 0 && seconds < year.Seconds() {
		return time.Duration(seconds * float64(time.Second))
	}
	return 0
}

// ScriptCheckpoint describes the last checkpoint of a reproducible script, or returns "".
func ScriptCheckpoint(step *weirv1.Step) string {
	if saved := step.GetCheckpoint().GetCommittedStep(); saved > 0 && step.GetReproducible() {
		return "checkpoint at step " + humanize.Count(saved)
	}
	return ""
}

// replayedSteps is the unit of an inspection's progress, from its checkpoint to the step that it examines.
const replayedSteps = "replayed steps"

// progress returns the progress of the running steps.
func (f Facts) progress() []*weirv1.Headway {
	var list []*weirv1.Headway
	for _, step := range f.Run.GetSteps() {
		if step.GetState() != weirv1.StepState_STEP_STATE_RUNNING || workflow.AwaitsApproval(step) {
			continue
		}
		h := &weirv1.Headway{Step: step.GetName()}
		if counts := loops.Count(step.GetChildren()); counts.Total > 0 {
			h.Done = uint64(counts.Finished())
			h.Total = uint64(counts.Total)
			h.Unit = "runs"
		}
		for _, p := range f.Progress {
			if p.GetStep() != step.GetName() {
				continue
			}
			if workflow.TraitsOf(step.GetOperator()).Splits {
				h.Done, h.Total, h.Unit = p.GetVersion()>>20, p.GetTotalVersions()>>20, "MiB decoded"
			} else if p.GetStepsPerSecond() > 0 {
				h.Done, h.Total, h.Unit = p.GetVersion(), p.GetTotalVersions(), "training steps"
				h.Speed, h.SpeedUnit = p.GetStepsPerSecond(), "steps/s"
				h.SecondsLeft = ScriptTimeLeft(p).Seconds()
			} else if p.GetTotalVersions() > 0 {
				h.Done, h.Total, h.Unit = p.GetVersion(), p.GetTotalVersions(), "training steps"
				if p.GetTotalRounds() > 0 {
					h.Done, h.Total, h.Unit = uint64(p.GetRound()), uint64(p.GetTotalRounds()), "rounds"
				}
				if fork := f.Run.GetFork(); fork.GetInspects() && fork.GetStep() == step.GetName() { // The report counts the parent's whole job.
					restored := fork.GetCheckpoint().GetVersion()
					h.Total, h.Unit = fork.GetAt()+1-restored, replayedSteps
					h.Done = min(max(h.Done, restored)-restored, h.Total)
				}
				h.Speed, h.SpeedUnit = p.GetExamplesPerSecond(), workflow.ThroughputUnit(step)
				h.ScoreName, h.Score, h.BestScore = p.GetScoreName(), p.GetScore(), p.GetBestScore()
				if h.Done > 0 && HasLoss(p) {
					h.Loss = new(p.GetLoss())
				}
			}
		}
		elapsed := workflow.Worked(step, f.Now)
		if (!step.GetReproducible() && h.Done > 0 && h.Done < h.Total && h.Done*50 >= h.Total) || (h.Unit == "runs" && h.Done > 0) {
			h.SecondsLeft = elapsed.Seconds() * float64(h.Total-h.Done) / float64(h.Done)
		}
		if step.GetTrainingStall() != nil { // Both date from before the stall.
			h.Speed, h.SecondsLeft = 0, 0
		}
		list = append(list, h)
	}
	return list
}

// describeActive returns a sentence about a run's progress or the reason for which it waits, and the step concerned.
func (f Facts) describeActive(waits []*weirv1.Wait, progress []*weirv1.Headway) (step, summary string) {
	for _, step := range f.Run.GetSteps() {
		if stall := TrainingStall(step, f.Now); stall != "" {
			return step.GetName(), step.GetName() + " has been " + stall
		}
	}
	switch {
	case len(progress) > 0:
		h := progress[0]
		for _, other := range progress[1:] {
			if h.Total == 0 { // Prefer a step that reports its progress.
				h = other
			}
		}
		summary = h.Step + " is running"
		if started := proc.FindStep(f.Run, h.Step).GetStartedAt(); started != nil {
			summary += " (" + humanize.Duration(f.Now.Sub(started.AsTime())) + " elapsed)"
		}
		switch h.Unit {
		case "runs":
			summary = fmt.Sprintf("%s: %d of %d runs finished", h.Step, h.Done, h.Total)
		case replayedSteps:
			summary = fmt.Sprintf("%s has replayed %d of %s", h.Step, h.Done, humanize.Amount(int(h.Total), "step"))
		case "training steps":
			summary = fmt.Sprintf("%s is at step %s", h.Step, humanize.Count(h.Done))
			if h.Total > 0 {
				summary += " of " + humanize.Count(h.Total)
			}
		}
		if h.SecondsLeft > 0 {
			summary += fmt.Sprintf(", about %s left", humanize.Duration(time.Duration(h.SecondsLeft*float64(time.Second)).Round(time.Second)))
		}
		if saved := ScriptCheckpoint(proc.FindStep(f.Run, h.Step)); saved != "" {
			summary += "; last " + saved
		}
		for _, wait := range waits {
			if wait.Step == h.Step {
				summary += "; waiting: " + wait.Reason
			}
		}
		if degraded := Degraded(proc.FindStep(f.Run, h.Step)); degraded != "" {
			summary += "; " + degraded
		}
		return h.Step, summary
	case len(waits) > 0 && workflow.AwaitsApproval(proc.FindStep(f.Run, waits[0].Step)):
		return waits[0].Step, waits[0].Step + " " + waits[0].Reason
	case len(waits) > 0:
		return waits[0].Step, fmt.Sprintf("%s is waiting: %s", waits[0].Step, waits[0].Reason)
	}
	return "", "The run is about to start"
}

// outcome returns a run's main metric and models, and compares the metric with the earlier run's.
func (f Facts) outcome() *weirv1.Outcome {
	current := summary.Of(f.Run)
	o := &weirv1.Outcome{Metric: current.GetMainMetric(), Models: f.Models}
	o.Value, o.HigherIsBetter = current.GetMetrics()[o.Metric], summary.DirectionOf(f.Run, o.Metric) == summary.Highest
	earlier, ok := f.Earlier.GetMetrics()[o.Metric]
	delta := o.Value - earlier
	if ok && f.Comparable && o.Metric != "" && !current.GetMainMetricDirectionUnknown() && !math.IsNaN(delta) && !math.IsInf(delta, 0) {
		o.EarlierRun, o.EarlierValue = f.Earlier.GetNumber(), earlier
	}
	return o
}

// describeOutcome returns a sentence about a successful run.
func (f Facts) describeOutcome(o *weirv1.Outcome) string {
	sentence := "Succeeded" + f.durationSuffix()
	if o.Metric != "" {
		name := strings.ReplaceAll(o.Metric[strings.LastIndexByte(o.Metric, '.')+1:], "_", " ")
		sentence = fmt.Sprintf("Succeeded with %s %s", name, summary.FormatMetric(o.Value))
		if slices.ContainsFunc(f.Run.GetSteps(), workflow.IsRefit) {
			sentence += " before the refit"
		}
		improved := (o.Value > o.EarlierValue) == o.HigherIsBetter
		switch {
		case o.EarlierRun == 0:
		case o.Value == o.EarlierValue:
			sentence += fmt.Sprintf(", the same as run %d", o.EarlierRun)
		case improved:
			sentence += fmt.Sprintf(", better than run %d (%s)", o.EarlierRun, summary.FormatMetric(o.EarlierValue))
		default:
			sentence += fmt.Sprintf(", worse than run %d (%s)", o.EarlierRun, summary.FormatMetric(o.EarlierValue))
		}
	}
	for _, model := range o.Models {
		sentence += fmt.Sprintf("; registered %s@%d", model.Model, model.Version)
		if len(model.Deployments) > 0 {
			sentence += ", deployed as " + strings.Join(model.Deployments, ", ")
		}
	}
	return sentence
}
