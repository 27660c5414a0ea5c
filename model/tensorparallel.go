package model

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// denseColumns is one shard of a dense layer whose units are split across shards (tensor parallelism). Its inputs and
// outputs are those of the whole layer.
//
// In the forward pass, every shard computes its units from all inputs. In the backward pass, the input gradient is a sum
// over all units: the first shard starts it, and each shard adds its units to its predecessor's result. The sum thus has
// the same order and bits as in an unsharded layer (G1). Adding independent partial sums would not achieve that. To
// reduce idle time, a waiting shard computes its parameter gradient first, and records are passed on in blocks.
type denseColumns struct {
	dense                      // this shard's units
	units          int         // the width of the whole layer
	owners         []unitRange // shards that have units, in ascending order
	position       int         // index of this shard in owners, or -1
	outputs        int         // exchange phase of the outputs
	inputGradPhase int         // first exchange phase of the input gradient, which has one per block of records
}

// unitRange is the range of a layer's units that one shard owns.
type unitRange struct {
	shard int
	units span
}

// minSplitShare excludes small layers: a layer is split only if it has at least 1/minSplitShare of all parameters.
const minSplitShare = 64

// splitLayers gives every shard an equal part of each dense layer's units. Small layers stay on the first shard, since
// computing them takes no longer than a message.
func (d *Division) splitLayers(shards int) {
	m := d.unsharded
	owners := make([][]unitRange, len(m.layers))
	for i, l := range m.layers {
		full, ok := l.(*dense)
		switch {
		case !ok: // The layer has no parameters.
		case minSplitShare*m.tensors[full.weight].Size < m.size:
			owners[i] = []unitRange{{0, span{0, full.units}}}
		default:
			for s := range shards {
				if units := (span{full.units * s / shards, full.units * (s + 1) / shards}); units.width() > 0 {
					owners[i] = append(owners[i], unitRange{s, units})
				}
			}
		}
	}
	for s := range shards {
		columns := make([]span, len(m.tensors))
		shard := *m
		shard.layers = slices.Clone(m.layers)
		for i, l := range m.layers {
			full, ok := l.(*dense)
			if !ok {
				continue
			}
			local := &denseColumns{
				dense: *full, units: full.units, owners: owners[i], outputs: i, inputGradPhase: len(m.layers) + i*shards,
				position: slices.IndexFunc(owners[i], func(p unitRange) bool { return p.shard == s }),
			}
			local.dense.units = 0
			if local.position >= 0 {
				units := owners[i][local.position].units
				local.dense.units, columns[full.bias], columns[full.weight] = units.width(), units, units
			}
			shard.layers[i] = local
		}
		d.add(shard, columns)
	}
}

func (l *denseColumns) width() (inputs, outputs int) { return l.inputs, l.units }

// forward keeps the outputs of this shard's units in p.outputs for backward.
func (l *denseColumns) forward(p *pass) []float32 {
	out := resize(&p.scratch[0], p.rows*l.units)
	if l.position >= 0 {
		local := l.dense.forward(p)
		p.link.send(l.outputs, local)
		l.owners[l.position].units.insert(out, local, p.rows, l.units)
	}
	for i, owner := range l.owners {
		if i != l.position {
			values := resize(&p.scratch[1], p.rows*owner.units.width())
			p.link.receive(owner.shard, l.outputs, values)
			owner.units.insert(out, values, p.rows, l.units)
		}
	}
	return out
}

func (l *denseColumns) backward(p *pass, grad, delta, inputGrad []float32) {
	var local []float32
	if l.position >= 0 {
		local = resize(&p.scratch[1], p.rows*l.dense.units)
		l.owners[l.position].units.extract(local, delta, p.rows, l.units)
		l.activation.backward(local, p.outputs)
	}
	if l.position > 0 || (l.position == 0 && inputGrad == nil) {
		l.gradient(p, grad, local)
	}
	if inputGrad == nil {
		return
	}
	last := len(l.owners) - 1
	blocks := max(last, 1)
	block := func(k int) (first, end int) { return p.rows * k / blocks, p.rows * (k + 1) / blocks }
	if l.position >= 0 {
		for k := range blocks {
			first, end := block(k)
			l.addInputGrad(p, local[first*l.dense.units:end*l.dense.units], inputGrad[first*l.inputs:end*l.inputs], k)
		}
	}
	if l.position == 0 {
		l.gradient(p, grad, local)
	}
	if l.position < last {
		for k := range blocks {
			first, end := block(k)
			p.link.receive(l.owners[last].shard, l.inputGradPhase+k, inputGrad[first*l.inputs:end*l.inputs])
		}
	}
}

// addInputGrad adds this shard's units to the input gradient of block k of the records.
func (l *denseColumns) addInputGrad(p *pass, delta, inputGrad []float32, k int) {
	multiply := kernel.Product // The first shard starts the sum.
	if l.position > 0 {
		p.link.receive(l.owners[l.position-1].shard, l.inputGradPhase+k, inputGrad)
		multiply = kernel.Gemm
	}
	units, weight := l.dense.units, p.model.slice(p.params, l.weight)
	multiply(false, true, len(inputGrad)/l.inputs, l.inputs, units, delta, units, weight, units, inputGrad, l.inputs)
	p.link.send(l.inputGradPhase+k, inputGrad)
}
