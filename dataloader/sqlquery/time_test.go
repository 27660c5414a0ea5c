package sqlquery

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

// SQ3: any two spellings compare as their instants do.
func TestCollationOrdersByInstant(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	draw := func() (time.Time, string) {
		units := []time.Duration{24 * time.Hour, time.Hour, time.Second, 250 * time.Millisecond, 1}
		at := time.Date(2026, 2, 28, 0, 0, 0, 0, time.UTC).Add(time.Duration(r.IntN(5)-2) * units[r.IntN(len(units))])
		local := at.In(time.FixedZone("", 1800*(r.IntN(40)-20)))
		spellings := []string{
			at.Format(timeLayout), at.Format("2006-01-02 15:04:05.000000000"), at.Format("2006-01-02T15:04:05.999999999"),
			local.Format(time.RFC3339Nano), local.Format("2006-01-02 15:04:05.999999999 -0700"),
		}
		if isMidnight(at) {
			spellings = append(spellings, at.Format(time.DateOnly), at.Format("2006-01-02 15:04"))
		}
		return at, spellings[r.IntN(len(spellings))]
	}
	for range 20_000 {
		a, aText := draw()
		b, bText := draw()
		if got := compareTimes([]byte(aText), []byte(bText)); got != a.Compare(b) {
			t.Fatalf("%s compared with %s is %d", aText, bText, got)
		}
	}
}

func FuzzParseMoment(f *testing.F) {
	for _, text := range []string{"2026-03-29T03:00:00.5+02:00", "2026-02-30", "2026-01-01 00:00 UTC", "0000-01-01T00:00:00+01:00"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		m, ok := parseMoment(text)
		if !ok {
			return
		}
		if want, err := time.Parse(time.RFC3339Nano, text); err == nil && !want.Equal(m.at) {
			t.Errorf("got %v, but package time has %v", m.at, want)
		}
		if compareTimes([]byte(text), []byte(m.String())) != 0 {
			t.Errorf("it differs from its stored form %s", m)
		}
	})
}

func TestMathematicsAgreesWithTheStandardLibrary(t *testing.T) {
	const tolerance = 1e-15 // a few ulps of the larger of the result and 1
	r := rand.New(rand.NewPCG(3, 4))
	for range 5000 {
		x, y := r.NormFloat64()*math.Pow10(r.IntN(8)-4), r.NormFloat64()
		for name, pair := range map[string][2]float64{
			"sin": {sin(x), math.Sin(x)}, "cos": {cos(x), math.Cos(x)}, "atan": {atan(x), math.Atan(x)}, "atan2": {atan2(y, x), math.Atan2(y, x)},
			"log10": {log10(x), math.Log10(x)}, "log2": {log2(x), math.Log2(x)},
		} {
			if got, want := pair[0], pair[1]; math.IsNaN(got) != math.IsNaN(want) || math.Abs(got-want) > tolerance*max(math.Abs(want), 1) {
				t.Fatalf("%s at %v, %v: got %v, want %v", name, x, y, got, want)
			}
		}
	}
}
