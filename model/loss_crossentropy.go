package model

import "github.com/weir-ml/weir/internal/kernel"

// crossEntropy is the negative log probability of the true class, and the default loss for classes.
var crossEntropy = defineLoss(&Loss{
	Name: "cross_entropy", Doc: "'cross_entropy' for classification",
	label: anyClasses, link: softmaxLink, metrics: probabilityMetrics, inPrograms: true,
	outputs: func(m *Model) int {
		if m.classes == 2 && m.categories > 0 { // Every embedding row has a weight per output, so one logit saves memory.
			return 1
		}
		return m.classes
	},
	eval: func(_ *Model, _ *Workspace, b Batch, logits, grad []float32) float64 {
		return logLosses(logits, b.Labels, grad)
	},
})

// logLosses returns the summed cross entropy of one or more records, and writes its gradient to grad.
func logLosses(logits []float32, labels []int32, grad []float32) float64 {
	if len(logits) == len(labels) {
		return kernel.SigmoidCrossEntropy(logits, labels, grad)
	}
	return kernel.SoftmaxCrossEntropy(logits, len(labels), len(logits)/len(labels), labels, grad)
}
