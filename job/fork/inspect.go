package fork

import (
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// inspectedStep returns the training step that a request examines, or 0 if it continues to train.
func inspectedStep(request *weirv1.ForkRequest) (uint64, error) {
	switch {
	case request.GetDebug() && !request.GetInspect():
		return 0, errors.New("debug applies only to an inspection; set inspect too")
	case !request.GetInspect():
		return 0, nil
	case request.GetPublish():
		return 0, errors.New("an inspection has no model to publish; set either inspect or publish")
	}
	return request.GetAt() + 1, nil
}

// checkDebuggable returns an error unless one call of a PyTorch module computes a batch of the job.
func checkDebuggable(job *workflow.TrainConfig) error {
	const advice = "; examine the step with 'weir run records'"
	switch {
	case job.Model.Program == nil || job.Model.Program.Class == "":
		return errors.New("its model is not a PyTorch module, so the debugger has no code to stop in" + advice)
	case job.Catalog != nil:
		return errors.New("the debugger cannot run a retrieval model" + advice)
	case job.ModelParallel.Split == model.SplitPipeline:
		return errors.New("the debugger cannot run a pipeline, whose stages a worker schedules" + advice)
	}
	return nil
}
