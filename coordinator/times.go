package coordinator

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/explain/timeline"
)

// ShowTimes says where the time of a run went.
func (s *controlService) ShowTimes(ctx context.Context, request *weirv1.ShowTimesRequest) (*weirv1.ShowTimesResponse, error) {
	run, err := callOf(ctx).term.findRun(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	return timeline.Of(run, time.Now()), nil
}
