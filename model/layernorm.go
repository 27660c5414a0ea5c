package model

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
)

// normEpsilon is added to a variance to avoid division by zero.
const normEpsilon = 1e-5

// layerNorm normalizes the inputs of each record to mean 0 and variance 1, then applies a learned scale and offset: out
// = normal·weight + bias. Records are independent, so it needs no running averages. Source: Ba, Kiros & Hinton 2016.
type layerNorm struct {
	inputs       int
	bias, weight int // indices into Model.tensors
}

func (l *layerNorm) width() (inputs, outputs int) { return l.inputs, l.inputs }

// forward keeps the normalized values in p.scratch[0], and the inverse standard deviations in p.scratch[1].
func (l *layerNorm) forward(p *pass) []float32 {
	n := l.inputs
	normalized := resize(&p.scratch[0], len(p.in))
	invStds := resize(&p.scratch[1], p.rows)
	out := resize(&p.outputs, len(p.in))
	bias := p.model.slice(p.params, l.bias)
	weight := p.model.slice(p.params, l.weight)
	for r := range p.rows {
		xHat := normalized[r*n : (r+1)*n]
		mean := kernel.Sum(p.in[r*n:(r+1)*n]) / float32(n)
		for i, x := range p.in[r*n : (r+1)*n] {
			xHat[i] = x - mean
		}
		variance := kernel.Dot(xHat, xHat) / float32(n)
		invStds[r] = float32(1 / math.Sqrt(float64(variance)+normEpsilon))
		kernel.Scale(invStds[r], xHat)
		for i, x := range xHat {
			out[r*n+i] = float32(x*weight[i]) + bias[i]
		}
	}
	return out
}

// backward differentiates through the mean and standard deviation. If g is the gradient with respect to the normalized
// values, inputGrad is (g - mean(g) - xHat·mean(g·xHat)) / deviation.
func (l *layerNorm) backward(p *pass, grad, delta, inputGrad []float32) {
	n := l.inputs
	weight, weightGrad := p.model.slice(p.params, l.weight), p.model.slice(grad, l.weight)
	kernel.SumRows(p.model.slice(grad, l.bias), delta, p.rows, n)
	for r := range p.rows {
		xHat, g := p.scratch[0][r*n:(r+1)*n], delta[r*n:(r+1)*n]
		for i, x := range xHat {
			weightGrad[i] += float32(g[i] * x)
			g[i] *= weight[i]
		}
		if inputGrad == nil {
			continue
		}
		mean, slope := kernel.Sum(g)/float32(n), kernel.Dot(g, xHat)/float32(n)
		for i, x := range xHat {
			inputGrad[r*n+i] = (g[i] - mean - float32(slope*x)) * p.scratch[1][r]
		}
	}
}
