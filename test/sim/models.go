package sim

import (
	"math/bits"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// newModel returns a small model with four replicas and four partitions.
func newModel(name string, size int, optimizer optim.Spec) *model {
	m := &model{name: name, seed: 11, replicas: 4, partitions: 4, initial: make([]float32, size), previewUnit: 2}
	var err error
	m.optimizer, err = optim.New(optimizer)
	if err != nil {
		panic(err)
	}
	random := noise(m.seed)
	for i := range m.initial {
		m.initial[i] = random.value()
	}
	return m
}

// models returns the simulated kinds of job: dense, with an embedding table, with gradient clipping, async, ssp, and with
// transfers of 8 bits.
func models() []*model {
	dense := newModel("dense", 64, optim.Spec{Name: "momentum", Rate: 0.01})
	rows := newModel("rows", 64, optim.Spec{Name: "adagrad", Rate: 0.01})
	rows.dimension = 2
	rows.rowOptimizer = rows.optimizer
	for i := range uint64(12) {
		rows.keys = append(rows.keys, i*0x1555555555555555+i)
	}
	clipped := newModel("clipped", 64, optim.Spec{Name: "adam", Rate: 0.01})
	clipped.clip = 0.5
	async, ssp := newAsync("async", 1<<40), newAsync("ssp", 2)
	rounded := newModel("rounded", 4*7*kernel.GroupValues, optim.Spec{Name: "momentum", Rate: 0.001})
	rounded.precision = codec.Bits8
	rounded.previewUnit = kernel.GroupValues
	return []*model{dense, rows, clipped, async, ssp, rounded}
}

// format returns that of each partition.
func (m *model) format() codec.Format { return m.precision.Of(len(m.initial) / m.partitions) }

// round returns values as they would cross the network. Each partition starts at a boundary between rounding groups.
func (m *model) round(values []float32) []float32 {
	rounded := slices.Clone(values)
	m.precision.Of(len(values)).Round(rounded, 0)
	return rounded
}

// newAsync returns a model whose values encode exactly which steps were applied.
func newAsync(name string, staleness uint64) *model {
	m := newModel(name, 64, optim.Spec{Name: "sgd", Rate: 1})
	m.optimizer = m.optimizer.Async(m.replicas)
	m.async = true
	m.staleness = staleness
	clear(m.initial)
	return m
}

// asyncLeaf returns a gradient that moves every Rth value, starting at index replica, by the 1-based step number.
func (m *model) asyncLeaf(step uint64, replica int) *gradient {
	g := &gradient{values: make([]float32, len(m.initial)), records: 1, loss: 1}
	for i := replica; i < len(g.values); i += m.replicas {
		g.values[i] = float32(uint64(m.replicas) * (step + 1))
	}
	return g
}

// cover reimplements shard.Cover, to stay independent of the code under test.
func (m *model) cover(owned func(int) bool) (cover []shard.Subtree) {
	var visit func(lo, hi int) bool
	visit = func(lo, hi int) bool {
		if hi == lo+1 {
			return owned(lo)
		}
		middle, startLen := lo+1<<(bits.Len(uint(hi-lo-1))-1), len(cover)
		left := visit(lo, middle)
		if left {
			cover = append(cover, shard.Subtree{Lo: lo, Hi: middle})
		}
		right := visit(middle, hi)
		if left && right {
			cover = cover[:startLen]
			return true
		}
		if right {
			cover = append(cover, shard.Subtree{Lo: middle, Hi: hi})
		}
		return false
	}
	if visit(0, m.replicas) {
		cover = append(cover, shard.Subtree{Lo: 0, Hi: m.replicas})
	}
	return cover
}
