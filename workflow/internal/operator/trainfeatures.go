package operator

import (
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// TrainingJob converts a training step to the form that the table in package settings checks. with is the step's "with"
// section without aliases, and may be nil.
func TrainingJob(config map[string]any, with *syntax.Node) settings.Job {
	job := settings.Job{Settings: config, Stated: []string{}}
	for _, f := range with.FieldsOrNil() {
		job.Stated = append(job.Stated, f.Name)
	}
	return job
}

// combinationRule rejects the settings of one training step that do not work together. The compiler repeats the check
// once it also knows the other steps.
func combinationRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	violations := settings.Check(settings.Of(TrainingJob(config, with)), settings.Mistake, settings.Conflict)
	if len(violations) == 0 {
		return "", ""
	}
	return violations[0].Feature.Setting, violations[0].Error()
}
