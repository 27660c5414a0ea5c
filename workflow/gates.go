package workflow

import (
	"slices"
	"strconv"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// This file finds the gates on a model that do not do what they were written for.

// checkGates checks the steps of a workflow or of a step, without their nested steps.
func checkGates(parent *syntax.Node, p *syntax.Reporter) {
	steps := parent.Get("steps")
	for _, step := range steps.FieldsOrNil() {
		checkFractions(step, steps, p)
		if op := operator.OfStep(step.Value); op.Exports || op.Deploys {
			checkBypass(step, steps, p)
			checkLostThreshold(step, steps, p)
			checkTrainingScores(step, steps, p)
		}
	}
}

// fractionLimit matches the comparison of a metric that is at most 1 with a number that ends its operand.
var fractionLimit = lazyregexp.New(`\bsteps\.([\w-]+)\.(accuracy|auc|group_auc|precision|recall|f1|average_precision|ndcg|r2)` +
	`\s*[<>]=?\s*([0-9.]+)\s*(?:$|\)|&&|\|\||and\b|or\b)`)

// checkFractions reports a condition that compares a fraction with a percentage, and so always has the same result.
func checkFractions(step syntax.Field, steps *syntax.Node, p *syntax.Reporter) {
	when := step.Value.Get("when")
	for _, found := range fractionLimit().FindAllStringSubmatch(when.StringValue(), -1) {
		source, metric := steps.Get(found[1]), found[2]
		limit, _ := strconv.ParseFloat(found[3], 64) // The condition has been parsed.
		if operator.OfStep(source).Scores && limit > 1 {
			p.Report(when.At, "%s is at most 1, so the condition does not depend on it; for %s%%, write %.6g", metric, found[3], limit/100)
		}
	}
}

// checkBypass reports a deploy step that would serve a model although the condition of its export has rejected it.
func checkBypass(step syntax.Field, steps *syntax.Node, p *syntax.Reporter) {
	if !operator.OfStep(step.Value).Deploys || step.Value.Get("when") != nil || step.Value.Get("after") != nil {
		return
	}
	model := modelOf(step)
	for _, export := range steps.Fields {
		if operator.OfStep(export.Value).Exports && export.Value.Get("when") != nil && readsSameModel(step, export) {
			p.Report(model.At, "this would deploy the model even if the condition of step %s rejects it; write ${steps.%[1]s.model}, "+
				"or give this step its own 'when'", export.Name)
		}
	}
}

// checkLostThreshold reports an export or a deployment of a model without the decision threshold that was chosen for it, if
// nothing else uses that threshold.
func checkLostThreshold(step syntax.Field, steps *syntax.Node, p *syntax.Reporter) {
	for _, tuning := range steps.Fields {
		if !slices.Contains(operator.OfStep(tuning.Value).OutputNames(), "threshold") || !readsSameModel(step, tuning) {
			continue
		}
		usesThreshold := func(other syntax.Field) bool {
			readsModel := other.Value.Mentions("steps."+tuning.Name+".model") && !operator.OfStep(other.Value).Scores
			return readsModel || other.Value.Mentions("steps."+tuning.Name+".threshold")
		}
		if !slices.ContainsFunc(steps.Fields, usesThreshold) {
			p.Report(modelOf(step).At, "this model lacks the threshold that step %s chooses; write ${steps.%[1]s.model}, or remove that step", tuning.Name)
		}
	}
}

// checkTrainingScores reports a condition that judges a model only by the records that it was trained on, although its split holds
// some out.
func checkTrainingScores(step syntax.Field, steps *syntax.Node, p *syntax.Reporter) {
	when := step.Value.Get("when")
	if when == nil {
		return
	}
	var evaluation, split string
	for _, other := range steps.Fields {
		if !when.Mentions("steps." + other.Name) {
			continue
		}
		evaluation, split = other.Name, trainedSplit(other, steps)
		if split == "" {
			return
		}
	}
	if split != "" {
		p.Report(when.At, "step %s scores the model on its training records, so an overfitted model would pass; evaluate it on ${steps.%s.test}",
			evaluation, split)
	}
}

var stepOutput = lazyregexp.New(`^\$\{steps\.([\w-]+)\.(\w+)\}$`)

// trainedSplit returns the name of a split if a step scores a model on the training set of that split, and the model was trained on it.
func trainedSplit(step syntax.Field, steps *syntax.Node) string {
	dataOf := func(step *syntax.Node) string { return step.Get("with").Get("data").StringValue() }
	data, model := stepOutput().FindStringSubmatch(dataOf(step.Value)), stepOutput().FindStringSubmatch(modelOf(step).StringValue())
	if !operator.OfStep(step.Value).Scores || data == nil || model == nil || data[2] != "train" || dataOf(steps.Get(model[1])) != data[0] {
		return ""
	}
	split := steps.Get(data[1])
	if holdout := split.Get("with").Get("holdout"); !operator.OfStep(split).Splits || (holdout != nil && holdout.Text == "0") {
		return ""
	}
	return data[1]
}

func modelOf(step syntax.Field) *syntax.Node { return step.Value.Get("with").Get("model") }

func readsSameModel(a, b syntax.Field) bool {
	return modelOf(a).StringValue() != "" && modelOf(a).StringValue() == modelOf(b).StringValue()
}
