package model

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model/forest"
)

// treesBundle returns a regression model that adds 1 if x > 0.5 or is missing, and 10 if the city is oslo.
func treesBundle(t *testing.T) (*Bundle, *Model) {
	t.Helper()
	schema := Schema{Label: "y", Target: &Feature{Scale: 1}, Features: []Feature{{Name: "x", Scale: 1, KeepMissing: true}}, Categories: []string{"city"}}
	categories, _ := schema.ParseCategories(schema.Categories)
	keys, _ := BindCategories(categories, func(string) (int, error) { return 0, nil })
	known, _, _ := keys.Read(nil, []string{"oslo"})
	known, _, _ = keys.Read(known, []string{"rome"})
	stump := func(split forest.Node, left, right float64) forest.Tree {
		split.Left, split.Right, split.Cover = 1, 2, 2
		return forest.Tree{Nodes: []forest.Node{split, {Value: left, Cover: 1}, {Value: right, Cover: 1}}}
	}
	encoded, err := (&forest.Forest{
		Base: []float64{100}, Features: []forest.Feature{{Name: "x"}, {Name: "city", Categorical: true, Keys: known}},
		Trees: []forest.Tree{stump(forest.Node{Threshold: 0.5, Gain: 1}, 0, 1), stump(forest.Node{Feature: 1, Categories: []int32{0}, Gain: 3}, 10, 0)},
	}).MarshalBinary()
	if err != nil {
		t.Fatal(err)
	}
	b := &Bundle{Name: "trees", Spec: Spec{Trees: &Trees{}}, Schema: schema, Digest: TreesDigest(encoded)}
	m, err := New(b.Spec, schema)
	if err == nil {
		err = b.TakeTrees(m, encoded)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b, m
}

func TestTreesPredictAndExplainAfterARoundTrip(t *testing.T) {
	b, _ := treesBundle(t)
	description, weights, err := b.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	damaged := bytes.Clone(weights)
	damaged[len(damaged)-9]++
	if _, _, err := UnmarshalBundle(description, damaged); err == nil || !strings.Contains(err.Error(), "digest mismatch") {
		t.Errorf("damaged trees: %v", err)
	}
	b, m, err := UnmarshalBundle(description, weights)
	if err != nil {
		t.Fatal(err)
	}
	if f := b.Forest; b.Format != 7 || f.Trees != 2 || f.Leaves != 4 || !slices.Equal(f.Importance, []float64{0.25, 0.75}) {
		t.Errorf("the description has format %d and %+v", b.Format, f)
	}
	p, err := NewPredictor(b, m)
	if err != nil {
		t.Fatal(err)
	}
	records := Records{Count: 3, Features: []float32{0.5, 0.6, float32(math.NaN())}, Columns: [][]string{{"oslo", "rome", "unseen"}}}
	got := make([]float32, records.Count)
	if err := p.Predict(t.Context(), records, got, nil); err != nil || !slices.Equal(got, []float32{110, 101, 101}) {
		t.Errorf("the predictions are %v, %v", got, err)
	}
	for record, want := range [][]float64{{-0.5, 5, 105.5}, {0.5, -5, 105.5}, {0.5, -5, 105.5}} {
		if got, err := p.Contributions(records, record); err != nil || !slices.Equal(got, want) {
			t.Errorf("the contributions of record %d are %v, %v; want %v", record, got, err, want)
		}
	}
}

func TestTreesRejectUnsuitableData(t *testing.T) {
	for want, c := range map[string]struct{ loss, category string }{
		`category "each(tags)" is a list`:        {"", "each(tags)"},
		"the poisson loss needs a numeric label": {"poisson", "city"},
	} {
		_, err := New(Spec{Trees: &Trees{}, Loss: c.loss}, Schema{Label: "y", Classes: []string{"a", "b"}, Categories: []string{c.category}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestTreesAreComparedByTheirOwnLoss(t *testing.T) {
	for metric, c := range map[string]struct {
		spec       Spec
		own, other float64
	}{
		"pinball_loss":     {Spec{Loss: "quantile", Trees: &Trees{Quantile: 0.9}}, 0.2, 1},
		"poisson_deviance": {Spec{Loss: "poisson", Trees: &Trees{}}, 4, 4 * math.Ln2},
		"tweedie_deviance": {Spec{Loss: "tweedie", Trees: &Trees{}}, 4, 8*math.Sqrt2 - 8},
	} {
		// The labels are 0 and 4. The trees predict 4, and a linear model with a normalized label predicts 2.
		schema := Schema{Label: "y", Target: &Feature{Scale: 1}, Features: []Feature{{Name: "x", Scale: 1}}}
		trees, err := New(c.spec, schema)
		if err != nil || trees.MainMetric() != metric || !LowerIsBetter(metric) {
			t.Fatalf("%s is not the main metric: %v", metric, err)
		}
		predictor, _ := (&forest.Forest{Base: []float64{4}, Features: []forest.Feature{{Name: "x"}}}).Compile()
		schema.Target = &Feature{Offset: 2, Scale: 0.5}
		linear, _ := New(Spec{}, schema)
		a, b := trees.NewEvaluation(), linear.WithRegressionLoss(trees.RegressionLoss()).NewEvaluation()
		a.workspace.Use(&treeNetwork{predictor: predictor})
		batch := func(low, high float32) Batch {
			return Batch{Rows: 20, Features: make([]float32, 20), Targets: slices.Repeat([]float32{low, high}, 10)}
		}
		if err := errors.Join(a.CompareBy(metric), b.CompareBy(metric), a.Add(nil, batch(0, 4)), b.Add(make([]float32, linear.NumParameters()), batch(-1, 1))); err != nil {
			t.Fatal(err)
		}
		got, err := a.Compare(b, 0.95)
		if err != nil || math.Abs(a.Metrics()[metric]-c.own) > 1e-9 || math.Abs(got.Difference-(c.other-c.own)) > 1e-9 || !(got.Low < got.Difference) {
			t.Errorf("%s: got %v, %v and %+v, %v", metric, a.Metrics(), b.Metrics(), got, err)
		}
	}
}
