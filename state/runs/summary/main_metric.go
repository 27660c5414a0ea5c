package summary

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow"
)

// metricInCondition matches the outputs that a condition references, such as steps.evaluate.accuracy.
var metricInCondition = lazyregexp.New(`\bsteps\.([\w-]+)\.([\w-]+)`)

// commonMetrics lists common evaluation metrics, most preferred first. anyScore marks the position of all unlisted
// metrics for which higher is better.
var commonMetrics = []string{
	"groupauc", "auc", "accuracy", "f1", "reward", "r2", "pinballloss", "poissondeviance", "tweediedeviance",
	"rmse", "mae", "logloss", "perplexity", anyScore, "loss",
}

const anyScore = "*"

// synonyms maps other spellings to those in commonMetrics.
var synonyms = map[string]string{
	"acc": "accuracy", "auroc": "auc", "rocauc": "auc", "aucroc": "auc", "rootsquarederror": "rmse", "absoluteerror": "mae", "ppl": "perplexity",
}

// nonResultPattern matches logged hyperparameters and system metrics.
var nonResultPattern = lazyregexp.New(`(?i)^system/|(^|[^a-z])(lr|learning.?rate|momentum|weight.?decay|grad.?norm)($|[^a-z])`)

// countWords are the last words of metrics that count something and do not measure quality.
var countWords = []string{
	"records", "rows", "examples", "count", "samples", "steps", "step", "epochs", "epoch",
	"version", "seconds", "duration", "time", "bytes", "size", "parameters", "classes", "seed", "tokens", "runtime", "second", "flos",
}

// mainMetric returns the name of the metric that best represents a run's quality: one that its workflow uses in a
// decision, or else a common one. Counts never qualify.
func mainMetric(run *weirv1.Run, metrics map[string]float64) string {
	if names := mainMetrics(run, metrics); len(names) > 0 {
		return names[0]
	}
	return ""
}

// mainMetrics returns the candidates for the main metric that are preferred equally, sorted by name.
func mainMetrics(run *weirv1.Run, metrics map[string]float64) []string {
	counted := countsOf(run)
	isCount := func(name string) bool { return counted[name] || isCount(name) }
	for _, step := range run.GetSteps() {
		for _, found := range metricInCondition().FindAllStringSubmatch(step.GetWhen(), -1) {
			outputs := []string{found[2]}
			if found[2] == "beats_baseline" { // beats_baseline compares one of these metrics.
				outputs = []string{"log_loss", "rmse"}
			}
			for _, output := range outputs {
				name := found[1] + "." + output
				if _, ok := metrics[name]; ok && !isCount(name) {
					return []string{name}
				}
			}
		}
	}
	for _, step := range run.GetSteps() {
		if name, _, ok := sweepScore(step); ok {
			return []string{name}
		}
	}
	isDoubtful := make(map[string]bool)
	isReported := make(map[string]int) // Within a group, such a metric follows the outputs and the run's own MLflow metrics.
	for _, step := range run.GetSteps() {
		for name := range reportedMetrics(step) {
			isReported[name] = 1
			isDoubtful[name] = workflow.IsDoubtful(run, step, strings.TrimPrefix(name, step.Name+"."))
		}
	}
	main, bestKey := []string(nil), []int(nil)
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		baseName := withoutStep(run, name)
		if isCount(name) || isDoubtful[name] || isEvaluatedR2(run, name) || (nonResultPattern().MatchString(baseName) && !IsScore(baseName)) {
			continue
		}
		if isReported[name] > 0 && (baseName == "step_loss" || identifyMetric(baseName) == "") { // The loss of one batch is noise.
			continue
		}
		if key := slices.Insert(preferenceKey(baseName), 1, isReported[name]); main == nil || slices.Compare(key, bestKey) < 0 {
			main, bestKey = []string{name}, key
		} else if slices.Equal(key, bestKey) {
			main = append(main, name)
		}
	}
	return main
}

// isEvaluatedR2 reports whether a metric is the r2 of an evaluate step. The step's rmse stays the main metric, so that
// runs remain comparable with runs from releases that had no r2.
func isEvaluatedR2(run *weirv1.Run, name string) bool {
	stepName, isR2 := strings.CutSuffix(name, ".r2")
	return isR2 && slices.ContainsFunc(run.GetSteps(), func(step *weirv1.Step) bool { return step.GetName() == stepName && EvaluatedModel(step) != "" })
}

// preferenceKey returns the sort key of a candidate for the main metric. Metrics of unknown direction come last, preceded
// by metrics measured on training data. Of two metrics of the same kind, the one measured on validation data comes first.
func preferenceKey(name string) []int {
	const heldOut, training, unknown = 0, 1, 2
	word := identifyMetric(name)
	if word == "" {
		return []int{unknown}
	}
	words := wordsOf(name)
	group, data := heldOut, 1
	if hasAny(words, validationWords...) {
		data = 0
	} else if hasAny(words, trainingWords...) {
		group = training
	}
	kind := slices.Index(commonMetrics, cmp.Or(synonyms[word], word))
	if kind < 0 && slices.Contains(maximizedMetrics, word) {
		kind = slices.Index(commonMetrics, anyScore)
	} else if kind < 0 {
		kind = len(commonMetrics)
	}
	prefix, baseName := splitPath(name)
	return []int{group, kind, data, min(len(prefix), 1), len(wordsOf(baseName))}
}

// sweepScore returns the name of the metric by which a sweep step chose its best run, and that run's value.
func sweepScore(step *weirv1.Step) (name string, value float64, ok bool) {
	best := workflow.BestChild(step.GetChildren())
	if best < 0 {
		return "", 0, false
	}
	value, err := strconv.ParseFloat(workflow.CandidateOutput(step.Children, step.Children.List[best], step.Children.Score), 64)
	return step.GetName() + "." + step.Children.Score, value, err == nil
}

// IsScoredBySweep reports whether a run's main metric is the score of its best child run rather than a metric of its
// own.
func IsScoredBySweep(run *weirv1.Run) bool {
	main := Of(run).GetMainMetric()
	return slices.ContainsFunc(run.GetSteps(), func(step *weirv1.Step) bool {
		name, _, ok := sweepScore(step)
		return ok && name == main
	})
}

// countsOf returns the outputs that built-in operators declare as integers. These are counts, not scores.
func countsOf(run *weirv1.Run) map[string]bool {
	counted := make(map[string]bool)
	for _, step := range run.GetSteps() {
		operator := workflow.OperatorNamed(step.GetOperator())
		if operator == nil {
			continue
		}
		for _, output := range operator.Outputs {
			if output.Kind == workflow.Integer {
				counted[step.GetName()+"."+output.Name] = true
			}
		}
	}
	return counted
}

func lastPart(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// lastWord returns the last word of a name in lowercase, such as loss for train.val_loss.
func lastWord(name string) string {
	name = strings.ToLower(lastPart(name))
	return name[strings.LastIndexAny(name, "_-/ ")+1:]
}

func isCount(metric string) bool {
	return slices.Contains(countWords, lastWord(metric)) && !IsScore(lastPart(metric))
}

// isIncidental reports whether a metric describes the work instead of its result.
func isIncidental(metric string) bool {
	return isCount(metric) || (nonResultPattern().MatchString(lastPart(metric)) && !IsScore(lastPart(metric)))
}

// scorePrefix starts the names of a training job's validation metrics.
const scorePrefix = "validation_"

// CurveOrder returns a comparison that sorts training curves for display: the loss, the main metric, other scores, and
// then the rest. main may be empty.
func CurveOrder(main string) func(a, b string) int {
	main = lastPart(main)
	rank := func(name string) int {
		switch {
		case name == "loss":
			return 0
		case main != "" && (name == main || name == scorePrefix+main):
			return 1
		case strings.HasPrefix(name, scorePrefix):
			return 2
		case IsScore(name):
			return 3
		}
		return 4
	}
	return func(a, b string) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b)) }
}
