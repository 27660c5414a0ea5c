package state_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/state/stateview"
)

func TestWorkAndQueueListings(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.mustApply(t, submit("B", trainStep(5)))
	l.start(t) // A and B have two cores each
	l.mustApply(t, submit("C", commandStep("x")))
	var names []string
	for _, w := range l.Work("n1") {
		names = append(names, w.Name)
	}
	if got, want := strings.Join(names, ", "), "run 1 train, run 2 train"; got != want {
		t.Errorf("work on n1: %s, want %s", got, want)
	}
	plan, reason := l.plan(l.now)
	o := stateview.WaitReasons{Capacity: reason, Tasks: map[string]string{"B/train/1/ps/1/1": "the store is full"}}
	queue, total, last := stateview.Queue(l.Machine, plan, o, 1)
	if total != 2 || len(queue) != 1 {
		t.Fatalf("%d of %d, want the first of two", len(queue), total)
	}
	if w := queue[0]; w.Run != 3 || w.Processes != 1 || w.Needs.CpuMillis == 0 || !strings.Contains(w.Reason, "2 CPU by run 1 train") || len(last) != 1 {
		t.Errorf("first in the queue is %v", w)
	}
	queue, _, _ = stateview.Queue(l.Machine, plan, o, 10)
	if w := queue[1]; w.Name != "run 2 train" || w.Reason != "the store is full" {
		t.Errorf("second in the queue is %v", w)
	}
}
