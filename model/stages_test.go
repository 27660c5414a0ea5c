package model_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
)

// stagedSpec returns a module with one tensor of the given size in each stage, or none for 0. The names descend.
func stagedSpec(sizes ...int) model.Spec {
	layout := new(model.Layout)
	for i, size := range sizes {
		layout.Stages = append(layout.Stages, min(size, 1))
		if size > 0 {
			layout.Tensors = append(layout.Tensors, model.TensorShape{Name: fmt.Sprint("t", 9-i), Shape: []int{size}})
		}
	}
	return model.Spec{Program: &model.Program{Class: "net:Net", Layout: layout}}
}

var stagedSchema = model.Schema{Label: "y", Classes: []string{"a", "b"}, Features: []model.Feature{{Name: "x", Scale: 1}}}

func TestStagesAreBalancedByParameters(t *testing.T) {
	spec := stagedSpec(0, 10, 0, 3, 4, 3, 9, 0)
	m, err := model.New(spec, stagedSchema)
	if err != nil {
		t.Fatal(err)
	}
	parameters := make([]float32, m.NumParameters())
	for i := range parameters {
		parameters[i] = float32(i)
	}
	for shards, want := range map[int]string{1: "0-8:29 ", 3: "0-3:10 3-6:20 6-8:29 ", 5: "0-3:10 3-4:13 4-5:17 5-6:20 6-8:29 "} {
		d, err := m.Divide(model.Parallel{Shards: shards, Split: model.SplitPipeline}, spec)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for shard, end := range d.Ends() {
			first, last := d.StagesOf(shard)
			got += fmt.Sprintf("%d-%d:%d ", first, last, end)
		}
		digest, err := d.Digest(func(dst []float32, first int) error { copy(dst, parameters[first:]); return nil })
		if got != want || err != nil || digest != m.Digest(parameters) || !slices.Equal(d.Join(parameters), parameters) {
			t.Errorf("%d shards: got %s, want %s; digest %s, %v", shards, got, want, digest, err)
		}
	}
	for p, want := range map[model.Parallel]string{{Shards: 6, Split: model.SplitPipeline}: "the module has 5", {Shards: 2, Split: model.SplitLayers}: "FSDP"} {
		if _, err := m.Divide(p, spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want an error with %q", p, err, want)
		}
	}
}

func TestStagesMustCoverTheTensors(t *testing.T) {
	for _, stages := range [][]int{{1}, {1, 2}, {2}, {-1, 2}} {
		spec := stagedSpec(3, 4)
		spec.Layout.Stages = stages
		if _, err := model.New(spec, stagedSchema); err == nil {
			t.Errorf("the stages %v were accepted", stages)
		}
	}
}

func TestTiedAndFrozenWeightsCountInTheBalance(t *testing.T) {
	spec := stagedSpec(2, 8, 0, 0)
	spec.Layout.Ties = []model.Tie{{Stage: 3, Tensor: 1}}
	spec.Layout.Base, spec.Layout.FrozenBytes = model.Base{Digest: "d", Bytes: 40}, []int{0, 0, 40, 0}
	m, err := model.New(spec, stagedSchema)
	if err != nil {
		t.Fatal(err)
	}
	d, err := m.Divide(model.Parallel{Shards: 3, Split: model.SplitPipeline}, spec)
	if err != nil {
		t.Fatal(err)
	}
	want := []model.Loan{{Tie: spec.Layout.Ties[0], Owner: 0, Borrower: 2, Offset: 2, Size: 8}}
	if !slices.Equal(d.Loans(), want) || !slices.Equal(d.Ends(), []int{10, 10, 10}) {
		t.Errorf("got the loans %+v and the ends %v", d.Loans(), d.Ends())
	}
	for _, tie := range []model.Tie{{Stage: 1, Tensor: 1}, {Stage: 4}, {Stage: -1}, {Stage: 2, Tensor: -1}} {
		spec.Layout.Ties = []model.Tie{tie}
		if _, err := model.New(spec, stagedSchema); err == nil {
			t.Errorf("%+v was accepted", tie)
		}
	}
}

func TestWarmStartRefusesStagesThatReorderTheTensors(t *testing.T) {
	earlier, err := model.New(stagedSpec(3, 3), stagedSchema)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := earlier.Inherit(stagedSchema, earlier, stagedSchema); err != nil {
		t.Errorf("the same stages: %v", err)
	}
	spec := stagedSpec(3, 3)
	spec.Layout.Stages = []int{2}
	slices.Reverse(spec.Layout.Tensors) // A stage sorts its tensors by name.
	merged, err := model.New(spec, stagedSchema)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := merged.Inherit(stagedSchema, earlier, stagedSchema); err == nil || !strings.Contains(err.Error(), "same pipeline stages") {
		t.Errorf("merged stages: got %v, want a refusal", err)
	}
}
