package workflow

import (
	"encoding/json"
	"slices"

	"github.com/weir-ml/weir/dataloader/datasize"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// SplitSizes derives the sizes of a split's sets from those of its tables.
type SplitSizes = operator.SplitSizes

// CheckSizes reports the steps whose data exceeds a limit of package datasize. estimate returns the size of a table as a
// split would read it, or the zero Set if that is unknown. The error, of type Problems, lists the steps that are certain to
// fail the run, and the warnings list the others.
func (w *Workflow) CheckSizes(estimate func(table string, split SplitConfig) datasize.Set) (warnings []Problem, err error) {
	c := sizeChecker{estimate: estimate}
	for _, step := range w.dataSteps {
		switch traits := step.traits(); {
		case traits.Splits:
			c.checkSplit(step)
		case traits.BuiltInLoop():
			c.checkTraining(step)
		default:
			c.checkScoring(step)
		}
	}
	if len(c.refusals) > 0 {
		return c.warnings, c.refusals
	}
	return c.warnings, nil
}

// hasSizeLimits reports whether CheckSizes applies to an operator. Batch prediction streams its records.
func hasSizeLimits(t Traits) bool {
	return t.Splits || t.BuiltInLoop() || t.Scores || (t.Predicts && !t.WritesTable)
}

type sizeChecker struct {
	estimate           func(table string, split SplitConfig) datasize.Set
	refusals, warnings Problems
}

// sizesOf returns the sizes of a split step. They are zero if it is another step, a stream, or depends on other steps.
func (c *sizeChecker) sizesOf(split scopedStep) (sizes SplitSizes) {
	if split.scope == nil || !split.traits().Splits || split.scope.provisional[split.name] {
		return SplitSizes{}
	}
	config := split.compiled().GetConfig()
	if found, _ := expression.References(config); len(found) > 0 || json.Unmarshal([]byte(config), &sizes.Config) != nil || sizes.Config.Follow {
		return SplitSizes{}
	}
	sizes.Data = c.estimate(sizes.Config.Data, sizes.Config)
	if sizes.Config.Test != "" {
		sizes.Test = c.estimate(sizes.Config.Test, sizes.Config)
	}
	return sizes
}

func (c *sizeChecker) checkSplit(step scopedStep) {
	excess, setting, fix := c.sizesOf(step).Assignment()
	c.report(step, setting, excess, true, "the data", fix)
}

// checkTraining checks the validation set, and the training set if the job cannot read it in blocks.
func (c *sizeChecker) checkTraining(step scopedStep) {
	config := step.config()
	split, output := step.producerOf(config["data"])
	validationSplit, validation := step.producerOf(config["validation"])
	isWarm := config["from"] != nil // A warm start skips known files, and may have other features.
	sizes := c.sizesOf(validationSplit)
	if excess := sizes.Of(validation).Loaded(); excess != nil {
		c.report(step, "validation", excess, !isWarm && validationSplit == split, "the validation set", sizes.Shrink(validation, excess))
	}

	sizes = c.sizesOf(split)
	excess := sizes.Of(output).Loaded()
	spec, _ := config["model"].(map[string]any)
	reason := ""
	switch {
	case spec["trees"] != nil:
		excess, reason = sizes.Of(output).ForTrees(), "for trees"
	case excess == nil:
	case config["catalog"] != nil:
		reason = "for a model with a 'catalog'"
	case len(sizes.Config.Text) > 0:
		reason = "if it has 'text' columns"
	case step.features(step.with()).Has(settings.GroupLoss):
		reason = "for ranking within groups"
	}
	if excess != nil && reason != "" {
		c.report(step, "data", excess, !isWarm, "the training set, which is loaded whole "+reason+",", sizes.Shrink(output, excess))
	}
}

// checkScoring checks a step that loads its data with the features of a model.
func (c *sizeChecker) checkScoring(step scopedStep) {
	config := step.config()
	var modelSplit scopedStep // the split that determines the model's features, if it is known
	if trainer, output := step.producerOf(config["model"]); output == "model" && trainer.traits().BuiltInLoop() && trainer.config()["from"] == nil {
		modelSplit, _ = trainer.producerOf(trainer.config()["data"])
	}
	if split, output := step.producerOf(config["data"]); output != "" {
		sizes := c.sizesOf(split)
		if excess := sizes.Of(output).Loaded(); excess != nil {
			c.report(step, "data", excess, split == modelSplit, "the data to score", sizes.Shrink(output, excess))
		}
	} else if table, isTable := config["data"].(string); isTable {
		if split := c.sizesOf(modelSplit).Config; split.Data != "" {
			c.report(step, "data", c.estimate(table, split).Loaded(), true, "the data to score", "pass fewer files")
		}
	}
}

// report records an excess, which may be nil, at a setting. isCertain is false if the step may read less than was estimated.
func (c *sizeChecker) report(step scopedStep, setting string, excess *datasize.Excess, isCertain bool, subject, fix string) {
	if excess == nil {
		return
	}
	list, prefix := &c.warnings, "this step is likely to fail: "
	if isCertain && excess.IsCertain && !step.isDispensable() {
		list, prefix = &c.refusals, ""
	}
	p := syntax.NewReporter(step.scope.File, step.scope.Source)
	with := step.with()
	p.Report(syntax.LocateSetting(with, setting, with.At), "%s%s %s; %s", prefix, subject, excess.Problem, fix)
	problem := p.Err().(Problems)[0]
	isReported := func(other Problem) bool {
		return other.File == problem.File && other.Line == problem.Line && other.Column == problem.Column
	}
	if !slices.ContainsFunc(*list, isReported) { // A loop has a step for each of its values.
		*list = append(*list, problem)
	}
}

// with returns the settings of a valid step as they were written, without aliases.
func (s scopedStep) with() *syntax.Node {
	return OperatorNamed(s.compiled().Operator).Settings.WithoutAliases(s.scope.section.Get(s.name).Get("with"))
}
