package worker

import (
	"fmt"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training/shard"
)

func TestEachMissingReplicaHasOneStandInPerTurn(t *testing.T) {
	a := new(weirv1.Assignment)
	for i := range uint32(8) {
		a.Workers = append(a.Workers, &weirv1.Member{TaskId: fmt.Sprint(i), Indices: []uint32{2 * i, 2*i + 1}})
	}
	pushesOf := func(owned []uint32) []shard.Subtree {
		return shard.Cover(16, func(replica int) bool { return slices.Contains(owned, uint32(replica)) })
	}
	missing, before := []uint32{2, 3, 13}, make(map[uint32]string)
	for turn := range 3 {
		standIns := make(map[uint32]string)
		for _, task := range []string{"0", "2", "3", "4", "5", "7"} {
			for _, s := range StandIns(a, task, missing, turn, pushesOf) {
				if s.Hi-s.Lo != 2 {
					t.Errorf("%s computes %v, which its owner does not push", task, s)
				}
				for _, replica := range Leaves(s) {
					standIns[replica] += task
				}
			}
		}
		for _, replica := range missing {
			if len(standIns[replica]) != 1 || standIns[replica] == before[replica] {
				t.Errorf("turn %d: the stand-ins are %v, and were %v", turn, standIns, before)
			}
		}
		before = standIns
	}
}
