package imported

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// decided is a binary classifier whose label output, if it has one, follows a decision threshold.
type decided struct {
	Model
	signature *model.Signature
	outputs   *Outputs
}

// withDecision wraps m unless decision is nil. It closes m if it fails.
func withDecision(m Model, decision *model.Decision) (Model, error) {
	if decision == nil {
		return m, nil
	}
	signature := *m.Signature()
	signature.Decision = decision
	outputs, err := FindOutputs(&signature, 2)
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return decided{m, &signature, outputs}, nil
}

func (d decided) Signature() *model.Signature { return d.signature }

func (d decided) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	results, err := d.Model.Run(ctx, inputs)
	if err != nil || d.outputs.label < 0 {
		return results, err
	}
	_, classes, err := d.outputs.Decode(results, int(inputs[0].Shape[0]))
	if err != nil {
		return nil, err
	}
	labels := &results[d.outputs.label]
	labels.Data = nil
	for _, class := range classes {
		if err := labels.AppendString(d.signature.Classes[class]); err != nil {
			return nil, err
		}
	}
	return results, nil
}
