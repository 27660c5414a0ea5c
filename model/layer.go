package model

import "github.com/weir-ml/weir/internal/kernel/random"

// layer is a step on the way from the features to the output. Implementations hold shapes and places of parameters, never
// values, so that a Model can be used from several goroutines.
type layer interface {
	// width is the number of inputs and outputs of a record.
	width() (inputs, outputs int)
	// forward returns the outputs, Rows × outputs: memory of p, or p.in itself. It may keep in p what backward needs.
	forward(p *pass) []float32
	// backward adds the gradient with respect to the layer's parameters to grad, and sets below, unless it is nil, to the one with
	// respect to p.in. delta is the gradient with respect to the outputs, and may be changed.
	backward(p *pass, grad, delta, below []float32)
}

// setter is a layer that sets the gradient of a tensor when a pass is fresh, and does not add to it: the tensor need not be 0 then.
type setter interface{ sets() (tensor int) }

// clearSums sets the gradient to 0, but for what setters set.
func (m *Model) clearSums(grad []float32) {
	first := 0
	for _, l := range m.layers { // whose tensors are in the order of the vector
		if l, ok := l.(setter); ok {
			t := &m.tensors[l.sets()]
			clear(grad[first:t.Offset])
			first = t.Offset + t.Size
		}
	}
	clear(grad[first:])
}

// pass is a batch on its way through one layer, with the memory that it takes there. It lasts from forward to backward.
type pass struct {
	model  *Model
	params []float32
	rows   int
	in     []float32
	out    []float32

	// training is false where a model is scored or answers: then nothing is random.
	training bool
	draws    random.Key
	first    uint64 // number of this layer's first draw

	link *link // to the other shards of a model group

	fresh bool // see setter

	outputs []float32    // memory of out
	scratch [2][]float32 // whatever the layer has to keep
}

// drawsOfLayer is more than the values that a layer has in a batch.
const drawsOfLayer = 1 << 44

// through takes a batch through all layers and returns what the last one gives. ws.passes has what happened in each.
func (m *Model) through(ws *Workspace, params, x []float32, b Batch, training bool) []float32 {
	for len(ws.passes) < len(m.layers) {
		ws.passes = append(ws.passes, pass{})
	}
	for i, l := range m.layers {
		p := &ws.passes[i]
		p.model, p.params, p.rows, p.in = m, params, b.Rows, x
		inputs, _ := l.width()
		p.training, p.draws, p.first = training, b.Draws, uint64(m.firstLayer+i)*drawsOfLayer+uint64(b.first)*uint64(inputs)
		p.link = &ws.link
		p.out = l.forward(p)
		x = p.out
	}
	return x
}

// back takes the gradient with respect to the last outputs back through all layers and adds those of the parameters to grad. If
// the model has a table, it returns the gradient with respect to the inputs of the first layer.
func (m *Model) back(ws *Workspace, grad, delta []float32) []float32 {
	for i := len(m.layers) - 1; i >= 0; i-- {
		p := &ws.passes[i]
		p.fresh = ws.fresh
		var below []float32
		if i > 0 || m.inputs > m.features {
			inputs, _ := m.layers[i].width()
			below = resize(&ws.deltas[i%2], p.rows*inputs)
		}
		m.layers[i].backward(p, grad, delta, below)
		delta = below
	}
	return delta
}
