package fork

import (
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// inspectedStep returns the training step that a request examines, or 0 if it continues to train.
func inspectedStep(request *weirv1.ForkRequest, parent *workflow.TrainConfig) (uint64, error) {
	switch {
	case !request.GetInspect():
		return 0, nil
	case request.GetPublish():
		return 0, errors.New("an inspection has no model to publish; set either inspect or publish")
	}
	return request.GetAt() + 1, parent.CheckInspection()
}
