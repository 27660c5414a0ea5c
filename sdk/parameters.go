package sdk

import (
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// layout maps a model's parameters, sorted by name, to offsets in a flat vector.
type layout struct {
	tensors []tensorSlot
	index   map[string]int
	size    int
}

type tensorSlot struct {
	Name   string `json:"name"`
	Shape  []int  `json:"shape"`
	offset int
}

// newLayout assigns an offset to each parameter.
func newLayout(shapes map[string][]int) *layout {
	l := &layout{index: make(map[string]int)}
	for _, name := range slices.Sorted(maps.Keys(shapes)) {
		l.index[name] = len(l.tensors)
		l.tensors = append(l.tensors, tensorSlot{Name: name, Shape: shapes[name], offset: l.size})
		l.size += size(shapes[name])
	}
	return l
}

// initialize writes the initial parameters: zeros for vectors, and Glorot uniform values otherwise.
func (l *layout) initialize(to []float32, seed uint64) {
	clear(to)
	for _, t := range l.tensors {
		if len(t.Shape) < 2 {
			continue
		}
		inputs, outputs := t.Shape[len(t.Shape)-2], t.Shape[len(t.Shape)-1]
		limit := float32(math.Sqrt(6 / float64(inputs+outputs))) // Glorot and Bengio 2010, equation 16
		part := to[t.offset : t.offset+size(t.Shape)]
		name := fnv.New64a()
		_, _ = name.Write([]byte(t.Name)) // Hash writes never fail.
		random.Uniform(part, random.Key{Seed: seed, Purpose: random.Initialize, Stream: name.Sum64()}, 0)
		for i := range part {
			part[i] *= limit
		}
	}
}

// parameters holds the parameters of one forward pass.
type parameters struct {
	layout    *layout          // nil while tracing
	requested map[string][]int // shapes recorded while tracing
	values    map[string]*Value
	flat      []float32
	gradient  []float32 // nil outside training
}

// Parameter returns a trainable tensor. Vectors are initialized to zero, and tensors of higher rank with Glorot uniform
// initialization. Calls with the same name return the same tensor.
func (g *Graph) Parameter(name string, shape ...int) *Value {
	p := &g.parameters
	if v := p.values[name]; v != nil {
		if !slices.Equal(v.tensor.Shape(), shape) {
			panic(Mistake(fmt.Sprintf("parameter %s has shape %v here, but was first requested with shape %v", name, shape, v.tensor.Shape())))
		}
		return v
	}
	if name == "" || len(shape) == 0 || slices.ContainsFunc(shape, func(n int) bool { return n < 1 }) {
		panic(Mistake(fmt.Sprintf("parameter %q needs a name and positive dimensions, got shape %v", name, shape)))
	}
	v := &Value{graph: g, name: name}
	if p.layout == nil {
		p.requested[name] = slices.Clone(shape)
		v.tensor = floatTensor(make([]float32, size(shape)), shape)
	} else {
		i, known := p.layout.index[name]
		if !known || !slices.Equal(p.layout.tensors[i].Shape, shape) {
			panic(Mistake(fmt.Sprintf("the model did not request parameter %s with shape %v at initialization; "+
				"it must request the same parameters on every call", name, shape)))
		}
		from, end := p.layout.tensors[i].offset, p.layout.tensors[i].offset+size(shape)
		v.tensor = floatTensor(p.flat[from:end:end], shape)
		if p.gradient != nil {
			v.backprop = func(gradient []float32) { copy(p.gradient[from:end], gradient) }
		}
	}
	p.values[name] = v
	g.values = append(g.values, v)
	return v
}

// Dense returns x·weight + bias, using the parameters name/weight and name/bias.
func (g *Graph) Dense(name string, x *Value, units int) *Value {
	shape := x.tensor.Shape()
	return x.MatMul(g.Parameter(name+"/weight", shape[len(shape)-1], units)).Add(g.Parameter(name+"/bias", units))
}

// randomStream is a position in the random number stream of one training step and replica.
type randomStream struct {
	key  random.Key
	next uint64
}

// Dropout zeroes each value with probability rate and scales the rest by 1/(1-rate). Outside training, it returns x.
func (g *Graph) Dropout(x *Value, rate float32) *Value {
	if rate < 0 || rate >= 1 {
		panic(Mistake(fmt.Sprintf("the dropout rate must be at least 0 and less than 1, got %g", rate)))
	}
	if !g.Training || rate == 0 {
		return x
	}
	mask := make([]float32, x.tensor.Size())
	random.Uniform(mask, g.rng.key, g.rng.next)
	g.rng.next += uint64(len(mask))
	for i, draw := range mask {
		mask[i] = 0
		if draw >= 2*rate-1 { // draw is uniform between -1 and 1
			mask[i] = 1 / (1 - rate)
		}
	}
	return x.Mul(g.Constant(floatTensor(mask, x.tensor.Shape())))
}
