package shard

import (
	"fmt"
	"testing"
)

func TestCutKeepsShardsApart(t *testing.T) {
	for _, c := range []struct {
		ends       []int
		partitions int
	}{
		{[]int{1000}, 6},
		{[]int{3}, 6},
		{[]int{500, 1000}, 2},
		{[]int{500, 1000}, 5},
		{[]int{990, 1000}, 4},
		{[]int{10, 1000}, 4},
		{[]int{0, 0, 1000}, 3},
		{[]int{1000, 1000, 1000}, 7},
		{[]int{300, 900, 960, 1000}, 30},
		{[]int{1 << 30, 1<<31 - 1}, 1 << 16},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			next, last := 0, 0
			for p := range c.partitions {
				shard, first, end := Cut(c.ends, c.partitions, p)
				if first != next || end < first || end > c.ends[shard] || (shard > 0 && first < c.ends[shard-1]) {
					t.Fatalf("partition %d is [%d, %d) of shard %d, want it to begin at %d", p, first, end, shard, next)
				}
				if shard != last && shard != last+1 {
					t.Errorf("shard %d has no partition", last+1)
				}
				if len(c.ends) == 1 {
					if f, e := Range(c.ends[0], c.partitions, p); f != first || e != end {
						t.Errorf("partition %d is [%d, %d), of a whole model [%d, %d)", p, first, end, f, e)
					}
				}
				next, last = end, shard
			}
			if next != c.ends[len(c.ends)-1] || last != len(c.ends)-1 {
				t.Errorf("the last partition ends at %d, in shard %d", next, last)
			}
		})
	}
}
