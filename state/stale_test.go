package state_test

import (
	"errors"
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/retain"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/proto"
)

// wantStale applies an entry that must be rejected as stale and leave the run unchanged.
func (l *log) wantStale(t testing.TB, run, desc string, entry *weirv1.Entry) {
	t.Helper()
	before := l.run(t, run)
	if result := l.apply(entry); !errors.Is(result.Err, rules.ErrStale) {
		t.Errorf("%s: %v, want %v", desc, result.Err, rules.ErrStale)
	}
	if after := l.run(t, run); !proto.Equal(before, after) {
		t.Errorf("%s changed the run from %v to %v", desc, before, after)
	}
}

// A lost task stays listed until it is replaced. Its reports in the meantime are ignored.
func TestReportsOfLostTasksAreIgnored(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.start(t)
	const worker = "A/train/1/worker/0/1"
	l.mustApply(t, taskStatus(worker, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil))
	l.wantStale(t, "A", "outputs", outputs(worker, map[string]string{"digest": `"wrong"`}))
	l.wantStale(t, "A", "a failure", deliveryEntry(&weirv1.TaskDelivery{TaskId: worker, Delivery: &weirv1.TaskDelivery_Failure{
		Failure: &weirv1.TaskFailure{Message: "not finite", Permanent: true},
	}}))
	l.wantStale(t, "A", "joining", taskJoined(worker, "h:1"))
	l.mustApply(t, taskStatus(worker, weirv1.TaskState_TASK_STATE_ENDED, nil, map[string]string{"digest": `"wrong"`}))
	if run := l.run(t, "A"); run.State != weirv1.RunState_RUN_STATE_RUNNING || len(run.Steps[0].Outputs) > 0 {
		t.Errorf("a lost process has ended the run: %v", run)
	}
}

// The leader may plan from an outdated state. No part of such a plan is applied.
func TestStalePlansAreRejected(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, nodeJoined("n2"))
	large := func(name string) *weirv1.Step {
		step := commandStep(name)
		step.Groups[0].Resources = &weirv1.Resources{CpuMillis: 3000, MemoryBytes: 1 << 30} // of 4000
		return step
	}
	l.mustApply(t, submit("A", large("a"), large("b")))
	placeOn := func(node string, steps ...string) *weirv1.Entry {
		var plan []*weirv1.Placement
		for _, step := range steps {
			plan = append(plan, &weirv1.Placement{TaskId: fmt.Sprintf("A/%s/1/command/0/1", step), Node: node})
		}
		return placements(plan...)
	}
	l.wantStale(t, "A", "two processes where one fits", placeOn("n1", "a", "b"))
	l.wantStale(t, "A", "a process placed twice", placeOn("n1", "a", "a"))
	l.wantStale(t, "A", "an unknown node", placeOn("n3", "a"))
	l.wantStale(t, "A", "a process that is not waiting", placeOn("n1", "c"))
	l.mustApply(t, placeOn("n1", "a"))
	l.wantStale(t, "A", "a node that is full", placeOn("n1", "b"))
	l.mustApply(t, nodeLost("n2"))
	l.wantStale(t, "A", "a node that was lost", placeOn("n2", "b"))
}

func checkpoint(lineage uint32, version uint64, manifest string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{
		Training: "A/train", Lineage: lineage, Version: version, Manifest: manifest,
	}}}
}

func damageEntry(manifest string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Damage{Damage: &weirv1.CheckpointDamage{Training: "A/train", Manifest: manifest, Reason: "a bit is wrong"}}}
}

// A deposed leader may still commit an old checkpoint.
func TestNewestIntactCheckpointIsUsed(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.start(t)
	want := func(manifest string, kept int) {
		t.Helper()
		if got := l.run(t, "A").Steps[0].Checkpoint.GetManifest(); got != manifest || len(l.Checkpoints("A")) != kept {
			t.Errorf("the job resumes from %q, with %d checkpoints; want %q with %d", got, len(l.Checkpoints("A")), manifest, kept)
		}
	}
	for _, version := range []uint64{10, 20, 30} {
		l.mustApply(t, checkpoint(1, version, fmt.Sprint("m", version)))
	}
	l.mustApply(t, checkpoint(1, 20, "again"))
	l.mustApply(t, checkpoint(1, 25, "older"))
	l.mustApply(t, checkpoint(1, 30, "another"))
	want("m30", 3)
	if stateview.CheckpointSettled(l.Machine, "A/train", 1, 31) || !stateview.CheckpointSettled(l.Machine, "A/train", 1, 30) || !stateview.CheckpointSettled(l.Machine, "A/train", 1, 25) {
		t.Error("a checkpoint is settled when it, or a newer one, is committed")
	}
	l.mustApply(t, damageEntry("unknown"))
	l.mustApply(t, damageEntry(""))
	want("m30", 3)
	l.mustApply(t, damageEntry("m10"))
	want("m30", 2)
	l.mustApply(t, damageEntry("m30"))
	want("m20", 1)
	l.mustApply(t, damageEntry("m20"))
	want("", 0)
}

// A checkpoint may share chunks with every checkpoint from its base on.
func TestRetentionKeepsCheckpointsFromBase(t *testing.T) {
	var all []*weirv1.Checkpoint
	for version := uint64(10); version <= 60; version += 10 {
		all = append(all, &weirv1.Checkpoint{Version: version, Base: version / 30 * 30})
	}
	for last, want := range map[int]uint64{6: 50, 5: 30, 4: 30, 3: 20, 2: 10} {
		if got := retain.KeepCheckpoints(all[:last], 2)[0].Version; got != want {
			t.Errorf("of %d checkpoints those from version %d on are kept, want %d", last, got, want)
		}
	}
}
