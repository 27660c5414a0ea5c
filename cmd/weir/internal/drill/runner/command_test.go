package runner

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/drill"
	"github.com/weir-ml/weir/internal/fault"
)

func TestFaultWaitsForItsRank(t *testing.T) {
	rank := &weirv1.Task{State: weirv1.TaskState_TASK_STATE_RUNNING}
	job := &commandJob{
		step:    &weirv1.Step{Tasks: []*weirv1.Task{rank}},
		pending: []drill.CommandFault{{Fault: drill.Fault{Role: fault.Command, Index: 1}}},
	}
	if job.isDue() {
		t.Error("a fault is due for rank 1 of 1")
	}
	job.step.Tasks = append(job.step.Tasks, rank)
	if !job.isDue() {
		t.Error("no fault is due for rank 1 of 2")
	}
}
