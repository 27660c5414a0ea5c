package paramserver_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
)

// Controls must reach the backups, and per-tensor update counts must reach the copies that join from a snapshot. By the
// end, no partition is on its original servers.
func TestControlsSurviveLostServers(t *testing.T) {
	for _, mode := range []string{"sync", "async"} {
		synctest.Test(t, func(t *testing.T) { testControlsSurviveLostServers(t, mode) })
	}
}

func testControlsSurviveLostServers(t *testing.T, mode string) {
	const split = 30 // between the two tensors, inside a partition
	spec := optim.Spec{Name: "adam", Rate: 0.1, WeightDecay: 0.1}
	layout := &model.Layout{Start: "start", Tensors: []model.TensorShape{{Name: "a", Shape: []int{split}}, {Name: "b", Shape: []int{numParameters - split}}}}
	config, err := json.Marshal(map[string]any{
		"data":  map[string]any{"schema": model.Schema{Features: make([]model.Feature, 4), Classes: []string{"a", "b"}}},
		"model": model.Spec{Program: &model.Program{Command: []string{"x"}, Layout: layout}}, "optimizer": spec, "mode": mode, "replicas": 2,
	})
	if err != nil {
		t.Fatal(err)
	}
	f := newReplicaSet(t, &weirv1.TaskSpec{Config: string(config), Seed: 1}, 4, 0)
	defer f.stop(t)
	if _, err := f.store.Create(t.Context(), layout.Start, make([]byte, 4*numParameters)); err != nil {
		t.Fatal(err)
	}
	f.alive = []training.Server{{Task: f.task(0), Node: "0"}, {Task: f.task(1), Node: "1"}}
	f.arrange()

	got, want := make([]float32, numParameters), make([]float32, numParameters)
	state, counts, step := [][]float32{slices.Clone(want), slices.Clone(want)}, [2]uint64{}, uint64(0)
	train := func() {
		t.Helper()
		client := f.connect(t, f.current, numParameters, func(task, reason string) {})
		defer client.disconnect()
		contribution, tensor := gradient(0, 2, float32(2+2*step)), int(step%2)
		control := &optim.Control{Absent: []int{1 - tensor}}
		if mode == "sync" { // Only scripts send groups and writes, and they are synchronous.
			spec.Rate = 0.1 / float32(step+1)
			control.Groups, control.GroupOf = []optim.Group{{Rate: spec.Rate}}, []int{0, 0}
			control.Writes = []optim.Write{{First: 22, Count: 4, Values: []float32{1, 2, 3, float32(step)}}}
			copy(want[22:], control.Writes[0].Values)
		}
		contribution[0].Control = control
		if _, err := client.Step(step, contribution, false, got); err != nil {
			t.Fatal(err)
		}
		o, err := optim.New(spec)
		if err != nil {
			t.Fatal(err)
		}
		first, end := tensor*split, split+tensor*(numParameters-split)
		step, counts[tensor] = step+1, counts[tensor]+1
		o.Update(counts[tensor], want[first:end], [][]float32{state[0][first:end], state[1][first:end]}, slices.Repeat([]float32{float32(step)}, end-first))
		if !slices.Equal(got, want) {
			t.Fatalf("%s, version %d: got %v, want %v", mode, step, got, want)
		}
	}
	for lost := range 2 {
		for range 3 {
			train()
		}
		f.killServer(lost)
		f.alive = append(f.alive, training.Server{Task: f.task(lost + 2), Node: fmt.Sprint(lost + 2)})
		f.arrange()
		for rounds := 0; rounds < 30 && (f.applyReports(t) > 0 || rounds < 3); rounds++ {
			train()
		}
	}
	train()
}
