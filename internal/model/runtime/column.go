package runtime

import (
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/protocol"
)

// Models of tables have an input of the shape [records, 1] for each column. Callers see columns of single values, as with our own models.

// narrowed returns a signature with such columns.
func narrowed(s *model.Signature) *model.Signature {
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

// widened gives columns the shape that the model itself wants.
func widened(inputs []protocol.Tensor, own *model.Signature) []protocol.Tensor {
	result := slices.Clone(inputs)
	for i := range result {
		if isColumn(&own.Inputs[i]) && len(result[i].Shape) == 1 {
			result[i].Shape = append(slices.Clone(result[i].Shape), 1)
		}
	}
	return result
}
