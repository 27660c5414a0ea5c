package protocol

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
)

// importedHouses has the columns and classes of houseModel with the category city, in another order and precision.
func importedHouses() *model.Signature {
	return &model.Signature{
		Inputs: []model.Port{
			{Name: "city", Datatype: "BYTES", Optional: true}, {Name: "area", Datatype: "FP64", Optional: true}, {Name: "rooms", Datatype: "FP64", Optional: true},
		},
		Outputs: []model.Port{{Name: "label", Datatype: "BYTES"}, {Name: "probabilities", Datatype: "FP64", Shape: []int64{2}}},
		Classes: []string{"yes", "no"},
	}
}

func successor(t *testing.T, current *model.Signature, next *Model) *Model {
	t.Helper()
	layout, err := InheritLayout(current, next.signature, nil, true)
	if err != nil {
		t.Fatal(err)
	}
	m, err := next.WithLayout(layout)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func requestTo(path, body string) *Request {
	r := inferRequest(body)
	r.Path = path
	return r
}

func TestImportedModelServesTheClientsOfANativeOne(t *testing.T) {
	native := houseModel(t, "city")
	m := successor(t, native.signature, New(importedHouses(), nil))
	for _, r := range []*Request{
		inferRequest(`{"inputs": [{"name": "features", "datatype": "FP32", "shape": [2, 2], "data": [3, 0.1, 1, null]},
			{"name": "city", "datatype": "BYTES", "shape": [2], "data": ["rome", "oslo"]}]}`),
		requestTo(PathPredictV1, `{"instances": [[3, 0.1, "rome"], [1, null, "oslo"]]}`),
		requestTo(PathPredictV1, `{"instances": [{"features": [3, 0.1], "city": "rome"}, {"features": [1, null], "city": "oslo"}]}`),
		requestTo(PathPredictV1, `{"inputs": {"rooms": [3, 1], "area": [0.1, null], "city": ["rome", "oslo"]}}`),
	} {
		var q Query
		if err := m.Decode(r, 1<<20, &q); err != nil {
			t.Fatalf("%s: %v", r.Body, err)
		}
		var got []string
		for _, tensor := range q.Tensors {
			got = append(got, tensor.Values().Text(0), tensor.Values().Text(1))
		}
		if want := []string{"rome", "oslo", "0.1", "NaN", "3", "1"}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", r.Body, got, want)
		}
		result := Result{Tensors: []Tensor{{Datatype: "BYTES", Shape: []int64{2}}, {Datatype: "FP64", Shape: []int64{2, 2}}}}
		for _, yes := range []float64{0.75, 1} {
			_, _, _ = result.Tensors[0].AppendString("yes"), result.Tensors[1].AppendNumber(yes), result.Tensors[1].AppendNumber(1-yes)
		}
		if a, err := m.Encode(r, &q, &result); err != nil || !strings.Contains(string(a.Body), "[0.25,0.75") {
			t.Errorf("%s: the probabilities are not in the order no, yes: %v, %v", r.Body, a, err)
		}
	}
	metadata := string(m.Describe(&Request{}, nil).Body)
	if !strings.Contains(metadata, `"columns":["rooms","area"]`) || !strings.Contains(metadata, `"classes":["no","yes"]`) {
		t.Errorf("metadata: %s", metadata)
	}
}

func TestNativeModelServesTheClientsOfAnImportedOne(t *testing.T) {
	matrix := importedHouses()
	matrix.Inputs, matrix.Numbers, matrix.Matrix = matrix.Inputs[1:], 2, "X"
	for _, test := range []struct {
		current *model.Signature
		next    *Model
		request *Request
		want    string
	}{
		{importedHouses(), houseModel(t, "city"), requestTo(PathPredictV1, `{"instances": [["rome", 75, 3]]}`), "3 75 rome"},
		{matrix, houseModel(t), inferRequest(`{"inputs": [{"name": "X", "datatype": "FP64", "shape": [1, 2], "data": [75, 3]}]}`), "3 75"},
	} {
		m := successor(t, test.current, test.next)
		var q Query
		if err := m.Decode(test.request, 1<<20, &q); err != nil || q.String() != test.want {
			t.Fatalf("%s: got %s, %v", test.request.Body, &q, err)
		}
		a, err := m.Encode(test.request, &q, &Result{Values: []float32{0.25, 0.75}})
		if err != nil || !strings.Contains(string(a.Body), "[0.75,0.25]") || !strings.Contains(string(a.Body), `"yes"`) {
			t.Errorf("%s: got %v, %v", test.request.Body, a, err)
		}
	}
}

func TestInheritLayoutRefusals(t *testing.T) {
	current := houseModel(t, "city").signature
	for want, change := range map[string]func(s *model.Signature){
		`input "size" was added`:                        func(s *model.Signature) { s.Inputs[1].Name = "size" },
		`input "floor" was added`:                       func(s *model.Signature) { s.Inputs = append(s.Inputs, model.Port{Name: "floor"}) },
		`class "no" was removed`:                        func(s *model.Signature) { s.Classes[1] = "0" },
		`input "city" changed from category to number`:  func(s *model.Signature) { s.Inputs[0].Datatype = "FP64" },
		`input "rooms" changed from number to integer`:  func(s *model.Signature) { s.Inputs[2].Datatype = "INT64" },
		`input "area" was optional and is now required`: func(s *model.Signature) { s.Inputs[1].Optional = false },
		`output "label" changed from BYTES to INT64`:    func(s *model.Signature) { s.Outputs[0].Datatype = "INT64" },
	} {
		next := importedHouses()
		change(next)
		if _, err := InheritLayout(current, next, nil, false); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestLayoutOutlivesVersions(t *testing.T) {
	first := houseModel(t, "city").signature
	inherited := layoutOf(first)
	for next, want := range map[*model.Signature]*weirv1.Layout{importedHouses(): inherited, first: nil} {
		if got, err := InheritLayout(importedHouses(), next, inherited, true); err != nil || !proto.Equal(got, want) {
			t.Errorf("got %v, %v, want %v", got, err, want)
		}
	}
}

func TestColumnReadsWhatTheModelIgnores(t *testing.T) {
	for r, want := range map[*Request][]string{
		inferRequest(`{"outputs": [{"name": "label"}], "inputs": [{"name": "order", "datatype": "INT64", "shape": [2], "data": [9007199254740993, 7]}]}`): {"9007199254740993", "7"},
		requestTo(PathPredictV1, `{"instances": [{"rooms": 1, "order": "007"}, {"rooms": 2, "order": null}]}`):                                            {"007", ""},
		requestTo(PathClassifyV1, `{"examples": [{"rooms": 1}], "context": {"order": "a"}}`):                                                              {"a"},
		inferRequest(`{"inputs": [{"name": "other", "datatype": "INT64", "shape": [1], "data": [7]}]}`):                                                   nil,
		requestTo(PathPredictV1, `{"instances": [1, 2]}`):                                                                                                 nil,
	} {
		if got := houseModel(t).Column(r, "order", 1<<20); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", r.Body, got, want)
		}
	}
}

func TestMetadataMarksOnlyTheStringsOfAnImportedModelAsVerbatim(t *testing.T) {
	for want, m := range map[bool]*Model{true: New(importedHouses(), nil), false: houseModel(t, "city")} {
		for _, input := range m.inputs() {
			if got := input.Parameters != nil && input.Parameters.Verbatim; got != (want && input.Name == "city") {
				t.Errorf("imported %t: input %s has verbatim %t", want, input.Name, got)
			}
		}
	}
}
