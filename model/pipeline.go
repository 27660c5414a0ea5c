package model

import (
	"fmt"
	"math"
	"slices"
)

// In a pipeline of a built-in model, each shard is one stage: a range of consecutive layers. A batch is cut into
// micro-batches, so that the stages can work on different ones at the same time. Each stage sends its outputs to the next,
// and the gradient of its inputs to the previous one. Once the pipeline is full, a stage alternates forward and backward
// passes, so it keeps the activations of at most as many micro-batches as there are stages (G5).
//
// Messages are identified by their phase. With n micro-batches, phase k has the outputs of micro-batch k, phase n+k has
// their gradients, and phase 2n has the loss, which the last stage sends to all others.

// stage is the position of a shard in a pipeline.
type stage struct{ index, last int }

// splitPipeline assigns consecutive layers to stages, minimizing the parameters of the largest stage.
func (d *Division) splitPipeline(shards int) {
	m := d.unsharded
	sizes := make([]int, len(m.layers))
	tensors := make([]int, len(m.layers)+1)
	for i, l := range m.layers {
		tensors[i+1] = tensors[i]
		switch l := l.(type) {
		case *dense, *convolution, *layerNorm:
			tensors[i+1] += 2 // bias and weight
		case *cross:
			tensors[i+1] += l.numTensors()
		}
		for _, t := range m.tensors[tensors[i]:tensors[i+1]] {
			sizes[i] += t.Size
		}
	}
	if n := tensors[len(m.layers)]; n != len(m.tensors) {
		panic(fmt.Sprintf("model: the pipeline's layers have %d tensors, but the model has %d", n, len(m.tensors)))
	}
	first := 0
	for s, end := range balance(sizes, shards) {
		shard := *m
		shard.layers = m.layers[first:end]
		shard.firstLayer = first
		shard.stage = &stage{index: s, last: shards - 1}
		if s > 0 {
			shard.inputs, _ = m.layers[first].width()
			shard.features = 0 // This makes backwardLayers compute the input gradient.
		}
		d.add(shard, d.all(tensors[first], tensors[end]))
		first = end
	}
}

// balance partitions sizes into non-empty consecutive parts, minimizing the largest sum, and returns the end of each
// part. It requires len(sizes) >= parts.
func balance(sizes []int, parts int) (ends []int) {
	divide := func(limit int) []int {
		var ends []int
		sum := 0
		for i, size := range sizes {
			remaining, partsLeft := len(sizes)-i, parts-1-len(ends)
			if sum+size > limit || remaining == partsLeft {
				ends, sum = append(ends, i), 0
			}
			sum += size
		}
		return append(ends, len(sizes))
	}
	low, high := slices.Max(sizes), 0
	for _, size := range sizes {
		high += size
	}
	for low < high { // Binary search for the smallest feasible limit.
		if limit := low + (high-low)/2; len(divide(limit)) > parts {
			low = limit + 1
		} else {
			high = limit
		}
	}
	return divide(low)
}

// pipeline is Gradient for one pipeline stage. Micro-batches flow forward from the previous stage and backward from the
// next, in the order of Schedule.
func (m *Model) pipeline(ws *Workspace, parts int, params []float32, b Batch, grad []float32) (loss float64) {
	m.checkLength("params", len(params), m.size)
	m.checkLength("grad", len(grad), m.size)
	clear(grad)
	if b.Rows == 0 {
		return 0
	}
	s := m.stage
	parts = min(parts, b.Rows)
	inFlight := s.last - s.index + 1
	for len(ws.parts) < inFlight {
		ws.parts = append(ws.parts, &Workspace{})
	}
	// The losses of the micro-batches add up to other bits than that of the batch, which a replay with one shard would report.
	keepsOutputs := s.index == s.last && parts > 1
	ws.outputs = ws.outputs[:0]
	for direction, k := range Schedule(s.index, s.last+1, parts) {
		if direction == Forward {
			m.forwardPart(ws, ws.parts[k%inFlight], params, b.part(m, k, parts), k)
			continue
		}
		if keepsOutputs {
			ws.outputs = append(ws.outputs, ws.parts[k%inFlight].outputs...)
		}
		loss += m.backwardPart(ws, ws.parts[k%inFlight], grad, b.part(m, k, parts), k, parts)
		if s.index == s.last && k == parts-1 {
			if keepsOutputs {
				loss = m.evalLoss(m.loss, ws, b, ws.outputs, ws.outputs)
			}
			ws.link.send(2*parts, encodeLoss(loss))
		}
	}
	if s.index < s.last {
		var encoded [lossValues]float32
		ws.link.receive(s.last, 2*parts, encoded[:])
		loss = decodeLoss(encoded[:])
	}
	return loss
}

// part returns micro-batch k, with the features that m's first layer reads.
func (b Batch) part(m *Model, k, parts int) Batch {
	first, end := b.Rows*k/parts, b.Rows*(k+1)/parts
	b.Rows, b.offset = end-first, first
	b.Features = b.Features[first*m.features : end*m.features]
	if len(b.Labels) > 0 {
		b.Labels = b.Labels[first:end]
	}
	if len(b.Targets) > 0 {
		b.Targets = b.Targets[first*m.NumOutputs() : end*m.NumOutputs()]
	}
	if b.Weights != nil {
		b.Weights = b.Weights[first:end]
	}
	if b.Groups != nil {
		b.Groups = b.Groups[first:end]
	}
	return b
}

// forwardPart runs the stage's forward pass for micro-batch k.
func (m *Model) forwardPart(ws, part *Workspace, params []float32, b Batch, k int) {
	x := b.Features
	if m.stage.index > 0 {
		x = resize(&part.inputs, b.Rows*m.inputs)
		ws.link.receive(m.stage.index-1, k, x)
	}
	part.outputs = m.forwardLayers(part, params, x, b, true)
	if m.stage.index < m.stage.last {
		ws.link.send(k, part.outputs)
	}
}

// backwardPart runs the stage's backward pass for micro-batch k. The last stage returns the loss.
func (m *Model) backwardPart(ws, part *Workspace, grad []float32, b Batch, k, parts int) (loss float64) {
	delta := part.outputs
	if m.stage.index == m.stage.last {
		loss = m.evalLoss(m.loss, ws, b, delta, delta)
	} else {
		// The last layer reads this buffer and writes the other.
		delta = resize(&part.deltas[len(m.layers)%2], len(part.outputs))
		ws.link.receive(m.stage.index+1, parts+k, delta)
	}
	inputGrad := m.backwardLayers(part, grad, delta)
	if m.stage.index > 0 {
		ws.link.send(parts+k, inputGrad)
	}
	return loss
}

// lossValues is the number of float32 values that encode a float64 loss for the exchange. Each holds 16 bits exactly.
const lossValues = 4

func encodeLoss(loss float64) []float32 {
	encoded := make([]float32, lossValues)
	for i := range encoded {
		encoded[i] = float32(uint16(math.Float64bits(loss) >> (16 * i)))
	}
	return encoded
}

func decodeLoss(encoded []float32) float64 {
	bits := uint64(0)
	for i, v := range encoded {
		bits |= uint64(v) << (16 * i)
	}
	return math.Float64frombits(bits)
}
