package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

// lose reports the loss of a task of A/train, with the version that the leader knows the job has reached.
func (l *log) lose(t testing.TB, id string, version, uncertainty uint64, exit *weirv1.Exit) *weirv1.Step {
	t.Helper()
	entry := taskStatus(id, weirv1.TaskState_TASK_STATE_LOST, exit, nil)
	entry.Reached = []*weirv1.Reached{{Training: "A/train", Version: version, Doubt: uncertainty}}
	l.mustApply(t, entry)
	return l.run(t, "A").Steps[0]
}

func TestProgressResetsRestartCount(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(2)))
	l.start(t)
	killed := &weirv1.Exit{Signal: "SIGKILL"}
	for i := range 100 { // fifty times the restart limit
		step := l.lose(t, fmt.Sprintf("A/train/1/ps/%d/%d", i%2, i/2+1), uint64(100*(i+1)), 10, killed)
		if step.Attempt != 1 || step.Restarts != 1 {
			t.Fatalf("after loss %d the step is in attempt %d, with %d restarts", i+1, step.Attempt, step.Restarts)
		}
		l.start(t)
	}
	// Now the job makes no progress: first one server dies, then the other.
	for i, want := range []uint32{2, 0} {
		step := l.lose(t, fmt.Sprintf("A/train/1/ps/%d/51", i), uint64(9000+100*i), 10, killed)
		if step.Restarts != want || (step.Attempt == 2) != (want == 0) {
			t.Fatalf("loss %d without progress: attempt %d, %d restarts", i+1, step.Attempt, step.Restarts)
		}
		l.start(t)
	}
}

func TestCrashLoopFailsAttempt(t *testing.T) {
	tests := map[string]struct {
		versions []uint64
		exits    []int32
		ends     bool
	}{
		"with their node":                 {[]uint64{500, 500, 500}, []int32{0, 0, 0}, false},
		"at one version":                  {[]uint64{500, 500, 500}, []int32{2, 2, 2}, true},
		"within the leader's uncertainty": {[]uint64{500, 493, 498}, []int32{2, 2, 2}, true},
		"at the start":                    {[]uint64{0, 0, 0}, []int32{2, 2, 2}, true},
		"in several ways":                 {[]uint64{500, 500, 500}, []int32{2, 3, 2}, false},
		"at different versions":           {[]uint64{500, 100, 400}, []int32{2, 2, 2}, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			l := newLog()
			l.mustApply(t, nodeJoined("n1"))
			l.mustApply(t, submit("A", trainStep(10)))
			l.start(t)
			var step *weirv1.Step
			for i, version := range test.versions {
				step = l.lose(t, fmt.Sprintf("A/train/1/worker/0/%d", i+1), version, 10, &weirv1.Exit{Code: test.exits[i], Message: "no rows"})
				l.start(t)
			}
			if (step.Attempt == 2) != test.ends {
				t.Fatalf("the step is in attempt %d: %s", step.Attempt, step.Reason)
			}
			if test.ends && !strings.Contains(step.Reason, fmt.Sprint("3 processes in its place ended like this, all at version ", test.versions[2])) {
				t.Errorf("the reason is %q", step.Reason)
			}
		})
	}
}

func TestSimultaneousLossesCountOnce(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(1)))
	for _, id := range l.start(t) {
		l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil))
	}
	if step := l.run(t, "A").Steps[0]; step.Attempt != 1 || step.Restarts != 1 {
		t.Fatalf("four processes died together: attempt %d, %d restarts", step.Attempt, step.Restarts)
	}
	l.place(t)
	l.mustApply(t, taskStatus("A/train/1/worker/0/2", weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Code: 1}, nil))
	if step := l.run(t, "A").Steps[0]; step.Attempt != 2 {
		t.Errorf("a process died again before the gang was complete: attempt %d, %d restarts", step.Attempt, step.Restarts)
	}
}

func TestSimultaneousLossesOfScoringWorkersCountOnce(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	step := trainStep(1)
	step.Operator, step.Config, step.Groups = "evaluate", "{}", slices.DeleteFunc(step.Groups, func(g *weirv1.TaskGroup) bool {
		return g.Role != weirv1.Role_ROLE_WORKER
	})
	l.mustApply(t, submit("A", step))
	workers := l.start(t)
	for _, id := range workers {
		l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil))
	}
	if step := l.run(t, "A").Steps[0]; len(workers) < 2 || step.Attempt != 1 || step.Restarts != 1 {
		t.Fatalf("%d workers died together: attempt %d, %d restarts", len(workers), step.Attempt, step.Restarts)
	}
}

// A stopping node may get tasks until the leader notices. They never start, so they do not count as losses.
func TestTaskThatNeverStartedIsNoLoss(t *testing.T) {
	l := newLog()
	l.mustApply(t, submit("A", commandStep("only")))
	for i := range 5 {
		l.mustApply(t, nodeJoined(fmt.Sprint("n", i)))
		l.place(t)
		l.replace(t)
		task := stateview.Desired(l.Machine)[0]
		if i%2 == 0 {
			l.mustApply(t, nodeStopped(task.Node))
			continue
		}
		status := taskStatus(task.TaskId, weirv1.TaskState_TASK_STATE_ENDED, &weirv1.Exit{Message: "not started: the agent stops"}, nil)
		status.GetTaskStatus().Pid = 0
		l.mustApply(t, status)
	}
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_RUNNING || run.Steps[0].Attempt != 1 {
		t.Errorf("the run is %v in attempt %d", run.State, run.Steps[0].Attempt)
	}
}

func TestPlannedFaultHappensOnce(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	step := trainStep(0)
	step.Faults = []*weirv1.Fault{{Step: "train", Role: weirv1.Role_ROLE_WORKER, Version: 5}}
	l.mustApply(t, submit("A", step))
	faults := func() (n int) {
		for _, spec := range stateview.Desired(l.Machine) {
			if spec.Fault != "" {
				n++
			}
		}
		return n
	}
	l.start(t)
	if faults() != 1 {
		t.Fatalf("%d faults are planned for the first attempt", faults())
	}
	l.lose(t, "A/train/1/worker/0/1", 5, 0, &weirv1.Exit{Signal: "SIGKILL"})
	for _, id := range []string{"A/train/1/worker/1/1", "A/train/1/ps/0/1", "A/train/1/ps/1/1"} {
		l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	}
	l.now = l.now.Add(1e12)
	if ids := l.start(t); len(ids) != 4 || faults() != 0 {
		t.Errorf("%d faults are planned for the second attempt, of %v", faults(), ids)
	}
}
