package model

import "fmt"

// Workspace holds the buffers of a computation: every layer's outputs and gradients for one batch. It grows to the
// largest batch and is then reused, so a training step does not allocate. It is not safe for concurrent use.
type Workspace struct {
	passes    []pass // one per layer
	deltas    [2][]float32
	overwrite bool // the gradient is not yet accumulated; see overwriter

	progress progress
	splitter splitter

	lossScratch []float32 // for Loss.eval

	// For a shard of a model group:
	link    shardLink
	parts   []*Workspace // for the micro-batches in flight in a pipeline
	outputs []float32    // the outputs of a micro-batch in parts, and otherwise of all of them

	// For a program's model, or trees:
	network        Network
	networkOutputs []float32
	embedded       []Embedded // embedding outputs for the network
	treeScores     []float64

	// For a model with an embedding table:
	inputs      []float32 // features and factors for the first layer; in a pipeline, the previous stage's outputs
	sums        []float32 // sum of each record's factors
	table       []float32 // gradient of the batch's table
	isTableZero bool      // see TakeTableGradient
	bags        bags
	ranker      ranker
}

// NewWorkspace returns an empty workspace, which works with any model.
func NewWorkspace() *Workspace { return &Workspace{} }

// OnFinal makes Gradient call f whenever the values [first, end) of the gradient have become final, so that they can be
// used before Gradient returns. loss is the value that Gradient will return. The ranges are disjoint, and need not cover
// the gradient.
func (ws *Workspace) OnFinal(f func(first, end int, loss float64)) { ws.progress.report = f }

// progress tracks a backward pass, which finishes the trained tensors from the last to the first.
type progress struct {
	report func(first, end int, loss float64) // may be nil
	end    int                                // the end of the unfinished tensors
	loss   float64
}

// finish records that the gradient of a tensor, and of all later ones, is final.
func (p *pass) finish(tensor int) {
	if g, first := p.progress, p.model.tensors[tensor].Offset; g.report != nil && first < g.end {
		g.report(first, g.end, g.loss)
		g.end = first
	}
}

// Gradient overwrites grad with the gradient of the loss with respect to params, and returns the loss. Both are sums
// over the records of b, weighted by b.Weights, so that batches can be added before dividing by the total count. An
// empty batch has zero loss and gradient. params and grad have NumParameters values and must not overlap.
// ws.TableGradient returns the gradient of the batch's table.
func (m *Model) Gradient(ws *Workspace, params []float32, b Batch, grad []float32) (loss float64) {
	return m.Backpropagate(ws, params, b, grad, func(outputs []float32) float64 { return m.evalLoss(m.loss, ws, b, outputs, outputs) })
}

// Backpropagate is like Gradient, but with a custom loss. eval returns that loss, and overwrites the outputs with their gradient.
func (m *Model) Backpropagate(ws *Workspace, params []float32, b Batch, grad []float32, eval func(outputs []float32) float64) (loss float64) {
	m.checkLength("grad", len(grad), m.size)
	isZero := ws.isTableZero
	ws.isTableZero = false
	if b.Rows == 0 {
		clear(grad)
		clear(resize(&ws.table, len(b.Table)))
		return 0
	}
	gathered := m.gather(ws, b)
	if !isZero || len(ws.table) != len(gathered.Table) {
		clear(resize(&ws.table, len(gathered.Table)))
	}
	delta := m.forward(ws, params, gathered, true) // The loss overwrites the outputs with their gradient.
	loss = eval(delta)
	ws.progress.end, ws.progress.loss = m.size-m.numAverages, loss
	m.clearSums(grad)
	ws.overwrite = true
	if m.categories > 0 {
		m.tableGradient(ws, gathered, delta)
	}
	if inputGrad := m.backwardLayers(ws, grad, delta); inputGrad != nil {
		m.factorGradient(ws, gathered, inputGrad)
	}
	if b.Bags != nil {
		m.scatter(ws, b)
	}
	return loss
}

// Predict writes the predictions for b to out, which has Rows × NumOutputs values: the class probabilities, or the
// number in the units of the label. Only a Network can fail.
func (m *Model) Predict(ws *Workspace, params []float32, b Batch, out []float32) error {
	m.checkLength("out", len(out), b.Rows*m.NumOutputs())
	if b.Rows == 0 {
		return nil
	}
	outputs, err := m.Infer(ws, params, b)
	if err != nil {
		return err
	}
	m.link.apply(m, out, outputs)
	return nil
}

// Score returns the summed loss of b, as Gradient does, and the outputs of the last layer, which are valid until ws is
// used again. Only a Network can fail.
func (m *Model) Score(ws *Workspace, params []float32, b Batch) (loss float64, outputs []float32, err error) {
	if b.Rows == 0 {
		return 0, nil, nil
	}
	if outputs, err = m.Infer(ws, params, b); err != nil {
		return 0, nil, err
	}
	return m.evalLoss(m.loss, ws, b, outputs, resize(&ws.deltas[0], len(outputs))), outputs, nil
}

// forward returns the last layer's outputs for all records, in a buffer of ws.
func (m *Model) forward(ws *Workspace, params []float32, b Batch, training bool) []float32 {
	m.checkLength("params", len(params), m.size)
	m.checkLength("features", len(b.Features), b.Rows*m.features)
	x := b.Features
	if m.inputs > m.features {
		x = m.withFactors(ws, b)
	}
	x = m.forwardLayers(ws, params, x, b, training)
	if m.categories > 0 {
		m.addCategories(ws, b, x)
	}
	return x
}

// slice returns the part of a flat vector that belongs to a tensor.
func (m *Model) slice(flat []float32, tensor int) []float32 {
	t := &m.tensors[tensor]
	return flat[t.Offset : t.Offset+t.Size]
}

// checkLength panics if a slice does not fit the model, which is always a bug in the caller rather than bad data.
func (m *Model) checkLength(subject string, got, want int) {
	if got != want {
		panic(fmt.Sprintf("model: %s has %d values, want %d", subject, got, want))
	}
}

// resize sets the length of *buffer to n, reallocating only if necessary, and returns it. The contents are unspecified.
func resize(buffer *[]float32, n int) []float32 {
	if cap(*buffer) < n {
		*buffer = make([]float32, n)
	}
	*buffer = (*buffer)[:n]
	return *buffer
}

// argmax returns the index of the first maximum of x.
func argmax(x []float32) int {
	best := 0
	for i, v := range x {
		if v > x[best] {
			best = i
		}
	}
	return best
}
