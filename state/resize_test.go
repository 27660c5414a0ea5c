package state_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
)

// elasticLog runs the command A with 2..6 processes of one GPU each, and without any restarts.
type elasticLog struct {
	*leaderLog
	saved uint64
}

func newElasticLog(t *testing.T, preemptible bool, gpus map[string]uint32) *elasticLog {
	l := &elasticLog{leaderLog: newLeaderLog(t)}
	for name, n := range gpus {
		l.commit(gpuNode(name, n))
	}
	step := gangStep(2, 1)
	step.Groups[0].Most, step.MaxRestarts, step.Preemptible = 6, 0, new(preemptible)
	step.Groups[0].Resources.CpuMillis, step.Groups[0].Resources.MemoryBytes = 1, 1
	l.commit(submit("A", step))
	return l
}

func (l *elasticLog) step() *weirv1.Step { return l.run(l.t, "A").Steps[0] }

// settle plays the scheduler and the agents until nothing changes, and checks the size of the command.
func (l *elasticLog) settle(size int) {
	l.t.Helper()
	for range 4 {
		l.pass()
		if plan := l.queue.Pass(l.now, schedule.Full); len(plan.Preemptions) > 0 {
			l.commit(gangplan.Preemptions(plan))
		}
		desired := desiredIDs(l.log)
		for _, task := range l.step().Tasks {
			if slices.Contains(desired, task.Id) {
				l.commit(taskStatus(task.Id, running, nil, nil))
			} else {
				l.commit(taskStatus(task.Id, ended, nil, nil))
			}
		}
	}
	step := l.step()
	if len(step.Tasks) != size || step.State != weirv1.StepState_STEP_STATE_RUNNING || step.Restarts > 0 || step.Preemptions > 0 {
		l.t.Fatalf("want %d running processes without a restart, got %v", size, step)
	}
	previous := new(weirv1.GangPlace)
	for _, member := range step.Tasks {
		task, err := stateview.TaskOf(l.Machine, member.Id)
		if err != nil || task.Spec.Gang.Size != uint32(size) || task.Spec.Gang.NodeRank < previous.NodeRank {
			l.t.Fatalf("%s has the position %v after %v: %v", member.Id, task.Spec.GetGang(), previous, err)
		}
		previous = task.Spec.Gang
	}
}

func (l *elasticLog) saveAfter(d time.Duration) {
	l.now, l.saved = l.now.Add(d), l.saved+1
	l.commit(savedStatus(l.step().Tasks[0].Id, running, nil, l.saved))
}

func TestElasticCommandShrinksAndGrows(t *testing.T) {
	l := newElasticLog(t, false, map[string]uint32{"n1": 3, "n2": 2})
	l.settle(5)
	l.saveAfter(time.Hour)
	l.settle(5)

	l.commit(nodeLost("n2"))
	l.now = l.now.Add(time.Hour)
	lost, _ := l.Stranded(l.now)
	for _, status := range lost {
		l.commit(&weirv1.Entry{Command: &weirv1.Entry_TaskStatus{TaskStatus: status}})
	}
	l.settle(3)

	l.commit(gpuNode("n3", 8))
	l.pass()
	l.saveAfter(time.Second)
	l.settle(3) // The capacity has not been free for long.
	l.now = l.now.Add(time.Hour)
	l.settle(3) // An hour of work would be lost.
	l.saveAfter(0)
	l.settle(6)
	notes := slices.DeleteFunc(slices.Clone(l.step().Notes), func(note string) bool { return strings.HasPrefix(note, "restarted from") })
	if len(notes) != 2 || !strings.HasPrefix(notes[0], "changed from 5 to 3") || !strings.HasPrefix(notes[1], "changed from 3 to 6") {
		t.Errorf("notes = %q", notes)
	}
}

func TestElasticCommandLeavesCapacityToTheQueue(t *testing.T) {
	l := newElasticLog(t, false, map[string]uint32{"n1": 5})
	l.commit(submit("B", gangStep(1, 2)))
	l.settle(3)

	l.saveAfter(0)
	l.commit(submit("C", gangStep(1, 5)))
	l.commit(taskStatus("B/gang/1/command/0/1", ended, nil, nil))
	l.pass()
	l.saveAfter(time.Hour)
	l.settle(3) // The free GPUs are reserved for C.
}

func TestPreemptibleElasticCommandShrinksForTheQueue(t *testing.T) {
	l := newElasticLog(t, true, map[string]uint32{"n1": 6})
	l.settle(6)
	l.commit(submit("B", gangStep(1, 3)))
	l.settle(6) // It has no checkpoint to resume from.
	l.saveAfter(0)
	l.settle(3)
	if !slices.Contains(desiredIDs(l.log), "B/gang/1/command/0/1") {
		t.Errorf("B has not started: %v", desiredIDs(l.log))
	}
}
