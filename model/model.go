// Package model turns a declarative Spec into a function of parameters and records. Training, evaluation and serving
// compute with this one package, so a model gives the same numbers everywhere.
//
// All parameters of a model are one flat vector of float32: its tensors in the order of their names, each in row-major
// order. Whoever stores, splits or sends parameters needs to know nothing else. Data with categories, such as cities, add a
// sparse table (see Table), whose rows a batch brings with it. A Model itself holds no parameters and never changes; it may
// be used from several goroutines at once, each with a Workspace of its own. A model that no process shall hold whole is divided
// among several, see Division.
//
// Results have the same bits on every CPU: package kernel owns all products and transcendental functions that reach a
// parameter, a loss or a probability, and the order of every sum is fixed. Start with New.
package model

import (
	"fmt"
	"math"
	"sort"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// maxParameters bounds the flat vector, so that every offset fits an int32 and no product of sizes overflows.
const maxParameters = math.MaxInt32

// Model is a Spec made concrete for a Schema: shapes are known and checked.
type Model struct {
	edition    edition.Edition
	features   int // numbers of a record
	inputs     int // of the first layer: the features, and the factors of all categories if there are layers for them
	classes    int
	target     *Feature // nil if the label has classes
	outputs    int      // of the last layer, see countOutputs
	categories int      // of a record; 0 for a model without a table
	factors    int
	pairs      bool    // whether the products of factors count
	ranks      bool    // whether the loss compares records
	group      int     // the category within which records are compared, or -1
	layers     []layer // between the inputs and the outputs, first to last
	firstLayer int     // number of the first one in the whole model; only a stage of a pipeline has another than 0
	stage      *stage  // of a pipeline; nil for all other models
	tensors    []Tensor
	weights    []weight // those tensors that do not begin with 0
	size       int
	averages   int // see NumAverages

	embeddings []embedded // of a program's model; nil for all others
	rowWidth   int        // the widest of their dimensions
}

// Tensor is a named part of the flat vector of parameters.
type Tensor struct {
	Name  string
	Shape []int
	// Offset and Size count values, not bytes.
	Offset, Size int
}

// weight says how a tensor begins: with these values, or uniform in ±limit, or with 1 everywhere if limit is 0.
type weight struct {
	tensor int // index into Model.tensors
	limit  float32
	values []float32
}

// New checks spec and lays out the tensors of a model for the features and classes of schema.
func New(spec Spec, schema Schema) (*Model, error) {
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	if isLoop := spec.Program != nil && schema.Label == ""; !isLoop { // A loop brings its own data, of which nothing is known.
		if err := schema.validate(spec.Loss); err != nil {
			return nil, err
		}
	}
	m := &Model{
		edition:  schema.Edition,
		features: len(schema.Features), inputs: len(schema.Features), classes: len(schema.Classes), target: schema.Target,
		categories: len(schema.Categories), factors: spec.Factors, ranks: spec.Loss == ranking,
	}
	if err := m.setGroup(spec, schema); err != nil {
		return nil, err
	}
	if spec.Program != nil {
		if err := m.addProgram(spec.Program, schema); err != nil {
			return nil, err
		}
		return m, nil
	}
	m.outputs = m.countOutputs()
	if err := m.addTable(spec, schema); err != nil {
		return nil, err
	}
	digits := len(fmt.Sprint(max(len(spec.Layers)-1, 0)))
	inputs, shape := m.inputs, shapeOf(spec.Image)
	if len(spec.Image) > 0 && shape.size() != inputs {
		return nil, fmt.Errorf("model: image shape %v needs %d values, but each record has %d", shape, shape.size(), inputs)
	}
	for i, l := range spec.Layers {
		// The number is padded so that the order of names is the order of layers.
		var err error
		if shape, err = m.addLayer(fmt.Sprintf("layer%0*d", digits, i), inputs, shape, l); err != nil {
			return nil, err
		}
		_, inputs = m.layers[len(m.layers)-1].width()
	}
	if err := m.addDense("output", inputs, m.outputs, none); err != nil {
		return nil, err
	}
	if m.edition.Has(edition.InformedStart) {
		m.informStart(spec, schema)
	}
	if err := m.addAverages(); err != nil {
		return nil, err
	}
	m.layOut()
	return m, nil
}

// addLayer appends the layer that a spec declares. It takes the shape of the images that go in, and returns that of those that come
// out; there is none where values have no places.
func (m *Model) addLayer(name string, inputs int, shape image, l Layer) (image, error) {
	switch l.Type {
	case typeDropout:
		m.layers = append(m.layers, &dropout{inputs: inputs, rate: l.Rate})
		return shape, nil
	case typeLayerNorm:
		bias, err := m.addTensors(name, inputs, []int{inputs}, 0)
		m.layers = append(m.layers, &layerNorm{inputs: inputs, bias: bias, weight: bias + 1})
		return shape, err
	case typeBatchNorm:
		return shape, m.addBatchNorm(name, inputs, shape)
	case typeCross:
		return image{}, m.addCross(name, inputs, l.Rank)
	case typeConvolution, typeMaxPool:
		return m.addImageLayer(name, shape, l)
	default:
		return image{}, m.addDense(name, inputs, l.Units, activations[l.Activation])
	}
}

func (m *Model) addImageLayer(name string, in image, l Layer) (out image, err error) {
	if out, err = l.shape(in); err != nil {
		return out, fmt.Errorf("model: %s: %w", name, err)
	}
	if l.Type == typeMaxPool {
		m.layers = append(m.layers, &maxPool{in: in, out: out, side: l.Size})
		return out, nil
	}
	depth, a := l.Size*l.Size*in.channels, activations[l.Activation]
	bias, err := m.addTensors(name, l.Units, []int{l.Size, l.Size, in.channels, l.Units}, a.limit(depth, l.Units))
	m.layers = append(m.layers, &convolution{in: in, out: out, side: l.Size, activation: a, bias: bias, weight: bias + 1})
	return out, err
}

// addDense appends a layer with its tensors.
func (m *Model) addDense(name string, inputs, units int, a activation) error {
	bias, err := m.addTensors(name, units, []int{inputs, units}, a.limit(inputs, units))
	m.layers = append(m.layers, &dense{inputs: inputs, units: units, activation: a, bias: bias, weight: bias + 1})
	return err
}

// addTensors appends bias and weight of a layer and returns the index of the first; their offsets are not known yet. A bias begins
// with 0, and limit is that of a weight.
func (m *Model) addTensors(name string, units int, shape []int, limit float32) (bias int, err error) {
	bias = len(m.tensors)
	m.tensors = append(m.tensors, Tensor{Name: name + "/bias", Shape: []int{units}, Size: units})
	m.size += units
	return bias, m.addWeight(name+"/weight", shape, limit)
}

// addWeight appends a tensor that does not begin with 0.
func (m *Model) addWeight(name string, shape []int, limit float32) error {
	size := int64(1)
	for _, n := range shape { // No factor is beyond 2^31, and the product stops at the first that is too large.
		if size *= int64(n); size > maxParameters-int64(m.size) {
			return fmt.Errorf("model: %s with shape %v exceeds the limit of %d parameters in total", name, shape, maxParameters)
		}
	}
	m.weights = append(m.weights, weight{tensor: len(m.tensors), limit: limit})
	m.tensors = append(m.tensors, Tensor{Name: name, Shape: shape, Size: int(size)})
	m.size += int(size)
	return nil
}

// layOut gives every tensor its place. New adds tensors in the order of their names, which is the order of the vector.
func (m *Model) layOut() {
	if !sort.SliceIsSorted(m.tensors, func(i, j int) bool { return m.tensors[i].Name < m.tensors[j].Name }) {
		panic(fmt.Sprintf("model: tensors are not sorted by name: %v", m.tensors))
	}
	offset := 0
	for i := range m.tensors {
		m.tensors[i].Offset = offset
		offset += m.tensors[i].Size
	}
}

// Tensors returns the parts of the flat vector in its order. The caller must not change them.
func (m *Model) Tensors() []Tensor { return m.tensors }

// NumParameters is the length of the flat vector.
func (m *Model) NumParameters() int { return m.size }

// NumActivations is the number of values that a record becomes on its way through all layers. What a program makes of it nobody knows.
func (m *Model) NumActivations() int {
	if m.isProgram() {
		return m.outputs
	}
	n := 0
	for _, l := range m.layers {
		_, outputs := l.width()
		n += outputs
	}
	return n
}

// NumFeatures is the number of values of a record.
func (m *Model) NumFeatures() int { return m.features }

// NumClasses is the number of classes; 0 if the model predicts a number.
func (m *Model) NumClasses() int { return m.classes }

// countOutputs returns the number of outputs of the last layer. If there are categories, or records are ranked, two classes have
// one output: the logit of the second.
func (m *Model) countOutputs() int {
	if m.classes == 2 && (m.categories > 0 || m.ranks) {
		return 1
	}
	return m.NumOutputs()
}

// NumOutputs is the number of values that Predict gives for a record.
func (m *Model) NumOutputs() int {
	if m.target != nil {
		return 1
	}
	return m.classes
}

// Initialize writes the values that flat[first : first+len(dst)] has at version 0. Each value follows from the seed and
// its own place alone, so servers initialise their slices without knowing of each other.
func (m *Model) Initialize(dst []float32, first int, seed uint64) {
	if first < 0 || first+len(dst) > m.size {
		panic(fmt.Sprintf("model: cannot initialize the range [%d, %d) of %d parameters", first, first+len(dst), m.size))
	}
	clear(dst)
	for _, w := range m.weights {
		t := m.tensors[w.tensor]
		from, to := max(first, t.Offset), min(first+len(dst), t.Offset+t.Size)
		if from >= to {
			continue
		}
		part := dst[from-first : to-first]
		if w.values != nil {
			copy(part, w.values[from-t.Offset:])
			continue
		}
		if w.limit == 0 {
			for i := range part {
				part[i] = 1
			}
			continue
		}
		random.Uniform(part, random.Key{Seed: seed, Purpose: random.Initialize, Stream: uint64(w.tensor)}, uint64(from-t.Offset))
		kernel.Scale(w.limit, part)
	}
}
