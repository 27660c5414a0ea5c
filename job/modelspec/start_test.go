package modelspec_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/job/modelspec"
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

func TestStartOfAPipelineSpansItsStages(t *testing.T) {
	store, err := blob.Open(t.Context(), blob.DirectoryURL(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	values := []float32{0, 1, 2, 3, 4, 5, 6, 7, 8}
	layout := &model.Layout{
		Stages:  []int{0, 1, 0, 1, 1},
		Tensors: []model.TensorShape{{Name: "c", Shape: []int{2}}, {Name: "b", Shape: []int{4}}, {Name: "a", Shape: []int{3}}},
	}
	stageOf := func(i int) ([]float32, error) {
		return values[layout.StageRanges()[i].First:layout.StageRanges()[i].End], nil
	}
	if err := modelspec.WriteStages(t.Context(), store, "key", layout, stageOf); err != nil {
		t.Fatal(err)
	}
	for first := range values {
		for end := first + 1; end < len(values); end++ {
			start, err := modelspec.OpenStart(t.Context(), store, layout)
			if err != nil {
				t.Fatal(err)
			}
			got, last := make([]float32, end-first), make([]float32, 1)
			if err := errors.Join(start.Read(got, first), start.Read(last, 8)); err != nil || !slices.Equal(got, values[first:end]) || last[0] != 8 {
				t.Errorf("[%d, %d): got %v and %v, %v", first, end, got, last, err)
			}
			start.Close()
		}
	}
}
