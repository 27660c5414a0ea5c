package retrieval

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/inference/internal/topk"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
)

// Retriever searches the catalog of one model version, for both serving and batch prediction. It is safe for concurrent use.
type Retriever struct {
	predictor *model.Predictor
	index     *topk.Index
	// itemColumn is the index of the item's name in Records.Columns.
	itemColumn int
}

// NewRetriever returns the Retriever of a model with a catalog. It copies the item vectors.
func NewRetriever(p *model.Predictor) (*Retriever, error) {
	catalog := p.Bundle.Catalog
	index, err := topk.NewIndex(slices.Clone(catalog.Vectors), catalog.Dimension)
	if err != nil {
		return nil, fmt.Errorf("item vectors: %w", err)
	}
	return &Retriever{p, index, slices.Index(p.Columns, p.Bundle.Spec.Catalog.By)}, nil
}

// Request specifies what to return for one record.
type Request struct {
	Count int
	// Exclude lists names to omit. Names that are not in the catalog are ignored.
	Exclude []string
}

// Name returns the name of a match.
func (r *Retriever) Name(m topk.Match) string { return r.predictor.Bundle.Catalog.Names[m.Item] }

// Lacks reports for each record whether the catalog lacks its item.
func (r *Retriever) Lacks(records model.Records) []bool {
	lacks := make([]bool, records.Count)
	for i, position := range r.predictor.FindItems(records.Columns[r.itemColumn][:records.Count]) {
		lacks[i] = position < 0
	}
	return lacks
}

var errNotFinite = errors.New("the query vector is not finite; check the record's inputs")

// Search returns the best items for each record, using at most the given number of cores. It ignores the records' item
// column. unknown and the error are as in Predictor.Predict, for the categories of the query tower.
func (r *Retriever) Search(
	ctx context.Context, records model.Records, requests []Request, cores int, unknown func(counts []uint32, indices []int),
) ([][]topk.Match, error) {
	d := r.predictor.Bundle.Catalog.Dimension
	vectors := make([]float32, records.Count*d)
	records.Columns = slices.Concat(records.Columns[:r.itemColumn], records.Columns[r.itemColumn+1:])
	records.Shared = nil
	if err := r.predictor.Query.Predict(ctx, records, vectors, unknown); err != nil {
		return nil, err
	}
	queries := make([]topk.Query, len(requests))
	for i, request := range requests {
		q := &queries[i]
		q.Vector, q.K = vectors[i*d:][:d], request.Count
		if !kernel.Finite(q.Vector) {
			return nil, &model.RecordError{Record: i, Err: errNotFinite}
		}
		switch {
		case len(request.Exclude) == 0:
		case i > 0 && isSameSlice(request.Exclude, requests[i-1].Exclude):
			q.Exclude = queries[i-1].Exclude
		default:
			for _, position := range r.predictor.FindItems(request.Exclude) {
				q.Exclude = append(q.Exclude, int32(position))
			}
			slices.Sort(q.Exclude)
		}
	}
	return r.index.Search(ctx, queries, cores)
}

// isSameSlice reports whether a and b are the same slice, so that a list shared by all records is looked up only once. a
// must not be empty.
func isSameSlice(a, b []string) bool { return len(a) == len(b) && &a[0] == &b[0] }
