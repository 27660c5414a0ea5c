package program_test

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model"
)

// A process that exits is restarted, and the request fails only if it crashes the new process too.
func TestRunnerRestartsExitedProgram(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	layout := &model.Layout{Tensors: []model.TensorShape{{Name: "a", Shape: []int{1}}, {Name: "b"}}}
	runner, err := program.NewRunner(t.Context(), &model.Bundle{
		Spec:       model.Spec{Program: &model.Program{Command: []string{self, "model"}, Arguments: json.RawMessage(`{"slope": 2}`), Layout: layout}},
		Schema:     model.Schema{Features: []model.Feature{{Name: "x", Scale: 1}}, Label: "y", Target: &model.Feature{Name: "y", Scale: 1}},
		Parameters: []float32{3, 10},
	}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	predict := func(x ...float32) ([]float32, error) {
		out := make([]float32, len(x))
		return out, runner.Outputs(model.Arrays{Rows: len(x), Features: x}, out)
	}
	for _, x := range []float32{5, -1, -1} {
		if got, err := predict(x, 1); err != nil || !slices.Equal(got, []float32{3*x + 10, 13}) {
			t.Errorf("input %g: got %v, %v", x, got, err)
		}
	}
	if _, err := predict(-2); err == nil || errors.As(err, new(*program.Fault)) {
		t.Errorf("input that always crashes: got %v, want an exit error", err)
	}
	if got, err := predict(1); err != nil || got[0] != 13 {
		t.Errorf("after the crash: got %v, %v", got, err)
	}
	if err := runner.Close(); err != nil {
		t.Error(err)
	}

	layout.Tensors[1].Name = "c"
	_, err = program.NewRunner(t.Context(), &model.Bundle{
		Spec: model.Spec{Program: &model.Program{Command: []string{self, "model"}, Arguments: json.RawMessage(`{"slope": 2}`), Layout: layout}},
	}, io.Discard)
	if !errors.As(err, new(*program.Fault)) {
		t.Errorf("mismatched model: got %v, want a Fault", err)
	}
}
