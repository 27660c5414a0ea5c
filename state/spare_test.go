package state_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
)

// wantShares checks the number of replicas assigned to each worker.
func (l *log) wantShares(t testing.TB, want ...int) {
	t.Helper()
	var got []int
	for _, worker := range l.step(t).Assignment.GetWorkers() {
		got = append(got, len(worker.Indices))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("workers have %v replicas, want %v", got, want)
	}
}

// elasticJob starts a training job with 12 replicas and 2..4 workers.
func elasticJob(t testing.TB) *log {
	t.Helper()
	training := trainStep(5)
	training.Config, training.Groups[0].Most = `{"replicas": 12, "partitions": 6}`, 4
	l := replicatedJob(t, 2, training)
	l.joinCopies(t)
	return l
}

func TestSparesJoinAndLeaveIndividually(t *testing.T) {
	l := elasticJob(t)
	l.wantShares(t, 6, 6)
	l.wantWaiting(t, "Spare worker/2/1", "Spare worker/3/1")
	l.place(t)
	l.mustApply(t, taskJoined("A/train/1/worker/3/1", "host:3"))
	l.wantShares(t, 4, 4, 4) // without waiting for the other one
	l.mustApply(t, taskJoined("A/train/1/worker/2/1", "host:2"))
	l.wantShares(t, 3, 3, 3, 3)

	l.mustApply(t, preempt("train", "A/train/1/worker/0/1")) // not a spare
	l.mustApply(t, preempt("train", "A/train/1/ps/0/1"))
	l.wantShares(t, 3, 3, 3, 3)
	l.mustApply(t, preempt("train", "A/train/1/worker/2/1"))
	l.wantShares(t, 4, 4, 4)
	l.wantWaiting(t)
	l.endPreempted(t)
	l.wantWaiting(t, "Spare worker/2/2")
	l.wantReplicated(t, 2)
	if step := l.step(t); step.Assignment.ShortSince != nil || step.Preemptions != 0 || step.Restarts != 0 {
		t.Errorf("after the spare was preempted: %v", step)
	}
}

func TestSpareStandsInForALostWorker(t *testing.T) {
	l := elasticJob(t)
	l.start(t)
	l.mustApply(t, kill("A/train/1/worker/0/1"))
	l.wantWaiting(t, "Spare worker/0/2")
	l.mustApply(t, preemption(
		&weirv1.Preemption{RunId: "A", Step: "train", Attempt: 1, TaskId: "A/train/1/worker/3/1"},
		&weirv1.Preemption{RunId: "A", Step: "train", Attempt: 1, TaskId: "A/train/1/worker/2/1"}, // no longer a spare
	))
	l.wantShares(t, 6, 6)
	l.endPreempted(t)
	l.mustApply(t, kill("A/train/1/worker/1/1"))
	l.wantWaiting(t, "Repair worker/0/2")
}

// Without replication each partition has a fixed server, which may differ from its current one.
func TestSpareOfEarlierReleaseForcesRollback(t *testing.T) {
	l := elasticJob(t)
	l.place(t)
	l.mustApply(t, taskJoined("A/train/1/worker/2/1", "host:2"))
	l.copies = false
	l.mustApply(t, taskJoined("A/train/1/worker/3/1", "host:3"))
	if a := l.step(t).Assignment; len(a.Copies) > 0 || a.Lineage != 2 || a.Restore.GetVersion() != 50 {
		t.Fatalf("assignment: %v", a)
	}
	l.mustApply(t, preempt("train", "A/train/1/worker/3/1"))
	l.endPreempted(t)
	l.wantShares(t, 4, 4, 4)
	l.mustApply(t, preempt("train", ""))
	if l.step(t).Yield == nil {
		t.Error("the job does not yield after the old worker has left")
	}
}

func TestSparesLeaveADrainedNodeWithoutSuccessors(t *testing.T) {
	l := elasticJob(t)
	l.mustApply(t, nodeJoined("extra"))
	l.mustApply(t, placements(&weirv1.Placement{TaskId: "A/train/1/worker/2/1", Node: "extra"}))
	l.mustApply(t, taskJoined("A/train/1/worker/2/1", "host:2"))
	l.mustApply(t, drainEntry("extra", time.Time{}))
	if lost, _ := l.Stranded(l.now); len(lost) != 1 || lost[0].TaskId != "A/train/1/worker/2/1" {
		t.Errorf("stranded tasks: %v", lost)
	}
}

func TestScaleSetsAndClearsWorkerRange(t *testing.T) {
	l := elasticJob(t)
	l.start(t)
	toRange := func(minWorkers, maxWorkers uint32) *weirv1.Entry {
		entry := scale("A", minWorkers, 0)
		entry.GetScale().MostWorkers = maxWorkers
		return entry
	}
	for _, invalid := range [][2]uint32{{0, 3}, {4, 3}, {2, 13}} {
		if err := l.apply(toRange(invalid[0], invalid[1])).Err; !errors.Is(err, rules.ErrInvalid) {
			t.Errorf("%d..%d workers: %v", invalid[0], invalid[1], err)
		}
	}
	l.mustApply(t, scale("A", 0, 2))
	l.wantShares(t, 3, 3, 3, 3)
	l.mustApply(t, toRange(1, 5))
	l.wantWaiting(t, "Spare worker/4/1")
	l.mustApply(t, scale("A", 3, 0))
	l.wantShares(t, 4, 4, 4)
	l.wantWaiting(t)
}
