package protocol

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
)

func TestOutputWithoutARowPerInstanceNeedsTheColumnarFormat(t *testing.T) {
	port := func(name string) []model.Port { return []model.Port{{Name: name, Datatype: "FP32"}} }
	m := New(&model.Signature{Inputs: port("x"), Outputs: port("state")}, nil)
	for key, want := range map[string]string{"instances": `send "inputs"`, "inputs": `{"outputs":[0,0]}`} {
		r := &Request{Method: http.MethodPost, Path: PathPredictV1, Header: Header{JSONBytes: -1}, Body: []byte(`{"` + key + `":[1,2,3]}`)}
		var q Query
		if err := m.Decode(r, 1<<20, &q); err != nil {
			t.Fatal(err)
		}
		response, err := m.Encode(r, &q, &Result{Tensors: []Tensor{{Datatype: "FP32", Shape: []int64{2}, Data: make([]byte, 8)}}})
		if (err != nil && !strings.Contains(err.Error(), want)) || (err == nil && string(response.Body) != want) {
			t.Errorf("%s: %v, %v; want %s", key, response, err, want)
		}
	}
}
