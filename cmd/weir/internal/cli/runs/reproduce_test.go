package runs

import (
	"context"
	"math"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// recordedRuns is a cluster whose runs have the command step fit. It returns one point per page.
type recordedRuns struct {
	weirv1.ControlClient
	runs   map[string]*weirv1.Run
	points map[string][]map[string]float64
}

func (r recordedRuns) GetRun(_ context.Context, request *weirv1.GetRunRequest, _ ...grpc.CallOption) (*weirv1.GetRunResponse, error) {
	return &weirv1.GetRunResponse{Run: r.runs[request.Run]}, nil
}

func (r recordedRuns) ListPoints(_ context.Context, request *weirv1.ListPointsRequest, _ ...grpc.CallOption) (*weirv1.ListPointsResponse, error) {
	rest := r.points[request.Run][request.After:]
	if len(rest) == 0 {
		return new(weirv1.ListPointsResponse), nil
	}
	return &weirv1.ListPointsResponse{Points: []*weirv1.Point{{Step: request.After + 1, Values: rest[0]}}, More: len(rest) > 1}, nil
}

func TestReproduceComparesLoggedMetrics(t *testing.T) {
	cluster := recordedRuns{runs: make(map[string]*weirv1.Run), points: map[string][]map[string]float64{
		"low": {{"loss": 9}, {"loss": 1}}, "high": {{"loss": 9}, {"loss": 2}}, "nan": {{"loss": math.NaN()}},
		"fast": {{"train_runtime": 1}}, "slow": {{"train_runtime": 2}},
	}}
	for id := range strings.FieldsSeq("low high nan fast slow silent good bad cached") {
		cluster.runs[id] = &weirv1.Run{Id: id, Steps: []*weirv1.Step{{Name: "fit", Operator: "command"}}}
		child := &weirv1.Child{RunId: id, State: weirv1.RunState_RUN_STATE_SUCCEEDED}
		cluster.runs["loop-"+id] = &weirv1.Run{Steps: []*weirv1.Step{{Name: "all", Children: &weirv1.Children{List: []*weirv1.Child{child}}}}}
	}
	for id, value := range map[string]float64{"good": 0.9, "bad": 0.1} {
		cluster.runs[id].Logged = &weirv1.Logged{Metrics: map[string]*weirv1.LoggedMetric{"accuracy": {Value: value}}}
	}
	cluster.runs["cached"].Steps[0].ReusedFrom = "1/fit"
	for _, c := range []struct{ original, reproduced, want string }{
		{"low", "high", "fit.loss 1 2 DIFFERENT"},
		{"low", "silent", "fit.loss 1 - DIFFERENT"},
		{"good", "bad", "accuracy 0.9 0.1 DIFFERENT"},
		{"loop-low", "loop-high", "all.0.fit.loss 1 2 DIFFERENT"},
		{"nan", "nan", "fit.loss NaN NaN same"},
		{"fast", "slow", "1 2 not compared: depends on the machine warning:"},
		{"cached", "good", "accuracy - 0.9 not compared"},
		{"silent", "silent", "no digests, outputs or metrics to compare"},
	} {
		results, err := recordedResults(t.Context(), cluster, "", c.original, c.reproduced)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		err = printResults(&out, 1, 2, results)
		if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, c.want) || (err != nil) != strings.Contains(c.want, "DIFFERENT") {
			t.Errorf("%s and %s: got %q and error %v, want %q", c.original, c.reproduced, got, err, c.want)
		}
	}
}
