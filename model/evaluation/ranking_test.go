package evaluation

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// untied computes a metric from its textbook definition, given the gains in ranked order.
func untied(m Metric, gains []float64) float64 {
	ideal := slices.SortedFunc(slices.Values(gains), func(a, b float64) int { return cmp.Compare(b, a) })
	var dcg, best, found, relevant, reciprocal, ordered, pairs float64
	for i, gain := range gains {
		relevant += min(gain, 1)
		if m.Cutoff == 0 || i < m.Cutoff {
			dcg, best = dcg+gain/math.Log2(float64(i+2)), best+ideal[i]/math.Log2(float64(i+2))
			found, reciprocal = found+min(gain, 1), max(reciprocal, min(gain, 1)/float64(i+1))
		}
		for _, later := range gains[i:] {
			ordered, pairs = ordered+min(max(gain-later, 0), 1), pairs+min(math.Abs(gain-later), 1)
		}
	}
	return map[string]float64{NDCG: dcg / best, Recall: found / relevant, MRR: reciprocal, GroupAUC: ordered / pairs}[m.Kind]
}

func TestTiesCountAsTheMeanOverTheirOrders(t *testing.T) {
	metrics, err := ParseMetrics([]string{"ndcg@1", "ndcg@3", "recall@2", "recall@9", "mrr", "mrr@2", "group_auc"})
	if err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(60) {
		r, records := rand.New(rand.NewPCG(seed, 1)), &Records{Task: Regression, HasGroups: true}
		gains := []float64{0, 2, float64(r.IntN(4)), float64(r.IntN(2)), float64(r.IntN(2))}
		for i, gain := range gains {
			records.Add(Record{Index: i, Target: gain, Weight: 1}, []float64{float64(r.IntN(3))})
		}
		for _, m := range metrics {
			var want mean
			var extend func(order []int, ranked []float64)
			extend = func(order []int, ranked []float64) {
				if len(order) == len(gains) {
					want.add(untied(m, ranked), 1)
				}
				for i := range gains {
					if !slices.Contains(order, i) && (order == nil || records.scores[i] <= records.scores[order[len(order)-1]]) {
						extend(append(order, i), append(ranked, gains[i]))
					}
				}
			}
			extend(nil, nil)
			if got, err := records.Score(m); err != nil || !(math.Abs(got-want.value()) < 1e-12) {
				t.Fatalf("seed %d: %s is %v (%v), want %v", seed, m, got, err, want.value())
			}
		}
	}
}

func TestNormalizedEntropyOfTheBestConstantIsOne(t *testing.T) {
	records := &Records{Task: Binary, Classes: []string{"0", "1"}}
	records.Add(Record{Weight: 9}, []float64{0.9, 0.1})
	if _, err := records.Score(Metric{Kind: NormalizedEntropy}); err == nil {
		t.Error("the metric is defined for a single class")
	}
	records.Add(Record{Label: 1, Weight: 1}, []float64{0.9, 0.1})
	if got, err := records.Score(Metric{Kind: NormalizedEntropy}); err != nil || math.Abs(got-1) > 1e-12 {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestInvalidMetricsAreRejected(t *testing.T) {
	for _, name := range []string{"", "ndcg", "ndcg@0", "ndcg@010", "recall@x", "group_auc@3", "map@10"} {
		if _, err := ParseMetric(name); err == nil {
			t.Errorf("%q was accepted", name)
		}
	}
}
