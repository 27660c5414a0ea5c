package model

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// SoftmaxLoss is the default loss of a model with a catalog: cross-entropy over an item and its sampled negatives.
const SoftmaxLoss = "softmax"

// CatalogSpec makes a model a retrieval model, which scores an item by the dot product of two vectors. One vector is
// computed from the item and its features. The other is computed from the query, which consists of all other columns of
// the record.
type CatalogSpec struct {
	// By is the categorical column that names the item.
	By string `json:"by"`
	// Categories and Numbers are the features of an item, which come from the catalog's own table.
	Categories []string `json:"categories,omitempty"`
	Numbers    []string `json:"numbers,omitempty"`
	// Repeats allows items that a user has already chosen to be negatives and candidates.
	Repeats bool `json:"repeats,omitempty"`

	// The training job sets the remaining fields. No tensor's shape depends on them.

	// Features normalize Numbers.
	Features []Feature `json:"features,omitempty"`
	// Digest identifies the CatalogFile. Items is the number of items in it.
	Digest string `json:"digest,omitempty"`
	Items  int    `json:"items,omitempty"`
}

// Towers are the two parts of a retrieval model. They share its embedding tables.
type Towers struct {
	Query, Item Tower
	// ItemCategory is the index of the item among the categories of the data. The query has all others.
	ItemCategory int
	catalog      string // CatalogSpec.Digest
}

// Tower is a model whose outputs are a vector. With built-in layers it is a wide & deep model with one output per
// factor, so without layers the vector is a sum of embedding rows and a linear function of the numbers.
type Tower struct {
	*Model
	// Schema describes its inputs. The first category of the item tower is the item itself.
	Schema Schema
	first  int // offset of its parameters in the flat vector
}

// Part returns the tower's part of a flat vector. If the model is a program, each tower's part is the whole vector.
func (t *Tower) Part(flat []float32) []float32 { return flat[t.first:][:t.size] }

// Towers returns the towers of a model with a catalog, and nil for any other.
func (m *Model) Towers() *Towers { return m.towers }

// validateCatalog is Validate for a model with a catalog.
func (s Spec) validateCatalog() error {
	switch {
	case s.Trees != nil, s.Pairs != nil, s.Group != "", len(s.Image) > 0, len(s.LabelWeights) > 0:
		return errors.New("model: 'trees', 'pairs', 'group', 'image' and 'label_weights' cannot be used with a catalog; remove them")
	case s.Loss != "" && s.Loss != SoftmaxLoss && s.Loss != ranking.Name:
		return fmt.Errorf("model: loss %q cannot be used with a catalog; use softmax or ranking", s.Loss)
	case s.Program != nil && s.Class == "":
		return errors.New("model: 'command' cannot be used with a catalog; use built-in layers or a PyTorch module")
	case s.Program == nil && s.Factors == 0:
		return errors.New("model: 'factors' is required with a catalog; set the size of the query and item vectors, such as 64")
	case slices.ContainsFunc(s.Layers, func(l Layer) bool { return l.Type == typeBatchNorm }):
		return errors.New("model: batch_norm cannot be used with a catalog, because sampling would bias its statistics; use layer_norm")
	}
	s.Catalog, s.Loss = nil, ""
	return s.Validate()
}

// schemas divides the inputs between the towers.
func (c *CatalogSpec) schemas(data Schema) (t *Towers, err error) {
	if !data.Positives || len(data.Raw) > 0 {
		return nil, errors.New("model: a catalog needs data with positive records only, without 'label' or 'text'; " +
			"select the positive records with a transform step, and remove these settings from the split step")
	}
	categories, err := data.ParseCategories(data.Categories)
	if err != nil {
		return nil, err
	}
	t = &Towers{ItemCategory: -1, catalog: c.Digest}
	for i, category := range categories {
		if !slices.Contains(Columns(categories[i:i+1]), c.By) {
			continue
		}
		term := category.Terms[0]
		isTransformed := term.Function != "" && term.Function != exactFunction
		if t.ItemCategory >= 0 || len(category.Terms) > 1 || term.IsList() || isTransformed {
			return nil, fmt.Errorf("model: category %s reads the item, which the query must not see; move it to catalog.categories, or remove it", category)
		}
		t.ItemCategory = i
	}
	if t.ItemCategory < 0 {
		return nil, fmt.Errorf("model: catalog.by: %q is not a category of the data; add it to 'categories' in the split step", c.By)
	}
	query := Schema{
		Edition: data.Edition, Zone: data.Zone, Instants: data.Instants, MissingValues: data.MissingValues, Quantities: data.Quantities,
		ListGaps: data.ListGaps, Label: "vector", Target: &Feature{Scale: 1},
	}
	item := query
	query.Features, query.Categories = data.Features, slices.Delete(slices.Clone(data.Categories), t.ItemCategory, t.ItemCategory+1)
	if len(query.Features)+len(query.Categories) == 0 {
		return nil, fmt.Errorf("model: the data has no inputs besides %q; add the user's column to 'categories' in the split step", c.By)
	}
	item.Features = c.Features
	item.Categories = append([]string{data.Categories[t.ItemCategory]}, c.Categories...)
	for _, name := range c.Numbers[min(len(c.Features), len(c.Numbers)):] {
		item.Features = append(item.Features, Feature{Name: name, Scale: 1})
	}
	t.Query.Schema, t.Item.Schema = query, item
	return t, nil
}

// TowerSchemas returns the inputs of the two towers, which are known before a program has described its model.
func (c *CatalogSpec) TowerSchemas(data Schema) (query, item Schema, err error) {
	t, err := c.schemas(data)
	if err != nil {
		return query, item, err
	}
	return t.Query.Schema, t.Item.Schema, nil
}

// newTwoTower is New for a valid spec with a catalog.
func newTwoTower(spec Spec, schema Schema) (*Model, error) {
	t, err := spec.Catalog.schemas(schema)
	if err != nil {
		return nil, err
	}
	m := &Model{
		edition: schema.Edition, features: len(schema.Features), categories: len(schema.Categories), towers: t,
		target: t.Query.Schema.Target, loss: squaredError, link: IdentityLink, outputs: 1, group: -1,
	}
	if spec.Program != nil {
		return m, m.addProgramTowers(spec.Program, schema)
	}
	m.rowWidth = spec.Factors
	if len(spec.Layers) > 0 {
		m.rowWidth *= 2
	}
	for i, tower := range []*Tower{&t.Item, &t.Query} { // in name order
		own := Spec{Layers: spec.Layers, vector: spec.Factors}
		if len(spec.Layers) > 0 && len(tower.Schema.Categories) > 0 {
			own.Factors, own.Pairs = spec.Factors, new(false)
		}
		if tower.Model, err = New(own, tower.Schema); err != nil {
			return nil, err
		}
		for _, init := range tower.initializers {
			init.tensor += len(m.tensors)
			m.initializers = append(m.initializers, init)
		}
		for _, tensor := range tower.tensors {
			tensor.Name = []string{"item/", "query/"}[i] + tensor.Name
			m.tensors = append(m.tensors, tensor)
		}
		tower.first, m.size = m.size, m.size+tower.size
		if m.size > maxParameters {
			return nil, fmt.Errorf("model: the towers exceed the limit of %d parameters in total", maxParameters)
		}
	}
	m.layOut()
	return m, nil
}

// addProgramTowers gives each embedding of a program to the tower that has its category.
func (m *Model) addProgramTowers(p *Program, schema Schema) (err error) {
	t := m.towers
	schema.Categories = slices.Concat(t.Query.Schema.Categories, t.Item.Schema.Categories)
	if err := m.addProgram(p, schema); err != nil {
		return err
	}
	if p.Layout.Vector < 1 || p.Layout.Vector > maxFactors || len(m.embeddings) == 0 {
		return fmt.Errorf("model: a module with a catalog needs a weir.Embedding, and vectors of 1 to %d values; got %d", maxFactors, p.Layout.Vector)
	}
	for _, tower := range []*Tower{&t.Item, &t.Query} {
		own, layout := *p, *p.Layout
		own.Layout, layout.Embeddings = &layout, nil
		for _, e := range m.embeddings {
			owner := &t.Query
			if e.category >= len(t.Query.Schema.Categories) {
				owner = &t.Item
			}
			if owner == tower {
				layout.Embeddings = append(layout.Embeddings, e.Embedding)
			}
		}
		if tower.Model, err = New(Spec{Program: &own, vector: layout.Vector}, tower.Schema); err != nil {
			return err
		}
		tower.rowWidth, tower.tables, tower.dimensions = m.rowWidth, m.tables, m.dimensions
	}
	return m.checkTables()
}

// checkTowers replaces Heir.check when at least one of the two models has a catalog.
func (h *Heir) checkTowers() error {
	now, earlier := h.model.towers, h.source.towers
	if now == nil || earlier == nil {
		return errors.New("only one of the models has a catalog; train a new model")
	}
	same := func(a, b Schema) bool {
		return slices.Equal(a.Categories, b.Categories) && slices.EqualFunc(a.Features, b.Features, func(f, g Feature) bool { return f.Name == g.Name })
	}
	difference := h.source.layout().Difference(h.model.layout())
	hasSameInputs := same(now.Query.Schema, earlier.Query.Schema) && same(now.Item.Schema, earlier.Item.Schema)
	if !hasSameInputs || h.model.widestRow() != h.source.widestRow() || difference != "" {
		return fmt.Errorf("the towers differ from those of the earlier model: %s; use the same columns, 'catalog' and 'model', or train a new model",
			cmp.Or(difference, "their inputs have changed"))
	}
	return nil
}

func (m *Model) widestRow() int { return slices.Max(append([]int{m.rowWidth}, m.dimensions...)) }
