package workflow

import (
	"encoding/json"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
)

// memoryDependsOnInputs reports whether the default memory of a step may be too small for its model or its data: the step
// decodes files, trains, or loads a trained model. Deployments are sized by their serving pool.
func memoryDependsOnInputs(op *operator.Operator) bool {
	if op.Splits || op.Trains {
		return true
	}
	return !op.Outlives && slices.ContainsFunc(op.Settings.Settings, func(s Setting) bool { return s.Type.Kind == Model })
}

// TrainsTrees reports whether a compiled step trains gradient-boosted trees.
func TrainsTrees(step *weirv1.Step) bool {
	var config struct{ Model struct{ Trees any } }
	return json.Unmarshal([]byte(step.GetConfig()), &config) == nil && config.Model.Trees != nil
}
