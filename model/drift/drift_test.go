package drift_test

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/test/python"
)

// distribution draws values of one input. shift is 0 for the training distribution.
type distribution struct {
	name          string
	isCategorical bool
	draw          func(r *rand.Rand, shift float64) float64
}

var distributions = []distribution{
	{"normal", false, func(r *rand.Rand, shift float64) float64 { return r.NormFloat64() + shift }},
	{"log-normal", false, func(r *rand.Rand, shift float64) float64 { return math.Exp(2 * (r.NormFloat64() - shift)) }},
	{"flag", false, func(r *rand.Rand, shift float64) float64 { return math.Floor(r.Float64() + 0.1 + shift/2) }},
	{"constant", false, func(_ *rand.Rand, shift float64) float64 { return -shift }},
	{"mostly zero", false, func(r *rand.Rand, shift float64) float64 { return max(r.NormFloat64()-1+shift, 0) }},
	{"missing", false, func(r *rand.Rand, shift float64) float64 { return orMissing(r, 0.01+shift/2, r.Float64()) }},
	{"three values", true, func(r *rand.Rand, shift float64) float64 { return math.Floor(3 * r.Float64() * (1 - shift/2)) }},
	{"long tail", true, func(r *rand.Rand, shift float64) float64 { return math.Floor(r.ExpFloat64() * 12 * (1 + 3*shift)) }},
	{"ids", true, func(r *rand.Rand, shift float64) float64 { return orMissing(r, shift/2, float64(r.IntN(1000))) }},
	{"equally rare values", true, func(r *rand.Rand, shift float64) float64 { return math.Floor(150 * r.Float64() * (1 - shift)) }},
	{"beyond a point mass", false, func(r *rand.Rand, shift float64) float64 {
		return mostly(r, 0.85, 0, 29-math.Floor(29*r.Float64()*(1-shift)))
	}},
	{"below a point mass", false, func(r *rand.Rand, shift float64) float64 { return mostly(r, 0.92-shift/2, 100, float64(r.IntN(100))) }},
}

// mostly returns usual at the given rate, and x otherwise.
func mostly(r *rand.Rand, rate, usual, x float64) float64 {
	if r.Float64() < rate {
		return usual
	}
	return x
}

func orMissing(r *rand.Rand, rate, x float64) float64 {
	return mostly(r, rate, math.NaN(), x)
}

func (d distribution) sample(r *rand.Rand, n int, shift float64) []float32 {
	values := make([]float32, n)
	for i := range values {
		values[i] = float32(d.draw(r, shift))
	}
	return values
}

const missingKey = math.MaxUint64

func keyOf(x float32) uint64 {
	if x != x {
		return missingKey
	}
	return uint64(x)
}

func (d distribution) baseline(training []float32) drift.Column {
	var s drift.Sampler
	for _, x := range training {
		if numbers, keys, ok := s.Next(1, 1); ok {
			numbers[0], keys[0] = x, keyOf(x)
		}
	}
	if d.isCategorical {
		return s.Category("x", "x", 0, []uint64{missingKey}, true)
	}
	return s.Number("x", 0)
}

func compare(c drift.Column, served []float32) drift.Result {
	counts := make([]uint64, len(c.Counts))
	for _, x := range served {
		if c.Category == "" || x != x {
			counts[c.NumberBin(x)]++
		} else {
			counts[c.KeyBin(keyOf(x))]++
		}
	}
	return c.Compare(counts)
}

func TestPythonDriftMatchesNumPyAndSciPy(t *testing.T) {
	interpreter := python.With(t, "numpy", "scipy")
	nullable := func(values []float32) (list []any) {
		for _, x := range values {
			list = append(list, x)
			if x != x {
				list[len(list)-1] = nil
			}
		}
		return list
	}
	r := rand.New(rand.NewPCG(1, 2))
	var cases []map[string]any
	var got []drift.Result
	for i := range 30 * len(distributions) {
		d := distributions[i%len(distributions)]
		training, served := d.sample(r, 50+r.IntN(2000), 0), d.sample(r, drift.MinRecords+r.IntN(1000), float64(r.IntN(4))/4)
		cases = append(cases, map[string]any{"Category": d.isCategorical, "Training": nullable(training), "Served": nullable(served)})
		got = append(got, compare(d.baseline(training), served))
	}
	input, err := json.Marshal(cases)
	if err != nil {
		t.Fatal(err)
	}
	reference := exec.CommandContext(t.Context(), interpreter, "testdata/reference.py")
	reference.Stdin, reference.Stderr = bytes.NewReader(input), os.Stderr
	output, err := reference.Output()
	var want []drift.Result
	if err != nil || json.Unmarshal(output, &want) != nil || len(want) != len(got) {
		t.Fatalf("reference: %v: %.200s", err, output)
	}
	for i, w := range want { // Both use float64, so they differ only by rounding.
		if g := got[i]; !(math.Abs(g.PSI-w.PSI) <= 1e-9 && math.Abs(g.P-w.P) <= 1e-6*w.P+1e-290) {
			t.Errorf("case %d, %s: PSI %g, p %g; reference %g, %g", i, distributions[i%len(distributions)].name, g.PSI, g.P, w.PSI, w.P)
		}
	}
}

func TestNoFalseAlarmOnSmallSamplesOrOutliers(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	abovePSI := 0
	for _, d := range distributions {
		for _, size := range [][2]int{{60, 200}, {60, 2000}, {500, 200}, {2000, 200}} {
			for range 50 {
				served := d.sample(r, size[1], 0)
				served[0], served[1] = 1e9, float32(math.NaN())
				result := compare(d.baseline(d.sample(r, size[0], 0)), served)
				if result.Drifted() {
					t.Errorf("%s, %d training and %d served records: false alarm: %+v", d.name, size[0], size[1], result)
				}
				if result.PSI >= drift.Moderate {
					abovePSI++
				}
			}
		}
	}
	if abovePSI == 0 {
		t.Error("no case needs the significance test")
	}
}

func TestShiftsAreDetectedAtMinRecords(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for _, d := range distributions {
		baseline := d.baseline(d.sample(r, 2000, 0))
		for range 20 {
			if result := compare(baseline, d.sample(r, drift.MinRecords, 1)); !result.Drifted() {
				t.Errorf("%s: not detected: %+v", d.name, result)
			}
		}
	}
}

// All deciles but the last are 0 here, and the share of zeros does not change.
func TestShiftAmongFewNonzeroValues(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	claims := distribution{draw: func(r *rand.Rand, shift float64) float64 {
		return mostly(r, 0.94, 0, max(float64(1+r.IntN(29)), 29*shift))
	}}
	for range 20 {
		baseline := claims.baseline(claims.sample(r, 3000, 0))
		for shift, want := range []bool{false, true} {
			if result := compare(baseline, claims.sample(r, 1500, float64(shift))); result.Drifted() != want {
				t.Errorf("shift %d: %+v", shift, result)
			}
		}
	}
}

// Training files are often sorted, so the first records would not be a representative sample.
func TestSampleCoversSortedData(t *testing.T) {
	training := make([]float32, 20*drift.SampleRecords)
	for i := range training {
		training[i] = float32(i)
	}
	if result := compare(distribution{}.baseline(training), training); result.PSI > 0.01 {
		t.Errorf("the training data differs from its own baseline: %+v", result)
	}
}
