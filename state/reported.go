package state

import (
	"fmt"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// This file handles the metrics and parameters that a command reports.

// recordMetrics keeps the last metrics of a command that has exited. In a gang, only rank 0 has any.
func (c change) recordMetrics(o proc.Ref, status *weirv1.TaskStatus) {
	if !c.Has(rules.ScriptResults) || o.ID.Role != weirv1.Role_ROLE_COMMAND {
		return
	}
	if len(status.Metrics) > 0 && (o.IsCurrent() || o.Step.State != weirv1.StepState_STEP_STATE_SUCCEEDED) {
		c.setMetrics(o.Run, o.Step, status.Metrics, status.MetricSummaries)
	} else if o.IsCurrent() && o.Step.Gang == nil && status.State == weirv1.TaskState_TASK_STATE_ENDED {
		c.setMetrics(o.Run, o.Step, nil, nil) // They are from a start that failed.
	}
}

// setMetrics replaces the metrics of a step, and warns if its run reads one that is doubtful.
func (c change) setMetrics(run *weirv1.Run, step *weirv1.Step, values map[string]float64, summaries map[string]*weirv1.MetricSummary) {
	step.Metrics = values
	if !c.Has(rules.SavedScores) {
		return
	}
	step.MetricSummaries = summaries
	for _, warning := range workflow.MetricWarnings(run, step) {
		c.addWarning(run, step, warning)
	}
}

// reportsNewHyperparameters reports whether a status changes the hyperparameters of its step. A process that has been replaced
// only fills a gap.
func (m *Machine) reportsNewHyperparameters(o proc.Ref, status *weirv1.TaskStatus) bool {
	known := o.Step.GetHyperparameters().GetDigest()
	isFirstRank := o.Step.GetReproducible() && o.ID.Index == 0
	return m.Has(rules.Experiments) && isFirstRank && status.Hyperparameters != "" && status.Hyperparameters != known && (known == "" || o.IsCurrent())
}

// setHyperparameters replaces the digest of a step's hyperparameters, unless the new one is empty.
func (c change) setHyperparameters(step *weirv1.Step, digest string) {
	if digest != "" && c.Has(rules.Experiments) {
		step.Hyperparameters = &weirv1.Hyperparameters{Digest: digest}
	}
}

// warnOfRanking warns if a sweep that has just succeeded may not have selected the best of the saved models.
func (c change) warnOfRanking(run *weirv1.Run, step *weirv1.Step) {
	if !c.Has(rules.SavedScores) || step.State != weirv1.StepState_STEP_STATE_SUCCEEDED {
		return
	}
	for _, warning := range []string{workflow.OtherWeightsWarning(step.Children), workflow.RankingWarning(step.Children)} {
		if warning != "" {
			c.addWarning(run, step, warning)
		}
	}
}

// warnOfScore warns if a finished trial lacks the value by which its sweep ranks the trials, or if that value is doubtful.
func (c change) warnOfScore(parent *weirv1.Run, step *weirv1.Step, trial *weirv1.Run) {
	if !c.Has(rules.ScriptResults) || !workflow.RunEnded(trial.State) {
		return
	}
	if problem := workflow.MissingScore(step.Children, trial); problem != "" {
		c.addWarning(parent, step, problem)
	}
	if c.Has(rules.SavedScores) {
		for _, warning := range workflow.ScoreWarnings(step.Children, trial) {
			c.addWarning(parent, step, warning)
		}
	}
}

// warnOfReplacedParameter warns if the first start of a command changes a parameter. A restart usually does, because its
// directory and the time differ.
func (c change) warnOfReplacedParameter(log *weirv1.RunLog, known map[string]string) {
	o, err := c.FindTask(log.TaskId)
	if err != nil || o.Step == nil || o.ID.Attempt > 1 || o.ID.Incarnation > 1 {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(log.Settings)) {
		if old, ok := known[name]; ok && old != log.Settings[name] {
			c.addWarning(o.Run, o.Step, fmt.Sprintf("the MLflow parameter %.100q has several values, and the run keeps the last; "+
				"all MLflow runs of a step are one run, so use 'each' for trials", name))
			return
		}
	}
}
