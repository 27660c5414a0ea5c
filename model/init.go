package model

import "github.com/weir-ml/weir/internal/kernel"

// initOutputLayer initializes the output layer from prior knowledge. Without hidden layers the loss is convex, and
// random weights only add noise that takes epochs to remove, so they start at 0. The biases start at the log class
// priors, so that the first steps are not spent on learning them.
func (m *Model) initOutputLayer(spec Spec, schema Schema) {
	bias := m.layers[len(m.layers)-1].(*dense).bias
	if len(spec.Layers) == 0 {
		m.initializers = m.initializers[:len(m.initializers)-1]
	}
	if m.tasks != nil {
		m.initializers = append(m.initializers, initializer{tensor: bias, values: m.tasks.Biases()})
	}
	if m.loss.metrics != probabilityMetrics || len(schema.ClassRecords) != m.classes {
		return // The outputs are not probabilities, or the priors are unknown.
	}
	logits := make([]float32, m.classes)
	for i, records := range schema.ClassFrequencies() {
		logits[i] = float32(records) + 1 // Add-one smoothing, for a class that occurs only in the test set.
	}
	kernel.Log(logits, logits)
	if m.link == SigmoidLink {
		logits = []float32{logits[1] - logits[0]}
	} else {
		// Softmax is shift-invariant, so center the logits.
		mean := kernel.Sum(logits) / float32(m.classes)
		for i := range logits {
			logits[i] -= mean
		}
	}
	m.initializers = append(m.initializers, initializer{tensor: bias, values: logits})
}
