package summary

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// Direction specifies which value of a metric is best. It has the same values as a sweep's "best" setting.
type Direction string

// The directions. Runs are never ranked by a metric whose direction is Unknown.
const (
	Unknown Direction = ""
	Highest Direction = "highest"
	Lowest  Direction = "lowest"
)

// Metrics whose direction is known, without qualifiers and separators: root_mean_squared_error is rootsquarederror.
var (
	minimizedMetrics = strings.Fields(`loss logloss mlogloss crossentropy ce bce error errors err errorrate merror rmse mse mae mape smape
		msle rmsle squarederror rootsquarederror absoluteerror absolutepercentageerror squaredlogerror rootsquaredlogerror
		calibrationerror expectedcalibrationerror worderrorrate charerrorrate charactererrorrate editdistance l1loss l2loss
		huberloss hingeloss hammingloss focalloss diceloss perplexity ppl wer cer brier deviance nll ece regret latency fid lpips
		daviesbouldin pinballloss poissondeviance tweediedeviance normalizedentropy`)
	maximizedMetrics = strings.Fields(`accuracy acc auc auroc rocauc aucroc aucpr prauc auprc groupauc f1 precision recall specificity
		reward r2 bleu sacrebleu rouge rougel rougelsum meteor iou miou dice map ndcg mrr mcc psnr ssim return exactmatch
		silhouette explainedvariance neglogloss negbrier negsquarederror negrootsquarederror negabsoluteerror
		negabsolutepercentageerror negsquaredlogerror negrootsquaredlogerror`)
)

// Words that name the data on which a metric was measured.
var (
	trainingWords   = []string{"train", "training"}
	validationWords = []string{"val", "valid", "validation", "eval", "evaluation", "dev"}
)

// aggregates do not change the direction of a metric, except that a mean error is usually signed.
var aggregates = []string{"mean", "avg", "average", "median", "total"}

// qualifiers are words that do not change the direction of a metric. Any other word may change it, as in time_to_accuracy
// or auc_std.
var qualifiers = slices.Concat(trainingWords, validationWords, aggregates, strings.Fields(`test holdout cv oof fold best final last
	model epoch step batch episode macro micro weighted balanced binary multi multiclass multilabel categorical sparse at k top b`))

// numberedWords are the words after which a number may precede the metric, as in validation_0-auc. By contrast, 1-auc is
// not an AUC.
var numberedWords = []string{"valid", "validation", "top", "fold"}

var (
	separators   = lazyregexp.New(`[-_ @():/.]+`)
	camelCase    = lazyregexp.New(`([a-z]{2})([A-Z])`)
	decimalPoint = lazyregexp.New(`(\d)\.(\d)`)
)

func wordsOf(name string) []string {
	return separators().Split(strings.ToLower(camelCase().ReplaceAllString(name, "${1}_$2")), -1)
}

// stem returns a word without its trailing number, as in map50 and top5.
func stem(word string) string { return strings.TrimRight(word, "0123456789") }

func isQualifier(word string) bool {
	return stem(word) == "" || slices.Contains(qualifiers, stem(word))
}

// splitPath splits a name at slashes and dots, and ignores the elements that consist only of qualifiers. base is the last
// remaining element, and prefix holds the earlier ones. For metrics/val/loss/epoch, prefix is metrics and base is loss.
func splitPath(name string) (prefix []string, base string) {
	elements := strings.FieldsFunc(decimalPoint().ReplaceAllString(name, "${1}_$2"), func(r rune) bool { return r == '/' || r == '.' })
	elements = slices.DeleteFunc(elements, func(element string) bool {
		return !slices.ContainsFunc(wordsOf(element), func(word string) bool { return !isQualifier(word) })
	})
	if len(elements) == 0 {
		return nil, ""
	}
	return elements[:len(elements)-1], elements[len(elements)-1]
}

// identifyMetric returns the known metric that a name consists of, apart from qualifiers and a path prefix, or "".
// For val/roc_auc_macro it is rocauc.
func identifyMetric(name string) string {
	_, own := splitPath(name)
	words, metric := wordsOf(own), ""
	for i, word := range words {
		if !isQualifier(word) {
			metric += word
		} else if stem(word) == "" && metric == "" && (i == 0 || !slices.Contains(numberedWords, words[i-1])) {
			return ""
		}
	}
	all := wordsOf(name)
	isPosition := hasAny(all, "best") && hasAny(all[len(all)-1:], "epoch", "step", "batch", "episode", "fold", "k") // as in best_auc_epoch
	if isPosition || strings.HasPrefix(name, "1/") || (hasAny(all, aggregates...) && (metric == "error" || metric == "err")) {
		return ""
	}
	for _, known := range []string{metric, stem(metric), strings.TrimSuffix(metric, "score")} {
		if slices.Contains(minimizedMetrics, known) || slices.Contains(maximizedMetrics, known) {
			return known
		}
	}
	if known := strings.TrimSuffix(metric, "loss"); slices.Contains(minimizedMetrics, known) { // as in mse_loss
		return known
	}
	return ""
}

func hasAny(words []string, candidates ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(candidates, word) })
}

// directionOfName returns the direction that the name of a metric implies.
func directionOfName(name string) Direction {
	switch metric := identifyMetric(name); {
	case metric == "":
		return Unknown
	case slices.Contains(maximizedMetrics, metric):
		return Highest
	}
	return Lowest
}

// DirectionOf returns the direction of a run's metric: the direction that a sweep of the run used to choose its best run,
// or else the direction that the metric's name implies. run may be nil.
func DirectionOf(run *weirv1.Run, metric string) Direction {
	for _, step := range run.GetSteps() {
		if c := step.GetChildren(); c.GetBest() != "" && metric == step.GetName()+"."+c.GetScore() {
			return Direction(c.GetBest())
		}
	}
	return directionOfName(withoutStep(run, metric))
}

// withoutStep returns the name of a metric without the name of the step that has it as an output.
func withoutStep(run *weirv1.Run, metric string) string {
	step, output, ok := strings.Cut(metric, ".")
	if ok && slices.ContainsFunc(run.GetSteps(), func(s *weirv1.Step) bool { return s.GetName() == step }) {
		return output
	}
	return metric
}

// LowerIsBetter reports whether the name of a metric implies that lower values are better.
func LowerIsBetter(metric string) bool { return directionOfName(metric) == Lowest }

// IsScore reports whether the name of a metric implies a direction.
func IsScore(metric string) bool { return directionOfName(metric) != Unknown }
