package scoring

import (
	"errors"

	"github.com/weir-ml/weir/model"
)

// ForTask returns a model that predicts only label i of m, which has several labels.
func ForTask(m Model, i int) (Model, error) {
	n, ok := m.(*native)
	if !ok {
		return nil, errors.New("only a model that Weir trained can have several labels")
	}
	bundle := *n.predictor.Bundle
	bundle.Schema = bundle.Schema.ForTask(i)
	p, err := model.NewPredictor(&bundle, n.predictor.Model.ForTask(i))
	if err != nil {
		return nil, err
	}
	return Native(p), nil
}
