package program_test

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/model/program"
	"github.com/weir-ml/weir/model"
)

// A process that ends is started again, unless the same records end the next one too.
func TestAProgramThatEndsAnswersAgain(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	layout := &model.Layout{Tensors: []model.TensorShape{{Name: "a", Shape: []int{1}}, {Name: "b"}}}
	a, err := program.Answer(t.Context(), &model.Bundle{
		Spec:       model.Spec{Program: &model.Program{Command: []string{self, "model"}, Arguments: json.RawMessage(`{"slope": 2}`), Layout: layout}},
		Schema:     model.Schema{Features: []model.Feature{{Name: "x", Scale: 1}}, Label: "y", Target: &model.Feature{Name: "y", Scale: 1}},
		Parameters: []float32{3, 10},
	}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	ask := func(x ...float32) ([]float32, error) {
		out := make([]float32, len(x))
		return out, a.Outputs(model.Arrays{Rows: len(x), Features: x}, out)
	}
	for _, x := range []float32{5, -1, -1} {
		if got, err := ask(x, 1); err != nil || !slices.Equal(got, []float32{3*x + 10, 13}) {
			t.Errorf("of %g it says %v, %v", x, got, err)
		}
	}
	if _, err := ask(-2); err == nil || errors.As(err, new(*program.Fault)) {
		t.Errorf("records that end every process give %v", err)
	}
	if got, err := ask(1); err != nil || got[0] != 13 {
		t.Errorf("afterwards it says %v, %v", got, err)
	}
	if err := a.Close(); err != nil {
		t.Error(err)
	}

	layout.Tensors[1].Name = "c"
	_, err = program.Answer(t.Context(), &model.Bundle{
		Spec: model.Spec{Program: &model.Program{Command: []string{self, "model"}, Arguments: json.RawMessage(`{"slope": 2}`), Layout: layout}},
	}, io.Discard)
	if !errors.As(err, new(*program.Fault)) {
		t.Errorf("another model than the trained one gives %v", err)
	}
}
