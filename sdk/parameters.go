package sdk

import (
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// layout says where the parameters of a model lie in one vector: in the order of their names.
type layout struct {
	tensors []tensorPlace
	places  map[string]int
	size    int
}

type tensorPlace struct {
	Name   string `json:"name"`
	Shape  []int  `json:"shape"`
	offset int
}

// layOut gives a place to each parameter that a model has asked for.
func layOut(shapes map[string][]int) *layout {
	l := &layout{places: make(map[string]int)}
	for _, name := range slices.Sorted(maps.Keys(shapes)) {
		l.places[name] = len(l.tensors)
		l.tensors = append(l.tensors, tensorPlace{Name: name, Shape: shapes[name], offset: l.size})
		l.size += size(shapes[name])
	}
	return l
}

// begin writes the values that all parameters have before the first training step.
func (l *layout) begin(to []float32, seed uint64) {
	clear(to)
	for _, t := range l.tensors {
		if len(t.Shape) < 2 {
			continue
		}
		inputs, outputs := t.Shape[len(t.Shape)-2], t.Shape[len(t.Shape)-1]
		limit := float32(math.Sqrt(6 / float64(inputs+outputs))) // Glorot and Bengio 2010, equation 16
		part := to[t.offset : t.offset+size(t.Shape)]
		name := fnv.New64a()
		_, _ = name.Write([]byte(t.Name)) // It never fails.
		random.Uniform(part, random.Key{Seed: seed, Purpose: random.Initialize, Stream: name.Sum64()}, 0)
		for i := range part {
			part[i] *= limit
		}
	}
}

// parameters are those of one computation.
type parameters struct {
	layout   *layout          // nil while the model is asked for the first time
	asked    map[string][]int // their shapes
	values   map[string]*Value
	flat     []float32
	gradient []float32 // nil if nothing is to be learned
}

// Parameter returns a tensor that the training learns. One dimension begins with 0; matrices begin at random, for outputs as far from 0 as
// inputs. Whoever asks for the same name again gets the same tensor.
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
		p.asked[name] = slices.Clone(shape)
		v.tensor = shaped(make([]float32, size(shape)), shape)
	} else {
		i, known := p.layout.places[name]
		if !known || !slices.Equal(p.layout.tensors[i].Shape, shape) {
			panic(Mistake(fmt.Sprintf("the model did not request parameter %s with shape %v at initialization; it must request the same parameters on every call", name, shape)))
		}
		from, end := p.layout.tensors[i].offset, p.layout.tensors[i].offset+size(shape)
		v.tensor = shaped(p.flat[from:end:end], shape)
		if p.gradient != nil {
			v.back = func(gradient []float32) { copy(p.gradient[from:end], gradient) }
		}
	}
	p.values[name] = v
	g.values = append(g.values, v)
	return v
}

// Dense returns x·weight + bias, with parameters of these names below the given one.
func (g *Graph) Dense(name string, x *Value, units int) *Value {
	shape := x.tensor.Shape()
	return x.MatMul(g.Parameter(name+"/weight", shape[len(shape)-1], units)).Add(g.Parameter(name+"/bias", units))
}

// draws are the random numbers of a training step and replica.
type draws struct {
	key  random.Key
	next uint64
}

// Dropout sets a share of the values to 0 in training, and makes the others so much larger. Predictions leave all as they are.
func (g *Graph) Dropout(x *Value, rate float32) *Value {
	if rate < 0 || rate >= 1 {
		panic(Mistake(fmt.Sprintf("the dropout rate must be at least 0 and less than 1, got %g", rate)))
	}
	if !g.Training || rate == 0 {
		return x
	}
	mask := make([]float32, x.tensor.Size())
	random.Uniform(mask, g.draws.key, g.draws.next)
	g.draws.next += uint64(len(mask))
	for i, draw := range mask {
		mask[i] = 0
		if draw >= 2*rate-1 { // draws lie between -1 and 1
			mask[i] = 1 / (1 - rate)
		}
	}
	return x.Mul(g.Constant(shaped(mask, x.tensor.Shape())))
}
