package state_test

import (
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

func lateEntry(task, reason string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Late{Late: &weirv1.TaskLate{TaskId: task, Reason: reason}}}
}

// An unresponsive process keeps its slot. When it recovers it gets a longer timeout, unless the pause was too long for
// that to help.
func TestLateProcessKeepsItsSlot(t *testing.T) {
	const worker = "A/train/1/worker/0/1"
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.start(t)
	find := func() stateview.TrainingTask {
		t.Helper()
		status, _ := stateview.TrainingStatusOf(l.Machine, "A/train")
		i := slices.IndexFunc(status.Tasks, func(task stateview.TrainingTask) bool { return task.ID == worker })
		if i < 0 {
			t.Fatalf("the task lost its slot: %v", status.Tasks)
		}
		return status.Tasks[i]
	}
	for _, c := range []struct {
		pause  time.Duration
		lapses uint32
	}{{30 * time.Second, 1}, {30 * time.Second, 1}, {time.Second, 2}, {time.Second, 3}, {10 * time.Second, 3}} {
		l.mustApply(t, lateEntry(worker, "has not answered for 500ms"))
		if got := find().LateSince; !got.Equal(l.now) {
			t.Fatalf("it is late since %v, want %v", got, l.now)
		}
		l.now = l.now.Add(c.pause - time.Second) // The next entry is one second later.
		l.mustApply(t, lateEntry(worker, ""))
		if task := find(); !task.LateSince.IsZero() || task.Lapses != c.lapses {
			t.Errorf("after a pause of %v it has %d lapses, want %d", c.pause, task.Lapses, c.lapses)
		}
	}
	if run := l.run(t, "A"); run.Steps[0].Restarts != 0 {
		t.Errorf("%d restarts were counted", run.Steps[0].Restarts)
	}
}
