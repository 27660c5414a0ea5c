package series_test

import (
	"maps"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series"
)

func TestRecordHasTheEarliestValueOfEachStep(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	// Each lineage returns to step 1. Its number is its loss.
	for lineage, last := range map[uint32]uint64{1: 4, 2: 3, 3: 5, 4: 6} {
		chunk := series.Chunk{Lineage: lineage, After: 1}
		for step := uint64(2); step <= last; step++ {
			chunk.Points = append(chunk.Points, series.Point{Step: step, Values: map[string]float64{"loss": float64(lineage)}})
		}
		if err := series.Write(t.Context(), store, "r", "train", chunk); err != nil {
			t.Fatal(err)
		}
	}
	for span, want := range map[series.Span]map[uint64]float64{
		{FirstLineage: 0, LastLineage: 3, FirstStep: 3, LastStep: 9}: {3: 1, 4: 1, 5: 3},
		{FirstLineage: 2, LastLineage: 4, FirstStep: 1, LastStep: 4}: {2: 2, 3: 2, 4: 3},
		{FirstLineage: 5, LastLineage: 4, FirstStep: 1, LastStep: 9}: {},
	} {
		record, err := series.ReadRecord(t.Context(), store, "r", "train", span)
		if err != nil {
			t.Fatal(err)
		}
		if got := maps.Collect(record.Values("loss")); !maps.Equal(got, want) {
			t.Errorf("%+v: got %v, want %v", span, got, want)
		}
	}
}
