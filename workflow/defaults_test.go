package workflow

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
)

// TestDefaultsAreComplete decodes the settings of a minimal spec.
func TestDefaultsAreComplete(t *testing.T) {
	w, err := Compile("spec.yaml", `
apiVersion: weir/v1
kind: Workflow
name: x
inputs: {data: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: momentum, rate: 1e-3}, partitions: 1}}
`, Options{})
	if err != nil {
		t.Fatal(err)
	}
	config := w.Steps()[1].Config
	// Resolve the reference as the split step would.
	config = edit.First(config, `"${steps.split.train}"`, "{}")
	var got TrainConfig
	if err := json.Unmarshal([]byte(config), &got); err != nil {
		t.Fatal(err)
	}
	want := TrainConfig{
		Optimizer: optim.Spec{Name: "momentum", Rate: 1e-3, Momentum: 0.9, Schedule: optim.Schedule{Name: "constant"}},
		Replicas:  4, Partitions: 1, Workers: 2, Servers: 1, Batch: 32, Epochs: 10, Order: "shuffled", CheckpointEvery: 100, CheckpointKeep: 3,
		NonFinite: "fail", Mode: "sync", Codec: "none", ModelParallel: model.Parallel{Shards: 1},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
