package proposal

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestLeaksOfANumericLabel(t *testing.T) {
	for name, c := range map[string]struct {
		value func(r *rand.Rand, price float64) any
		leaks bool
	}{
		"copy":      {func(_ *rand.Rand, price float64) any { return price }, true},
		"with tax":  {func(_ *rand.Rand, price float64) any { return fmt.Sprintf("$%.2f", 1.19*price) }, true},
		"logarithm": {func(_ *rand.Rand, price float64) any { return math.Log(price) }, true},
		"inverse":   {func(_ *rand.Rand, price float64) any { return 1 / price }, true},
		"rounded":   {func(_ *rand.Rand, price float64) any { return math.Round(price) }, true},
		"with gaps": {func(r *rand.Rand, price float64) any { return []any{price, "NA"}[r.IntN(2)] }, true},
		"strong":    {func(r *rand.Rand, price float64) any { return price * (1 + 0.05*r.NormFloat64()) }, false},
		"unrelated": {func(r *rand.Rand, _ float64) any { return r.Float64() }, false},
		"constant":  {func(*rand.Rand, float64) any { return 1.5 }, false},
		"rare":      {func(r *rand.Rand, price float64) any { return []any{price, ""}[min(r.IntN(45), 1)] }, false},
	} {
		p, _ := propose(t, inspect(t, "x,other,price", func(r *rand.Rand, _ int) string {
			price := 100 * math.Exp(0.5*r.NormFloat64())
			return fmt.Sprint(r.Float64(), ",", c.value(r, price), ",", price)
		}))
		warnings := fmt.Sprint(p.Warnings)
		if got := strings.Contains(warnings, "column other: its values are almost perfectly correlated"); got != c.leaks {
			t.Errorf("%s: warnings are %s", name, warnings)
		}
		if strings.Contains(warnings, "column x") || (name != "rare" && p.Features != 2) {
			t.Errorf("%s: %d features, and the warnings %s", name, p.Features, warnings)
		}
	}
}

func TestLeaksOfClasses(t *testing.T) {
	for name, c := range map[string]struct {
		record func(r *rand.Rand, x float64) (value, class any) // x is uniform from 0 to 100.
		leaks  bool
	}{
		"a threshold":          {func(_ *rand.Rand, x float64) (any, any) { return x, x > 60 }, true},
		"integers":             {func(_ *rand.Rand, x float64) (any, any) { return int(x), x >= 60 }, true},
		"a rare class":         {func(_ *rand.Rand, x float64) (any, any) { return x, x > 97 }, true},
		"an interval":          {func(_ *rand.Rand, x float64) (any, any) { return x, x > 30 && x < 60 }, true},
		"fifty classes":        {func(_ *rand.Rand, x float64) (any, any) { return x, int(x / 2) }, true},
		"a few mistakes":       {func(r *rand.Rand, x float64) (any, any) { return x, (x > 50) != (r.IntN(150) == 0) }, true},
		"a long tail, renamed": {func(_ *rand.Rand, x float64) (any, any) { return fmt.Sprint("v", int(100/x)), int(100 / x) }, true},
		"present in one class": {func(r *rand.Rand, x float64) (any, any) {
			return []any{r.Float64(), "", "", ""}[int(x/25)], int(x / 25)
		}, true},
		"a strong feature":      {func(r *rand.Rand, x float64) (any, any) { return x, x+10*r.NormFloat64() > 50 }, false},
		"a rare class of noise": {func(r *rand.Rand, x float64) (any, any) { return x, r.IntN(60) == 0 }, false},
	} {
		p, _ := propose(t, inspect(t, "other,y", func(r *rand.Rand, _ int) string {
			value, class := c.record(r, 100*r.Float64())
			return fmt.Sprint(value, ",c", class)
		}))
		if strings.Contains(fmt.Sprint(p.Warnings), "target leakage") != c.leaks || p.Ignore != nil {
			t.Errorf("%s: warnings are %q, and %v is ignored", name, p.Warnings, p.Ignore)
		}
	}
}

// Any attribute determines the label among duplicates, and among the records of an entity.
func TestRepeatedRecordsAreNoLeak(t *testing.T) {
	for first, repeats := range map[string]int{"width": 3, "patient": 12} {
		var record string
		p, _ := propose(t, inspect(t, first+",height,y", func(r *rand.Rand, i int) string {
			if i%repeats == 0 {
				record = fmt.Sprint(r.IntN(100_000), ",", r.Float64(), ",", r.IntN(2))
			}
			return record
		}))
		if strings.Contains(fmt.Sprint(p.Warnings), "target leakage") {
			t.Errorf("%s: warnings are %q", first, p.Warnings)
		}
	}
}
