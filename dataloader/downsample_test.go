package dataloader

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

func TestDownsampledListsInMemoryAndInAFile(t *testing.T) {
	content := "id,history,ratings,click\n"
	for i := range 3000 {
		content += fmt.Sprintf("%d,a||b,%[1]d|1|2,%d\n", i, isSick(i))
	}
	parts, err := Divide(t.Context(), openFile, Description{
		Edition: edition.Newest, Files: []File{writeFile(t, "clicks.csv", content+"0,a|b,1,0\n")}, Label: "click", Holdout: 0.2,
		Normalize: "none", Categories: []string{"sum(each(history), ratings)"}, BadRecords: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	train, err := parts.Train.Downsampled(t.Context(), openFile, map[string]float64{"0": 0.1}, 1)
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "table"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := Write(t.Context(), openFile, train, file); err != nil {
		t.Fatal(err)
	}
	stored, err := os.ReadFile(file.Name())
	if err != nil || Verify(stored) != nil {
		t.Fatal(err, Verify(stored))
	}
	mapped, _ := Map(stored) // Verify has checked the header.
	opened, err := Open(t.Context(), openFile, train)
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	if err := ReadTexts(t.Context(), openFile, train, []string{"id"}, func(f []string) error { ids = append(ids, fmt.Sprint(f[0])); return nil }); err != nil {
		t.Fatal(err)
	}
	for _, table := range []*Table{opened, mapped} {
		var counts [2]int
		for r := range table.Records() {
			b := table.Block(r, r+1)
			counts[b.Labels[0]]++
			if id := b.Features[0]; fmt.Sprint(id) != ids[r] || b.Weights[0] != float32(10-9*b.Labels[0]) || !slices.Equal(b.ListWeights, []float32{id, 0, 2}) {
				t.Fatalf("record %d with id %s is %+v", r, ids[r], b)
			}
		}
		if all := train.Schema.ClassRecords; counts[1] != all[1] || counts[0] < all[0]/13 || counts[0] > all[0]/8 {
			t.Errorf("kept %v of %v", counts, all)
		}
	}
	if rest := train.Without([]int{0}); rest.Records != train.Records {
		t.Errorf("%d records remain of %d", rest.Records, train.Records)
	}
	if _, err := parts.Train.Downsampled(t.Context(), openFile, map[string]float64{"no": 0.1}, 1); err == nil {
		t.Error("an unknown class was accepted")
	}
}
