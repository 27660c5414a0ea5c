package sdk

import (
	"cmp"
	"fmt"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
)

// Names of the network's inputs, other than embeddings.
const (
	featuresInput = "features"
	maskSuffix    = ".mask"
)

// newGraph returns a graph over the flat parameters. With a nil layout, it records the parameters that the model
// requests. With a nil gradient, it skips backpropagation.
func newGraph(l *layout, flat, gradient []float32) *Graph {
	return &Graph{
		parameters: parameters{layout: l, requested: make(map[string][]int), values: make(map[string]*Value), flat: flat, gradient: gradient},
		embeddings: make(map[string]*embedded),
	}
}

// input returns a value for per-record input data.
func (g *Graph) input(name string, t tensor.Tensor) *Value {
	v := &Value{graph: g, tensor: t, name: name}
	if g.network != nil {
		g.network.input(name, t.Shape())
	}
	return v
}

// embedded holds the looked-up embedding rows of a batch.
type embedded struct {
	model.Embedding
	values, mask *Value
	gradient     []float32 // receives the gradient of values; may be nil
}

// Embedding looks up each record's value of a category, such as city, in an embedding table on the parameter servers.
// If length is positive, the category is a list and its last length elements are used: values has shape [records,
// length, dimension], and mask is 1 for elements and 0 for padding. If length is 0, mask is nil.
func (g *Graph) Embedding(category string, dimension, length int) (values, mask *Value) {
	if e := g.embeddings[category]; e != nil {
		return e.values, e.mask
	}
	if g.parameters.layout != nil {
		panic(Mistake(fmt.Sprintf("the model did not request an embedding of %s at initialization; it must request the same embeddings on every call",
			category)))
	}
	if dimension < 1 || length < 0 {
		panic(Mistake(fmt.Sprintf("the embedding of %s needs a positive dimension, got %d", category, dimension)))
	}
	e := &embedded{Embedding: model.Embedding{Name: category, Category: category, Dimension: dimension, Length: length}}
	g.embed(e, traceRecords, nil, nil)
	return e.values, e.mask
}

// embed adds an embedding's inputs for a batch to the graph. Nil values or mask default to zeros.
func (g *Graph) embed(e *embedded, records int, values, mask []float32) {
	shape := e.Shape(records)
	if values == nil {
		values = make([]float32, size(shape))
	}
	e.values = g.input(e.Name, floatTensor(values, shape))
	if e.gradient != nil {
		e.values.backprop = func(gradient []float32) { copy(e.gradient, gradient) }
		g.values = append(g.values, e.values)
	}
	if e.Length > 0 {
		if mask == nil {
			mask = make([]float32, records*e.Length)
		}
		e.mask = g.input(e.Name+maskSuffix, floatTensor(mask, []int{records, e.Length}))
	}
	g.embeddings[e.Category] = e
}

// sortedEmbeddings returns the embeddings that the model requested, sorted by name.
func (g *Graph) sortedEmbeddings() []model.Embedding {
	list := []model.Embedding{}
	for _, e := range g.embeddings {
		list = append(list, e.Embedding)
	}
	slices.SortFunc(list, func(a, b model.Embedding) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// loss returns the sum of the losses of all records, and its gradient with respect to the outputs.
func loss(outputs *Value, labels []int32, targets []float32) (sum float64, gradient []float32) {
	y := outputs.floats()
	gradient = make([]float32, len(y))
	records := outputs.tensor.Shape()[0]
	if labels != nil {
		return kernel.SoftmaxCrossEntropy(y, records, len(y)/records, labels, gradient), gradient
	}
	for i := range y {
		difference := y[i] - targets[i]
		sum += float64(float64(difference) * float64(difference))
		gradient[i] = 2 * difference
	}
	return sum, gradient
}

// checkOutputs panics unless out has shape [records, wantOutputs].
func checkOutputs(out *Value, records, wantOutputs int) {
	if shape := out.tensor.Shape(); !slices.Equal(shape, []int{records, wantOutputs}) {
		panic(Mistake(fmt.Sprintf("the model returned shape %v for %d records, expected %d values per record", shape, records, wantOutputs)))
	}
}
