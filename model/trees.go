package model

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/model/forest"
	"github.com/weir-ml/weir/model/safetensors"
	"github.com/weir-ml/weir/model/sparse"
)

// A model of trees has no flat vector. Its forest takes the place of the layers, as the Network of a program does. The
// features of the forest are the features of the schema, followed by the schema's categories. The embedding table has one
// value per row: the code of the category value plus 1, so that a value without a row reads as 0.

// Trees configures gradient-boosted trees. A zero field means the default.
type Trees = boost.Params

// treesTensor names the only tensor in the WeightsFile of trees: the bytes of the serialized forest.
const treesTensor = "trees"

// isTreeLoss reports whether the named loss is supported only by trees.
func isTreeLoss(name string) bool {
	return name == boost.Poisson || name == boost.Tweedie || name == boost.Quantile
}

// validateTrees is Validate for a spec with Trees.
func (s Spec) validateTrees() error {
	for _, other := range []struct {
		name  string
		isSet bool
	}{
		{"layers", len(s.Layers) > 0}, {"image", len(s.Image) > 0}, {"factors", s.Factors != 0}, {"pairs", s.Pairs != nil}, {"group", s.Group != ""},
	} {
		if other.isSet {
			return fmt.Errorf("model: '%s' does not apply to trees; remove it, or remove 'trees'", other.name)
		}
	}
	switch {
	case s.Program != nil:
		return errors.New("model: 'trees' cannot be combined with 'class', 'command', 'arguments' or 'code'; remove one of them")
	case s.Loss != "" && s.Loss != boost.CrossEntropy && s.Loss != boost.MSE && !isTreeLoss(s.Loss):
		return fmt.Errorf("model: loss %q does not apply to trees; use cross_entropy, mse, poisson, tweedie or quantile", s.Loss)
	}
	if err := boost.ValidateParams(*s.Trees, s.Loss); err != nil {
		return fmt.Errorf("model: %w", err)
	}
	return nil
}

// useTrees completes a model of trees.
func (m *Model) useTrees(spec Spec, schema Schema) error {
	if isTreeLoss(spec.Loss) && !schema.IsNumber() {
		return fmt.Errorf("model: the %s loss needs a numeric label, but label column %q has classes; set 'predict: number' in the split step",
			spec.Loss, schema.Label)
	}
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(categories, Category.IsList); i >= 0 {
		return fmt.Errorf("model: trees need one value per record, but category %q is a list; remove it from the split step, or train a network", categories[i])
	}
	m.hasTrees, m.outputs, m.link = true, m.NumOutputs(), m.loss.link
	m.regressionLoss = regressionLossOf(spec)
	if m.classes == 2 {
		m.outputs, m.link = 1, SigmoidLink
	}
	return nil
}

// treeNetwork is the Network of a model of trees.
type treeNetwork struct {
	predictor *forest.Predictor
	encoded   []byte
}

// Outputs fails, because Arrays has no category codes. Model.infer calls inferTrees instead.
func (*treeNetwork) Outputs(Arrays, []float32) error {
	return errors.New("model: trees can be evaluated only through their Model")
}

// inferTrees returns the logits of a classifier, or the predicted numbers.
func (m *Model) inferTrees(ws *Workspace, trees *forest.Predictor, b Batch) []float32 {
	ws.treeScores = sparse.Resize(ws.treeScores, b.Rows*m.outputs)
	rows := m.treeRows(ws, b)
	if m.classes > 0 {
		trees.Raw32(ws.treeScores, rows)
	} else {
		trees.Predict32(ws.treeScores, rows)
	}
	outputs := resize(&ws.networkOutputs, len(ws.treeScores))
	for i, score := range ws.treeScores {
		outputs[i] = float32(score)
	}
	return outputs
}

// treeRows returns the input of the forest. A category value without a code is passed as a missing value.
func (m *Model) treeRows(ws *Workspace, b Batch) []float32 {
	m.checkLength("features", len(b.Features), b.Rows*m.features)
	if m.categories == 0 {
		return b.Features
	}
	rows := resize(&ws.inputs, b.Rows*(m.features+m.categories))[:0]
	for r := range b.Rows {
		rows = append(rows, b.Features[r*m.features:(r+1)*m.features]...)
		for _, index := range b.Categories[r*m.categories : (r+1)*m.categories] {
			code := b.Table[index] - 1
			if code < 0 {
				code = float32(math.NaN())
			}
			rows = append(rows, code)
		}
	}
	return rows
}

// TreesDigest returns the model digest of a serialized forest, which is its SHA-256.
func TreesDigest(encoded []byte) string { return hexDigest(encoded) }

// Trees returns the bundle's forest, or nil for any other kind of model.
func (b *Bundle) Trees() *forest.Predictor {
	if n, ok := b.Network.(*treeNetwork); ok {
		return n.predictor
	}
	return nil
}

// ForestSummary describes a model of trees to readers that do not load it.
type ForestSummary struct {
	Trees  int `json:"trees"`
	Leaves int `json:"leaves"`
	// Importance has the share of each of Schema.TreeFeatures in the total gain of all splits.
	Importance []float64 `json:"importance"`
}

// summarizeTrees returns nil unless the bundle has a forest.
func (b *Bundle) summarizeTrees() *ForestSummary {
	if b.Trees() == nil {
		return nil
	}
	f := b.Trees().Forest()
	s := &ForestSummary{Trees: len(f.Trees), Importance: f.Importance()}
	total := 0.0
	for _, t := range f.Trees {
		s.Leaves += (len(t.Nodes) + 1) / 2
	}
	for _, gain := range s.Importance {
		total += gain
	}
	for i := range s.Importance {
		s.Importance[i] /= cmp.Or(total, 1)
	}
	return s
}

// TakeTrees loads a serialized forest into the bundle and verifies its digest. The bundle takes ownership of encoded.
func (b *Bundle) TakeTrees(m *Model, encoded []byte) error {
	if digest := TreesDigest(encoded); digest != b.ParametersDigest() {
		return fmt.Errorf("model: digest mismatch: the trees have digest %s, but %s is expected", digest, b.ParametersDigest())
	}
	f := new(forest.Forest)
	if err := f.UnmarshalBinary(encoded); err != nil {
		return fmt.Errorf("model: %w", err)
	}
	if len(f.Features) != m.features+m.categories || f.Outputs() != m.outputs || (f.Offset != nil && f.Offset.Feature >= m.features) {
		return fmt.Errorf("model: the trees have %d features and %d outputs, but the schema needs %d and %d",
			len(f.Features), f.Outputs(), m.features+m.categories, m.outputs)
	}
	predictor, err := f.Compile()
	if err != nil {
		return fmt.Errorf("model: trees: %w", err)
	}
	b.Network = &treeNetwork{predictor, encoded}
	if m.categories == 0 {
		return nil
	}
	codes := make(map[uint64]float32)
	for _, category := range f.Features[m.features:] {
		for i, key := range category.Keys {
			codes[key] = float32(category.Code(i) + 1)
		}
	}
	keys := slices.Sorted(maps.Keys(codes))
	values := make([]float32, 0, len(codes))
	for _, key := range keys {
		values = append(values, codes[key])
	}
	b.Rows, err = m.NewRows(keys, values)
	return err
}

// marshalTrees returns the WeightsFile of trees.
func (b *Bundle) marshalTrees() ([]byte, error) {
	n, ok := b.Network.(*treeNetwork)
	if !ok {
		return nil, fmt.Errorf("model: the trees of %s are not loaded", b.Name)
	}
	tensor := safetensors.Tensor{Name: treesTensor, DType: "U8", Shape: []int{len(n.encoded)}, Data: n.encoded}
	return safetensors.Encode([]safetensors.Tensor{tensor}, map[string]string{"model_digest": b.Digest})
}

// takeTreeTensors is TakeWeights for trees.
func (b *Bundle) takeTreeTensors(m *Model, tensors []safetensors.Tensor) error {
	if len(tensors) != 1 || tensors[0].Name != treesTensor {
		return fmt.Errorf("model: %s: expected only the tensor %q", WeightsFile, treesTensor)
	}
	return b.TakeTrees(m, tensors[0].Data)
}

// treeMemoryFactor is the size of a loaded forest relative to its serialization.
const treeMemoryFactor = 10

// TreeFeatures returns the names of the features of a forest that is trained with this schema.
func (s Schema) TreeFeatures() (names []string) {
	for _, f := range s.Unscaled().Features {
		names = append(names, f.Name)
	}
	for _, text := range s.Categories {
		if c, err := ParseCategory(text); err == nil && c.IsElapsed() { // The feature has the name of the term.
			text = "missing(" + c.Terms[0].Column + ")"
		}
		names = append(names, text)
	}
	return names
}

// Contributions returns the SHAP values of one record, for a model of trees. For each raw output there is one value for
// each of Schema.TreeFeatures, followed by the bias. They add up to the raw output: the logit of the second of two
// classes, the logit of each of more classes, the logarithm of a Poisson or Tweedie mean, or else the prediction.
func (p *Predictor) Contributions(r Records, record int) ([]float64, error) {
	trees := p.Bundle.Trees()
	if trees == nil {
		return nil, errors.New("model: only trees can explain a prediction")
	}
	c := p.scratch.Get().(*scratch)
	defer p.scratch.Put(c)
	if c.keys != nil {
		if _, err := p.lookupRows(context.Background(), c, r, record, record+1); err != nil {
			return nil, err
		}
	}
	p.setFeatures(c, r, record, record+1)
	var row []float64
	for _, x := range p.Model.treeRows(c.workspace, c.batch) {
		row = append(row, float64(x))
	}
	return trees.Contributions(row)
}
