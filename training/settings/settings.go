// Package settings is the one table of training settings. It answers two questions for the compiler, the tasks of a job
// and forks, and the manual's matrix is generated from it.
//
// What does a setting mean for the step cache, a retry, a fork and a refit? Start with Setting.
//
// Which features work together? Of returns the features of a job as far as they are known, and Check applies the rules in
// rules.go to them. The compiler knows the workflow, and a task also knows the data and the module, so each refuses a job
// as early as it can.
//
// This package does not check the range of a single value. Nor does it check the consistency of one section, such as
// "model" or "optimizer"; the package of that section does.
package settings

import (
	"slices"
	"strings"
)

// Setting describes a setting of the operators train and replicate.
type Setting struct {
	// Name is the name under which the setting is stored, not its alias.
	Name    string
	Affects Effect
	InRetry Retry
	InRefit Refit
}

// Effect is the part of a job's result that a setting affects. It decides how the step cache and forks treat the setting.
type Effect uint8

const (
	// Execution settings do not affect the result. The cache key omits them, and a fork can change them.
	Execution Effect = iota + 1
	// LaterSteps settings can take a new value from some step on, so a fork can change them. See also ForkFields.
	LaterSteps
	// AllSteps settings define the job from its first step, so a fork cannot change them.
	AllSteps
)

// Retry is what a retry does with a job's checkpoint if the setting has changed.
type Retry uint8

const (
	// Resumes keeps the checkpoint.
	Resumes Retry = iota + 1
	// MayResume keeps the checkpoint if the new value would have led to the same checkpoint.
	MayResume
	// StartsOver discards it.
	StartsOver
)

// Refit is the value that a setting has in a refit.
type Refit uint8

const (
	// Copied means that the refit uses the value from the step that it repeats.
	Copied Refit = iota + 1
	// Translated is like Copied, for a value that counts the steps or records of one job. Skips are renumbered for the
	// refit's data, other step numbers are kept, and a fork of the refit may specify its own value.
	Translated
	// Dropped means that the setting is omitted, because a refit has no records left to validate on.
	Dropped
	// Own is a value that the refit states itself.
	Own
	// NoRefit marks a setting of replicate only. A custom loop cannot be refitted.
	NoRefit
)

var table = []Setting{
	// The data.
	{"data", AllSteps, StartsOver, Own},
	{"order", AllSteps, StartsOver, Copied},
	{"batch", AllSteps, StartsOver, Copied},
	{"accumulate", AllSteps, StartsOver, Copied},
	{"epochs", LaterSteps, MayResume, Copied},
	{"stop_after", LaterSteps, MayResume, Copied},

	// The model.
	{"model", AllSteps, StartsOver, Copied},
	{"catalog", AllSteps, StartsOver, Copied},
	{"negatives", AllSteps, StartsOver, Copied},
	{"environment", AllSteps, StartsOver, Copied},
	{"instruction_set", AllSteps, StartsOver, Copied},

	// The script of a custom loop.
	{"command", AllSteps, StartsOver, NoRefit},
	{"code", AllSteps, StartsOver, NoRefit},
	{"files", AllSteps, StartsOver, NoRefit},
	{"accept_lost_state", LaterSteps, Resumes, NoRefit},

	// Optimization.
	{"optimizer", LaterSteps, MayResume, Copied},
	{"table", LaterSteps, StartsOver, Copied},
	{"embeddings", AllSteps, StartsOver, Copied},
	{"no_decay", AllSteps, StartsOver, Copied},
	{"clip_norm", LaterSteps, StartsOver, Copied},
	{"non_finite", LaterSteps, MayResume, Copied},

	// Validation.
	{"validation", AllSteps, StartsOver, Dropped},
	{"validate_every", AllSteps, StartsOver, Dropped},
	{"score", AllSteps, StartsOver, Dropped},
	{"patience", LaterSteps, MayResume, Dropped},

	// Earlier jobs.
	{"from", AllSteps, StartsOver, Copied},
	{"optimizer_state", AllSteps, StartsOver, Copied},
	{"again", AllSteps, StartsOver, Copied},
	{"changed_data", AllSteps, StartsOver, Copied},
	{"refit", AllSteps, StartsOver, Own},
	{"fork", AllSteps, StartsOver, Translated},

	// Distribution.
	{"mode", AllSteps, StartsOver, Copied},
	{"average_every", AllSteps, StartsOver, Copied},
	{"staleness", AllSteps, StartsOver, Copied},
	{"replicas", AllSteps, StartsOver, Copied},
	{"partitions", AllSteps, StartsOver, Copied},
	{"model_parallel", LaterSteps, MayResume, Copied},
	{"codec", AllSteps, StartsOver, Copied},
	{"transfer_precision", AllSteps, StartsOver, Copied},

	// Processes.
	{"workers", Execution, Resumes, Copied},
	{"servers", Execution, Resumes, Copied},
	{"copies", Execution, Resumes, Copied},
	{"rebalance", Execution, Resumes, Copied},
	{"double_after", Execution, Resumes, Copied},

	// Checkpoints.
	{"checkpoint_every", Execution, Resumes, Copied},
	{"checkpoint_interval", Execution, Resumes, Copied},
	{"checkpoint_keep", Execution, Resumes, Copied},
	{"checkpoint_history", Execution, Resumes, Copied},
	{"verify_versions", Execution, StartsOver, Copied}, // Its running digest covers every step.
}

// forkFields lists the fields that a fork can change, for the LaterSteps settings whose other fields affect all steps.
var forkFields = map[string][]string{
	"optimizer":      {"rate", "schedule"},
	"table":          {"optimizer.rate"},
	"model_parallel": {"shards"},
}

// derived maps each setting that only the compiler or the coordinators write to the setting whose row it shares.
var derived = map[string]string{"checkpoint_every_written": "checkpoint_every", "learned": "from"}

// All returns the settings that a workflow can state.
func All() []Setting { return slices.Clone(table) }

// Named returns the row of a stored setting, or the zero Setting if there is none.
func Named(name string) Setting {
	for _, s := range table {
		if s.Name == name || s.Name == derived[name] {
			return s
		}
	}
	return Setting{}
}

// InRefit returns the names of the settings that a refit treats in the given way.
func InRefit(treatment Refit) (names []string) {
	for _, s := range table {
		if s.InRefit == treatment {
			names = append(names, s.Name)
		}
	}
	return names
}

// ForkCanChange reports whether a fork can change the setting, or at least its ForkFields.
func (s Setting) ForkCanChange() bool { return s.Affects == Execution || s.Affects == LaterSteps }

// ForkFields returns the paths of the only fields that a fork can change, or nil if it treats the setting as a whole.
func (s Setting) ForkFields() []string { return slices.Clone(forkFields[s.Name]) }

// ForkChanges describes what a fork can change, for the fix in an error message.
func ForkChanges() string {
	var paths []string
	for _, s := range table {
		if s.Affects == LaterSteps && s.ForkFields() == nil {
			paths = append(paths, s.Name)
		}
		for _, field := range s.ForkFields() {
			paths = append(paths, s.Name+"."+field)
		}
	}
	return "a fork can change " + strings.Join(paths, ", ") + " and how the job is run"
}
