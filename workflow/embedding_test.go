package workflow

import (
	"encoding/json"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/training/optim"
)

func TestEmbeddingTableSettings(t *testing.T) {
	w, err := Compile("spec.yaml", `
apiVersion: weir/v1
kind: Workflow
name: x
inputs: {data: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      optimizer: {name: adam, rate: 1e-3}
      table: {optimizer: {name: rowwise_adagrad, rate: 0.5}, admit_after: 3, expire_after: 1000, precision: bf16, memory: 64MiB, disk: true}
`, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var got TrainConfig
	if err := json.Unmarshal([]byte(edit.First(w.Steps()[1].Config, `"${steps.split.train}"`, "{}")), &got); err != nil {
		t.Fatal(err)
	}
	want := optim.TableSpec{
		Optimizer:  optim.Spec{Name: "rowwise_adagrad", Rate: 0.5, Epsilon: 1e-10, Schedule: optim.Schedule{Name: "constant"}},
		AdmitAfter: 3, ExpireAfter: 1000, Precision: "bf16", Memory: 64 << 20, Disk: true,
	}
	if got.Table != want {
		t.Errorf("table %+v, want %+v", got.Table, want)
	}
}
