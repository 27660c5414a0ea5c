package runs

import (
	"context"
	"maps"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/dataloader/stream"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/workflow"
)

const maxListedSegments = 4000

// ListSegments returns the files that a streaming training job reads, in order.
func (h Handler) ListSegments(ctx context.Context, request *weirv1.ListSegmentsRequest) (*weirv1.ListSegmentsResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	step, err := workflow.StreamingStep(run, request.GetStep())
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	var log stream.Log
	if err := log.Update(ctx, cas.New(ownership.StoreOfRun(c.Term, run)), step.Stream); err != nil {
		return nil, err
	}
	curve, err := series.Read(ctx, c.Blobs(), run.Id, step.Name)
	if err != nil {
		return nil, err
	}
	listed := proto.CloneOf(step.Stream)
	losses := maps.Collect(curve.Values(stream.LossMetric))
	listed.Segments = nil
	for i := int(min(request.GetAfter(), listed.Count)); i < len(log.Segments) && len(listed.Segments) < maxListedSegments; i++ {
		segment := proto.CloneOf(log.Segments[i])
		if _, _, end, ok := log.LossSteps(i); ok {
			if loss, isMeasured := losses[end]; isMeasured {
				segment.Loss = &loss
			}
		}
		segment.Fingerprint, listed.Segments = nil, append(listed.Segments, segment)
	}
	return &weirv1.ListSegmentsResponse{Step: step.Name, Stream: listed}, nil
}

// EndStream makes a streaming training job finish with the files that exist now.
func (h Handler) EndStream(ctx context.Context, request *weirv1.EndStreamRequest) (*weirv1.EndStreamResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	step, err := workflow.StreamingStep(run, request.GetStep())
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	end := &weirv1.StreamEnd{RunId: run.Id, Step: step.Name}
	_, err = c.runs().Change(ctx, run.Id, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_EndStream{EndStream: end}})
	return &weirv1.EndStreamResponse{}, err
}
