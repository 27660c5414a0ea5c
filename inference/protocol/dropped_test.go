package protocol

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
)

// largerHouses has the inputs of houseModel with the category city, and floor and agent between them.
func largerHouses(t *testing.T) *model.Signature {
	s := *houseModel(t, "agent", "city").signature
	floor := model.Port{Name: "floor", Datatype: model.DatatypeFloat, Kind: model.KindNumber}
	s.Inputs, s.Numbers = []model.Port{s.Inputs[0], floor, s.Inputs[1], s.Inputs[2], s.Inputs[3]}, 3
	return &s
}

func TestDroppedInputsKeepTheirPositions(t *testing.T) {
	m := successor(t, largerHouses(t), houseModel(t, "city"))
	const city = `{"name": "city", "datatype": "BYTES", "shape": [2], "data": ["rome", "oslo"]}`
	const records = "3 75 rome; 1 40 oslo"
	for _, c := range []struct{ name, path, body, want string }{
		{"rows", PathPredictV1, `{"instances": [[3, 9, 75, "ann", "rome"], [1, null, 40, null, "oslo"]]}`, records},
		{"a tensor", PathInfer, `{"inputs": [{"name": "features", "datatype": "FP32", "shape": [2, 3], "data": [3, 9, 75, 1, 9, 40]}, ` + city + `]}`, records},
		{"names", PathPredictV1, `{"inputs": {"rooms": [3, 1], "floor": [9, 9], "area": [75, 40], "agent": ["a", "b"], "city": ["rome", "oslo"]}}`, records},
		{"only the names that are read", PathPredictV1, `{"inputs": {"rooms": [3, 1], "area": [75, 40], "city": ["rome", "oslo"]}}`, records},
		{"a shared tensor", PathPredictV1, `{"instances": [{"city": "rome"}, {"city": "oslo"}], "context": {"features": [3, 9, 75]}}`, "3 75 rome; 3 75 oslo"},
		{"short rows", PathPredictV1, `{"instances": [[3, 75, 9]]}`, "record 1 has 3 values"},
		{"a short tensor", PathInfer, `{"inputs": [{"name": "features", "datatype": "FP32", "shape": [2, 2], "data": [3, 75, 1, 40]}, ` + city + `]}`, "[records, 3]"},
	} {
		var q Query
		if err := m.Decode(requestTo(c.path, c.body), 1<<20, &q); err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v", c.name, err)
			}
		} else if q.String() != c.want {
			t.Errorf("%s: got %s, want %s", c.name, &q, c.want)
		}
	}
	metadata := string(m.Describe(&Request{}, nil).Body)
	if !strings.Contains(metadata, `"columns":["rooms","floor","area"]`) || !strings.Contains(metadata, `"name":"agent","datatype":"BYTES"`) {
		t.Errorf("metadata: %s", metadata)
	}
}

func TestLaterVersionsInheritDroppedInputs(t *testing.T) {
	second, third := houseModel(t, "city"), houseModel(t)
	layout, err := InheritLayout(largerHouses(t), second.signature, nil, false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := InheritLayout(second.signature, largerHouses(t), layout, false); err == nil || err.Error() != `input "floor" was added` {
		t.Errorf("a version that reads a dropped input again: %v", err)
	}
	if layout, err = InheritLayout(second.signature, third.signature, layout, false); err != nil {
		t.Fatal(err)
	}
	m, err := third.WithLayout(layout)
	if err != nil {
		t.Fatal(err)
	}
	var q Query
	if err := m.Decode(requestTo(PathPredictV1, `{"instances": [[3, 9, 75, "ann", "rome"]]}`), 1<<20, &q); err != nil || q.String() != "3 75" {
		t.Errorf("got %s, %v", &q, err)
	}
}

func TestInputsThatAreNamedByPositionCannotBeShortened(t *testing.T) {
	signature := func(names string) *model.Signature {
		s := new(model.Signature)
		for name := range strings.FieldsSeq(names) {
			s.Inputs = append(s.Inputs, model.Port{Name: name, Datatype: model.DatatypeFloat})
		}
		return s
	}
	for _, c := range []struct {
		current, next string
		isRefused     bool
	}{
		{"x0 x1 x2 x3 age", "x0 x1 age", true},
		{"column1 column2 column3", "column1 column2", true},
		{"x0 x1 x2 age", "x0 x2 age", false},
		{"x0 x1 x2 age", "age", false},
		{"I1 I2 I3", "I1 I2", false},
	} {
		if _, err := InheritLayout(signature(c.current), signature(c.next), nil, false); (err != nil) != c.isRefused {
			t.Errorf("%s after %s: %v", c.next, c.current, err)
		}
	}
}
