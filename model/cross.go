package model

import "github.com/weir-ml/weir/internal/kernel"

// cross is a stack of cross layers: out = first ⊙ (in·weight + bias) + in, where first is the input of the stack. n
// layers model products of up to n+1 inputs, and the width stays the same. Source: Wang et al. 2021, "DCN V2".
type cross struct {
	inputs int
	layers []crossLayer
}

// crossLayer locates the consecutive tensors of one cross layer: the bias, then the weight. If rank is 0, the weight is
// square. Otherwise it is the low-rank product of a third tensor (inputs × rank) and the second (rank × inputs).
type crossLayer struct{ bias, rank int }

// addCross appends a cross layer, extending the preceding stack if there is one.
func (m *Model) addCross(name string, inputs, rank int) error {
	rows := inputs
	if rank > 0 {
		rows = rank
	}
	bias, err := m.addTensors(name, inputs, []int{rows, inputs}, none.limit(rows, inputs))
	if err != nil {
		return err
	}
	if rank > 0 {
		if err := m.addWeight(name+"/weight_in", []int{inputs, rank}, none.limit(inputs, rank)); err != nil {
			return err
		}
	}
	layer := crossLayer{bias: bias, rank: rank}
	if n := len(m.layers); n > 0 {
		if stack, ok := m.layers[n-1].(*cross); ok {
			stack.layers = append(stack.layers, layer)
			return nil
		}
	}
	m.layers = append(m.layers, &cross{inputs: inputs, layers: []crossLayer{layer}})
	return nil
}

func (l *cross) width() (inputs, outputs int) { return l.inputs, l.inputs }

func (l *cross) numTensors() int {
	n := 0
	for _, layer := range l.layers {
		n += 2 + min(layer.rank, 1)
	}
	return n
}

// forward keeps the factors in·weight + bias of all layers in p.scratch[0], and all outputs in p.outputs.
func (l *cross) forward(p *pass) []float32 {
	n, size := l.inputs, len(p.in)
	factors := resize(&p.scratch[0], len(l.layers)*size)
	outputs := resize(&p.outputs, len(l.layers)*size)
	in := p.in
	for i, layer := range l.layers {
		factor, out := factors[i*size:(i+1)*size], outputs[i*size:(i+1)*size]
		x, width := l.project(p, layer, in)
		kernel.Product(false, false, p.rows, n, width, x, width, p.model.slice(p.params, layer.bias+1), n, factor, n)
		kernel.AddRow(factor, p.rows, n, p.model.slice(p.params, layer.bias))
		for j, f := range factor {
			out[j] = float32(p.in[j]*f) + in[j]
		}
		in = out
	}
	return in
}

// project returns the matrix that a layer's weight multiplies, and its width: the inputs themselves, or their low-rank
// projection.
func (l *cross) project(p *pass, layer crossLayer, in []float32) (x []float32, width int) {
	if layer.rank == 0 {
		return in, l.inputs
	}
	x = resize(&p.scratch[1], 2*p.rows*layer.rank)[:p.rows*layer.rank] // The second half is for the gradient.
	kernel.Product(false, false, p.rows, layer.rank, l.inputs, in, l.inputs, p.model.slice(p.params, layer.bias+2), layer.rank, x, layer.rank)
	return x, layer.rank
}

func (l *cross) backward(p *pass, grad, delta, inputGrad []float32) {
	size := len(delta)
	// first accumulates the gradient that reaches the stack's input through the products. It reuses the last outputs,
	// which are no longer needed.
	first := p.outputs[len(p.outputs)-size:]
	clear(first)
	for i := len(l.layers) - 1; i >= 0; i-- {
		in, factor := p.in, p.scratch[0][i*size:(i+1)*size]
		if i > 0 {
			in = p.outputs[(i-1)*size : i*size]
		}
		for j, g := range delta {
			first[j] += float32(g * factor[j])
			factor[j] = g * p.in[j] // now the gradient with respect to the factor
		}
		l.backwardFactor(p, l.layers[i], grad, in, factor, delta)
	}
	for j := range inputGrad {
		inputGrad[j] = delta[j] + first[j]
	}
}

// backwardFactor propagates the gradient with respect to a layer's factor. It adds the parameter gradient to grad, and
// the input gradient to delta.
func (l *cross) backwardFactor(p *pass, layer crossLayer, grad, in, factor, delta []float32) {
	n, weight := l.inputs, p.model.slice(p.params, layer.bias+1)
	x, width := l.project(p, layer, in)
	kernel.SumRows(p.model.slice(grad, layer.bias), factor, p.rows, n)
	kernel.Gemm(true, false, width, n, p.rows, x, width, factor, n, p.model.slice(grad, layer.bias+1), n)
	if layer.rank == 0 {
		kernel.Gemm(false, true, p.rows, n, n, factor, n, weight, n, delta, n)
		return
	}
	slopes := p.scratch[1][len(x):]
	kernel.Product(false, true, p.rows, width, n, factor, n, weight, n, slopes, width)
	kernel.Gemm(true, false, n, width, p.rows, in, n, slopes, width, p.model.slice(grad, layer.bias+2), width)
	kernel.Gemm(false, true, p.rows, n, width, slopes, width, p.model.slice(p.params, layer.bias+2), width, delta, n)
}
