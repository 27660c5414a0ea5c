package formula

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestRealFunctionsMatchPackageMath(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 20000 {
		x := math.Ldexp(r.Float64()-0.5, r.IntN(40)-29) // up to ±512
		y := math.Ldexp(1+r.Float64(), r.IntN(2000)-1000)
		for name, pair := range map[string][2]float64{
			"exp": {exponential(x), math.Exp(x)}, "log": {logarithm(y), math.Log(y)},
			"log near 1": {logarithm(1 + x/1024), math.Log(1 + x/1024)},
		} {
			if math.Abs(pair[0]-pair[1]) > 1e-15*math.Abs(pair[1]) { // about 4 ulps
				t.Fatalf("%s of %v or %v: got %v, want %v", name, x, y, pair[0], pair[1])
			}
		}
	}
}

// FuzzTypedFormulas looks for formulas and fields that panic.
func FuzzTypedFormulas(f *testing.F) {
	for _, text := range []string{
		`a < b`, `month(a, DMY)`, `time(a) in ["2025-01-01", b]`, `max(a) >= "2025"`, `round(a ** b, -b) % a`, `text(a) == ""`,
	} {
		f.Add(text, "13.01.2025 10:00:00.5", 1.8e19)
	}
	f.Fuzz(func(t *testing.T, text, field string, x float64) {
		formula, err := Parse(text)
		if err != nil {
			return
		}
		origin := &Origin{
			Type:   func() (Type, error) { return Type{Times: x > 0, Numbers: x < 0}, nil },
			Number: func(text string) (Value, error) { return Exact(x, text), nil },
		}
		var fields []Value
		for i, column := range formula.Columns() {
			fields = append(fields, Exact(x, field))
			if column.Kind == Text {
				fields[i] = Field(field[min(i, len(field)):], origin)
			}
		}
		totals := formula.NewTotals()
		if !formula.IsAggregate() {
			formula.Format(formula.Eval(fields))
		} else if totals.Add(fields) == nil {
			formula.Format(totals.Result())
		}
	})
}
