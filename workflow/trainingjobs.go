package workflow

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// checkTrainingJobs checks every training step, together with the steps that it reads, against the table in package
// settings. It runs last, because the steps that are read may come later in the file, or be in an enclosing workflow. It
// reports refusals and returns warnings.
func (s *session) checkTrainingJobs() (warnings []Problem) {
	reporters := make(map[*document]*syntax.Reporter)
	for _, job := range s.trainingJobs {
		d := job.scope.document
		if reporters[d] == nil {
			reporters[d] = syntax.NewReporter(d.File, d.Source)
		}
		job.checkTraining(reporters[d])
	}
	for _, d := range s.order {
		if reporters[d] != nil {
			found, _ := reporters[d].Err().(Problems)
			warnings = append(warnings, found...)
		}
	}
	return warnings
}

// scopedStep identifies a step by the compiler of its list of steps.
type scopedStep struct {
	scope *compiler
	name  string
}

// compiled returns nil if the step is invalid.
func (s scopedStep) compiled() *weirv1.Step { return s.scope.compiled[s.name] }

func (s scopedStep) traits() Traits { return TraitsOf(s.compiled().GetOperator()) }

// config returns the compiled settings, or nil if they are not final.
func (s scopedStep) config() map[string]any {
	if s.scope.provisional[s.name] {
		return nil
	}
	config, _ := syntax.DecodeOrNil(s.compiled().GetConfig()).(map[string]any)
	return config
}

// checkTraining reports the rules that a valid training step breaks.
func (s scopedStep) checkTraining(warnings *syntax.Reporter) {
	with := s.with()
	known := s.features(with)
	for _, v := range settings.Check(known, settings.Mistake, settings.Conflict, settings.LateConflict, settings.Risk, settings.NoEffect) {
		at := syntax.LocateSetting(with, v.Feature.Setting, with.At)
		switch {
		case v.Severity == settings.NoEffect:
			warnings.Report(at, "%v", v)
		case v.Severity == settings.Risk:
			warnings.Report(at, "this job is likely to fail: %v", v)
		case s.scope.isSubmitted:
			// The run must stay readable, so that a retry can correct it. Its task refuses the job.
		case v.Severity == settings.Mistake && s.hasIndirectData():
			warnings.Report(at, "%v", v)
		case (v.Severity == settings.LateConflict || s.hasIndirectData()) && s.isDispensable():
			warnings.Report(at, "this job fails if it runs: %v", v)
		default:
			s.scope.Report(at, "%v", v)
			return // The other violations often have the same cause.
		}
	}
}

// hasIndirectData reports whether a training step reads a split of an enclosing workflow, or a split whose "follow" or
// "unlabeled" setting is a reference. Release 1.0.0 did not check a step against such a split, so the step is refused
// only if its run is certain to fail.
func (s scopedStep) hasIndirectData() bool {
	split, output := s.producerOf(s.config()["data"])
	if output == "" {
		return false
	}
	with := split.scope.section.Get(split.name).Get("with")
	return split.scope != s.scope || with.Get("follow").StringValue() != "" || with.Get("unlabeled").StringValue() != ""
}

// features returns what the workflow determines about a training step.
func (s scopedStep) features(with *syntax.Node) settings.Features {
	job := operator.TrainingJob(s.config(), with)
	split, dataset := s.producerOf(job.Settings["data"])
	if (dataset == "train" || dataset == "all") && split.traits().Splits {
		job.Split = split.config()
	}
	validationSplit, output := s.producerOf(job.Settings["validation"])
	if output == "validation" && validationSplit.traits().Splits {
		job.ValidationSplit = validationSplit.config()
	}
	earlier, output := s.producerOf(job.Settings["from"])
	if output == "model" && earlier.traits().BuiltInLoop() {
		job.Earlier = earlier.config()
		earlierSplit, earlierDataset := earlier.producerOf(job.Earlier["data"])
		job.RepeatsData = dataset != "" && earlierSplit == split && earlierDataset == dataset
	}
	if parent := s.scope.parent; parent != nil {
		job.IsHalved = parent.compiled().GetChildren().GetHalving()
	}
	return settings.Of(job)
}

// producerOf returns the step and the output that a setting of s references. output is empty if there is none.
func (s scopedStep) producerOf(setting any) (producer scopedStep, output string) {
	text, _ := setting.(string)
	found, _ := expression.References(text)
	if len(found) != 1 || len(found[0].Path) < 3 || found[0].Path[0] != "steps" {
		return scopedStep{}, ""
	}
	path := found[0].Path
	for scope := s.scope; scope != nil; scope = scope.outer {
		if scope.section.Get(path[1]) != nil {
			return scopedStep{scope, path[1]}, strings.Join(path[2:], ".")
		}
	}
	return scopedStep{}, ""
}

// isDispensable reports whether a run can succeed although the step cannot: a condition may skip the step, or it belongs
// to a loop that tolerates failed runs.
func (s scopedStep) isDispensable() bool {
	if s.mayBeSkipped(make(map[scopedStep]bool)) {
		return true
	}
	parent := s.scope.parent
	if parent == nil {
		return false
	}
	loop := parent.scope.section.Get(parent.name)
	return loop.Get("best") != nil || loop.Get("max_failures") != nil || parent.isDispensable()
}

// mayBeSkipped reports whether a step or one of its dependencies has a condition. visited collects the examined steps.
func (s scopedStep) mayBeSkipped(visited map[scopedStep]bool) bool {
	if visited[s] {
		return false
	}
	visited[s] = true
	isSkipped := func(name string) bool { return scopedStep{s.scope, name}.mayBeSkipped(visited) }
	return s.scope.section.Get(s.name).Get("when") != nil || slices.ContainsFunc(s.compiled().GetNeeds(), isSkipped)
}
