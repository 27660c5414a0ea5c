package state_test

import (
	"errors"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
)

func TestScalingRunningTraining(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.start(t)
	assignment := func() *weirv1.Assignment { return l.run(t, "A").Steps[0].Assignment }
	first := assignment()

	l.mustApply(t, scale("A", 4, 0))
	if assignment().Fence.Index != first.Fence.Index {
		t.Error("the assignment changed before the new workers joined")
	}
	wantIDs(t, l.start(t), "A/train/1/worker/2/1", "A/train/1/worker/3/1")
	if a := assignment(); len(a.Workers) != 4 || a.Lineage != first.Lineage || a.Fence.Index <= first.Fence.Index {
		t.Errorf("with four workers: %v", a)
	}

	l.mustApply(t, scale("A", 1, 0))
	if a := assignment(); len(a.Workers) != 1 || len(a.Workers[0].Indices) != 4 || a.Lineage != first.Lineage {
		t.Errorf("with one worker: %v", a)
	}
	if len(stateview.Desired(l.Machine)) != 3 {
		t.Errorf("desired tasks: %v", stateview.Desired(l.Machine))
	}
	if _, err := stateview.TaskOf(l.Machine, "A/train/1/worker/3/1"); !errors.Is(err, rules.ErrStale) {
		t.Errorf("a worker without a slot: got %v, want ErrStale", err)
	}
	for _, id := range []string{"A/train/1/worker/1/1", "A/train/1/worker/2/1", "A/train/1/worker/3/1"} {
		l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	}

	// Without replication, changing the number of servers rolls back to the checkpoint.
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{Training: "A/train", Lineage: 1, Version: 50, Manifest: "m"}}})
	l.mustApply(t, scale("A", 2, 3))
	wantIDs(t, l.start(t), "A/train/1/ps/2/1", "A/train/1/worker/1/2")
	if a := assignment(); len(a.Servers) != 3 || a.Lineage != first.Lineage+1 || a.Restore.GetVersion() != 50 {
		t.Errorf("with three servers: %v", a)
	}
	if run := l.run(t, "A"); run.Steps[0].Restarts != 0 {
		t.Errorf("got %d restarts, want 0", run.Steps[0].Restarts)
	}
}

func TestInvalidScalingIsRejected(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.mustApply(t, submit("B", commandStep("x")))
	for name, entry := range map[string]*weirv1.Entry{
		"more workers than replicas": scale("A", 5, 0), "more servers than partitions": scale("A", 0, 7),
		"no training": scale("B", 1, 0), "no run": scale("C", 1, 0),
	} {
		if result := l.apply(entry); result.Err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// Shards are assigned like replicas, with the units of one shard adjacent.
func TestShardsAreAssignedToWorkers(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	step := trainStep(5)
	step.Config = `{"replicas": 2, "partitions": 6, "model_parallel": {"shards": 3}}`
	l.mustApply(t, submit("A", step))
	l.start(t)
	for workers, want := range map[uint32][]uint32{2: {0, 1, 2}, 6: {0}} {
		l.mustApply(t, scale("A", workers, 0))
		l.start(t)
		a := l.run(t, "A").Steps[0].Assignment
		if len(a.Workers) != int(workers) || !slices.Equal(a.Workers[0].Indices, want) || a.Replicas != 2 {
			t.Errorf("with %d workers: %v", workers, a)
		}
	}
	if result := l.apply(scale("A", 7, 0)); result.Err == nil {
		t.Error("scaling to more workers than replica shards was accepted")
	}
}

// A queued job starts when it is scaled down to the processes that have joined.
func TestScalingDownStartsQueuedTraining(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.place(t)
	for _, id := range []string{"A/train/1/ps/0/1", "A/train/1/ps/1/1", "A/train/1/worker/0/1"} {
		l.mustApply(t, taskJoined(id, "host:"+id))
	}
	l.mustApply(t, scale("A", 1, 0))
	if step := l.run(t, "A").Steps[0]; step.State != weirv1.StepState_STEP_STATE_RUNNING || len(step.Assignment.GetWorkers()) != 1 {
		t.Errorf("step is %v with %v", step.State, step.Assignment)
	}
}
