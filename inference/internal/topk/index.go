// Package topk finds the items whose vectors have the largest inner product with a query, by an exact scan. Start with
// [NewIndex].
//
// A score has the bits of [kernel.Product], and of equal scores the earlier item wins. A result therefore depends
// neither on the CPU, nor on the number of cores, nor on the other queries of a search.
package topk

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-ml/weir/internal/kernel"
)

const (
	// panelItems is the number of items that the matrix product keeps in registers.
	panelItems = 32
	// A tile of scores is computed and then filtered while it is in the CPU cache.
	tileItems, tileQueries = 16 * panelItems, 32
	// taskItems is the number of items that a core takes at a time. Small tasks balance the load if a core is busy.
	taskItems = 16 * tileItems
)

// Index holds item vectors. It is immutable and safe for concurrent use.
type Index struct {
	items, dimension int
	// panels holds the vectors in consecutive groups of panelItems items, each group transposed. A scan then reads memory
	// sequentially, and computes one item per SIMD lane without horizontal sums.
	panels []float32
}

// ErrNotFinite is the error for a vector with an infinite value or a NaN, whose scores would have no order.
var ErrNotFinite = errors.New("a vector has values that are not finite")

// NewIndex returns the index of concatenated vectors. It takes ownership of them and reorders them in place.
func NewIndex(vectors []float32, dimension int) (*Index, error) {
	if dimension < 1 || len(vectors)%dimension != 0 || len(vectors)/dimension > math.MaxInt32 {
		return nil, fmt.Errorf("topk: cannot index %d values as vectors of dimension %d", len(vectors), dimension)
	}
	var rows []float32
	for panel := range slices.Chunk(vectors, panelItems*dimension) {
		if !kernel.Finite(panel) {
			return nil, ErrNotFinite
		}
		rows = append(rows[:0], panel...)
		width := len(panel) / dimension
		for item := range width {
			for i, x := range rows[item*dimension:][:dimension] {
				panel[i*width+item] = x
			}
		}
	}
	return &Index{items: len(vectors) / dimension, dimension: dimension, panels: vectors}, nil
}

// Query asks for the K best items.
type Query struct {
	// Vector has the dimension of the index.
	Vector []float32
	K      int
	// Exclude lists items to omit, in ascending order.
	Exclude []int32
}

// Search returns the matches of each query, best first. It reads the vectors once for all queries, with at most the
// given number of goroutines. The error is ErrNotFinite or that of ctx.
func (x *Index) Search(ctx context.Context, queries []Query, cores int) ([][]Match, error) {
	vectors := make([]float32, 0, len(queries)*x.dimension)
	for _, q := range queries {
		if len(q.Vector) != x.dimension {
			panic(fmt.Sprintf("topk: a query has dimension %d, want %d", len(q.Vector), x.dimension))
		}
		vectors = append(vectors, q.Vector...)
	}
	if !kernel.Finite(vectors) {
		return nil, ErrNotFinite
	}
	var next atomic.Int64
	scans := make([]scan, max(1, min(cores, x.items/taskItems)))
	run := func(s *scan) {
		*s = newScan(x, queries, vectors)
		for ctx.Err() == nil {
			first := int(next.Add(taskItems) - taskItems)
			if first >= x.items {
				return
			}
			s.visit(first, min(first+taskItems, x.items))
		}
	}
	var others sync.WaitGroup
	for i := range scans[1:] {
		others.Go(func() { run(&scans[i+1]) })
	}
	run(&scans[0])
	others.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	matches := make([][]Match, len(queries))
	for i, q := range queries {
		for _, s := range scans {
			matches[i] = append(matches[i], s.best[i].heap...)
		}
		matches[i] = merge(matches[i], q.K)
	}
	return matches, nil
}

// scan is the part of a search that one goroutine computes. It visits items in ascending order.
type scan struct {
	*Index
	queries []Query
	vectors []float32 // the vectors of the queries
	best    []best    // for each query
	scores  []float32 // the scores of a tile, with a row of tileItems per query
}

func newScan(x *Index, queries []Query, vectors []float32) scan {
	s := scan{x, queries, vectors, make([]best, len(queries)), make([]float32, min(len(queries), tileQueries)*tileItems)}
	for i, q := range queries {
		s.best[i].k = q.K
	}
	return s
}

// visit scores the items [first, end) for all queries.
func (s *scan) visit(first, end int) {
	d := s.dimension
	for ; first < end; first += tileItems {
		items := min(tileItems, end-first)
		for query := 0; query < len(s.queries); query += tileQueries {
			queries := min(tileQueries, len(s.queries)-query)
			for i := 0; i < items; i += panelItems {
				width := min(panelItems, items-i)
				kernel.Product(false, false, queries, width, d, s.vectors[query*d:], d, s.panels[(first+i)*d:], width, s.scores[i:], tileItems)
			}
			for i := range queries {
				s.filter(query+i, first, s.scores[i*tileItems:][:items])
			}
		}
	}
}

// filter offers the scores of the items from first on to a query. Soon after a scan starts, almost no tile has a score
// that is good enough. A chain of fused multiply-adds over finite values can overflow, but never yields a NaN.
func (s *scan) filter(query, first int, scores []float32) {
	b := &s.best[query]
	if !b.admits(kernel.Max(scores)) {
		return
	}
	for i, score := range scores {
		if !b.admits(score) {
			continue
		}
		item := int32(first + i)
		if _, isExcluded := slices.BinarySearch(s.queries[query].Exclude, item); !isExcluded {
			b.add(Match{item, score})
		}
	}
}
