package state_test

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestParentKeepsTheCheckpointOfAFork(t *testing.T) {
	l := newLog()
	commit := func(run string, version uint64) *weirv1.Checkpoint {
		c := &weirv1.Checkpoint{Training: run + "/train", Lineage: 1, Version: version, Base: version, Manifest: "m"}
		l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Checkpoint{Checkpoint: c}})
		return c
	}
	wantKept := func(want ...uint64) {
		t.Helper()
		var got []uint64
		for _, c := range l.Checkpoints("A") {
			got = append(got, c.Version)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the parent keeps the checkpoints %v, want %v", got, want)
		}
	}
	trunk, branch := trainStep(0), trainStep(0)
	trunk.Config = `{"replicas": 4, "partitions": 6, "checkpoint_keep": 1}`
	l.mustApply(t, submit("A", trunk))
	branch.Checkpoint = commit("A", 10)
	fork := submit("B", branch)
	fork.GetSubmit().Fork = &weirv1.Fork{Run: "A", Number: 1, Step: "train", At: 12, Checkpoint: branch.Checkpoint}
	l.mustApply(t, fork)
	commit("A", 20)
	commit("A", 30)
	wantKept(10, 30)
	commit("B", 20)
	commit("A", 40)
	wantKept(40)
}
