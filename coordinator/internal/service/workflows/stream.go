package workflows

import (
	"context"
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/dataloader/stream"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

// planRewind makes a retry remove the segments that its request lists, if any.
func (c *call) planRewind(ctx context.Context, run *weirv1.Run, request *weirv1.RetryRunRequest, retry *weirv1.RunRetry) error {
	if len(request.GetWithout()) == 0 {
		return nil
	}
	if len(request.GetInputs()) > 0 {
		return errors.New("without: cannot be combined with new inputs; submit a new run to change them")
	}
	step, err := workflow.StreamingStep(run, request.GetStep())
	if err != nil {
		return err
	}
	var log stream.Log
	if err := log.Update(ctx, cas.New(ownership.StoreOfRun(c.Term, run)), step.Stream); err != nil {
		return err
	}
	retry.Step = step.Name
	retry.Rewind, err = log.Rewind(request.Without)
	return err
}
