// Package model turns a declarative Spec into a function of parameters and records. Training, evaluation and serving
// all use this package, so a model produces the same numbers everywhere. Start with [New].
//
// The parameters of a model are one flat float32 vector: its tensors in name order, each in row-major order. Code that
// stores, partitions or sends parameters needs to know nothing else. Categorical features add a sparse embedding
// [Table], whose rows arrive with each [Batch]. A [Model] holds no parameters and is immutable, so goroutines can share
// it if each has its own [Workspace]. A [Loss] defines the training objective and the meaning of the outputs. A
// [Division] shards a model that is too large for one process.
//
// Results are bit-for-bit identical on every CPU: package kernel implements all matrix products and transcendental
// functions that affect a parameter, a loss or a probability, and the order of every sum is fixed.
package model

import (
	"errors"
	"fmt"
	"math"
	"sort"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/evaluation"
)

// maxParameters bounds the flat vector, so that every offset fits an int32 and no product of sizes overflows.
const maxParameters = math.MaxInt32

// Model is a Spec instantiated for a Schema, with all shapes resolved and validated.
type Model struct {
	edition        edition.Edition
	features       int // numeric features per record
	inputs         int // the first layer's inputs: the features, plus the factors of all categories if there are layers
	classes        int
	target         *Feature  // nil for classification
	outputs        int       // the width of the last layer
	categories     int       // per record; 0 for a model without an embedding table
	pooling        []pooling // by category
	factors        int
	pairs          bool // add pairwise products of factors (factorization machine)
	loss           *Loss
	regressionLoss evaluation.Loss // see RegressionLoss
	link           *Link           // see setOutputs
	group          int             // index of the category within which records are compared, or -1
	hasGroups      bool            // the data has Batch.Groups
	hasTrees       bool            // a forest replaces the layers
	layers         []layer         // in forward order
	firstLayer     int             // index of layers[0] in the whole model; nonzero only in a pipeline stage
	stage          *stage          // nil unless the model is a pipeline stage
	tensors        []Tensor
	initializers   []initializer // for the tensors that do not start at 0
	size           int
	numAverages    int // see NumAverages

	tasks       Tasks     // nil unless there are several labels
	taskWeights []float32 // parallel to tasks
	whole       *Model    // the model of which this is a view; see ForTask
	task        int       // the label of a view

	embeddings  []boundEmbedding // nil unless the model is a program
	base        Base             // frozen tensors of a program
	towers      *Towers          // nil unless the model has a catalog
	isTower     bool             // the outputs are a vector
	ownLoss     bool             // see Schema.Unlabeled
	readsGroups bool             // see Layout.Groups
	rowWidth    int              // the dimension of the first table of a program or of towers
	tables      []Table          // nil unless the model is a program with embeddings
	dimensions  []int            // parallel to tables
	keySpaces   []string         // see KeySpaces
	processing  *Processing      // nil unless the model is a module with the method prepare or finish
}

// Tensor is a named part of the flat vector of parameters.
type Tensor struct {
	Name  string
	Shape []int
	// Offset and Size count values, not bytes.
	Offset, Size int
}

// initializer sets the initial values of a tensor. If the values field is not nil, it is copied. Otherwise the values are
// uniform in ±limit, or all 1 if limit is 0.
type initializer struct {
	tensor int // index into Model.tensors
	limit  float32
	values []float32
}

// New validates spec and lays out the tensors of a model for the features and classes of schema.
func New(spec Spec, schema Schema) (*Model, error) {
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	if err := schema.checkElapsed(spec); err != nil {
		return nil, err
	}
	if schema.Unlabeled && (spec.Program == nil || spec.Class == "" || spec.Catalog != nil) {
		return nil, fmt.Errorf("model: %w", ErrUnlabeled)
	}
	if spec.Catalog != nil {
		return newTwoTower(spec, schema)
	}
	if schema.Positives && !schema.Unlabeled {
		return nil, errors.New("model: the data has no label; set 'label' in the split step, or 'catalog' in the train step")
	}
	if isLoop := spec.Program != nil && schema.Label == "" && !schema.Unlabeled; !isLoop { // A custom loop loads its own data, so it has no schema.
		if err := schema.validate(spec.lossFor(schema)); err != nil {
			return nil, err
		}
	}
	if err := schema.checkRaw(spec.Program); err != nil {
		return nil, err
	}
	if err := schema.checkImputed(); err != nil && spec.Trees == nil {
		return nil, err
	}
	m := &Model{
		edition:  schema.Edition,
		features: len(schema.Features), inputs: len(schema.Features), classes: len(schema.Classes), target: schema.Target,
		categories: len(schema.Categories), factors: spec.Factors, loss: spec.lossFor(schema),
	}
	if err := m.setTasks(spec, schema); err != nil {
		return nil, err
	}
	if err := m.setPooling(spec, schema); err != nil {
		return nil, err
	}
	if err := m.setGroup(spec, schema); err != nil {
		return nil, err
	}
	if spec.Trees != nil {
		if err := m.useTrees(spec, schema); err != nil {
			return nil, err
		}
		return m, nil
	}
	m.setOutputs(spec.Program != nil)
	if schema.Unlabeled {
		m.outputs, m.ownLoss = OwnLossOutputs, true
	}
	if spec.vector > 0 {
		m.outputs, m.isTower = spec.vector, true
	}
	if spec.Program != nil {
		if err := m.addProgram(spec.Program, schema); err != nil {
			return nil, err
		}
		if m.isTower {
			return m, nil
		}
		return m, m.checkTables()
	}
	if err := m.addTable(spec, schema); err != nil {
		return nil, err
	}
	digits := len(fmt.Sprint(max(len(spec.Layers)-1, 0)))
	inputs, shape := m.inputs, shapeOf(spec.Image)
	if len(spec.Image) > 0 && shape.size() != inputs {
		return nil, fmt.Errorf("model: image shape %v needs %d values, but each record has %d", shape, shape.size(), inputs)
	}
	for i, l := range spec.Layers {
		// Zero padding makes the name order match the layer order.
		var err error
		if shape, err = m.addLayer(fmt.Sprintf("layer%0*d", digits, i), inputs, shape, l); err != nil {
			return nil, err
		}
		_, inputs = m.layers[len(m.layers)-1].width()
	}
	if err := m.addDense("output", inputs, m.outputs, none); err != nil {
		return nil, err
	}
	m.initOutputLayer(spec, schema)
	if err := m.addAverages(); err != nil {
		return nil, err
	}
	m.layOut()
	return m, nil
}

// addLayer appends a layer, given the shape of its input, and returns the shape of its output. The shape is zero for
// data that is not an image.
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
	m.layers = append(m.layers, &convolution{
		in: in, out: out, side: l.Size, activation: a, bias: bias, weight: bias + 1, direct: kernel.NewConvolution(in.forKernel(), l.Size, l.Units),
	})
	return out, err
}

// addDense appends a dense layer and its tensors.
func (m *Model) addDense(name string, inputs, units int, a activation) error {
	bias, err := m.addTensors(name, units, []int{inputs, units}, a.limit(inputs, units))
	m.layers = append(m.layers, &dense{inputs: inputs, units: units, activation: a, bias: bias, weight: bias + 1})
	return err
}

// addTensors appends a layer's bias and weight, and returns the index of the bias. The bias starts at 0, and limit
// initializes the weight. layOut assigns the offsets later.
func (m *Model) addTensors(name string, units int, shape []int, limit float32) (bias int, err error) {
	bias = len(m.tensors)
	m.tensors = append(m.tensors, Tensor{Name: name + "/bias", Shape: []int{units}, Size: units})
	m.size += units
	return bias, m.addWeight(name+"/weight", shape, limit)
}

// addWeight appends a tensor with an initializer.
func (m *Model) addWeight(name string, shape []int, limit float32) error {
	size := int64(1)
	for _, n := range shape { // No overflow: each factor is at most 2^31, and the loop stops at the first excess.
		size *= int64(n)
		if size > maxParameters-int64(m.size) {
			return fmt.Errorf("model: %s with shape %v exceeds the limit of %d parameters in total", name, shape, maxParameters)
		}
	}
	m.initializers = append(m.initializers, initializer{tensor: len(m.tensors), limit: limit})
	m.tensors = append(m.tensors, Tensor{Name: name, Shape: shape, Size: int(size)})
	m.size += int(size)
	return nil
}

// layOut assigns the tensors' offsets. New adds tensors in name order, which is the order of the flat vector.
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

// Tensors returns the parts of the flat vector in order. The caller must not modify them.
func (m *Model) Tensors() []Tensor { return m.tensors }

// NumParameters returns the length of the flat vector.
func (m *Model) NumParameters() int { return m.size }

// NumActivations returns the total number of layer outputs per record. For a program or trees, it counts only the final
// outputs.
func (m *Model) NumActivations() int {
	if len(m.layers) == 0 {
		return m.outputs
	}
	n := 0
	for _, l := range m.layers {
		_, outputs := l.width()
		n += outputs
	}
	return n
}

// NumFeatures returns the number of numeric features per record.
func (m *Model) NumFeatures() int { return m.features }

// NumClasses returns the number of classes, or 0 for regression.
func (m *Model) NumClasses() int { return m.classes }

// NumOutputs returns the number of values that Predict writes per record.
func (m *Model) NumOutputs() int {
	if m.isTower {
		return m.outputs
	}
	if m.loss.label == numericLabel {
		return max(len(m.tasks), 1)
	}
	return m.classes
}

// Initialize writes the initial values of flat[first : first+len(dst)] to dst. Each value depends only on the seed and
// its offset, so servers initialize their partitions independently.
func (m *Model) Initialize(dst []float32, first int, seed uint64) {
	if first < 0 || first+len(dst) > m.size {
		panic(fmt.Sprintf("model: cannot initialize the range [%d, %d) of %d parameters", first, first+len(dst), m.size))
	}
	raw.Clear(dst)
	for _, init := range m.initializers {
		t := m.tensors[init.tensor]
		from, to := max(first, t.Offset), min(first+len(dst), t.Offset+t.Size)
		if from >= to {
			continue
		}
		part := dst[from-first : to-first]
		if init.values != nil {
			raw.Copy(part, init.values[from-t.Offset:])
			continue
		}
		if init.limit == 0 {
			for i := range part {
				part[i] = 1
			}
			continue
		}
		random.Uniform(part, random.Key{Seed: seed, Purpose: random.Initialize, Stream: uint64(init.tensor)}, uint64(from-t.Offset))
		kernel.Scale(init.limit, part)
	}
}
