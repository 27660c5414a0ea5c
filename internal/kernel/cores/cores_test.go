package cores

import (
	"slices"
	"testing"
)

func TestEachVisitsEveryItemOnce(t *testing.T) {
	byThread := make([][]int, 3)
	Each(len(byThread), 7, func(thread, item int) { byThread[thread] = append(byThread[thread], item) })
	if got := slices.Sorted(slices.Values(slices.Concat(byThread...))); !slices.Equal(got, []int{0, 1, 2, 3, 4, 5, 6}) {
		t.Errorf("got the items %v", got)
	}
}
