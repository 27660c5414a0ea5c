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
	"github.com/weir-ml/weir/cmd/weir/internal/drill"
)

// A kill at a checkpoint point can stay armed for a minute. Another kill in that time could destroy the remaining copy.
func TestDrillWaitsForPendingKill(t *testing.T) {
	step := &weirv1.Step{Name: "train", Assignment: &weirv1.Assignment{Copies: []*weirv1.Copies{{Listed: []uint32{0, 1}}}}}
	for _, id := range []string{"ps/0/1", "ps/1/1"} {
		step.Tasks = append(step.Tasks, &weirv1.Task{Id: id, State: weirv1.TaskState_TASK_STATE_RUNNING})
		step.Assignment.Servers = append(step.Assignment.Servers, &weirv1.Member{TaskId: id})
	}
	job := &trainingJob{run: &weirv1.Run{Steps: []*weirv1.Step{step}}, step: "train", version: 1, fullCopies: 2, reachedAt: time.Now().Add(-time.Minute)}
	if !job.isHealthy() {
		t.Fatal("a job without faults is not healthy")
	}
	job.victims = map[string]bool{"ps/1/1": true}
	if job.isHealthy() {
		t.Error("the job is healthy although a server is about to be killed")
	}
	job.victims, step.Tasks[1].Leaving = nil, true
	if job.isHealthy() {
		t.Error("the job is healthy although a server is leaving")
	}
}

// flakyLogClient fakes a series of leaders. Each streams one log line and then returns the next error in streamErrs.
type flakyLogClient struct {
	weirv1.ControlClient
	weirv1.Control_ReadLogsClient
	streamErrs []error
	sent       bool
}

func (l *flakyLogClient) ReadLogs(context.Context, *weirv1.ReadLogsRequest, ...grpc.CallOption) (weirv1.Control_ReadLogsClient, error) {
	return l, nil
}

func (l *flakyLogClient) Recv() (*weirv1.ReadLogsResponse, error) {
	l.sent = !l.sent
	if l.sent {
		return &weirv1.ReadLogsResponse{Lines: []*weirv1.LogLine{{Text: "a line"}}}, nil
	}
	end := l.streamErrs[0]
	l.streamErrs = l.streamErrs[1:]
	return nil, end
}

func TestFetchLogsRetriesAfterLeaderFailure(t *testing.T) {
	job := &trainingJob{runner: &runner{client: &flakyLogClient{streamErrs: []error{status.Error(codes.Unavailable, "connection reset"), io.EOF}}}}
	if lines, err := job.fetchLogs(t.Context(), job.run, job.step); err != nil || len(lines) != 1 {
		t.Errorf("got %d lines, want 1: %v", len(lines), err)
	}
}

func TestStallsAreJudgedByThePaceOfTheJob(t *testing.T) {
	for name, test := range map[string]struct {
		baselineGap time.Duration
		nextStepMS  int64
		isStalled   bool
	}{
		"the job without faults":       {0, 0, false},
		"a small model":                {time.Second, 2000, true},
		"a model that is slow to load": {3 * time.Minute, 2000, false},
		"a slow recovery is accepted":  {time.Second, 600_000, false},
	} {
		plan := &drill.Plan{Expect: drill.Expect{NextStepMS: test.nextStepMS}}
		job := trainingJob{runner: &runner{Options: Options{Plan: plan}, baselineGap: test.baselineGap}, progressedAt: time.Now().Add(-5 * time.Minute)}
		if got := job.isStalled(); got != test.isStalled {
			t.Errorf("%s: after five minutes, stalled = %v, want %v", name, got, test.isStalled)
		}
	}
}
