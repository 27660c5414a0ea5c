package model

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model/internal/stats"
)

// evaluatePair evaluates two models on the same records, given their logits or predicted numbers.
func evaluatePair(t *testing.T, schema Schema, metric string, batch Batch, outputs, otherOutputs []float32) (a, b *Evaluation) {
	t.Helper()
	evaluate := func(outputs []float32) *Evaluation {
		m := linear(t, schema)
		e := m.NewEvaluation()
		if err := e.CompareBy(metric); err != nil {
			t.Fatal(err)
		}
		b := batch
		b.Features = outputs
		params := []float32{0, 1} // The feature is the prediction.
		if !schema.IsNumber() {
			params = []float32{0, 0, 0, 1} // The feature is the margin of the second class.
		}
		e.Add(params, b)
		return e
	}
	return evaluate(outputs), evaluate(otherOutputs)
}

// The test samples datasets from populations in which the true difference of two models is known, and measures how
// often the interval covers it.
func TestConfidenceIntervalCoverage(t *testing.T) {
	budget.FullOnly(t)
	const confidence, sets, populationSize = 0.95, 200, 60_000
	type population struct {
		shift, spread float64 // of the true logits; they control class balance and difficulty
		noise         [2]float64
		factor        float64 // overconfidence of the first model
	}
	for name, pop := range map[string]population{
		"equal models":         {0, 1.5, [2]float64{0.5, 0.5}, 1},
		"an easy problem":      {0, 4, [2]float64{1, 0.3}, 1},
		"a rare class":         {-3, 1, [2]float64{0.5, 0.2}, 1},
		"overconfident model":  {0, 2, [2]float64{0.3, 1}, 2.5},
		"numbers with outlier": {2, 1, [2]float64{1, 2}, 1},
	} {
		random := rand.New(rand.NewPCG(1, 2))
		sample := func(records int, isNumber bool) (b Batch, outputs [2][]float32) {
			b.Rows = records
			for range records {
				truth := pop.shift + pop.spread*random.NormFloat64()
				if isNumber {
					b.Targets = append(b.Targets, float32(truth+math.Exp(random.NormFloat64())))
				} else {
					label := int32(0)
					if random.Float64() < 1/(1+math.Exp(-truth)) {
						label = 1
					}
					b.Labels = append(b.Labels, label)
				}
				for i := range outputs {
					x := truth + pop.noise[i]*random.NormFloat64()
					if i == 0 {
						x *= pop.factor
					}
					outputs[i] = append(outputs[i], float32(x))
				}
			}
			return b, outputs
		}
		for _, metric := range []string{Accuracy, LogLoss, AreaROC, RMSE} {
			schema := schemaOf(1, 2)
			if metric == RMSE {
				schema = Schema{Features: []Feature{{Scale: 1}}, Label: "y", Target: &Feature{Scale: 1}}
			}
			batch, outputs := sample(populationSize, metric == RMSE)
			a, b := evaluatePair(t, schema, metric, batch, outputs[0], outputs[1])
			all, err := a.Compare(b, confidence)
			if err != nil {
				t.Fatal(err)
			}
			for _, records := range []int{60, 300} {
				covered, compared := 0, 0
				for range sets {
					batch, outputs := sample(records, metric == RMSE)
					a, b := evaluatePair(t, schema, metric, batch, outputs[0], outputs[1])
					c, err := a.Compare(b, confidence)
					if err != nil {
						continue // The rare class has fewer than two records.
					}
					compared++
					if c.Low <= all.Difference && all.Difference <= c.High {
						covered++
					}
				}
				coverage := float64(covered) / float64(compared)
				t.Logf("%-20s %-8s %5d records: %.3f", name, metric, records, coverage)
				// The threshold allows for sampling error and small datasets. Over 3,000 datasets, coverage is at least
				// 91%.
				if coverage < 0.87 || compared < sets/2 {
					t.Errorf("%s: the interval for %s has coverage %.3f over %d datasets of %d records", name, metric, coverage, compared, records)
				}
			}
		}
	}
}

func TestStudentQuantile(t *testing.T) {
	// Expected values are from scipy 1.16: t.ppf(1/2 + confidence/2, degreesOfFreedom).
	for _, c := range []struct{ confidence, degreesOfFreedom, want, tolerance float64 }{
		{0.95, math.Inf(1), 1.959963984540054, 1e-9},
		{0.999, math.Inf(1), 3.2905267314918945, 1e-9},
		{0.5, 10, 0.6998120613124323, 1e-4},
		{0.95, 9, 2.2621571627409915, 1e-3},
		{0.95, 3, 3.182446305284263, 0.05},
		{0.99, 30, 2.7499956535670316, 1e-3},
	} {
		if got := stats.StudentQuantile(c.confidence, c.degreesOfFreedom); math.Abs(got-c.want) > c.tolerance {
			t.Errorf("%v with %v degrees of freedom: %v, want %v", c.confidence, c.degreesOfFreedom, got, c.want)
		}
	}
}

// With three classes, the placement values sum to the mean AUC.
func TestPlacementsAddUpToTheMeanAUC(t *testing.T) {
	m := linear(t, schemaOf(3, 3))
	e := m.NewEvaluation()
	if err := e.CompareBy(AreaROC); err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(3, 4))
	b := Batch{Rows: 90}
	for range b.Rows {
		b.Labels = append(b.Labels, int32(random.IntN(3)))
		for range 3 {
			b.Features = append(b.Features, float32(random.IntN(5)))
		}
	}
	e.Add([]float32{0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 1}, b)
	auc := e.Metrics()["auc"]
	sums, counts := [3]float64{}, [3]float64{}
	for i, part := range e.placements() {
		sums[b.Labels[i]] += part
		counts[b.Labels[i]]++
	}
	if got := sums[0]/counts[0] + sums[1]/counts[1] + sums[2]/counts[2]; math.Abs(got-2*auc) > 1e-12 {
		// Each pair counts once for each of its records.
		t.Errorf("placements sum to %v, want twice %v", got, auc)
	}
}
