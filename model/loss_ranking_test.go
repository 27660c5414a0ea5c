package model

import (
	"math"
	"math/rand/v2"
	"testing"
)

// rankedBatch returns records with one feature, random classes, and one category with the given number of values.
func rankedBatch(rng *rand.Rand, rows, groups int) Batch {
	b := Batch{
		Rows: rows, Features: make([]float32, rows), Labels: make([]int32, rows), Categories: make([]uint32, rows), Table: make([]float32, groups),
	}
	for i := range rows {
		b.Features[i], b.Labels[i], b.Categories[i] = float32(rng.IntN(9)-4)/2, rng.Int32N(2), rng.Uint32N(uint32(groups))
	}
	return b
}

// isPair reports whether the ranking loss compares records i and j.
func isPair(b Batch, grouped bool, i, j int) bool {
	return b.Labels[i] == 1 && b.Labels[j] == 0 && (!grouped || b.Categories[i] == b.Categories[j])
}

// The reference is the pairwise definition of loss and gradient.
func TestRankingComparesAllPairs(t *testing.T) {
	schema := schemaOf(1, 2)
	schema.Categories = []string{"user"}
	for _, group := range []string{"", " user"} {
		m, err := New(Spec{Loss: "ranking", Group: group}, schema)
		if err != nil {
			t.Fatal(err)
		}
		b := rankedBatch(rand.New(rand.NewPCG(1, 2)), 24, 4)
		loss, pairs, slope := 0.0, 0.0, 0.0
		for i := range b.Rows {
			for j := range b.Rows {
				if !isPair(b, group != "", i, j) {
					continue
				}
				difference := float64(b.Features[i] - b.Features[j])
				loss += math.Log1p(math.Exp(-difference))
				slope -= difference / (1 + math.Exp(difference))
				pairs++
			}
		}
		grad, scale := make([]float32, 2), float64(b.Rows)/pairs
		got := m.Gradient(NewWorkspace(), []float32{7 /* the bias does not affect the order */, 1}, b, grad)
		if math.Abs(got-loss*scale) > 1e-4 || math.Abs(float64(grad[0])) > 1e-5 || math.Abs(float64(grad[1])-slope*scale) > 1e-4 {
			t.Errorf("group %q: loss %v and gradient %v, want %v and %v", group, got, grad, loss*scale, slope*scale)
		}
	}
}

// A large batch uses a subset of its pairs, whose loss is close to that of all pairs.
func TestRankingBoundsItsPairs(t *testing.T) {
	m, err := New(Spec{Loss: "ranking"}, schemaOf(1, 2))
	if err != nil {
		t.Fatal(err)
	}
	b := rankedBatch(rand.New(rand.NewPCG(3, 4)), 3000, 1)
	b.Categories, b.Table = nil, nil
	ws := NewWorkspace()
	got, _, _ := m.Score(ws, []float32{0, 1}, b)
	want := 0.0
	for i, x := range b.Features {
		for j, y := range b.Features {
			if isPair(b, false, i, j) {
				want += math.Log1p(math.Exp(float64(y - x)))
			}
		}
	}
	positive := len(ws.ranker.classes[1])
	want *= float64(b.Rows) / float64(positive*(b.Rows-positive))
	if math.Abs(got-want) > 0.03*want {
		t.Errorf("got loss %v, want about %v as for all pairs", got, want)
	}
	if n := positive * len(ws.lossScratch); n > pairsPerRecord*b.Rows {
		t.Errorf("got %d pairs for %d records, which exceeds the limit", n, b.Rows)
	}
}

func TestRankingWithoutPairs(t *testing.T) {
	m, err := New(Spec{Loss: "ranking"}, schemaOf(1, 2))
	if err != nil {
		t.Fatal(err)
	}
	grad := make([]float32, 2)
	if loss := m.Gradient(NewWorkspace(), []float32{1, 1}, Batch{Rows: 2, Features: []float32{1, 2}, Labels: []int32{1, 1}}, grad); loss != 0 || grad[1] != 0 {
		t.Errorf("got loss %v and gradient %v for a single class, want 0", loss, grad)
	}
}

// Group AUC is weighted by group size, and is unaffected by lists in other categories.
func TestGroupAUC(t *testing.T) {
	schema := schemaOf(1, 2)
	schema.Categories = []string{"each(tags)", "user"}
	m, err := New(Spec{Loss: "ranking", Group: "user"}, schema)
	if err != nil {
		t.Fatal(err)
	}
	e := m.NewEvaluation()
	e.Add([]float32{0, 1}, Batch{
		Rows: 6, Features: []float32{1, 2, 0 /* user 3 */, 9, 9.5 /* user 2 */, -5 /* user 4 */}, Labels: []int32{0, 1, 1, 0, 1, 1},
		Categories: []uint32{3, 0, 3, 0, 1, 3, 2, 2, 4}, Bags: []uint32{0, 0, 1, 2, 3, 5, 6, 6, 7, 7, 8, 8, 9}, Table: make([]float32, 5),
	})
	// User 3 has an AUC of 0.5, user 2 has 1, and user 4 has no pairs.
	if got, want := e.Metrics()["group_auc"], (0.5*3+1*2)/5; math.Abs(got-want) > 1e-15 {
		t.Errorf("%v, want %v", got, want)
	}
}
