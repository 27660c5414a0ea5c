package workflow

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow/internal/expression"
)

// This file keeps a run from deciding by a metric that may not belong to a command's saved model, or to the class that matters.

// attributionFormat is the log format of rules.Chains.
const attributionFormat = 12

// unscoredOutput is the output in which a reproducible script lists the saved models that its metrics do not describe.
const unscoredOutput = "unscored_models"

// AssumedPositiveOutput is the output in which a step names the class that its metrics describe, if the data does not tell
// which class is the positive one.
const AssumedPositiveOutput = "assumed_positive"

// classMetrics are the outputs that must then decide nothing.
var classMetrics = []string{"f1", "precision", "recall"}

// refusesDoubtfulScores reports whether a run follows edition.AttributedScores.
func refusesDoubtfulScores(run *weirv1.Run) bool {
	return run.GetLogFormat() >= attributionFormat && edition.Edition(run.GetEdition()).Has(edition.AttributedScores)
}

// doubtAbout returns why a metric of a step may not describe its saved model or the right class, with the remedy, or "".
func doubtAbout(step *weirv1.Step, name string) string {
	summary, class := step.MetricSummaries[name], step.Outputs[AssumedPositiveOutput]
	switch {
	case class != "" && slices.Contains(classMetrics, name):
		return fmt.Sprintf("%s depends on the positive class, and neither class is clearly rarer; set 'positive' in step %s, such as 'positive: %s'",
			name, step.Name, class)
	case step.Outputs[name] != "": // The command has chosen the value itself.
		return ""
	case len(summary.GetSeries()) > 0:
		return describeSharedTag(name, summary)
	case summary.GetOrigin() == weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS && isFinite(step.Metrics[name]): // NaN decides nothing.
		return fmt.Sprintf("step %s saved other weights than those with which %q was logged, or several models; "+
			"output one model and log its score, or pass the score to weir.output", step.Name, name)
	}
	return ""
}

// IsDoubtful reports whether a metric of a step may not describe its saved model, and so must not stand for its run.
func IsDoubtful(run *weirv1.Run, step *weirv1.Step, metric string) bool {
	return refusesDoubtfulScores(run) && doubtAbout(step, metric) != ""
}

// reportDoubt adds to the row of a trial that has succeeded why its score must not be ranked, and its unscored models.
func reportDoubt(sweep *weirv1.Children, row *weirv1.Child, trial *weirv1.Run) {
	if !refusesDoubtfulScores(trial) {
		return
	}
	if row.ScoreOrigin == weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS { // It now fails the sweep, so only the cases below set it.
		row.ScoreOrigin = weirv1.MetricOrigin_METRIC_ORIGIN_UNSPECIFIED
	}
	if prune := sweep.GetSearch().GetPruning(); prune != nil {
		pruned, _ := findStep(trial, prune.Step) // Compile has checked it.
		if summary := pruned.GetMetricSummaries()[prune.Metric]; len(summary.GetSeries()) > 0 {
			row.ScoreOrigin, row.Reason = weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS, "'prune': "+describeSharedTag(prune.Metric, summary)
		}
	}
	step, name := scoreSource(sweep, trial)
	if step == nil {
		return
	}
	if function, _ := splitScore(sweep.Score); function != "" && len(step.MetricSummaries[name].GetSeries()) == 0 {
		return // The user has asked for the curve, whichever model was saved.
	}
	if doubt := doubtAbout(step, name); doubt != "" {
		row.ScoreOrigin, row.Reason = weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS, doubt
	}
	if models := step.Outputs[unscoredOutput]; models != "" && step.Outputs[name] == "" {
		row.Outputs[unscoredOutput] = models
	}
}

// rankingProblem returns why a sweep must fail, or "". The other trials run the same script, so it does not wait for them.
func rankingProblem(run *weirv1.Run, sweep *weirv1.Children) string {
	if !refusesDoubtfulScores(run) {
		return ""
	}
	for _, row := range sweep.List {
		if row.State == weirv1.RunState_RUN_STATE_SUCCEEDED && row.ScoreOrigin == weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS {
			return fmt.Sprintf("'best': run %d cannot be ranked: %s", row.Number, row.Reason)
		}
	}
	return ""
}

// conditionProblem returns why the condition of a step must not be evaluated, or "".
func conditionProblem(run *weirv1.Run, step *weirv1.Step) string {
	if !refusesDoubtfulScores(run) {
		return ""
	}
	for _, source := range run.Steps {
		for _, name := range slices.Concat(sortedKeys(source.MetricSummaries), classMetrics) {
			doubt := doubtAbout(source, name)
			if doubt != "" && source.State == weirv1.StepState_STEP_STATE_SUCCEEDED && mentions(step.When, source.Name, name) {
				return fmt.Sprintf("condition %q: %s", step.When, doubt)
			}
		}
	}
	return ""
}

// exportProblem returns why an export must fail, or "": a sweep or its condition has selected a script by the score of
// another model than the one in its path. config has its resolved settings.
func exportProblem(run *weirv1.Run, step *weirv1.Step, config string) string {
	var settings struct{ Path string }
	if !TraitsOf(step.Operator).Exports || !refusesDoubtfulScores(run) || json.Unmarshal([]byte(config), &settings) != nil || settings.Path == "" {
		return ""
	}
	// The path is relative to an output, and may name the model's directory.
	suffix := "/" + path.Clean(settings.Path)
	isExported := func(model string) bool {
		return strings.HasSuffix("/"+model, suffix) || strings.HasSuffix("/"+path.Dir(model), suffix)
	}
	references, _ := expression.References(step.Config) // The compiler has rejected malformed references.
	for _, r := range references {
		if len(r.Path) < 3 || r.Path[0] != "steps" {
			continue
		}
		source, err := findStep(run, r.Path[1])
		if err != nil {
			continue
		}
		models := unscoredModels(source, step)
		if i := slices.IndexFunc(models, isExported); i >= 0 {
			return fmt.Sprintf("path: the score of step %s describes its best model, and not %s; "+
				"export the best one, or output only %[2]s", source.Name, models[i])
		}
	}
	return ""
}

// unscoredModels returns the other models of a source whose score has selected it for an export.
func unscoredModels(source, export *weirv1.Step) (models []string) {
	var listed string
	if best := BestChild(source.Children); best >= 0 {
		listed = source.Children.List[best].Outputs[unscoredOutput]
	}
	for name := range source.MetricSummaries {
		if source.Outputs[name] == "" && mentions(export.When, source.Name, name) {
			listed = source.Outputs[unscoredOutput]
		}
	}
	_ = json.Unmarshal([]byte(listed), &models) // Most steps have no such list.
	return models
}
