package state_test

import (
	"errors"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
)

const (
	linkServer0 = "A/train/1/ps/0/1"
	linkServer1 = "A/train/1/ps/1/1"
	linkWorker0 = "A/train/1/worker/0/1"
	linkWorker1 = "A/train/1/worker/1/1"
)

func setAsideEntry(task, peer string, lastCopy bool) *weirv1.Entry {
	entry := lateEntry(task, "has a failed link")
	entry.GetLate().Peer, entry.GetLate().LastCopy = peer, lastCopy
	return entry
}

// Each case applies entries that the leader could have proposed from the same state, and so in either order.
func TestRacingVerdictsKeepTheLastCopy(t *testing.T) {
	for name, test := range map[string]struct {
		before  []*weirv1.Entry
		refused *weirv1.Entry
	}{
		"two servers report each other": {
			[]*weirv1.Entry{setAsideEntry(linkServer0, linkServer1, false)}, setAsideEntry(linkServer1, linkServer0, false),
		},
		"both ends of a worker's link": {
			[]*weirv1.Entry{setAsideEntry(linkServer0, linkWorker0, false)}, setAsideEntry(linkWorker0, linkServer0, false),
		},
		"a worker reports the last copy": {
			[]*weirv1.Entry{kill(linkServer0)}, setAsideEntry(linkServer1, linkWorker0, false),
		},
		"no link justifies dropping the last copy": {
			[]*weirv1.Entry{kill(linkServer0)}, setAsideEntry(linkServer1, linkWorker0, true),
		},
		"a short silence of a server that has just become the last copy": {
			[]*weirv1.Entry{setAsideEntry(linkServer0, linkWorker0, false)}, setAsideEntry(linkServer1, "", false),
		},
		"the assignment still lists a dead copy": {
			[]*weirv1.Entry{kill(linkWorker0), kill(linkWorker1), kill(linkServer0)}, setAsideEntry(linkServer1, "", false),
		},
		"the last worker": {
			[]*weirv1.Entry{setAsideEntry(linkWorker0, linkServer0, false)}, setAsideEntry(linkWorker1, linkServer0, false),
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := replicatedJob(t, 2, trainStep(5))
			for _, entry := range test.before {
				l.mustApply(t, entry)
			}
			if err := l.apply(test.refused).Err; !errors.Is(err, rules.ErrStale) {
				t.Errorf("got %v, want ErrStale", err)
			}
			if lineage := l.assignment(t).Lineage; lineage != 1 {
				t.Errorf("lineage %d: the job was rolled back", lineage)
			}
		})
	}
}

func TestUnresponsiveLastCopyCanBeSetAside(t *testing.T) {
	l := replicatedJob(t, 2, trainStep(5))
	l.mustApply(t, kill(linkServer0))
	l.mustApply(t, setAsideEntry(linkServer1, "", true))
}

func TestWorkerReplacedForALinkMovesAndCostsNoRestart(t *testing.T) {
	step := trainStep(0)
	step.Groups[slices.IndexFunc(step.Groups, func(g *weirv1.TaskGroup) bool { return g.Role == weirv1.Role_ROLE_WORKER })].Count = 1
	l := replicatedJob(t, 3, step)
	worker := func() *weirv1.Task {
		tasks := l.run(t, "A").Steps[0].Tasks
		return tasks[slices.IndexFunc(tasks, func(task *weirv1.Task) bool { return task.Role == weirv1.Role_ROLE_WORKER })]
	}
	for range 4 {
		old := worker()
		link := []string{old.Node, map[string]string{"n0": "n1", "n1": "n0", "n2": "n0"}[old.Node]}
		l.mustApply(t, taskStatus(old.Id, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Message: "was replaced", FailedLink: link}, nil))
		l.start(t)
		if now := worker(); now.Id == old.Id || slices.Contains(link, now.Node) {
			t.Fatalf("after a failed link %v the worker is %s on %s", link, now.Id, now.Node)
		}
	}
	l.wantReplicated(t, 2)
}
