package topk

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sort"
	"testing"

	"github.com/weir-ml/weir/internal/kernel"
)

func randomVectors(r *rand.Rand, n int, hasTies bool) []float32 {
	values := make([]float32, n)
	for i := range values {
		values[i] = float32(r.NormFloat64())
		if hasTies {
			values[i] = float32(r.IntN(3) - 1)
		}
	}
	return values
}

// sortAll is the reference: it scores the untransposed vectors and sorts all of them.
func sortAll(vectors []float32, q Query) []Match {
	d := len(q.Vector)
	scores := make([]float32, len(vectors)/d)
	kernel.Product(false, true, 1, len(scores), d, q.Vector, d, vectors, d, scores, len(scores))
	var all []Match
	for i, score := range scores {
		if !slices.Contains(q.Exclude, int32(i)) {
			all = append(all, Match{int32(i), score})
		}
	}
	sort.SliceStable(all, func(i, j int) bool { return all[i].Score > all[j].Score })
	return all[:min(q.K, len(all))]
}

func TestSearchEqualsSortingAllScores(t *testing.T) {
	defer func(isa string) { _ = kernel.SetISA(isa) }(kernel.ISA())
	for seed, c := range []struct{ items, dimension, queries int }{
		{0, 3, 1}, {1, 1, 2}, {31, 5, 70}, {33, 65, 3}, {tileItems + 1, 300, 2}, {1000, 2, tileQueries + 1}, {3*taskItems + 7, 4, 2}, {3 * taskItems, 3, 2},
	} {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		vectors := randomVectors(r, c.items*c.dimension, seed%2 == 1)
		index, err := NewIndex(slices.Clone(vectors), c.dimension)
		if err != nil {
			t.Fatal(err)
		}
		queries, want := make([]Query, c.queries), make([][]Match, c.queries)
		for i := range queries {
			q := &queries[i]
			q.Vector, q.K = randomVectors(r, c.dimension, seed%2 == 1), r.IntN(50)
			for _, m := range sortAll(vectors, *q) {
				if r.IntN(3) == 0 {
					q.Exclude = append(q.Exclude, m.Item)
				}
			}
			slices.Sort(q.Exclude)
			want[i] = sortAll(vectors, *q)
		}
		for cores, isa := range []string{"portable", "avx2", "avx512"} {
			_ = kernel.SetISA(isa) // A CPU that lacks it repeats the previous one.
			got, err := index.Search(t.Context(), queries, cores+1)
			if err != nil || !slices.EqualFunc(got, want, slices.Equal) {
				t.Errorf("%+v with %s on %d cores: got %v, %v, want %v", c, isa, cores+1, got, err, want)
			}
		}
	}
}

func TestScoresThatOverflowKeepTheirOrder(t *testing.T) {
	const huge = math.MaxFloat32
	index, _ := NewIndex([]float32{-huge, huge, 0, 0, huge, -huge}, 2)
	got, _ := index.Search(t.Context(), []Query{{Vector: []float32{huge, huge}, K: 3}}, 1)
	if want := []Match{{2, float32(math.Inf(1))}, {1, 0}, {0, float32(math.Inf(-1))}}; !slices.Equal(got[0], want) {
		t.Errorf("got %v, want %v", got[0], want)
	}
}

func TestErrors(t *testing.T) {
	nan := []float32{float32(math.NaN())}
	if _, err := NewIndex(nan, 1); !errors.Is(err, ErrNotFinite) {
		t.Errorf("an item with a NaN: got %v", err)
	}
	if _, err := NewIndex(make([]float32, 3), 2); err == nil {
		t.Error("an incomplete vector was accepted")
	}
	index, _ := NewIndex([]float32{1}, 1)
	if _, err := index.Search(t.Context(), []Query{{Vector: nan, K: 1}}, 1); !errors.Is(err, ErrNotFinite) {
		t.Errorf("a query with a NaN: got %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := index.Search(ctx, []Query{{Vector: []float32{1}, K: 1}}, 1); !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled search: got %v", err)
	}
}

// BenchmarkSearch is bound by memory bandwidth for one query, and by multiply-adds for many.
func BenchmarkSearch(b *testing.B) {
	const dimension = 64
	r := rand.New(rand.NewPCG(1, 0))
	for _, items := range []int{10_000, 1_000_000} {
		index, _ := NewIndex(randomVectors(r, items*dimension, false), dimension)
		for _, n := range []int{1, 8, 256} {
			queries := make([]Query, n)
			for i := range queries {
				queries[i] = Query{Vector: randomVectors(r, dimension, false), K: 10}
			}
			b.Run(fmt.Sprintf("items=%d/queries=%d", items, n), func(b *testing.B) {
				b.SetBytes(int64(4 * items * dimension))
				for b.Loop() {
					_, _ = index.Search(b.Context(), queries, runtime.GOMAXPROCS(0))
				}
			})
		}
	}
}
