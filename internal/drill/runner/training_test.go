package runner

import (
	"context"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A kill at a point of a checkpoint may be due for a minute. Dealt meanwhile, the next one would take the other copy.
func TestDrillWaitsForAKillThatIsLate(t *testing.T) {
	step := &weirv1.Step{Name: "train", Assignment: &weirv1.Assignment{Copies: []*weirv1.Copies{{Listed: []uint32{0, 1}}}}}
	for _, id := range []string{"ps/0/1", "ps/1/1"} {
		step.Tasks = append(step.Tasks, &weirv1.Task{Id: id, State: weirv1.TaskState_TASK_STATE_RUNNING})
		step.Assignment.Servers = append(step.Assignment.Servers, &weirv1.Member{TaskId: id})
	}
	w := &trainingJob{run: &weirv1.Run{Steps: []*weirv1.Step{step}}, step: "train", version: 1, full: 2, since: time.Now().Add(-time.Minute)}
	if !w.isHealthy() {
		t.Fatal("a training without faults is not whole")
	}
	if w.struck = map[string]bool{"ps/1/1": true}; w.isHealthy() {
		t.Error("the next blow does not wait for a server that is about to die")
	}
	if w.struck, step.Tasks[1].Leaving = nil, true; w.isHealthy() {
		t.Error("the next blow does not wait for a server that moves")
	}
}

// dyingLeaders tell one line of a log each, and then end as ends says.
type dyingLeaders struct {
	weirv1.ControlClient
	weirv1.Control_ReadLogsClient
	ends []error
	told bool
}

func (l *dyingLeaders) ReadLogs(context.Context, *weirv1.ReadLogsRequest, ...grpc.CallOption) (weirv1.Control_ReadLogsClient, error) {
	return l, nil
}

func (l *dyingLeaders) Recv() (*weirv1.ReadLogsResponse, error) {
	if l.told = !l.told; l.told {
		return &weirv1.ReadLogsResponse{Lines: []*weirv1.LogLine{{Text: "a line"}}}, nil
	}
	end := l.ends[0]
	l.ends = l.ends[1:]
	return nil, end
}

func TestDrillOutlivesTheLeaderThatTellsItTheLog(t *testing.T) {
	w := &trainingJob{runner: &runner{client: &dyingLeaders{ends: []error{status.Error(codes.Unavailable, "connection reset"), io.EOF}}}}
	if lines, err := w.lines(t.Context()); err != nil || len(lines) != 1 {
		t.Errorf("%d lines of one: %v", len(lines), err)
	}
}
