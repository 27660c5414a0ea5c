package settings

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/internal/humanize"
)

// Rule restricts the jobs that have a feature.
type Rule struct {
	Feature Feature
	Relation
	Reason, Fix string
}

// Relation is what a rule demands of a job's other features.
type Relation struct {
	// The job must have none of Excludes, or at least one of Requires. A rule has only one of these lists.
	Excludes, Requires []Feature
	// Given limits the rule to the jobs that also have these features.
	Given []Feature
}

func excludes(features ...Feature) Relation { return Relation{Excludes: features} }

func requires(alternatives ...Feature) Relation { return Relation{Requires: alternatives} }

func (r Relation) given(features ...Feature) Relation {
	r.Given = features
	return r
}

// Severity decides who refuses a job that breaks a rule. The levels exist so that no workflow that succeeded with a
// release is refused by a later one.
type Severity uint8

const (
	// Mistake is refused by the compiler. The job can run, so a task accepts it if the value came from another step.
	Mistake Severity = iota
	// Conflict is refused by the compiler and by tasks.
	Conflict
	// LateConflict is a Conflict that some release found only in the task. If a run can succeed without the job, for example
	// because the job has a condition, the compiler only warns.
	LateConflict
	// NoEffect is never refused. The compiler warns.
	NoEffect
	// Risk makes a job fail with most data, but not with all. The compiler warns.
	Risk
)

var rules = [...][]Rule{Mistake: mistakes, Conflict: conflicts, LateConflict: lateConflicts, NoEffect: withoutEffect, Risk: risks}

// Rules returns the rules of a severity. The caller must not modify them.
func Rules(severity Severity) []Rule { return rules[severity] }

// Violation is a rule that a job breaks. Its Excludes lists only the features that the job has.
type Violation struct {
	Rule
	Severity Severity
}

// Error describes the problem, its reason and the fix.
func (v Violation) Error() string {
	subject := v.Feature.Name
	if len(v.Given) > 0 {
		subject += " with " + List(v.Given, "and")
	}
	with, without := "is not supported with", "requires"
	if v.Severity == NoEffect {
		with, without = "has no effect with", "has no effect without"
	}
	problem := with + " " + List(v.Excludes, "or")
	if len(v.Requires) > 0 {
		problem = without + " " + List(v.Requires, "or")
	}
	return fmt.Sprintf("%s %s, because %s; %s", subject, problem, v.Reason, v.Fix)
}

// List joins the names of features with a conjunction.
func List(features []Feature, conjunction string) string {
	var names []string
	for _, feature := range features {
		names = append(names, feature.Name)
	}
	return humanize.List(names, conjunction)
}

// Check returns the rules of the given severities that a job breaks, whatever its Unknown features turn out to be.
func Check(known Features, severities ...Severity) (violations []Violation) {
	for _, severity := range severities {
		for _, rule := range rules[severity] {
			if rule.isBrokenBy(known) {
				rule.Excludes = known.filter(rule.Excludes, Present)
				violations = append(violations, Violation{rule, severity})
			}
		}
	}
	return violations
}

func (r Rule) isBrokenBy(known Features) bool {
	if !known.Has(r.Feature) || len(known.filter(r.Given, Present)) < len(r.Given) {
		return false
	}
	if len(r.Requires) > 0 {
		return len(known.filter(r.Requires, Absent)) == len(r.Requires)
	}
	return slices.ContainsFunc(r.Excludes, known.Has)
}

// filter returns the features that have the given presence.
func (f Features) filter(features []Feature, presence Presence) []Feature {
	return slices.DeleteFunc(slices.Clone(features), func(feature Feature) bool { return f[feature] != presence })
}

// Conflict returns the first reason why a task must refuse the job, or nil.
func (f Features) Conflict() error {
	if violations := Check(f, Conflict, LateConflict); len(violations) > 0 {
		return violations[0]
	}
	return nil
}

// Allow returns an error if the job cannot also have a feature, such as Fork or Halving.
func (f Features) Allow(feature Feature) error {
	extended := Features{}
	maps.Copy(extended, f)
	extended[feature] = Present
	for _, v := range Check(extended, Mistake, Conflict, LateConflict) {
		if v.Feature == feature || slices.Contains(v.Excludes, feature) {
			return v
		}
	}
	return nil
}

// DependsOnTiming reports whether the job's result may differ from run to run, so that it must not be cached.
func (f Features) DependsOnTiming() bool { return !f.Has(Sync) && !f.Has(Local) }
