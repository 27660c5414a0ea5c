package model

// squaredError is the squared error of the normalized label, and the default loss for a number.
var squaredError = defineLoss(&Loss{
	Name: "mse", Doc: "'mse' (mean squared error) for regression",
	label: numericLabel, link: IdentityLink, metrics: regressionMetrics, inPrograms: true,
	eval: func(_ *Model, _ *Workspace, b Batch, outputs, grad []float32) float64 {
		return squaredErrors(outputs, b.Targets, grad)
	},
})

// squaredErrors returns the sum of (output - target)² in record order, and writes its gradient to grad.
func squaredErrors(outputs, targets, grad []float32) float64 {
	sum := 0.0
	for i, y := range outputs {
		difference := y - targets[i]
		sum += float64(float64(difference) * float64(difference))
		grad[i] = 2 * difference
	}
	return sum
}
