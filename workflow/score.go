package workflow

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// This file relates the score of a trial to the curve behind it. Only runs with rules.SavedScores have metric summaries,
// and without them, these functions have no effect.

// curveScorePattern matches a score that asks for the best value of a curve, such as min(val_loss).
var curveScorePattern = lazyregexp.New(`^(min|max)\((.+)\)$`)

// curveFunctions has the function that selects the best value of a curve, for each order of "best".
var curveFunctions = map[string]string{bestLowest: "min", bestHighest: "max"}

// splitScore splits min(val_loss) into "min" and "val_loss". A plain score has no function.
func splitScore(score string) (function, output string) {
	if found := curveScorePattern().FindStringSubmatch(score); found != nil {
		return found[1], found[2]
	}
	return "", score
}

// scoreSource returns the step of a trial that provides the score of a sweep, and the name of the value in that step. The
// step is nil if the score has another source, such as a nested loop.
func scoreSource(sweep *weirv1.Children, trial *weirv1.Run) (step *weirv1.Step, name string) {
	_, output := splitScore(sweep.Score)
	found, _ := expression.References(trial.Results[output]) // Compile has checked it.
	if len(found) != 1 || len(found[0].Path) != 3 || found[0].Path[0] != "steps" {
		return nil, ""
	}
	step, err := findStep(trial, found[0].Path[1])
	if err != nil || step.Children != nil || step.State != weirv1.StepState_STEP_STATE_SUCCEEDED {
		return nil, ""
	}
	return step, found[0].Path[2]
}

// reportCurve adds what is known about the curve of its score to the row of a trial that has succeeded.
func reportCurve(sweep *weirv1.Children, row *weirv1.Child, trial *weirv1.Run) {
	step, name := scoreSource(sweep, trial)
	summary := step.GetMetricSummaries()[name]
	function, _ := splitScore(sweep.Score)
	if summary == nil || (function == "" && step.Outputs[name] != "") { // The command has chosen the value of an output itself.
		return
	}
	best := summary.Lowest
	if sweep.Best == bestHighest {
		best = summary.Highest
	}
	row.ScoreOrigin = summary.Origin
	if isFinite(best) {
		row.CurveBest = &best
	}
	if function == "" {
		return
	}
	row.Outputs[sweep.Score] = `"NaN"` // The model of a trial that has diverged may be NaN too.
	if isFinite(best) && isFinite(step.Metrics[name]) {
		row.Outputs[sweep.Score] = syntax.EncodeJSON(best)
	}
}

func isFinite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// finalValue returns the value of a trial's score at its end, as references read it.
func finalValue(sweep *weirv1.Children, row *weirv1.Child) (float64, bool) {
	_, output := splitScore(sweep.Score)
	value, err := strconv.ParseFloat(row.Outputs[output], 64)
	return value, err == nil && isFinite(value)
}

// curveValue returns the best value of a trial's curve, or the final value if it has no curve.
func curveValue(sweep *weirv1.Children, row *weirv1.Child) (float64, bool) {
	if row.CurveBest == nil {
		return finalValue(sweep, row)
	}
	return *row.CurveBest, true
}

// measure is finalValue or curveValue.
type measure func(*weirv1.Children, *weirv1.Child) (float64, bool)

// rival returns the trial that would replace the winner of a sweep under a measure, or nil.
func rival(sweep *weirv1.Children, winner *weirv1.Child, valueOf measure) *weirv1.Child {
	var found *weirv1.Child
	meanOf := func(row *weirv1.Child) (float64, bool) {
		return meanOver(FoldsOf(sweep, row), func(fold *weirv1.Child) (float64, bool) { return valueOf(sweep, fold) })
	}
	best, _ := meanOf(winner)
	for _, row := range sweep.List {
		value, ok := meanOf(row)
		isBetter := (sweep.Best == bestLowest && value < best) || (sweep.Best == bestHighest && value > best)
		if ok && isBetter && row.State == weirv1.RunState_RUN_STATE_SUCCEEDED && row.Round == winner.Round {
			found, best = row, value
		}
	}
	return found
}

// IsRival reports whether RankingWarning or OtherWeightsWarning may need a row, which a large loop then keeps in the state.
func IsRival(sweep *weirv1.Children) func(row *weirv1.Child) bool {
	var rivals []*weirv1.Child
	if best := BestChild(sweep); best >= 0 {
		rivals = []*weirv1.Child{rival(sweep, sweep.List[best], finalValue), rival(sweep, sweep.List[best], curveValue)}
	}
	doubtful := withOtherWeights(sweep)
	rivals = append(rivals, doubtful[:min(len(doubtful), maxNamedTrials+1)]...)
	return func(row *weirv1.Child) bool { return slices.Contains(rivals, row) }
}

// maxNamedTrials limits the trials that a warning names.
const maxNamedTrials = 5

// withOtherWeights returns the trials whose scores may not describe their saved models, with the winner first.
func withOtherWeights(sweep *weirv1.Children) (rows []*weirv1.Child) {
	best := BestChild(sweep)
	for i, row := range sweep.GetList() {
		switch {
		case row.State != weirv1.RunState_RUN_STATE_SUCCEEDED || row.ScoreOrigin != weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS:
		case i == best:
			rows = slices.Insert(rows, 0, row)
		default:
			rows = append(rows, row)
		}
	}
	return rows
}

// OtherWeightsWarning returns a warning that names the trials whose scores may not describe their saved models, or else "".
// sweep is nil for a step without a loop.
func OtherWeightsWarning(sweep *weirv1.Children) string {
	rows := withOtherWeights(sweep)
	if len(rows) == 0 {
		return ""
	}
	var names []string
	for _, row := range rows[:min(len(rows), maxNamedTrials)] {
		names = append(names, fmt.Sprintf("run %d", row.Number))
	}
	if len(rows) > maxNamedTrials {
		names = append(names, "others")
	}
	_, output := splitScore(sweep.Score)
	return "'best': " + describeOtherWeights(humanize.List(names, "and"), output)
}

func describeOtherWeights(subject, metric string) string {
	return fmt.Sprintf("%s saved other weights than those with which %q was logged, or several models, "+
		"so the score may describe another model; output one model, and evaluate that one", subject, metric)
}

// RankingWarning returns a warning if the final values of a sweep's trials select another winner than the best values of
// their curves, or if the winner's saved model is known to miss its score, or else "".
func RankingWarning(sweep *weirv1.Children) string {
	best := BestChild(sweep)
	if best < 0 {
		return ""
	}
	winner := sweep.List[best]
	function, output := splitScore(sweep.Score)
	final, _ := finalValue(sweep, winner)
	own, _ := curveValue(sweep, winner)
	if function != "" && winner.ScoreOrigin == weirv1.MetricOrigin_METRIC_ORIGIN_SAVED_MODEL && final != own {
		return fmt.Sprintf("'best': run %d wins by %s (%.4g), but its saved model has %s %.4g; "+
			"make each trial save its best model, or write 'best: %s %s'", winner.Number, sweep.Score, own, output, final, sweep.Best, output)
	}
	if other := rival(sweep, winner, finalValue); other != nil {
		better, _ := finalValue(sweep, other)
		return fmt.Sprintf("'best': run %d wins by %s, but run %d ends with a better %s (%.4g against %.4g); "+
			"unless each trial saves its best model, write 'best: %s %s'", winner.Number, sweep.Score, other.Number, output, better, final, sweep.Best, output)
	}
	other := rival(sweep, winner, curveValue)
	if other == nil {
		return ""
	}
	problem := fmt.Sprintf("'best': run %d wins, but run %d reached a better %s during training (%.4g against %.4g)",
		winner.Number, other.Number, output, other.GetCurveBest(), own)
	switch {
	case other.ScoreOrigin == weirv1.MetricOrigin_METRIC_ORIGIN_SAVED_MODEL:
		return problem + ", and did not save that model; to use it, make each trial save its best model"
	case function != "":
		return problem + ", and then diverged; if it saved its best model, report that model's score with weir.output"
	}
	return fmt.Sprintf("%s; if each trial saves its best model, write 'best: %s %s(%s)'", problem, sweep.Best, curveFunctions[sweep.Best], output)
}

// ScoreWarnings returns the reasons for which the score of a finished trial may not describe its model. They do not name
// the trial, so that a sweep shows each of them once.
func ScoreWarnings(sweep *weirv1.Children, trial *weirv1.Run) (warnings []string) {
	step, name := scoreSource(sweep, trial)
	if step == nil {
		return nil
	}
	function, _ := splitScore(sweep.Score)
	summary := step.MetricSummaries[name]
	switch _, exists := stepValue(step, name); {
	case function != "" && summary == nil && exists:
		warnings = append(warnings, fmt.Sprintf("'best': %q has no curve in a finished trial; log it with weir.report, or remove %s()", name, function))
	case function == "" && step.Outputs[name] != "": // The output hides the metric.
	case len(summary.GetSeries()) > 0 && !refusesDoubtfulScores(trial): // Otherwise the sweep fails.
		warnings = append(warnings, "'best': "+describeSharedTag(name, summary))
	case function != "" && summary.GetOrigin() == weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS && refusesDoubtfulScores(trial):
		warnings = append(warnings, "'best': "+describeOtherWeights("a trial", name))
	}
	if prune := sweep.GetSearch().GetPruning(); prune != nil && !refusesDoubtfulScores(trial) {
		pruned, _ := findStep(trial, prune.Step) // Compile has checked it.
		if summary := pruned.GetMetricSummaries()[prune.Metric]; len(summary.GetSeries()) > 0 {
			warnings = append(warnings, "'prune': "+describeSharedTag(prune.Metric, summary))
		}
	}
	return warnings
}

// MetricWarnings returns a warning for each metric of a step that is a shared tag or belongs to other weights, if a
// condition, a setting or an output of its run references it. The steps that read it must not have been queued, which
// resolves their settings.
func MetricWarnings(run *weirv1.Run, step *weirv1.Step) (warnings []string) {
	for _, name := range sortedKeys(step.MetricSummaries) {
		summary := step.MetricSummaries[name]
		if len(summary.Series) > 0 && isReferenced(run, step.Name, name) {
			warnings = append(warnings, describeSharedTag(name, summary))
		}
		if summary.Origin == weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS && step.Outputs[name] == "" && isReferenced(run, step.Name, name) {
			warnings = append(warnings, describeOtherWeights("the step", name))
		}
	}
	return warnings
}

// isReferenced reports whether a run mentions a value of a step, as steps.STEP.NAME or steps.STEP["NAME"].
func isReferenced(run *weirv1.Run, step, name string) bool {
	var sources []string
	for _, other := range run.Steps {
		sources = append(sources, other.Config)
		if !refusesDoubtfulScores(run) { // Otherwise the condition fails.
			sources = append(sources, other.When)
		}
	}
	for _, result := range sortedKeys(run.Results) {
		sources = append(sources, run.Results[result])
	}
	return mentions(strings.Join(sources, "\n"), step, name)
}

// mentions is isReferenced for one expression or setting.
func mentions(source, step, name string) bool {
	quoted := regexp.QuoteMeta(name)
	pattern, err := regexp.Compile(`\bsteps(\.|\[.)` + regexp.QuoteMeta(step) + `(.\])?(\.` + quoted + `($|[^\w/-])|\[.` + quoted + `.\])`)
	return err == nil && pattern.MatchString(source)
}

func describeSharedTag(tag string, summary *weirv1.MetricSummary) string {
	return fmt.Sprintf("%q mixes the values of several TensorBoard writers; use one of their own metrics: %s", tag, operator.CommaList(summary.Series))
}
