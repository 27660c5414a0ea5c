package runtime

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/protocol"
)

// decided replaces the label output of a binary classifier according to a decision threshold.
type decided struct {
	Model
	decision *model.Decision
	outputs  *Outputs
}

// withDecision wraps m if it has a label output and decision is not nil. It closes m if it fails.
func withDecision(m Model, decision *model.Decision) (Model, error) {
	if decision == nil {
		return m, nil
	}
	outputs, err := FindOutputs(m.Signature(), 2)
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	if outputs.label < 0 {
		return m, nil
	}
	return decided{m, decision, outputs}, nil
}

func (d decided) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	results, err := d.Model.Run(ctx, inputs)
	if err != nil {
		return nil, err
	}
	records := int(inputs[0].Shape[0])
	probabilities, _, err := d.outputs.Decode(results, records)
	if err != nil {
		return nil, err
	}
	labels, classes := &results[d.outputs.label], d.Signature().Classes
	labels.Data = nil
	for i := range records {
		if err := labels.AppendString(classes[d.decision.ClassAt(probabilities[2*i+d.decision.Class])]); err != nil {
			return nil, err
		}
	}
	return results, nil
}
