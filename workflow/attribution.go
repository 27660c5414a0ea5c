package workflow

import (
	"encoding/json"
	"fmt"
	"maps"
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

// reportDoubt adds to the row of a child run that has succeeded why its score must not be ranked, which of its outputs must
// not decide a condition, and its unscored models.
func reportDoubt(sweep *weirv1.Children, row *weirv1.Child, trial *weirv1.Run) {
	if !refusesDoubtfulScores(trial) {
		return
	}
	row.Doubts = resultDoubts(trial, row.Outputs)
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
		if doubt := row.Doubts[sweep.Score]; doubt != "" { // The score comes from a nested run.
			row.ScoreOrigin, row.Reason = weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS, doubt
		}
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
	p := &planner{run: run}
	references, _, _ := expression.ConditionReferences(step.When, p.pathLength) // Compile has checked it.
	for _, r := range references {
		if doubt := doubtAboutReference(run, r.Path); doubt != "" {
			return fmt.Sprintf("condition %q: %s", step.When, doubt)
		}
	}
	return ""
}

// doubtAboutReference is doubtAbout for the value of a reference, which may come from a parent or a child run.
func doubtAboutReference(run *weirv1.Run, path []string) string {
	p := &planner{run: run}
	if _, isCaptured := p.captured(path); isCaptured || path[0] != "steps" || len(path) < 3 {
		return run.Doubts[strings.Join(path, ".")]
	}
	step, err := findStep(run, path[1])
	output := strings.Join(path[2:], ".")
	switch {
	case err != nil:
		return ""
	case step.Children != nil:
		return doubtAboutChildren(step.Children, output)
	case step.State != weirv1.StepState_STEP_STATE_SUCCEEDED:
		return ""
	}
	return doubtAbout(step, output)
}

// doubtAboutChildren is doubtAbout for an output of a loop or a sub-workflow.
func doubtAboutChildren(children *weirv1.Children, output string) string {
	rows := children.List
	if name, isOfBest := strings.CutPrefix(output, "best."); isOfBest && children.Loop {
		best := BestChild(children)
		if best < 0 {
			return ""
		}
		rows, output = FoldsOf(children, rows[best]), name
	}
	for _, row := range rows {
		if doubt := row.Doubts[output]; doubt != "" {
			return fmt.Sprintf("run %d: %s", row.Number, doubt)
		}
	}
	return ""
}

// doubtAboutTemplate returns the first doubt about the references in a string. about is given the path of each.
func doubtAboutTemplate(template string, about func(path []string) string) string {
	references, _ := expression.References(template) // Compile has checked it.
	for _, r := range references {
		if doubt := about(r.Path); doubt != "" {
			return doubt
		}
	}
	return ""
}

// resultDoubts returns Child.doubts for the outputs that a parent keeps of a child run.
func resultDoubts(child *weirv1.Run, outputs map[string]string) map[string]string {
	doubts := make(map[string]string)
	for name := range outputs {
		doubts[name] = doubtAboutTemplate(child.Results[name], func(path []string) string { return doubtAboutReference(child, path) })
	}
	return withoutEmpty(doubts)
}

// inheritedDoubts returns Run.doubts for a new child run of a step.
func inheritedDoubts(parent *weirv1.Run, step *weirv1.Step, child *weirv1.Run) map[string]string {
	if !refusesDoubtfulScores(parent) {
		return nil
	}
	doubts := make(map[string]string)
	inParent := func(path []string) string { return doubtAboutReference(parent, path) }
	if strings.Contains(child.Body, "#") {
		for name := range child.Inputs {
			doubts["inputs."+name] = parent.Doubts["inputs."+name]
		}
		for name := range child.Around {
			doubts[name] = inParent(strings.Split(name, "."))
		}
		return withoutEmpty(doubts)
	}
	var inputs map[string]json.RawMessage
	_ = json.Unmarshal([]byte(step.Children.With), &inputs) // bindInputs reports the error.
	for name, template := range inputs {
		doubts["inputs."+name] = doubtAboutTemplate(string(template), inParent)
	}
	return withoutEmpty(doubts)
}

// withoutEmpty deletes the entries without a doubt, and returns nil if none remains.
func withoutEmpty(doubts map[string]string) map[string]string {
	maps.DeleteFunc(doubts, func(_, doubt string) bool { return doubt == "" })
	if len(doubts) == 0 {
		return nil
	}
	return doubts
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
