package sim

import (
	"maps"
	"math"
	"math/bits"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// reference is the expected result of a fault-free synchronous job. It is computed with plain loops over all
// parameters, without partitions, servers or workers. It depends only on the model, so all schedules share it.
type reference struct {
	*model
	versions []*version // computed on demand, from version 0
}

// version is the full state at one version, with the gradients of the training step that reads it.
type version struct {
	values []float32
	slots  [][]float32
	rows   map[uint64]*row // nil for a model without a table
	leaves []*gradient     // by replica
	sums   map[[2]int]*gradient
}

type row struct {
	values []float32
	slots  [][]float32
}

// gradient is the gradient of a subtree of replicas.
type gradient struct {
	values  []float32
	keys    []uint64 // ascending
	counts  []uint32
	rows    [][]float32 // one for each key
	records int
	loss    float64
}

func newReference(m *model) *reference {
	t := &reference{model: m}
	if m.async {
		return t
	}
	first := &version{values: slices.Clone(m.initial)}
	for range m.optimizer.Slots() {
		first.slots = append(first.slots, make([]float32, len(m.initial)))
	}
	if m.precision != codec.Bits32 {
		first.slots = append(first.slots, make([]float32, len(m.initial))) // the residuals
	}
	if m.keys != nil {
		first.rows = make(map[uint64]*row)
	}
	t.versions = append(t.versions, t.withGradients(first, 0))
	return t
}

// at returns version v, computing it if necessary.
func (ref *reference) at(v uint64) *version {
	for uint64(len(ref.versions)) <= v {
		ref.versions = append(ref.versions, ref.next())
	}
	return ref.versions[v]
}

// withGradients adds to v the gradients of the training step that reads it.
func (ref *reference) withGradients(v *version, step uint64) *version {
	for r := range ref.replicas {
		v.leaves = append(v.leaves, ref.leaf(v, step, r))
	}
	v.sums = make(map[[2]int]*gradient)
	return v
}

// leaf returns the gradient of a replica. It depends on every parameter and every referenced row, so mixing versions
// changes it.
func (ref *reference) leaf(v *version, step uint64, replica int) *gradient {
	random := noise(ref.seed, step, uint64(replica))
	all := float32(0)
	for _, x := range v.values {
		all += x
	}
	g := &gradient{values: make([]float32, len(v.values)), records: 1 + int(random.next()%3), loss: float64(random.value()) + 1}
	for i, x := range v.values {
		g.values[i] = float32(x*random.value()) + float32(0.01*all)*random.value() + random.value()
	}
	for _, key := range ref.keys {
		if random.next()%3 != 0 {
			continue
		}
		values := make([]float32, ref.dimension)
		for i, x := range v.row(ref.model, key) {
			values[i] = float32(x*random.value()) + random.value()
		}
		g.keys = append(g.keys, key)
		g.counts = append(g.counts, 1+uint32(random.next()%2))
		g.rows = append(g.rows, values)
	}
	return g
}

// row returns the values of a key.
func (v *version) row(m *model, key uint64) []float32 {
	if r := v.rows[key]; r != nil {
		return r.values
	}
	initial := make([]float32, m.dimension)
	m.initializeRow(initial, key)
	return initial
}

// sum returns the gradient of the subtree [lo, hi).
func (ref *reference) sum(v *version, lo, hi int) *gradient {
	if hi == lo+1 {
		return v.leaves[lo]
	}
	if g := v.sums[[2]int{lo, hi}]; g != nil {
		return g
	}
	middle := lo + 1<<(bits.Len(uint(hi-lo-1))-1)
	left, right := *ref.sum(v, lo, middle), *ref.sum(v, middle, hi)
	left.values, right.values = ref.round(left.values), ref.round(right.values)
	g := add(&left, &right)
	if hi-lo == ref.replicas {
		g.values = ref.round(g.values)
	}
	v.sums[[2]int{lo, hi}] = g
	return g
}

func add(a, b *gradient) *gradient {
	sum := &gradient{values: make([]float32, len(a.values)), records: a.records + b.records, loss: a.loss + b.loss}
	for i := range sum.values {
		sum.values[i] = a.values[i] + b.values[i]
	}
	sum.keys = append(slices.Clone(a.keys), b.keys...)
	slices.Sort(sum.keys)
	sum.keys = slices.Compact(sum.keys)
	for _, key := range sum.keys {
		i, inA := slices.BinarySearch(a.keys, key)
		j, inB := slices.BinarySearch(b.keys, key)
		switch {
		case inA && inB:
			summed := make([]float32, len(a.rows[i]))
			for k := range summed {
				summed[k] = a.rows[i][k] + b.rows[j][k]
			}
			sum.rows = append(sum.rows, summed)
			sum.counts = append(sum.counts, a.counts[i]+b.counts[j])
		case inA:
			sum.rows = append(sum.rows, a.rows[i])
			sum.counts = append(sum.counts, a.counts[i])
		default:
			sum.rows = append(sum.rows, b.rows[j])
			sum.counts = append(sum.counts, b.counts[j])
		}
	}
	return sum
}

// next computes the next version. For an async model it has only gradients.
func (ref *reference) next() *version {
	if ref.async {
		v := &version{sums: make(map[[2]int]*gradient)}
		for r := range ref.replicas {
			v.leaves = append(v.leaves, ref.asyncLeaf(uint64(len(ref.versions)), r))
		}
		return v
	}
	step := uint64(len(ref.versions) - 1)
	previous := ref.versions[step]
	g := ref.sum(previous, 0, ref.replicas)
	next := &version{values: slices.Clone(previous.values)}
	scale := ref.scale(g)
	mean := slices.Clone(g.values)
	kernel.Scale(scale, mean)
	for _, slot := range previous.slots {
		next.slots = append(next.slots, slices.Clone(slot))
	}
	if ref.precision == codec.Bits32 {
		ref.optimizer.Update(step+1, next.values, next.slots, mean)
	} else {
		ref.updateRounded(next, step+1, mean)
	}
	if previous.rows != nil {
		ref.updateRows(previous, next, g, step+1, scale)
	}
	return ref.withGradients(next, step+1)
}

// updateRounded updates the exact values, and moves the published ones toward them (P10).
func (ref *reference) updateRounded(v *version, version uint64, mean []float32) {
	residuals := v.slots[len(v.slots)-1]
	exact := make([]float32, len(mean))
	differences := make([]float32, len(mean))
	for i := range exact {
		exact[i] = v.values[i] + residuals[i]
	}
	ref.optimizer.Update(version, exact, v.slots[:len(v.slots)-1], mean)
	for i := range exact {
		differences[i] = exact[i] - v.values[i]
	}
	for i, difference := range ref.round(differences) {
		v.values[i] += difference
		residuals[i] = exact[i] - v.values[i]
	}
}

func (ref *reference) updateRows(before, next *version, g *gradient, version uint64, scale float32) {
	next.rows = make(map[uint64]*row, len(before.rows))
	maps.Copy(next.rows, before.rows)
	update := ref.rowOptimizer.Step(0, version)
	for i, key := range g.keys {
		r := &row{values: slices.Clone(before.row(ref.model, key))}
		for slot := range ref.rowOptimizer.Slots() {
			state := make([]float32, ref.rowOptimizer.StateOf(ref.dimension))
			if old := before.rows[key]; old != nil {
				copy(state, old.slots[slot])
			}
			r.slots = append(r.slots, state)
		}
		mean := slices.Clone(g.rows[i])
		kernel.Scale(scale, mean)
		update.UpdateRows(ref.dimension, r.values, r.slots, mean)
		next.rows[key] = r
	}
}

// scale returns the factor for the summed gradient: 1/records, or less if the gradient is clipped.
func (ref *reference) scale(g *gradient) float32 {
	if ref.clip == 0 {
		return 1 / float32(g.records)
	}
	parts := make([]float64, ref.partitions)
	for p := range parts {
		parts[p] = ref.squaredNorm(g, p)
	}
	length := math.Sqrt(treeSum(parts))
	if length > ref.clip*float64(g.records) {
		return float32(ref.clip / length)
	}
	return 1 / float32(g.records)
}

// squaredNorm returns a partition's term of the squared norm of a gradient.
func (ref *reference) squaredNorm(g *gradient, p int) float64 {
	first, end := shard.Range(len(g.values), ref.partitions, p)
	sum := float64(kernel.Dot(g.values[first:end], g.values[first:end]))
	var rows []float32
	for i, key := range g.keys {
		if ref.owner(key) == p {
			rows = append(rows, g.rows[i]...)
		}
	}
	if len(rows) > 0 {
		sum += float64(kernel.Dot(rows, rows))
	}
	return sum
}

func treeSum(parts []float64) float64 {
	if len(parts) == 1 {
		return parts[0]
	}
	middle := 1 << (bits.Len(uint(len(parts)-1)) - 1)
	return treeSum(parts[:middle]) + treeSum(parts[middle:])
}

// model describes a training job that is small enough to simulate ten thousand times.
type model struct {
	name                 string
	seed                 uint64
	replicas, partitions int
	initial              []float32
	optimizer            optim.Optimizer
	clip                 float64
	keys                 []uint64 // keys that records may reference; nil without a table
	dimension            int
	rowOptimizer         optim.Optimizer
	async                bool
	staleness            uint64
	precision            codec.Precision
	previewUnit          int
}

// owner returns the partition that holds a key.
func (m *model) owner(key uint64) int {
	hi, _ := bits.Mul64(key, uint64(m.partitions))
	return int(hi)
}

func (m *model) initializeRow(dst []float32, key uint64) {
	random := noise(m.seed, key, 7)
	for i := range dst {
		dst[i] = random.value()
	}
}

// random is a cheap seeded pseudorandom generator.
type random uint64

func noise(xs ...uint64) *random {
	h := random(0x9e3779b97f4a7c15)
	for _, x := range xs {
		h ^= random(x)
		h.next()
	}
	return &h
}

// next is splitmix64 (Steele, Lea & Flood 2014).
func (r *random) next() uint64 {
	*r += 0x9e3779b97f4a7c15
	z := uint64(*r)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// value returns a number in [-0.5, 0.5).
func (r *random) value() float32 { return float32(r.next()>>40)/(1<<24) - 0.5 }
