package imported

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// Table presents the requests to an imported model as the records of a model that Weir trained, so that both are
// monitored in the same way.
type Table struct {
	// Signature has the model's inputs with the numeric ones first.
	Signature *model.Signature
	order     []int // the model's index of each of these inputs
}

// TableOf returns the Table of a model. It fails unless each input is one column and the outputs are recognized.
func TableOf(s *model.Signature) (*Table, error) {
	var numbers, strings []int
	for i, p := range s.Inputs {
		switch {
		case len(p.Shape) > 0:
			return nil, fmt.Errorf("input %q has the shape %v, and its columns have no names; specify 'columns' in the order of training %s",
				p.Name, p.Shape, NamingHint)
		case p.Datatype == model.DatatypeText:
			strings = append(strings, i)
		default:
			numbers = append(numbers, i)
		}
	}
	if _, err := FindOutputs(s, len(s.Classes)); err != nil {
		return nil, err
	}
	t := &Table{Signature: &model.Signature{Numbers: len(numbers), Classes: s.Classes, Decision: s.Decision}, order: slices.Concat(numbers, strings)}
	for _, i := range t.order {
		t.Signature.Inputs = append(t.Signature.Inputs, s.Inputs[i])
	}
	return t, nil
}

// Records converts the tensors of a request, which protocol.Model has decoded. Numbers are rounded to float32.
func (t *Table) Records(inputs []protocol.Tensor) model.Records {
	count, width := int(inputs[0].Shape[0]), t.Signature.Numbers
	r := model.Records{Count: count, Features: make([]float32, count*width)}
	for column, index := range t.order {
		tensor := inputs[index]
		if column >= width {
			texts, values := make([]string, count), tensor.Values()
			for i := range texts {
				texts[i] = values.Text(i)
			}
			r.Columns = append(r.Columns, texts)
			continue
		}
		if tensor.Datatype == model.DatatypeFloat { // It needs no conversion.
			for i := range count {
				x := math.Float32frombits(binary.LittleEndian.Uint32(tensor.Data[4*i:]))
				if x*0 != 0 {
					x = Narrow(float64(x))
				}
				r.Features[i*width+column] = x
			}
			continue
		}
		for i := range count {
			r.Features[i*width+column] = numberAt(tensor, i)
		}
	}
	return r
}

// numberAt returns element i of a numeric tensor. Values beyond the range of float32 become the nearest finite one.
func numberAt(t protocol.Tensor, i int) float32 {
	var x float64
	switch t.Datatype {
	case "FP32", "FP64":
		x = floatAt(t, i*elementSize(t.Datatype))
	case "BOOL":
		x = float64(min(t.Data[i], 1))
	default:
		x, _ = strconv.ParseFloat(t.Values().Text(i), 64) // Text formats a number.
	}
	return Narrow(x)
}

// Narrow rounds a number to a finite float32, or NaN.
func Narrow(x float64) float32 { return float32(max(-math.MaxFloat32, min(x, math.MaxFloat32))) }

// CategoryKey identifies a categorical value in the drift baseline of an imported model. Stored baselines depend on it.
func CategoryKey(text string) uint64 { return xxhash.Sum64String(model.PlainValue(text)) }
