package worker

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestLosesCheckpoint(t *testing.T) {
	assignment := func(first string, promoted uint64, listed ...uint32) *weirv1.Assignment {
		return &weirv1.Assignment{
			Partitions: 1, Workers: []*weirv1.Member{{TaskId: first, Indices: []uint32{0, 1}}}, Servers: []*weirv1.Member{{TaskId: "ps/0/1"}, {TaskId: "ps/1/1"}},
			Copies: []*weirv1.Copies{{Listed: listed, Promoted: &weirv1.Fence{Index: promoted}}},
		}
	}
	before := assignment("worker/0/1", 5, 0, 1)
	for name, c := range map[string]struct {
		after *weirv1.Assignment
		lost  bool
	}{
		"a backup is lost":                    {assignment("worker/0/1", 5, 0), false},
		"the partition moves":                 {assignment("worker/0/1", 6, 1, 0), true},
		"the partition moves away and back":   {assignment("worker/0/1", 7, 0, 1), true},
		"another worker takes over replica 0": {assignment("worker/1/1", 5, 0, 1), true},
	} {
		if lost := losesCheckpoint(before, c.after); lost != c.lost {
			t.Errorf("%s: losesCheckpoint = %v", name, lost)
		}
	}
}
