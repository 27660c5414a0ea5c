package dataloader

import (
	"slices"
	"strings"
	"testing"
)

func TestRenumberMatchesPositionsInFiles(t *testing.T) {
	a, b, c := File{Path: "a.csv", Records: 10}, File{Path: "b.csv", Records: 10}, File{Path: "c.csv", Records: 5}
	from := Dataset{Files: []File{a, b}, Selection: &Selection{From: 18}}.Without([]int{4, 0})
	records := []int{13, 0, 6, 0} // They are row 7 of b, row 4 of a, and row 0 of b.
	for name, test := range map[string]struct {
		to   Dataset
		want []int
	}{
		"all records":    {Dataset{Files: []File{a, b}}, []int{4, 10, 17}},
		"another order":  {Dataset{Files: []File{c, b, a}}, []int{5, 12, 19}},
		"a file twice":   {Dataset{Files: []File{a, b, a}}, []int{4, 10, 17, 24}},
		"fewer selected": {Dataset{Files: []File{a, b}, Selection: &Selection{From: 12}}.Without([]int{5, 0}), []int{5}},
	} {
		got, err := Renumber(t.Context(), nil, from, nil, test.to, records)
		if err != nil || !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, %v, want %v", name, got, err, test.want)
		}
	}
	_, err := Renumber(t.Context(), nil, from, nil, Dataset{Files: []File{a, c}}, records)
	if err == nil || !strings.Contains(err.Error(), "b.csv: the second dataset lacks this file") {
		t.Errorf("without a file: got %v", err)
	}
}
