package registry

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
)

// scoredRegistry returns scores only for a request that names a model, as a coordinator does.
type scoredRegistry struct{ weirv1.ControlClient }

func (scoredRegistry) ListModels(_ context.Context, r *weirv1.ListModelsRequest, _ ...grpc.CallOption) (*weirv1.ListModelsResponse, error) {
	v := &weirv1.ModelVersion{Model: "flights", Version: 1, RunId: "R"}
	if r.Model != "" {
		v.Run, v.Metric, v.Score = 7, "fit.loss", 0.25
	}
	return &weirv1.ListModelsResponse{Versions: []*weirv1.ModelVersion{v}}, nil
}

func (scoredRegistry) DescribeModel(context.Context, *weirv1.DescribeModelRequest, ...grpc.CallOption) (*weirv1.DescribeModelResponse, error) {
	return nil, errors.New("no gateway")
}

func TestModelVersionsShowTheirScores(t *testing.T) {
	for format, want := range map[output.Format]string{"text": "fit.loss 0.25", "json": `"score": 0.25`} {
		var out strings.Builder
		if err := showModel(t.Context(), scoredRegistry{}, "flights@1", format, &out); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("got %s, %v; want %s", out.String(), err, want)
		}
	}
}
