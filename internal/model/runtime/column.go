package runtime

import (
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/protocol"
)

// Tabular models have one input of shape [records, 1] per column. Clients see scalar columns instead, as with native
// models.

// squeezeColumns returns a copy of s in which inputs of shape [1] are scalars.
func squeezeColumns(s *model.Signature) *model.Signature {
	result := *s
	result.Inputs = slices.Clone(s.Inputs)
	for i := range result.Inputs {
		if p := &result.Inputs[i]; isColumn(p) {
			if p.Shape, p.Kind = nil, model.KindNumber; p.Datatype == model.DatatypeText {
				p.Kind = model.KindCategory
			}
		}
	}
	return &result
}

func isColumn(p *model.Port) bool { return len(p.Shape) == 1 && p.Shape[0] == 1 }

// unsqueezeColumns restores the trailing dimension that squeezeColumns hid from clients.
func unsqueezeColumns(inputs []protocol.Tensor, own *model.Signature) []protocol.Tensor {
	result := slices.Clone(inputs)
	for i := range result {
		if isColumn(&own.Inputs[i]) && len(result[i].Shape) == 1 {
			result[i].Shape = append(slices.Clone(result[i].Shape), 1)
		}
	}
	return result
}
