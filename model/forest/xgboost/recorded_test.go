package xgboost

import (
	"cmp"
	"encoding/json"
	"math"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/weir-ml/weir/model/forest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// encode converts a field to a number, or to the code of its category. An empty field is missing.
func encode(t *testing.T, f forest.Feature, field string) float64 {
	if field == "" || !f.Categorical {
		return must(strconv.ParseFloat(cmp.Or(field, "NaN"), 64))
	}
	code := slices.Index(f.Categories, field)
	if code < 0 {
		t.Fatalf("column %s has the categories %q, which lack %s", f.Name, f.Categories, field)
	}
	return float64(code)
}

// The models and predictions are those of testdata/record.py.
func TestPredictionsMatchXGBoost(t *testing.T) {
	var recorded struct {
		Rows        [][]string
		Predictions map[string][]float64
	}
	must(0, json.Unmarshal(must(os.ReadFile("testdata/recorded.json")), &recorded))
	for _, name := range []string{"dart", "logistic", "poisson", "softmax"} {
		m := must(Load(must(os.ReadFile("testdata/" + name + ".ubj"))))
		var rows []float64
		for _, row := range recorded.Rows {
			for i, field := range row {
				rows = append(rows, encode(t, m.Features[i], field))
			}
		}
		got, want := make([]float64, len(recorded.Rows)*m.Outputs()), recorded.Predictions[name]
		must(m.Compile()).Predict(got, rows)
		if !slices.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 2e-6 }) { // Six decimals of a float32 are recorded.
			t.Errorf("%s: predicted %.6f, want %.6f", name, got, want)
		}
	}
}
