package model

import "github.com/weir-ml/weir/internal/kernel"

// dense computes activation(x·weight + bias). weight has one row for each input and one column for each unit.
type dense struct {
	inputs, units int
	activation    activation
	bias, weight  int // indices into Model.tensors
}

func (l *dense) width() (inputs, outputs int) { return l.inputs, l.units }

func (l *dense) overwrittenTensor() int { return l.weight }

func (l *dense) forward(p *pass) []float32 {
	out := resize(&p.outputs, p.rows*l.units)
	// A model with only categories has no inputs; this then sets out to 0.
	kernel.Product(false, false, p.rows, l.units, l.inputs, p.in, l.inputs, p.model.slice(p.params, l.weight), l.units, out, l.units)
	kernel.AddRow(out, p.rows, l.units, p.model.slice(p.params, l.bias))
	l.activation.forward(out)
	return out
}

func (l *dense) backward(p *pass, grad, delta, inputGrad []float32) {
	l.activation.backward(delta, p.out)
	l.gradient(p, grad, delta)
	p.finish(l.bias)
	if inputGrad != nil {
		kernel.Product(false, true, p.rows, l.inputs, l.units, delta, l.units, p.model.slice(p.params, l.weight), l.units, inputGrad, l.inputs)
	}
}

// gradient adds the parameter gradient to grad. delta is the gradient with respect to the pre-activations.
func (l *dense) gradient(p *pass, grad, delta []float32) {
	kernel.SumRows(p.model.slice(grad, l.bias), delta, p.rows, l.units)
	multiply := kernel.Gemm
	if p.overwrite {
		multiply = kernel.Product
	}
	if l.inputs > 0 {
		multiply(true, false, l.inputs, l.units, p.rows, p.in, l.inputs, delta, l.units, p.model.slice(grad, l.weight), l.units)
	}
}
