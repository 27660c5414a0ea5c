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
	out, weight := resize(&p.outputs, p.rows*l.units), p.model.slice(p.params, l.weight)
	// A model with only categories has no inputs; this then sets out to 0.
	p.splitter.multiply(product{m: p.rows, n: l.units, k: l.inputs, a: p.in, lda: l.inputs, b: weight, ldb: l.units, c: out})
	kernel.AddRow(out, p.rows, l.units, p.model.slice(p.params, l.bias))
	l.activation.forward(out)
	return out
}

func (l *dense) backward(p *pass, grad, delta, inputGrad []float32) {
	l.activation.backward(delta, p.out)
	l.gradient(p, grad, delta)
	p.finish(l.bias)
	if inputGrad != nil {
		weight := p.model.slice(p.params, l.weight)
		p.splitter.multiply(product{transB: true, m: p.rows, n: l.inputs, k: l.units, a: delta, lda: l.units, b: weight, ldb: l.units, c: inputGrad})
	}
}

// gradient adds the parameter gradient to grad. delta is the gradient with respect to the pre-activations.
func (l *dense) gradient(p *pass, grad, delta []float32) {
	kernel.SumRows(p.model.slice(grad, l.bias), delta, p.rows, l.units)
	if l.inputs > 0 {
		p.splitter.multiply(product{
			adds: !p.overwrite, transA: true, m: l.inputs, n: l.units, k: p.rows,
			a: p.in, lda: l.inputs, b: delta, ldb: l.units, c: p.model.slice(grad, l.weight),
		})
	}
}
