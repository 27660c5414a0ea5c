package proposal

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestWarnsOfATrend(t *testing.T) {
	rising := func(r *rand.Rand, day int) any { return float64(day)/200 + r.NormFloat64() }
	for name, c := range map[string]struct {
		column, layout string
		label          func(r *rand.Rand, day int) any
		hasDays        bool
		want           string
	}{
		"dates":             {"at", time.DateOnly, rising, false, "seconds(at) / 86400"},
		"day first":         {"sold on", "02/01/2006", rising, false, `seconds(time(column("sold on"), DMY)) / 86400`},
		"digits":            {"at", "20060102", rising, false, "seconds(at) / 86400"},
		"two classes":       {"at", time.DateOnly, func(r *rand.Rand, day int) any { return r.IntN(700) < day }, false, "seconds(at) / 86400"},
		"no trend":          {"at", time.DateOnly, func(r *rand.Rand, _ int) any { return r.NormFloat64() }, false, ""},
		"already a feature": {"at", time.DateOnly, rising, true, ""},
	} {
		profile := inspect(t, c.column+",x,y", func(r *rand.Rand, _ int) string {
			day, x := r.IntN(700), r.IntN(700)
			if c.hasDays {
				x = day
			}
			return fmt.Sprintf("%s,%d,%v", time.Date(2024, 1, 1+day, 0, 0, 0, 0, time.UTC).Format(c.layout), x, c.label(r, day))
		})
		if p, text := propose(t, profile); !strings.Contains(text, "- elapsed(") || p.Warnings != nil {
			t.Errorf("%s: want elapsed() and no warning in\n%s", name, text)
		}
		p, err := Options{Settings: map[string]string{"train.model": "{}"}}.New("a.csv", profile)
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(p.Warnings, "\n")
		if (c.want == "" && got != "") || (c.want != "" && !strings.Contains(got, "new: {days: "+strconv.Quote(c.want)+"}")) {
			t.Errorf("%s: got %q, want the formula %q", name, got, c.want)
		}
	}
}
