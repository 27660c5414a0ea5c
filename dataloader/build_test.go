package dataloader

import (
	"slices"
	"testing"
)

func TestHeadReturnsFirstRecords(t *testing.T) {
	files := []File{writeFile(t, "a.csv", tableCSV(10)), writeFile(t, "b.csv", tableCSV(200_000))}
	train, _, err := Describe(t.Context(), openFile, Description{Files: files, Label: "y", Ignore: []string{"note"}, Holdout: 0.25, Seed: 3})
	if err != nil {
		t.Fatal(err)
	}
	table, err := Open(t.Context(), openFile, train)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{1, 16, train.Records + 1} {
		head, err := Head(t.Context(), openFile, train, n)
		if err != nil {
			t.Fatal(err)
		}
		want := table.Block(0, min(n, train.Records))
		if head.Rows != want.Rows || !slices.Equal(head.Features, want.Features) || !slices.Equal(head.Labels, want.Labels) {
			t.Errorf("the first %d records differ from those of the table", n)
		}
	}
}
