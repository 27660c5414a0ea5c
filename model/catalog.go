package model

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// Files of a bundle with a catalog.
const (
	// CatalogFile holds the names and features of the items. Its digest is CatalogSpec.Digest.
	CatalogFile = "catalog.safetensors"
	// VectorsFile holds the output of the item tower for each item.
	VectorsFile = "item-vectors.safetensors"
)

// Catalog lists the items that a retrieval model chooses from, sorted by key. It is stored with the model, because a
// key cannot be converted back to a name.
type Catalog struct {
	Names []string
	// Keys are the embedding keys of the names.
	Keys []uint64
	// Numbers holds the values of CatalogSpec.Numbers in row-major order. NaN means missing.
	Numbers []float32
	// Columns holds each column that CatalogSpec.Categories read.
	Columns map[string][]string
	// Vectors holds Dimension values per item. It is nil until the model is trained.
	Vectors   []float32
	Dimension int
}

// Find returns the position of the item with the given key, or -1.
func (c *Catalog) Find(key uint64) int {
	if position, found := slices.BinarySearch(c.Keys, key); found {
		return position
	}
	return -1
}

// Predictor returns a Predictor that computes the tower's vectors with the parameters and rows of a bundle. network is
// nil for built-in layers.
func (t *Tower) Predictor(whole *Bundle, network Network) (*Predictor, error) {
	part := &Bundle{Schema: t.Schema, Parameters: t.Part(whole.Parameters), Network: network}
	var readers []RowReader
	for i := range t.Tables() {
		readers = append(readers, wholeTable{whole, i})
	}
	part.SetRowReaders(readers)
	return NewPredictor(part, t.Model)
}

// wholeTable reads from a table that a bundle has at the time of the call.
type wholeTable struct {
	bundle *Bundle
	index  int
}

func (w wholeTable) ReadRows(ctx context.Context, dst []float32, keys []uint64, unknown func(int)) error {
	return w.bundle.TableAt(w.index).ReadRows(ctx, dst, keys, unknown)
}

// useCatalog prepares the Predictor of a model with towers.
func (p *Predictor) useCatalog() (err error) {
	if c := p.Bundle.Catalog; c == nil || c.Vectors == nil {
		return errors.New("model: the item vectors of the catalog are not loaded")
	}
	p.Query, err = p.Model.towers.Query.Predictor(p.Bundle, p.Bundle.Network)
	return err
}

// FindItems returns the position of each name in the bundle's catalog, or -1 for a name that it lacks.
func (p *Predictor) FindItems(names []string) []int {
	// Binding cannot fail, and neither can reading a plain name.
	keys, _ := BindCategories(p.Categories[p.Model.towers.ItemCategory:][:1], func(string) (int, error) { return 0, nil })
	keys.UseMarkers(p.Markers, p.Bundle.Schema.Quantities)
	positions, key := make([]int, len(names)), make([]uint64, 1)
	for i := range names {
		key, _, _ = keys.Read(key[:0], names[i:i+1])
		positions[i] = p.Bundle.Catalog.Find(key[0])
	}
	return positions
}

// Queries writes the query vector of each record to out, which has Catalog.Dimension values for each. It ignores the
// column that names the item.
func (p *Predictor) Queries(ctx context.Context, r Records, out []float32) error {
	return p.Query.Predict(ctx, p.withoutItem(r), out, nil)
}

func (p *Predictor) withoutItem(r Records) Records {
	item := slices.Index(p.Columns, p.Bundle.Spec.Catalog.By)
	var shared []int
	for _, column := range r.Shared {
		if column < item {
			shared = append(shared, column)
		} else if column > item {
			shared = append(shared, column-1)
		}
	}
	return Records{Count: r.Count, Features: r.Features, Shared: shared, Columns: slices.Concat(r.Columns[:item], r.Columns[item+1:])}
}

// scorePairs is Predict for a model with towers. An item that the catalog lacks scores 0, and is reported as unknown.
func (p *Predictor) scorePairs(ctx context.Context, r Records, out []float32, unknown func(counts []uint32, indices []int)) error {
	catalog, d := p.Bundle.Catalog, p.Bundle.Catalog.Dimension
	items := p.FindItems(r.Columns[slices.Index(p.Columns, p.Bundle.Spec.Catalog.By)][:r.Count])
	var report func(counts []uint32, indices []int)
	remaining := items
	if unknown != nil && len(p.Query.Categories) > 0 {
		report = func(counts []uint32, indices []int) {
			records := len(counts) / len(p.Query.Categories)
			unknown(p.withItems(counts, indices, remaining[:records]))
			remaining = remaining[records:]
		}
	} else if unknown != nil {
		unknown(p.withItems(nil, nil, items))
	}
	queries := make([]float32, r.Count*d)
	if err := p.Query.Predict(ctx, p.withoutItem(r), queries, report); err != nil {
		return err
	}
	for i, item := range items {
		out[i] = 0
		if item >= 0 {
			// Unlike Dot, Product sums in the order of a scan of the catalog.
			kernel.Product(false, false, 1, 1, d, queries[i*d:][:d], d, catalog.Vectors[item*d:][:d], 1, out[i:i+1], 1)
		}
	}
	return nil
}

// withItems inserts the item of each record into the query tower's report of unknown values.
func (p *Predictor) withItems(counts []uint32, indices, items []int) (allCounts []uint32, allIndices []int) {
	values, inserted := 0, 0
	for _, item := range items {
		for category := range p.Categories {
			if category == p.Model.towers.ItemCategory {
				allCounts = append(allCounts, 1)
				if item < 0 {
					allIndices = append(allIndices, values+inserted)
				}
				inserted++
				continue
			}
			allCounts = append(allCounts, counts[0])
			values = values + int(counts[0])
			counts = counts[1:]
			for ; len(indices) > 0 && indices[0] < values; indices = indices[1:] {
				allIndices = append(allIndices, indices[0]+inserted)
			}
		}
	}
	return allCounts, allIndices
}
