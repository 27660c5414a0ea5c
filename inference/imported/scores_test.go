package imported

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// foundWithScores returns a model with the outputs "label" and "scores", and the given scores for a synthetic record.
func foundWithScores(t *testing.T, runtime, problemType string, scores ...float64) *Found {
	t.Helper()
	values := protocol.Tensor{Datatype: "FP32", Shape: []int64{1, 3}}
	for _, x := range scores {
		_ = values.AppendNumber(x) // It fits the datatype.
	}
	label := protocol.Tensor{Datatype: "BYTES", Shape: []int64{1}}
	_ = label.AppendString("a") // It fits the datatype.
	f := &Found{outputs: []protocol.Tensor{label, values}, Description: foreign.Description{Runtime: runtime, Signature: &model.Signature{
		Inputs:  []model.Port{{Name: "text", Datatype: "BYTES"}},
		Outputs: []model.Port{{Name: "label", Datatype: "BYTES"}, {Name: "scores", Datatype: "FP32", Shape: []int64{3}}},
	}}}
	config := fmt.Appendf(nil, `{"problem_type": %q, "id2label": {"0": "a", "1": "b", "2": "c"}}`, problemType)
	if err := f.Description.DescribeScores(func(string) ([]byte, error) { return config, nil }); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestClassesOnlyRenameIndependentScores(t *testing.T) {
	for _, problemType := range []string{model.MultiLabel, "regression"} {
		for classes, want := range map[string]string{"": "[a b c]", "x y z": "[x y z]", "x y": "3 scores", "b a c": "position", "x x y": "twice"} {
			f := foundWithScores(t, foreign.Transformers, problemType, -2, 0.5, 7)
			if err := f.Name(t.TempDir(), Names{Label: "topic", Classes: strings.Fields(classes)}); err != nil {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%s, %q: got %v, want %s", problemType, classes, err, want)
				}
				continue
			}
			s := f.Description.Signature
			if got := fmt.Sprint(s.LabelsOf(s.Outputs[1])); got != want || s.Classes != nil {
				t.Errorf("%s, %q: got the labels %s and the classes %v, want %s", problemType, classes, got, s.Classes, want)
			}
			if _, err := FindOutputs(s, 0); err == nil || !strings.Contains(err.Error(), "problem_type to "+problemType) {
				t.Errorf("%s, %q: got the error %v", problemType, classes, err)
			}
		}
	}
}
