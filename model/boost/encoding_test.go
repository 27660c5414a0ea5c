package boost

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/weir-ml/weir/model/forest"
)

// shops returns rows whose label is a level of the shop, a step in the number, and noise with a deviation of 1. The
// levels have the given deviation. With classes, the label is the shop's class instead.
func shops(seed uint64, rows, count int, deviation float64, classes int) (r Rows) {
	random := rand.New(rand.NewPCG(seed, 1))
	for range rows {
		shop, x := random.IntN(count), random.Float64()
		y := deviation*rand.New(rand.NewPCG(uint64(shop), 2)).NormFloat64() + 4*math.Round(x) + random.NormFloat64()
		if classes > 0 {
			y = float64(shop % classes)
		}
		r.Numbers, r.Keys, r.Labels = append(r.Numbers, float32(x)), append(r.Keys, uint64(shop)), append(r.Labels, float32(y))
	}
	return r
}

// predictStored returns the predictions of a forest after it was serialized.
func predictStored(t *testing.T, r *Result, rows Rows) []float64 {
	stored := new(forest.Forest)
	check(t, stored.UnmarshalBinary(must(r.Forest.MarshalBinary())))
	predictions := make([]float64, rows.Len()*stored.Outputs())
	must(stored.Compile()).Predict32(predictions, (&Result{Forest: stored}).AppendFeatures(nil, rows))
	return predictions
}

func TestManyCategoriesAreDistinguishedWithoutOverfitting(t *testing.T) {
	for _, test := range []struct {
		rows, shops        int
		deviation, maxRMSE float64
	}{
		{20_000, 800, 3, 1.15},
		{400_000, 100_000, 3, 1.75},
		{20_000, 10_000, 0, 1.02}, // A row's own label would make the shop look predictive.
	} {
		t.Run(fmt.Sprint(test.shops), func(t *testing.T) {
			c := Config{Numbers: 1, Categories: 1, EncodesCategories: true, Params: Params{Rounds: 30, LearningRate: 0.2, FeatureFraction: 1}}
			validation := shops(2, 10_000, test.shops, test.deviation, 0)
			r := must(Train(t.Context(), c, shops(1, test.rows, test.shops, test.deviation, 0), validation))
			squares := 0.0
			for i, prediction := range predictStored(t, r, validation) {
				squares += math.Pow(prediction-float64(validation.Labels[i]), 2) / float64(validation.Len())
			}
			if reported := r.History[r.Best].Validation; math.Sqrt(squares) > test.maxRMSE || math.Abs(reported/squares-1) > 1e-3 {
				t.Errorf("RMSE %.3f, want at most %v; training reported %.3f", math.Sqrt(squares), test.maxRMSE, math.Sqrt(reported))
			}
			if last := r.History[c.Rounds]; last.Training < 0.9 {
				t.Errorf("the training loss is %.3f, below the noise", last.Training)
			}
		})
	}
}

func TestManyCategoriesPredictSeveralClasses(t *testing.T) {
	const classes = 5
	c := Config{Classes: classes, Numbers: 1, Categories: 1, EncodesCategories: true, Params: Params{Rounds: 20, LearningRate: 0.3, FeatureFraction: 1}}
	validation := shops(2, 500, 1000, 0, classes)
	probabilities := predictStored(t, must(Train(t.Context(), c, shops(1, 20_000, 1000, 0, classes), Rows{})), validation)
	for i, class := range validation.Labels {
		if p := probabilities[i*classes+int(class)]; p < 0.9 {
			t.Fatalf("shop %d has its class with probability %.2f", validation.Keys[i], p)
		}
	}
}

func TestOnlyCategoriesThatLoseRowsAreEncoded(t *testing.T) {
	for _, test := range []struct {
		shops         int
		encodes, want bool
	}{{255, true, false}, {260, true, false}, {300, true, true}, {300, false, false}} {
		c := Config{Numbers: 1, Categories: 1, EncodesCategories: test.encodes, Params: Params{Rounds: 1}}
		if got := must(Train(t.Context(), c, shops(1, 30_000, test.shops, 1, 0), Rows{})).Forest.SharesCodes(); got != test.want {
			t.Errorf("%+v: encoded is %v", test, got)
		}
	}
}
