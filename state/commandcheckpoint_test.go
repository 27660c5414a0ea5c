package state_test

import (
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

// savedStatus returns a status of a command that includes a checkpoint with the given version.
func savedStatus(id string, to weirv1.TaskState, exit *weirv1.Exit, version uint64) *weirv1.Entry {
	status := taskStatus(id, to, exit, nil)
	status.GetTaskStatus().Saved = &weirv1.Checkpoint{Version: version, File: "state", Manifest: fmt.Sprintf("saved/%d", version), ModelDigest: fmt.Sprint(version)}
	return status
}

func savedVersions(checkpoints []*weirv1.Checkpoint) (versions []uint64) {
	for _, c := range checkpoints {
		versions = append(versions, c.Version)
	}
	return versions
}

func TestCommandResumesFromCheckpoint(t *testing.T) {
	const running, lost = weirv1.TaskState_TASK_STATE_RUNNING, weirv1.TaskState_TASK_STATE_LOST
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	step := commandStep("count")
	step.MaxRestarts = 1
	l.mustApply(t, submit("A", step))
	l.place(t)
	for version := range uint64(4) {
		id := fmt.Sprintf("A/count/1/command/0/%d", version+1)
		l.mustApply(t, savedStatus(id, running, nil, version*10+1))
		l.mustApply(t, savedStatus(id, lost, &weirv1.Exit{Signal: "SIGKILL", Code: 137}, version*10+2)) // more kills than restarts
		l.now = l.run(t, "A").Steps[0].GetNotBefore().AsTime()
		l.place(t)
	}
	task, err := stateview.TaskOf(l.Machine, "A/count/1/command/0/5")
	if err != nil {
		t.Fatal(err)
	}
	if got := savedVersions(task.Spec.Saved); fmt.Sprint(got) != "[32 31]" {
		t.Errorf("the next process can resume from %v", got)
	}
	if got := savedVersions(l.Checkpoints("A")); fmt.Sprint(got) != "[31 32]" {
		t.Errorf("retained checkpoints: %v", got)
	}

	l.apply(savedStatus("A/count/1/command/0/4", running, nil, 99))
	if l.run(t, "A").Steps[0].Checkpoint.Version != 32 {
		t.Error("a replaced process recorded a checkpoint")
	}
	l.mustApply(t, savedStatus("A/count/1/command/0/5", lost, &weirv1.Exit{Signal: "SIGKILL", Code: 137}, 32))
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_FAILED {
		t.Errorf("a command without a new checkpoint restarts forever: %v", run.State)
	}
}

func TestCanceledCommandResumesFromFinalCheckpoint(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", commandStep("count")))
	l.place(t)
	const first = "A/count/1/command/0/1"
	l.mustApply(t, savedStatus(first, weirv1.TaskState_TASK_STATE_RUNNING, nil, 1))
	l.mustApply(t, cancel("A"))
	l.mustApply(t, retry("A", "count", stateview.Runs(l.Machine, 1))) // immediately, while the process is still saving
	l.place(t)
	if l.Observed(savedStatus(first, weirv1.TaskState_TASK_STATE_RUNNING, nil, 2).GetTaskStatus()) {
		t.Error("a status with a new checkpoint counts as already observed")
	}
	l.mustApply(t, savedStatus(first, weirv1.TaskState_TASK_STATE_ENDED, &weirv1.Exit{}, 2))
	l.place(t)
	task, err := stateview.TaskOf(l.Machine, "A/count/2/command/0/1")
	if err != nil {
		t.Fatal(err)
	}
	if got := savedVersions(task.Spec.Saved); fmt.Sprint(got) != "[2 1]" {
		t.Errorf("the next process can resume from %v", got)
	}
}

func TestCommandWithCheckpointSurvivesNodeLoss(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", commandStep("count")))
	l.mustApply(t, submit("B", commandStep("pay")))
	l.place(t)
	l.mustApply(t, savedStatus("A/count/1/command/0/1", weirv1.TaskState_TASK_STATE_RUNNING, nil, 1))
	for _, id := range []string{"A/count/1/command/0/1", "B/pay/1/command/0/1"} {
		l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGTERM", WithNode: true}, nil))
	}
	if a, b := l.run(t, "A"), l.run(t, "B"); a.State != weirv1.RunState_RUN_STATE_RUNNING || b.State != weirv1.RunState_RUN_STATE_FAILED {
		t.Errorf("after the loss of their node: %v with a checkpoint, %v without", a.State, b.State)
	}
}

func TestCheckpointsOfCommandsNeedTheirFormat(t *testing.T) {
	l := newLog()
	l.format = 2
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", commandStep("count")))
	l.place(t)
	l.mustApply(t, savedStatus("A/count/1/command/0/1", weirv1.TaskState_TASK_STATE_RUNNING, nil, 1))
	if found := l.Checkpoints("A"); len(found) != 0 {
		t.Errorf("format 2 has %v", found)
	}
}
