package runs

import (
	"slices"
	"testing"
)

func TestDescendantsFindsNestedChildRuns(t *testing.T) {
	records := testRecords(1, 7)
	for child, parent := range map[int]int{2: 1, 3: 1, 4: 3, 5: 4, 7: 6} {
		records[child-1].Run.Parent = records[parent-1].Run.Id + "/work/0"
	}
	a := open(t, "", newStore(t))
	follow(t, a, write(t, a, Head{}, 3, records))
	for root, want := range map[int][]uint64{1: {2, 3, 4, 5}, 4: {5}, 5: nil} {
		found, err := a.Descendants(t.Context(), records[root-1].Run.Id)
		var got []uint64
		for _, run := range found {
			got = append(got, run.Number)
		}
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("run %d: got %v, %v; want %v", root, got, err, want)
		}
	}
}
