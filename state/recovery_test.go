package state_test

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
)

func recovery(r *weirv1.Recovery) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Recovery{Recovery: r}}
}

func TestRecoveryFromEarlierState(t *testing.T) {
	l := newLog()
	l.mustApply(t, putCoordinators(member("c1", "host1", true), member("c2", "host2", true), member("c3", "host3", true)))
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(0)))
	old := l.start(t)
	checkpoint := func(version uint64) *weirv1.Checkpoint {
		return &weirv1.Checkpoint{Training: "A/train", Lineage: 1, Version: version, Manifest: "manifest"}
	}
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: checkpoint(10)}})
	l.mustApply(t, submit("B", commandStep("wait")))
	l.place(t)
	const running = weirv1.TaskState_TASK_STATE_RUNNING
	l.mustApply(t, taskStatus("B/wait/1/command/0/1", running, nil, nil))

	newer := checkpoint(20)
	newer.Manifest = "later"
	l.mustApply(t, recovery(&weirv1.Recovery{Coordinator: member("c2", "host2", false), Checkpoints: []*weirv1.Checkpoint{newer}, Gone: []string{"manifest"}}))
	if members := l.Coordinators(); len(members) != 1 || members[0].Id != "c2" || !members[0].Voter {
		t.Errorf("the coordinators are %v", members)
	}
	if len(l.SchedulableNodes()) != 0 {
		t.Error("a node is schedulable before it has reconnected")
	}

	l.mustApply(t, nodeJoined("n1"))
	if desired := l.DesiredTaskIDs("n1"); !slices.Equal(desired, []string{"B/wait/1/command/0/1"}) {
		t.Errorf("desired tasks on the node: %v, want only the command", desired)
	}
	for _, id := range l.start(t) {
		if slices.Contains(old, id) || id == "A/train/1/worker/0/2" { // The lost part of the log may have used this id.
			t.Errorf("task id %s was reused", id)
		}
	}
	step := l.run(t, "A").Steps[0]
	if a := step.Assignment; a.GetFence().GetIncarnation() != 2 || a.Lineage <= 2 || a.Restore.GetVersion() != 20 || step.Restarts != 0 {
		t.Errorf("the job resumed with %v after %d restarts", a, step.Restarts)
	}
	if known := l.Checkpoints("A"); len(known) != 1 || known[0].Version != 20 {
		t.Errorf("its checkpoints are %v", known)
	}
}

func TestRecoveryWithoutSecretDropsRotation(t *testing.T) {
	for _, withoutSecret := range []bool{false, true} {
		l := newLog()
		l.mustApply(t, putCoordinators(member("c1", "host1", true)))
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Trust{Trust: &weirv1.TrustChange{
			Rotation: &weirv1.SecretRotation{From: "a", To: "b", Sealed: []byte("b"), Step: access.LearnSecret},
		}}})
		l.mustApply(t, recovery(&weirv1.Recovery{Coordinator: member("c1", "host1", true), WithoutSecret: withoutSecret}))
		if known := l.Directory().Rotation() != nil; known == withoutSecret {
			t.Errorf("restored without the secret: %v, rotation recorded: %v", withoutSecret, known)
		}
	}
}
