package model

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model/internal/stats"
)

// linear returns a model without hidden layers. Its parameters are the biases of all outputs, then their weights.
func linear(t *testing.T, schema Schema) *Model {
	t.Helper()
	m, err := New(Spec{}, schema)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// Expected values are from scikit-learn 1.9.1: roc_auc_score, log_loss, accuracy_score and root_mean_squared_error. The
// scores have ties within and between classes.
func TestMetricsMatchScikitLearn(t *testing.T) {
	for name, c := range map[string]struct {
		schema Schema
		params []float32
		batch  Batch
		want   map[string]float64
	}{
		"two classes": {
			schemaOf(1, 2),
			[]float32{0, 0, 0, 1}, // The margin of the second class is the feature.
			Batch{
				Rows: 12, Features: []float32{-1.5, 0.25, 2, 0.25, -0.5, -0.5, -3, 0.25, 1, 0.5, 3, 1},
				Labels: []int32{0, 1, 1, 0, 1, 0, 0, 1, 1, 0, 1, 0},
			},
			map[string]float64{
				"accuracy": 2.0 / 3, "log_loss": 0.5376740482822088, "auc": 0.75,
				// From numpy: mean(p) / mean(y), and the calibration error with one bin per probability.
				"calibration": 1.0982349884166316, "calibration_error": 0.16995382003264892,
			},
		},
		"three classes": {
			schemaOf(3, 3),
			[]float32{0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 1}, // The features are the logits.
			Batch{
				Rows: 10, Labels: []int32{0, 0, 1, 1, 2, 2, 2, 1, 0, 2},
				Features: []float32{0.35, 0.82, 0.33, -1.3, 0.91, 0.45, -0.54, 0.58, 0.36, 0.29, 0.03, 0.55, -0.74, -0.16, -0.48, 0.6, 0.04, -0.29, -0.78, -0.26, 0.01, -0.28, 1.29, 1.01, -2.71, -1.89, -0.17, -0.42, 0.21, 0.22},
			},
			map[string]float64{"accuracy": 0.4, "log_loss": 1.4061132948016373, "auc": 0.42460317460317465},
		},
		"a number": {
			// The labels are 3, 5, 2.5, 7 and 10, normalized as (label - 5) · 0.25.
			Schema{Features: []Feature{{Scale: 1}}, Label: "y", Target: &Feature{Offset: 5, Scale: 0.25}},
			[]float32{-1.25, 0.25},
			Batch{Rows: 5, Features: []float32{2.5, 5, 4, 8, 9}, Targets: []float32{-0.5, 0, -0.625, 0.5, 1.25}},
			map[string]float64{"rmse": 0.9486832980505138},
		},
	} {
		m := linear(t, c.schema)
		e := m.NewEvaluation()
		e.Add(c.params, c.batch)
		got := e.Metrics()
		if !slices.Equal(slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(c.want))) {
			t.Errorf("%s: metrics %v, want %v", name, got, c.want)
		}
		for metric, want := range c.want {
			if math.Abs(got[metric]-want) > 1e-6 {
				t.Errorf("%s: %s is %v, want %v", name, metric, got[metric], want)
			}
		}
	}
}

func TestPredictDenormalizesLabel(t *testing.T) {
	m := linear(t, Schema{Features: []Feature{{Scale: 1}}, Label: "y", Target: &Feature{Offset: 5, Scale: 0.25}})
	out := make([]float32, 2)
	m.Predict(NewWorkspace(), []float32{-1.25, 0.25}, Batch{Rows: 2, Features: []float32{8, -4}}, out)
	if want := []float32{8, -4}; !slices.Equal(out, want) {
		t.Errorf("%v, want %v", out, want)
	}
}

func TestCalibration(t *testing.T) {
	repeat := func(logit float32, n int) []float32 { return slices.Repeat([]float32{logit}, n) }
	log3 := float32(math.Log(3)) // the logit of 3/4
	for name, c := range map[string]struct {
		negative, positive      []float32
		ratio, calibrationError float64
	}{
		"constant and calibrated": {repeat(-log3, 300), repeat(-log3, 100), 1, 0},
		"calibrated only on average": {
			append(repeat(-log3, 100), repeat(log3, 100)...), append(repeat(-log3, 100), repeat(log3, 100)...), 1, 0.25,
		},
		"twice as high": {repeat(0, 300), repeat(0, 100), 2, 0.25},
	} {
		if ratio, calibrationError := stats.Calibrate(c.negative, c.positive); math.Abs(ratio-c.ratio) > 1e-6 || math.Abs(calibrationError-c.calibrationError) > 1e-6 {
			t.Errorf("%s: ratio %v and error %v, want %v and %v", name, ratio, calibrationError, c.ratio, c.calibrationError)
		}
	}
}

// The reference is the pairwise definition.
func TestAUCCountsPairs(t *testing.T) {
	rng := rand.New(rand.NewPCG(9, 10))
	for range 200 {
		scores := make([][]float32, 2)
		for class := range scores {
			for range 1 + rng.IntN(12) {
				scores[class] = append(scores[class], float32(rng.IntN(8)))
			}
		}
		sum := 0.0
		for _, n := range scores[0] {
			for _, p := range scores[1] {
				switch {
				case p > n:
					sum++
				case p == n:
					sum += 0.5
				}
			}
		}
		want := sum / float64(len(scores[0])*len(scores[1]))
		if got := AUC(scores[0], scores[1]); math.Abs(got-want) > 1e-15 {
			t.Fatalf("%v: %v, want %v", scores, got, want)
		}
	}
}
