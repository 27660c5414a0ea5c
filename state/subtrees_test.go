package state_test

import (
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

// startJob starts a replicated job under a log format, with the given node for each worker and each server.
func startJob(t *testing.T, format uint32, config, workers, servers string) *log {
	l := newLog()
	l.copies, l.format = true, format
	step := trainStep(5)
	step.Config, step.Groups[0].Count, step.Groups[1].Count = config, uint32(len(workers)), uint32(len(servers))
	l.mustApply(t, submit("A", step))
	var plan []*weirv1.Placement
	for i, node := range workers + servers {
		id := fmt.Sprintf("A/train/1/worker/%d/1", i)
		if i >= len(workers) {
			id = fmt.Sprintf("A/train/1/ps/%d/1", i-len(workers))
		}
		l.mustApply(t, nodeJoined(string(node)))
		plan = append(plan, &weirv1.Placement{TaskId: id, Node: string(node)})
	}
	l.mustApply(t, placements(plan...))
	for _, p := range plan {
		l.mustApply(t, taskJoined(p.TaskId, "host:1"))
	}
	return l
}

func TestWorkersOwnSubtreesFromFormat7(t *testing.T) {
	for format, want := range map[uint32][3]string{
		6: {"[[0 1 2 3] [4 5 6 7] [8 9 10 11] [12 13 14 15]]", "[[0 1 2 3 12 15] [4 5 6 7 13] [8 9 10 11 14]]", "[[0 1 2 3 4] [5 6 7 8 9] [10 11 12 13 14 15]]"},
		7: {"[[0 1 2 3] [8 9 10 11] [4 5 6 7] [12 13 14 15]]", "[[0 1 2 3 14 15] [8 9 10 11 12 13] [4 5 6 7]]", "[[0 1 2 3 4 5] [12 13 14 15] [6 7 8 9 10 11]]"},
	} {
		l := startJob(t, format, `{"replicas": 16, "partitions": 2}`, "abab", "ab")
		for i, entry := range []*weirv1.Entry{nodeJoined("c"), kill("A/train/1/worker/3/1"), scale("A", 3, 0)} {
			l.mustApply(t, entry)
			var owned [][]uint32
			for _, worker := range l.assignment(t).Workers {
				owned = append(owned, worker.Indices)
			}
			if got := fmt.Sprint(owned); got != want[i] {
				t.Errorf("format %d, after %v: got %s, want %s", format, entry, got, want[i])
			}
		}
	}
}

func TestBackupsStartEvenFromFormat7(t *testing.T) {
	for format, want := range map[uint32][3]int{6: {4, 3, 2}, 7: {3, 3, 3}} {
		var backups [3]int
		for _, copies := range startJob(t, format, `{"replicas": 1, "partitions": 9}`, "a", "abc").assignment(t).Copies {
			backups[copies.Listed[1]]++
		}
		if backups != want {
			t.Errorf("format %d: the servers have %v backups, want %v", format, backups, want)
		}
	}
}

func TestPrimariesAlternateAcrossNodesFromFormat7(t *testing.T) {
	for _, c := range []struct {
		format        uint32
		servers, want string
	}{{6, "abc", "[0 0 0 1 1 2 2]"}, {7, "abc", "[0 1 2 0 1 2 0]"}, {7, "aaa", "[0 0 0 1 1 2 2]"}} {
		var primaries []uint32
		for _, copies := range startJob(t, c.format, `{"replicas": 1, "partitions": 7}`, "a", c.servers).assignment(t).Copies {
			primaries = append(primaries, copies.Listed[0])
		}
		if got := fmt.Sprint(primaries); got != c.want {
			t.Errorf("format %d, servers on %q: the primaries are %s, want %s", c.format, c.servers, got, c.want)
		}
	}
}

// A join that follows a snapshot copies the run, so it must reindex it although the job has not started.
func TestJoinsKeepIndexConsistent(t *testing.T) {
	l := newLog()
	l.copies = true
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, submit("A", trainStep(5)))
	l.place(t)
	for i, spec := range stateview.Desired(l.Machine) {
		if i == 1 {
			if _, err := l.Freeze(); err != nil {
				t.Fatal(err)
			}
		}
		l.mustApply(t, taskJoined(spec.TaskId, "host:1"))
		if got, want := l.Changes().Starting == "A", i == 0 || i == 2; got != want {
			t.Errorf("join %d skips reindexing: %v, want %v", i, got, want)
		}
		if err := l.CheckIndex(); err != nil {
			t.Fatal(err)
		}
	}
}
