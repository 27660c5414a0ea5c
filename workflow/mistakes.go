package workflow

import (
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/airflow"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// checkMistakes reports constructs that would run, but give a wrong result. It applies only to a new submission, because an
// existing run must stay readable.
func (d *document) checkMistakes() {
	for _, f := range d.root.Get("inputs").FieldsOrNil() {
		checkTemplates(f.Value.Get("default"), d.Reporter)
	}
	checkGates(d.root, d.Reporter)
	for _, step := range allSteps(d.root) {
		checkGates(step.Value, d.Reporter)
		checkBest(step, d.Reporter)
		checkPruningOrder(step, d.Reporter)
		checkFolds(step, d.Reporter)
		checkVariables(step, d.Reporter)
		checkTemplates(step.Value.Get("with"), d.Reporter)
	}
	visitRespelled(d.root, func(n *syntax.Node) {
		if operator.OctalPattern.MatchString(n.Text) { // 0.10 may well mean 0.1, but nobody pads a number that is not text.
			reportSpelling(n, d.Reporter)
		}
	})
}

// checkTemplates reports the templates of Airflow and Argo within n, which may be nil.
func checkTemplates(n *syntax.Node, p *syntax.Reporter) {
	if n == nil {
		return
	}
	text := n.StringValue()
	for _, t := range airflow.Templates(text) {
		p.Report(n.Subspan(text, t.Start, t.End), "%s is not expanded, because it is a template of Airflow or Argo; %s; "+
			"to keep it as text, pass it in a file or with --param",
			syntax.Shorten(text[t.Start:t.End]), t.Advice)
	}
	for _, item := range n.Items {
		checkTemplates(item, p)
	}
	for _, f := range n.Fields {
		checkTemplates(f.Value, p)
	}
}

// datasetPrefix matches the part of a script's metric that names its records, as in val_loss.
var datasetPrefix = lazyregexp.New(`^(train|val|valid|validation|eval|dev|test)[_/]`)

// checkBest reports a "best" that would select the worst run.
func checkBest(step syntax.Field, p *syntax.Reporter) {
	best := step.Value.Get("best")
	if best == nil {
		return
	}
	order, output, metric := splitRanking(best.Text)
	if inner := step.Value.Get("steps").Get(strings.TrimSuffix(output, ".score")); metric == "score" && operator.OfStep(inner).BuiltInLoop() {
		metric = scoreOf(inner.Get("with"))
	}
	metric = datasetPrefix().ReplaceAllString(metric, "")
	isLoss := slices.Contains([]string{"log_loss", "mse", "rmse", "mae", "loss", "perplexity", "calibration_error"}, metric)
	isScore := slices.Contains([]string{"accuracy", "acc", "auc", "group_auc", "precision", "recall", "f1", "average_precision", "ndcg", "r2"}, metric)
	switch {
	case order == bestHighest && isLoss:
		p.Report(best.At, "'best' would select the worst run, because lower %s is better; write 'best: %s %s'", metric, bestLowest, output)
	case order == bestLowest && isScore:
		p.Report(best.At, "'best' would select the worst run, because higher %s is better; write 'best: %s %s'", metric, bestHighest, output)
	}
}

// checkVariables reports a variable of a sweep that no setting uses, so that "best" would choose among equal runs. The runs of a
// command may differ by themselves.
func checkVariables(step syntax.Field, p *syntax.Reporter) {
	runsCommand := func(f syntax.Field) bool {
		return operator.OfStep(f.Value).RunsCommand || f.Value.Get("workflow") != nil
	}
	if step.Value.Get("best") == nil || runsCommand(step) || slices.ContainsFunc(allSteps(step.Value), runsCommand) || step.Value.Mentions("${each}") {
		return
	}
	for _, variable := range step.Value.Get("each").FieldsOrNil() {
		if variable.Name != FoldVariable && !step.Value.Mentions("each."+variable.Name) { // checkFolds has better advice.
			p.Report(variable.Value.At, "no setting uses %s, so its values would give the same result; write ${each.%[1]s} in the setting that it should vary",
				variable.Name)
		}
	}
}

// checkPruningOrder reports a "prune" and a "best" that rank trials by the same metric in opposite directions.
func checkPruningOrder(step syntax.Field, p *syntax.Reporter) {
	best := step.Value.Get("best")
	prune := step.Value.Get("search").Get("prune").Get("metric")
	if best == nil || prune == nil {
		return
	}
	bestOrder, _, score := splitRanking(best.Text)
	order, logged, metric := splitRanking(prune.Text)
	if order != bestOrder && strings.TrimPrefix(metric, "validation_") == strings.TrimPrefix(score, "validation_") {
		p.Report(prune.At, "'prune' keeps the trials with the %s %s, but 'best' selects the %s, so the best trials would be pruned; "+
			"use one direction for both, such as 'metric: %[3]s %[4]s'", order, metric, bestOrder, logged)
	}
}

// splitRanking splits a setting such as "lowest train.loss" or "lowest min(train.loss)" into "lowest", "train.loss" and "loss".
func splitRanking(text string) (order, output, metric string) {
	order, output, _ = strings.Cut(text, " ")
	_, output = splitScore(output)
	return order, output, output[strings.LastIndex(output, ".")+1:]
}

// scoreOf returns the metric behind the output "score" of a train step, as far as its settings determine it.
func scoreOf(training *syntax.Node) string {
	if score := training.Get("score"); score != nil {
		return score.Text
	}
	if loss := training.Get("model").Get("loss"); loss != nil && model.LossNamed(loss.Text).RanksOnly() {
		return "auc"
	}
	return "log_loss" // or rmse; lower is better for both
}
