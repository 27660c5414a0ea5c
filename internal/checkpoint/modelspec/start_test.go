package modelspec_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/modelspec"
	"github.com/weir-ml/weir/model"
)

func TestStartReadsRangesAndLeavesReservedValues(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	d := modelspec.Description{Layout: model.Layout{Tensors: []model.TensorShape{{Name: "w", Shape: []int{6}}}}}
	if d, err = modelspec.Write(t.Context(), store, "job", d, []float32{1, 2, 3, 4, 5, 6}); err != nil {
		t.Fatal(err)
	}
	start, err := modelspec.OpenStart(t.Context(), store, &d.Layout)
	if err != nil {
		t.Fatal(err)
	}
	defer start.Close()
	got := make([]float32, 10)
	for _, r := range [][2]int{{1, 3}, {5, 8}, {8, 10}} {
		if err := start.Read(got[r[0]:r[1]], r[0]); err != nil {
			t.Fatal(err)
		}
	}
	if want := []float32{0, 2, 3, 0, 0, 6, 0, 0, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	d.Layout.Tensors[0].Shape[0] = 7
	if _, err := modelspec.OpenStart(t.Context(), store, &d.Layout); err == nil || !strings.Contains(err.Error(), "requires 28 bytes, got 24") {
		t.Errorf("another layout: %v", err)
	}
}
