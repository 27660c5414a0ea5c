package main

import (
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A kill at a point of a checkpoint may be due for a minute. Dealt meanwhile, the next one would take the other copy.
func TestDrillWaitsForAKillThatIsLate(t *testing.T) {
	step := &weirv1.Step{Name: "train", Assignment: &weirv1.Assignment{Copies: []*weirv1.Copies{{Listed: []uint32{0, 1}}}}}
	for _, id := range []string{"ps/0/1", "ps/1/1"} {
		step.Tasks = append(step.Tasks, &weirv1.Task{Id: id, State: weirv1.TaskState_TASK_STATE_RUNNING})
		step.Assignment.Servers = append(step.Assignment.Servers, &weirv1.Member{TaskId: id})
	}
	w := &drilled{run: &weirv1.Run{Steps: []*weirv1.Step{step}}, step: "train", version: 1, full: 2, since: time.Now().Add(-time.Minute)}
	if !w.isWhole() {
		t.Fatal("a training without faults is not whole")
	}
	if w.struck = map[string]bool{"ps/1/1": true}; w.isWhole() {
		t.Error("the next blow does not wait for a server that is about to die")
	}
	if w.struck, step.Tasks[1].Leaving = nil, true; w.isWhole() {
		t.Error("the next blow does not wait for a server that moves")
	}
}
