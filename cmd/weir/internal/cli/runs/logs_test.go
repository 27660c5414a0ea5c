package runs

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// oneRun is a cluster that returns the same run for every name.
type oneRun struct {
	weirv1.ControlClient
	run *weirv1.Run
}

func (r oneRun) GetRun(context.Context, *weirv1.GetRunRequest, ...grpc.CallOption) (*weirv1.GetRunResponse, error) {
	return &weirv1.GetRunResponse{Run: r.run}, nil
}

func TestExplainEmptyLog(t *testing.T) {
	now := timestamppb.Now()
	run := &weirv1.Run{Steps: []*weirv1.Step{
		{Name: "train", ReusedFrom: "5/train", StartedAt: now}, {Name: "report", StartedAt: now}, {Name: "later"},
	}}
	for step, want := range map[string]string{
		"train":  "train was cached from an earlier run; see 'weir run logs 5 --step train'",
		"report": "no logs yet: the tasks have not written any output",
		"later":  "no logs yet: no task has started",
	} {
		var out strings.Builder
		if err := explainEmptyLog(t.Context(), oneRun{run: run}, &weirv1.ReadLogsRequest{Step: step}, &out); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("step %s: %q, want %q", step, out.String(), want)
		}
	}
}
