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
