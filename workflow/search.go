package workflow

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/search"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

const (
	// defaultParallelTrials is the default of at_most with a sampler, which learns only from trials that have ended.
	defaultParallelTrials  = 4
	defaultReductionFactor = 4
)

var samplerSetting = Setting{
	Name: "sampler", Type: Type{Kind: Text, Choices: []string{"random", search.TPE}},
	Doc: "How the values of the trials are chosen. 'tpe' (tree-structured Parzen estimator, a form of Bayesian optimization) chooses them from " +
		"the results of earlier trials. It requires 'samples' and 'best', and runs 4 trials at a time unless 'at_most' is set. Default: random.",
}

var pruneSetting = Setting{Name: "prune", Doc: "Stop unpromising trials by asynchronous successive halving (ASHA). " +
	"It works with any step that logs a metric while it runs. Requires 'best'.", Type: operator.ObjectOf(
	Setting{Name: "metric", Required: true, Type: Type{Kind: Text, Pattern: bestPattern, Form: "'highest' or 'lowest' followed by a logged metric, such as lowest train.validation_log_loss"}, Doc: "Logged metric by which trials are compared, as STEP.METRIC after 'highest' or 'lowest'. Omit STEP if a trial has only one step."},
	Setting{Name: "min_steps", Type: Type{Kind: Integer, Range: operator.AtLeast(1)}, Doc: "Training step of the first rung, at which trials are first compared. Default: the first step at which a trial logs the metric."},
	Setting{Name: "reduction_factor", Type: Type{Kind: Integer, Range: operator.Between(2, 100)}, Doc: "One in this many trials passes a rung, and the next rung is at this many times the training steps. Default: 4."},
)}

// compileAdaptive compiles "sampler" and "prune" into children.Search, and reports whether the loop has either.
// settings are the checked fields of the loop, and steps its body.
func (c *compiler) compileAdaptive(f syntax.Field, settings any, children *weirv1.Children, steps []*weirv1.Step) bool {
	options := searchOf(settings)
	n, s := f.Value.Get("search"), new(weirv1.Search)
	if options["sampler"] == search.TPE {
		s.Sampler = search.TPE
		if intOr(options["draws"], 0) == 0 {
			c.Report(n.Get("sampler").At, "'sampler: tpe' requires 'samples', the number of trials")
		}
	}
	if prune, ok := options["prune"].(map[string]any); ok && n.Get("prune") != nil {
		s.Pruning = c.compilePruning(f, prune, steps)
	}
	if s.Sampler == "" && s.Pruning == nil {
		return false
	}
	if f.Value.Get("best") == nil {
		c.Report(n.At, "'sampler: tpe' and 'prune' require 'best', which specifies the output for ranking the trials")
	}
	if children.Halving {
		c.Report(n.Get("halving").At, "'halving' runs all trials in rounds, so it cannot be combined with 'sampler: tpe' or 'prune'; "+
			"use 'prune' alone for asynchronous halving")
	}
	children.Search = s
	return true
}

func (c *compiler) compilePruning(f syntax.Field, settings map[string]any, steps []*weirv1.Step) *weirv1.Pruning {
	at := f.Value.Get("search").Get("prune").Get("metric").At
	best, metric, _ := strings.Cut(settings["metric"].(string), " ")
	p := &weirv1.Pruning{
		Best: best, Metric: strings.TrimSpace(metric),
		MinSteps: uint64(intOr(settings["min_steps"], 0)), ReductionFactor: uint32(intOr(settings["reduction_factor"], defaultReductionFactor)),
	}
	var names []string
	for _, step := range steps {
		names = append(names, step.Name)
		if writesBucket(step) {
			c.Report(at, "with 'prune', step %s could write the result of a trial that is pruned to a bucket; move the step after the loop", step.Name)
		}
	}
	for _, step := range nestedSteps(f.Name, c.signatures[f.Name], 1) {
		if TraitsOf(step.Operator).SideEffects {
			c.Report(at, "with 'prune', step %s could %s the result of a trial that is pruned; move the step after the loop and reference ${steps.%s.best…}",
				strings.TrimPrefix(step.Name, f.Name+"/"), step.Operator, f.Name)
		}
	}
	name, rest, _ := strings.Cut(p.Metric, ".")
	index := slices.Index(names, name)
	switch {
	case index >= 0 && rest != "":
		p.Metric = rest
	case len(steps) == 1:
		index = 0
	default:
		c.Report(at, "'metric' must have the form STEP.METRIC, where STEP is one of %s; got %s", strings.Join(names, ", "), p.Metric)
		return p
	}
	step := steps[index]
	config, _ := syntax.DecodeOrNil(step.Config).(map[string]any)
	switch traits := TraitsOf(step.Operator); {
	case !traits.Trains && !traits.RunsCommand:
		c.Report(at, "step %s logs no metrics while it runs; use a metric of a train, replicate or command step", step.Name)
	case traits.Trains && !traits.CustomLoop && strings.HasPrefix(p.Metric, "validation_") && config["validation"] == nil:
		c.Report(at, "step %s logs %s only with a validation set; set its 'validation'", step.Name, p.Metric)
	}
	p.Step = step.Name
	return p
}

// parallelTrials returns the default of at_most for a loop.
func parallelTrials(children *weirv1.Children) int {
	if children.GetSearch().GetSampler() != "" {
		return defaultParallelTrials
	}
	return 0
}

// Searching reports whether a step is an adaptive search with results that are not yet in its history. The step does not
// end until all results are in the history.
func Searching(children *weirv1.Children) bool {
	return children.GetSearch() != nil && slices.ContainsFunc(children.List, func(trial *weirv1.Child) bool { return !trial.Recorded })
}

// AwaitsValues reports whether a child run cannot start because the sampler has not chosen its values yet.
func AwaitsValues(children *weirv1.Children, child *weirv1.Child) bool {
	return children.GetSearch() != nil && child.GetEach() == ""
}

// Curve holds the values that a trial has logged for the search's pruning metric.
type Curve = search.Curve

// NextSearchEvents returns the events that are due in the search of a step. curves holds the metrics by trial, and must
// be complete for trials that have ended. original is the loop that the step reproduces, or nil.
func NextSearchEvents(step *weirv1.Step, seed uint64, curves map[int]Curve, original *weirv1.Children) ([]*weirv1.SearchEvent, error) {
	var settings childSettings
	if err := json.Unmarshal([]byte(step.Config), &settings); err != nil {
		return nil, fmt.Errorf("settings of step %s: %w", step.Name, err)
	}
	return search.Study{Loop: step.Children, Each: settings.Each, Seed: seed, Step: step.Name, Original: original}.Next(curves)
}

// ApplySearchEvent appends an event to the history of a search, and updates its trial. The caller must cancel the run
// of a pruned trial, and call Proceed.
func ApplySearchEvent(children *weirv1.Children, event *weirv1.SearchEvent) error {
	return search.Apply(children, event)
}
