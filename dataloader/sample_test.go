package dataloader

import (
	"fmt"
	"strings"
	"testing"
)

// The sample is bounded, covers the whole table, and has the same records for all columns.
func TestSampleIsSpreadOverAllRecords(t *testing.T) {
	const records = 10_000
	var text strings.Builder
	text.WriteString("x,double,gap\n")
	for i := range records {
		gap := ""
		if i >= records/2 {
			gap = "late"
		}
		fmt.Fprintf(&text, "%d,%d,%s\n", i, 2*i, gap)
	}
	p, err := Inspect(t.Context(), openFile, []string{writeFile(t, "a.csv", text.String()).Path}, 0)
	if err != nil {
		t.Fatal(err)
	}
	x, double, gap := p.Columns[0].Sample, p.Columns[1].Sample, p.Columns[2].Sample
	if len(x) < maxSampled/2-1 || len(x) > maxSampled || len(double) != len(x) || len(gap) != len(x) {
		t.Fatalf("%d, %d and %d values", len(x), len(double), len(gap))
	}
	late := 0
	for _, hash := range gap {
		if hash != 0 {
			late++
		}
	}
	if share := float64(late) / float64(len(gap)); share < 0.49 || share > 0.51 {
		t.Errorf("fraction with a value is %v, want 0.5", share)
	}
}
