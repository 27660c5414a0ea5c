package state_test

import (
	"errors"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
)

func putCoordinators(members ...*weirv1.Coordinator) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: &weirv1.Coordinators{Coordinators: members}}}
}

func removeCoordinator(id string) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_RemoveCoordinator{RemoveCoordinator: id}}
}

func member(id, address string, voter bool) *weirv1.Coordinator {
	return &weirv1.Coordinator{Id: id, Address: address + ":1", RaftAddress: address + ":2", Voter: voter}
}

func TestCoordinatorMembership(t *testing.T) {
	l := newLog()
	members := func() string {
		var text []string
		for _, m := range l.Coordinators() {
			word := m.Id + "@" + m.Address
			if m.Voter {
				word += "+"
			}
			text = append(text, word)
		}
		return strings.Join(text, " ")
	}
	for _, test := range []struct {
		entry *weirv1.Entry
		want  string
		err   error
	}{
		{putCoordinators(member("c2", "b", true), member("c1", "a", true)), "c1@a:1+ c2@b:1+", nil},
		{putCoordinators(member("c3", "c", false)), "c1@a:1+ c2@b:1+ c3@c:1", nil},
		{putCoordinators(member("c2", "d", true), member("", "e", true)), "c1@a:1+ c2@b:1+ c3@c:1", rules.ErrInvalid},
		{putCoordinators(member("c2", "d", true)), "c1@a:1+ c2@d:1+ c3@c:1", nil},
		{removeCoordinator("c1"), "c2@d:1+ c3@c:1", nil},
		{removeCoordinator("c1"), "c2@d:1+ c3@c:1", rules.ErrNotFound},
		{removeCoordinator("c2"), "c2@d:1+ c3@c:1", rules.ErrInvalid}, // c3 is not a voter yet
		{putCoordinators(member("c3", "c", true)), "c2@d:1+ c3@c:1+", nil},
		{removeCoordinator("c2"), "c3@c:1+", nil},
	} {
		if result := l.apply(test.entry); !errors.Is(result.Err, test.err) {
			t.Errorf("%v: %v, want %v", test.entry, result.Err, test.err)
		}
		if got := members(); got != test.want {
			t.Errorf("after %v: %s, want %s", test.entry, got, test.want)
		}
	}
}

func TestRetriedTrainingResumesFromCheckpoint(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(0)))
	l.start(t)
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: &weirv1.Checkpoint{Training: "A/train", Lineage: 1, Version: 50, Manifest: "m"}}})
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: "A"}})
	l.mustApply(t, retry("A", "", stateview.Runs(l.Machine, 1)))
	wantIDs(t, l.start(t)) // The processes of the first attempt are still alive.
	for _, id := range []string{"A/train/1/worker/0/1", "A/train/1/worker/1/1", "A/train/1/ps/0/1", "A/train/1/ps/1/1"} {
		l.mustApply(t, taskStatus(id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
	}
	wantIDs(t, l.start(t), "A/train/2/ps/0/1", "A/train/2/ps/1/1", "A/train/2/worker/0/1", "A/train/2/worker/1/1")
	if got := l.run(t, "A").Steps[0].Assignment; got.Lineage != 3 || got.Restore.GetVersion() != 50 {
		t.Errorf("the second attempt starts with %v", got)
	}
}
