package dataloader

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

func TestRobustScalingClipsOnlyExtremeValues(t *testing.T) {
	const records, trainRecords = 1000, 800
	r := rand.New(rand.NewPCG(3, 4))
	ifElse := func(cond bool, x, otherwise float64) float64 {
		if cond {
			return x
		}
		return otherwise
	}
	for name, c := range map[string]struct {
		value                     func(i int) float64
		wantClipped, wantReported bool // Training values are clipped; an outlier is reported.
	}{
		"normal":            {func(int) float64 { return r.NormFloat64() }, false, false},
		"constant":          {func(int) float64 { return 3 }, false, false},
		"rare flag":         {func(i int) float64 { return ifElse(i == 5, 1, 0) }, false, false},
		"sparse amounts":    {func(i int) float64 { return ifElse(i%90 == 0, 1000+900*r.Float64(), 0) }, false, false},
		"powers of two":     {func(i int) float64 { return float64(int(1) << (i % 11)) }, false, false},
		"one typo":          {func(i int) float64 { return ifElse(i == 5, 8888888, 20+r.Float64()) }, true, true},
		"both ends":         {func(i int) float64 { return ifElse(i < 4, float64(2*i-3)*1e9, r.NormFloat64()) }, true, true},
		"typo among few":    {func(i int) float64 { return ifElse(i == 5, 9999, float64(i%2)) }, true, true},
		"typo among gaps":   {func(i int) float64 { return ifElse(i == 5, 1e30, ifElse(i%3 == 0, math.NaN(), r.Float64())) }, true, true},
		"long tail":         {func(int) float64 { return math.Exp(4 * r.NormFloat64()) }, true, true},
		"frequent sentinel": {func(i int) float64 { return ifElse(i%4 == 0, 99999, r.Float64()) }, false, false},
		"typo in test set":  {func(i int) float64 { return ifElse(i == records-1, 1e7, r.Float64()) }, false, true},
	} {
		var text strings.Builder
		var values []float32
		text.WriteString("x,label\nbroken,0\n")
		for i := range records {
			x := float32(c.value(i))
			fmt.Fprintf(&text, "%v,%d\n", x, i%2)
			if i < trainRecords && x == x {
				values = append(values, x)
			}
		}
		reported, leftOut := false, 0
		d := Description{
			Edition: edition.Newest, Files: []File{writeFile(t, "a.csv", text.String())}, Label: "label", Holdout: 0.2, HoldOut: "last",
			Normalize: normalizeRobust, Missing: map[string]string{AllColumns: missingMean}, BadRecords: 1,
			Outlier: func(string, Outlier) { reported = true }, LeftOut: func(error) { leftOut++ },
		}
		loaded := load(t, d)
		f := loaded.schema.Features[0]
		clipped := f.Clip != nil && (slices.Min(values) < f.Clip[0] || slices.Max(values) > f.Clip[1])
		if clipped != c.wantClipped || reported != c.wantReported || leftOut != 1 {
			t.Errorf("%s: clipped %v by %v, reported %v, %d records skipped", name, clipped, f.Clip, reported, leftOut)
		}
		var sum, sumSquares float64
		for _, x := range values {
			z := float64(f.Normalize(x))
			sum, sumSquares = sum+z, sumSquares+z*z
		}
		// The tolerance is the float32 rounding error for an offset of 70 deviations.
		if n := float64(len(values)); math.Abs(sum/n) > 1e-4 || (name != "constant" && math.Abs(sumSquares/n-1) > 1e-4) {
			t.Errorf("%s: scaled values have mean %v and variance %v", name, sum/n, sumSquares/n)
		}
		if largest := slices.Max(loaded.sets[1].features); largest > 100 || (name == "typo in test set" && largest > 2) {
			t.Errorf("%s: a test value is %v deviations from the mean", name, largest)
		}
		d.Normalize = normalizeStandard
		if standard := load(t, d).schema.Features[0]; standard.Clip != nil || (!clipped && math.Abs(float64(standard.Scale/f.Scale)-1) > 1e-6) {
			t.Errorf("%s: standard gives %+v, robust %+v", name, standard, f)
		}
	}
}
