package protocol

import (
	"encoding/binary"
	"math"
	"strings"
	"testing"
)

func TestOutputThatIsNotFiniteNamesItsRecord(t *testing.T) {
	values := []float32{0, 1, 0, float32(math.NaN()), float32(math.Inf(1)), 0}
	tensor := Tensor{Datatype: "FP64", Shape: []int64{3, 2}}
	for _, x := range values {
		tensor.Data = binary.LittleEndian.AppendUint64(tensor.Data, math.Float64bits(float64(x)))
	}
	const record = `{"rooms": 2, "area": 50, "city": "Bern"}`
	for m, result := range map[*Model]*Result{
		houseModel(t, "city"):      {Values: values},
		New(importedHouses(), nil): {Tensors: []Tensor{{Datatype: "BYTES", Shape: []int64{3}, Data: make([]byte, 12)}, tensor}},
	} {
		r := requestTo(PathPredictV1, `{"instances": [`+record+","+record+","+record+`]}`)
		var q Query
		if err := m.Decode(r, 1<<20, &q); err != nil {
			t.Fatal(err)
		}
		if _, err := m.Encode(r, &q, result); err == nil || !strings.HasPrefix(err.Error(), `record 2: output "probabilities"`) {
			t.Errorf("imported %t: got %v, want an error for record 2", m.isImported, err)
		}
	}
}
