package model

import (
	"errors"

	"github.com/weir-ml/weir/internal/kernel"
)

// OwnLossOutputs is the number of outputs per record of a module that returns its own loss (see Schema.Unlabeled): the
// sum of the record's losses, and the number of tokens that it covers.
const OwnLossOutputs = 2

// Errors for unlabeled data, and for the models that are trained on it.
var (
	ErrUnlabeled = errors.New("the data has no label, which requires a PyTorch module that returns its own loss; " +
		"set 'label' in the split step, or see docs/guides/language-models.md")
	ErrNoPredictions = errors.New("a model that was trained without a label returns only its loss, not predictions; " +
		"score it with an evaluate step, or download it with 'weir model pull' (see docs/guides/language-models.md)")
)

// addOwnLosses adds the outputs of a module that returns its own loss.
func (e *Evaluation) addOwnLosses(outputs []float32) {
	for i := 0; i < len(outputs); i += OwnLossOutputs {
		e.records++
		if e.invalid == 0 && !kernel.Finite(outputs[i:i+1]) {
			e.invalid = e.records
		}
		e.loss += float64(outputs[i])
		e.weight += float64(outputs[i+1])
	}
}

func (e *Evaluation) ownLossMetrics() map[string]float64 {
	const maxExponent = 88 // exp of a larger integer overflows float32
	mean := e.loss / e.weight
	metrics := map[string]float64{TotalLoss: mean}
	if mean <= maxExponent {
		perplexity := []float32{float32(mean)}
		kernel.Exp(perplexity, perplexity)
		metrics["perplexity"] = float64(perplexity[0])
	}
	return metrics
}

// Tokens returns the number of tokens that the loss covers, if the model returns its own loss.
func (e *Evaluation) Tokens() int { return int(e.weight) }
