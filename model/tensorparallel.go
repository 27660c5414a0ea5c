package model

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// denseColumns is one shard of a dense layer whose units are split across shards (tensor parallelism). Its inputs and
// outputs are those of the whole layer.
//
// In the forward pass, every shard computes its units from all inputs. In the backward pass, the input gradient is a
// sum over all units: the first shard starts it, and each shard adds its units to its predecessor's result. The sum
// thus has the same order and bits as in an unsharded layer, which adding partial sums would not (G1). To reduce idle
// time, a waiting shard computes its parameter gradient first, and records are passed on in blocks.
type denseColumns struct {
	dense                // this shard's units
	units    int         // of the whole layer
	owners   []unitRange // shards that have units, in ascending order
	position int         // index of this shard in owners, or -1
	outputs  int         // exchange phase of the outputs
	below    int         // first exchange phase of the input gradient, which has one per block of records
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
	m := d.whole
	owners := make([][]unitRange, len(m.layers))
	for i, l := range m.layers {
		whole, ok := l.(*dense)
		switch {
		case !ok: // The layer has no parameters.
		case minSplitShare*m.tensors[whole.weight].Size < m.size:
			owners[i] = []unitRange{{0, span{0, whole.units}}}
		default:
			for s := range shards {
				if units := (span{whole.units * s / shards, whole.units * (s + 1) / shards}); units.width() > 0 {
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
			whole, ok := l.(*dense)
			if !ok {
				continue
			}
			own := &denseColumns{
				dense: *whole, units: whole.units, owners: owners[i], outputs: i, below: len(m.layers) + i*shards,
				position: slices.IndexFunc(owners[i], func(p unitRange) bool { return p.shard == s }),
			}
			own.dense.units = 0
			if own.position >= 0 {
				units := owners[i][own.position].units
				own.dense.units, columns[whole.bias], columns[whole.weight] = units.width(), units, units
			}
			shard.layers[i] = own
		}
		d.add(shard, columns)
	}
}

func (l *denseColumns) width() (inputs, outputs int) { return l.inputs, l.units }

// forward keeps the outputs of this shard's units in p.outputs for backward.
func (l *denseColumns) forward(p *pass) []float32 {
	out := resize(&p.scratch[0], p.rows*l.units)
	if l.position >= 0 {
		own := l.dense.forward(p)
		p.link.post(l.outputs, own)
		l.owners[l.position].units.insert(out, own, p.rows, l.units)
	}
	for i, owner := range l.owners {
		if i != l.position {
			values := resize(&p.scratch[1], p.rows*owner.units.width())
			p.link.take(owner.shard, l.outputs, values)
			owner.units.insert(out, values, p.rows, l.units)
		}
	}
	return out
}

func (l *denseColumns) backward(p *pass, grad, delta, below []float32) {
	var own []float32
	if l.position >= 0 {
		own = resize(&p.scratch[1], p.rows*l.dense.units)
		l.owners[l.position].units.extract(own, delta, p.rows, l.units)
		l.activation.backward(own, p.outputs)
	}
	if l.position > 0 || l.position == 0 && below == nil {
		l.gradient(p, grad, own)
	}
	if below == nil {
		return
	}
	last := len(l.owners) - 1
	blocks := max(last, 1)
	block := func(k int) (first, end int) { return p.rows * k / blocks, p.rows * (k + 1) / blocks }
	if l.position >= 0 {
		for k := range blocks {
			first, end := block(k)
			l.addBelow(p, own[first*l.dense.units:end*l.dense.units], below[first*l.inputs:end*l.inputs], k)
		}
	}
	if l.position == 0 {
		l.gradient(p, grad, own)
	}
	if l.position < last {
		for k := range blocks {
			first, end := block(k)
			p.link.take(l.owners[last].shard, l.below+k, below[first*l.inputs:end*l.inputs])
		}
	}
}

// addBelow adds this shard's units to the input gradient of block k of the records.
func (l *denseColumns) addBelow(p *pass, delta, below []float32, k int) {
	multiply := kernel.Product // The first shard starts the sum.
	if l.position > 0 {
		p.link.take(l.owners[l.position-1].shard, l.below+k, below)
		multiply = kernel.Gemm
	}
	multiply(false, true, len(below)/l.inputs, l.inputs, l.dense.units, delta, l.dense.units, p.model.slice(p.params, l.weight), l.dense.units, below, l.inputs)
	p.link.post(l.below+k, below)
}
