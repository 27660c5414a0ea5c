package model

import "github.com/weir-ml/weir/internal/kernel/random"

// layer is one layer of a built-in model. Implementations hold only shapes and tensor indices, never values, so that a
// Model is safe for concurrent use.
type layer interface {
	// width returns the number of inputs and outputs per record.
	width() (inputs, outputs int)
	// forward returns the Rows × outputs results, in a buffer of p or in p.in itself. It may save state for backward in
	// p.
	forward(p *pass) []float32
	// backward adds the parameter gradient to grad and, unless inputGrad is nil, sets inputGrad to the gradient with
	// respect to p.in. delta is the gradient with respect to the outputs, and may be overwritten.
	backward(p *pass, grad, delta, inputGrad []float32)
}

// overwriter is a layer that overwrites the gradient of one tensor (if pass.overwrite is set) instead of adding to it,
// so that the tensor need not be zeroed first.
type overwriter interface{ overwrittenTensor() (tensor int) }

// clearSums zeroes the gradient, except for the tensors of overwriters.
func (m *Model) clearSums(grad []float32) {
	start := 0
	for _, l := range m.layers { // Layers are in the order of the flat vector.
		if l, ok := l.(overwriter); ok {
			t := &m.tensors[l.overwrittenTensor()]
			clear(grad[start:t.Offset])
			start = t.Offset + t.Size
		}
	}
	clear(grad[start:])
}

// pass holds the state and buffers of one layer for one batch, from forward to backward.
type pass struct {
	model  *Model
	params []float32
	rows   int
	in     []float32
	out    []float32

	// training is false during evaluation and inference, which use no randomness.
	training     bool
	randomKey    random.Key
	randomOffset uint64 // index of this layer's first random draw

	link *shardLink // to the other shards of a model group

	splitter splitter

	overwrite bool // see overwriter
	progress  *progress

	outputs []float32    // buffer for out
	scratch [2][]float32 // layer-specific state for backward
}

// randomValuesPerLayer is the range of random draws reserved per layer. It exceeds the size of any batch.
const randomValuesPerLayer = 1 << 44

// forwardLayers runs a batch through all layers and returns the last outputs. It records each layer's state in
// ws.passes.
func (m *Model) forwardLayers(ws *Workspace, params, x []float32, b Batch, training bool) []float32 {
	for len(ws.passes) < len(m.layers) {
		ws.passes = append(ws.passes, pass{})
	}
	for i, l := range m.layers {
		p := &ws.passes[i]
		p.model, p.params, p.rows, p.in = m, params, b.Rows, x
		inputs, _ := l.width()
		p.training = training
		p.randomKey = b.Draws
		p.randomOffset = uint64(m.firstLayer+i)*randomValuesPerLayer + uint64(b.offset)*uint64(inputs)
		p.link, p.splitter = &ws.link, ws.splitter
		p.out = l.forward(p)
		x = p.out
	}
	return x
}

// backwardLayers backpropagates delta, the gradient of the last outputs, and adds the parameter gradients to grad. It
// returns the gradient of the first layer's inputs if they include factors or come from another stage, and nil
// otherwise.
func (m *Model) backwardLayers(ws *Workspace, grad, delta []float32) []float32 {
	for i := len(m.layers) - 1; i >= 0; i-- {
		p := &ws.passes[i]
		p.overwrite, p.progress = ws.overwrite, &ws.progress
		var inputGrad []float32
		if i > 0 || m.inputs > m.features {
			inputs, _ := m.layers[i].width()
			inputGrad = resize(&ws.deltas[i%2], p.rows*inputs)
		}
		m.layers[i].backward(p, grad, delta, inputGrad)
		delta = inputGrad
	}
	return delta
}
