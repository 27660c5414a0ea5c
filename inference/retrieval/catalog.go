// Package retrieval trains and evaluates models with a catalog, which choose items for a query. It builds and stores the
// catalog, samples negatives, computes the loss, and ranks the catalog for each user. Package model defines the towers.
//
// Start with Builder for the catalog, Sampler and Pairs for a training step, and Ranker for metrics. Every result is a
// function of the settings, the data and the seed, so each process of a job computes its own copy.
package retrieval

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/model"
)

// MaxItems limits a catalog, which every worker and serving process holds in memory.
const MaxItems = 1 << 25

// Builder collects the items of a catalog.
type Builder struct {
	spec    model.CatalogSpec
	columns []string // the columns that the categories of the features read
	name    *model.Keys
	key     []uint64
	items   map[uint64]item
}

type item struct {
	name    string
	numbers []float32 // numbers and fields are nil for an item without features
	fields  []string
}

// NewBuilder returns an empty Builder for a model that is trained on data with the given schema.
func NewBuilder(spec model.CatalogSpec, data model.Schema) (*Builder, error) {
	_, schema, err := spec.TowerSchemas(data)
	if err != nil {
		return nil, err
	}
	categories, err := schema.ParseCategories(schema.Categories)
	if err != nil {
		return nil, fmt.Errorf("catalog.categories: %w", err)
	}
	b := &Builder{spec: spec, columns: model.Columns(categories)[1:], items: make(map[uint64]item)}
	b.name, err = bind(schema, categories[:1])
	return b, err
}

// bind returns the Keys for records that have model.Columns(categories).
func bind(schema model.Schema, categories []model.Category) (*model.Keys, error) {
	columns := model.Columns(categories)
	keys, err := model.BindCategories(categories, func(name string) (int, error) { return slices.Index(columns, name), nil })
	if err == nil {
		keys.UseMarkers(schema.Markers(), schema.Quantities)
	}
	return keys, err
}

// Columns returns the columns whose fields Describe takes.
func (b *Builder) Columns() []string { return b.columns }

// Len returns the number of items.
func (b *Builder) Len() int { return len(b.items) }

// Describe adds an item with its features, and retains both slices.
func (b *Builder) Describe(name string, numbers []float32, fields []string) error {
	isNew, err := b.add(item{name, numbers, fields})
	if err == nil && !isNew {
		return fmt.Errorf("%s %q is listed twice; keep one record for each item", b.spec.By, name)
	}
	return err
}

// Mention adds an item without features, unless the catalog has it.
func (b *Builder) Mention(name string) error {
	_, err := b.add(item{name: name})
	return err
}

func (b *Builder) add(it item) (isNew bool, err error) {
	it.name = strings.TrimSpace(it.name)
	if it.name == "" {
		return false, fmt.Errorf("column %s: the item is missing; remove such records with a transform step", b.spec.By)
	}
	if b.key, _, err = b.name.Read(b.key[:0], []string{it.name}); err != nil {
		return false, err
	}
	if _, exists := b.items[b.key[0]]; exists {
		return false, nil
	}
	if len(b.items) == MaxItems {
		return false, fmt.Errorf("the catalog has more than %d items; remove rare ones with a transform step", MaxItems)
	}
	it.name = strings.Clone(it.name) // Readers reuse their buffers.
	b.items[b.key[0]] = it
	return true, nil
}

// Inherit adds the items of an earlier model with the same features.
func (b *Builder) Inherit(earlier *model.Catalog) {
	width := len(b.spec.Numbers)
	for i, key := range earlier.Keys {
		it := item{name: earlier.Names[i], numbers: earlier.Numbers[i*width:][:width]}
		for _, column := range b.columns {
			it.fields = append(it.fields, earlier.Columns[column][i])
		}
		b.items[key] = it
	}
}

// Finish returns the catalog and its spec. The spec gains the catalog's size, and the normalization of the numeric columns
// unless that was already set.
func (b *Builder) Finish() (*model.Catalog, model.CatalogSpec, error) {
	spec, width := b.spec, len(b.spec.Numbers)
	spec.Items = len(b.items)
	if spec.Items < 2 {
		return nil, spec, errors.New("the catalog has fewer than 2 items, so there is nothing to choose from; check 'catalog.by'")
	}
	c := &model.Catalog{Keys: slices.Sorted(maps.Keys(b.items)), Columns: make(map[string][]string)}
	noNumbers := slices.Repeat([]float32{float32(math.NaN())}, width)
	noFields := make([]string, len(b.columns))
	for _, key := range c.Keys {
		it := b.items[key]
		if it.numbers == nil && it.fields == nil {
			it.numbers, it.fields = noNumbers, noFields
		}
		c.Names = append(c.Names, it.name)
		c.Numbers = append(c.Numbers, it.numbers...)
		for i, column := range b.columns {
			c.Columns[column] = append(c.Columns[column], it.fields[i])
		}
	}
	for i := len(spec.Features); i < width; i++ {
		spec.Features = append(spec.Features, standardize(spec.Numbers[i], c.Numbers[i:], width))
	}
	return c, spec, nil
}

// standardize returns the feature that scales every stride-th value to mean 0 and variance 1, and imputes the mean.
func standardize(name string, values []float32, stride int) model.Feature {
	var n, mean, squares float64
	for i := 0; i < len(values); i += stride {
		if x := float64(values[i]); x == x {
			n++
			delta := x - mean
			mean += delta / n
			squares += float64(delta * (x - mean))
		}
	}
	deviation := cmp.Or(float32(math.Sqrt(squares/max(n, 1))), 1)
	return model.Feature{Name: name, Offset: float32(mean), Scale: min(1/deviation, math.MaxFloat32), Missing: new(float32(mean))}
}
