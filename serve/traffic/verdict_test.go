package traffic

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
)

// population simulates users. value draws one user's observation.
type population struct {
	rate  float64 // mean over all users
	value func(r *rand.Rand, rate float64) float64
}

// returningUser draws the mean outcome of a user with an individual rate who makes several requests.
func returningUser(r *rand.Rand, rate float64) float64 {
	// A widely spread beta distribution with mean rate: some users always click, and most never do.
	userRate := beta(r, 2*rate, 2*(1-rate))
	requests := min(1+int(r.ExpFloat64()*9), 200)
	hits := 0
	for range requests {
		if r.Float64() < userRate {
			hits++
		}
	}
	return float64(hits) / float64(requests)
}

func singleVisit(r *rand.Rand, rate float64) float64 {
	if r.Float64() < rate {
		return 1
	}
	return 0
}

// beta samples a beta distribution by Jöhnk's method, which is fast for parameters below 1.
func beta(r *rand.Rand, a, b float64) float64 {
	for {
		x, y := math.Pow(r.Float64(), 1/a), math.Pow(r.Float64(), 1/b)
		if x+y <= 1 && x+y > 0 {
			return x / (x + y)
		}
	}
}

// simulate runs a test and evaluates it after every 100 keys. It returns the first verdict and the number of keys per
// arm at that point.
func simulate(seed uint64, t Test, a, b population, maxKeys int) (Outcome, int) {
	r := rand.New(rand.NewPCG(seed, 1))
	var s Sums
	for i := 1; i <= maxKeys; i++ {
		side, users := &s.Control, a
		if r.Float64() < t.Share {
			side, users = &s.Treatment, b
		}
		side.Seen++
		side.Replied++
		side.add(users.value(r, users.rate))
		if i%100 == 0 {
			if v := Evaluate(t, Share(t.Share), s); v.Outcome != NotYet {
				return v.Outcome, i / 2
			}
		}
	}
	return NotYet, maxKeys / 2
}

// The test is evaluated continuously. With fixed-sample intervals, about half of these A/A tests would find a
// difference.
func TestFalsePositiveRateIsBounded(t *testing.T) {
	t.Parallel()
	for name, users := range map[string]population{
		"returning users":        {rate: 0.1, value: returningUser},
		"one in ten":             {rate: 0.1, value: singleVisit},
		"one in two":             {rate: 0.5, value: singleVisit},
		"one in two hundred":     {rate: 0.005, value: singleVisit},
		"amounts with long tail": {value: func(r *rand.Rand, _ float64) float64 { return math.Exp(1.5 * r.NormFloat64()) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test := DefaultTest()
			runs, wrong := soak.Size(60, 10_000), 0
			for seed := range runs {
				if verdict, _ := simulate(uint64(seed), test, users, users, 20_000); verdict != NotYet {
					wrong++
				}
			}
			t.Logf("%d of %d tests of equal versions had a verdict", wrong, runs)
			// Allow a false positive rate of 5%, plus sampling error.
			if limit := 0.05*float64(runs) + 3*math.Sqrt(0.05*0.95*float64(runs)); float64(wrong) > limit {
				t.Errorf("%d of %d tests of equal versions had a verdict, want at most %.0f", wrong, runs, limit)
			}
		})
	}
}

func TestOnePointImprovementIsDetected(t *testing.T) {
	t.Parallel()
	test := DefaultTest()
	runs, found, foundEarly := soak.Size(60, 2000), 0, 0
	for seed := range runs {
		verdict, keys := simulate(uint64(seed), test, population{rate: 0.10, value: singleVisit}, population{rate: 0.11, value: singleVisit}, 200_000)
		if verdict == Better {
			found++
			if keys <= 35_000 {
				foundEarly++
			}
		}
	}
	t.Logf("of %d tests, %d found that 11%% is better than 10%%, and %d within 35,000 keys per arm", runs, found, foundEarly)
	if foundEarly < runs*85/100 || found < runs*97/100 {
		t.Errorf("of %d tests, %d found that 11%% is better than 10%%, and %d within 35,000 keys per arm", runs, found, foundEarly)
	}
}

func TestSampleRatioMismatchIsDetected(t *testing.T) {
	t.Parallel()
	test := DefaultTest()
	for name, c := range map[string]struct {
		share, actual float64
		wantMismatch  bool
	}{
		"half":                 {0.5, 0.5, false},
		"hundredth":            {0.01, 0.01, false},
		"half, some are lost":  {0.5, 0.47, true},
		"tenth, some are lost": {0.1, 0.08, true},
	} {
		t.Run(name, func(t *testing.T) {
			wrong, runs := 0, soak.Size(100, 2000)
			for seed := range runs {
				r := rand.New(rand.NewPCG(uint64(seed), 2))
				var s Sums
				for i := 1; i <= 20_000; i++ {
					if r.Float64() < c.actual {
						s.Treatment.Seen++
					} else {
						s.Control.Seen++
					}
					if i%200 == 0 && Evaluate(test, Share(c.share), s).Outcome == WrongSplit {
						wrong++
						break
					}
				}
			}
			if (c.wantMismatch && wrong < runs*95/100) || (!c.wantMismatch && wrong > 1+runs/200) {
				t.Errorf("mismatch reported in %d of %d tests", wrong, runs)
			}
		})
	}
}

// side returns the statistics of an arm in which ones keys have the value 1 and the rest 0.
func side(keys, ones uint64) Side {
	p := float64(ones) / float64(keys)
	return Side{Seen: keys, Keys: keys, Replied: ones, Mean: p, Spread: float64(keys) * p * (1 - p), Greatest: 1}
}

func TestVerdictText(t *testing.T) {
	first := time.Date(2027, 1, 2, 14, 5, 0, 0, time.UTC)
	lower := func(t *Test) { t.Goal = GoalLower }
	for _, c := range []struct {
		name   string
		set    func(*Test)
		sums   Sums
		want   Outcome
		action Action
		text   string
	}{
		{"nothing", nil, Sums{}, NotYet, Continue, "No verdict yet: no routing keys (users) have been counted."},
		{"open windows", nil, Sums{Control: Side{Seen: 700}, Treatment: Side{Seen: 720}, Next: first}, NotYet, Continue, "No verdict yet: 1,420 keys were served, but each is counted only after its feedback window closes. The first window closes at 2 January 14:05:00 UTC."},
		{"few", nil, Sums{Control: side(490, 50), Treatment: side(510, 60)}, NotYet, Continue, "No verdict yet: the current version has 490 counted keys and the candidate has 510; each needs 500."},
		{"rare", nil, Sums{Control: side(5000, 0), Treatment: side(5000, 9)}, NotYet, Continue, "No verdict yet: a few outliers among the 10,000 keys dominate the variance, so a confidence interval would be unreliable."},
		{"no difference yet", nil, Sums{Control: side(10000, 1000), Treatment: side(10000, 1040)}, NotYet, Continue, "No verdict yet: the mean of value is 0.104 for the candidate and 0.100 for the current version, a difference of +0.004 (from -0.009 to +0.017)."},
		{"better", nil, Sums{Control: side(20000, 2000), Treatment: side(20000, 2400)}, Better, Promote, "The candidate is better with 95% confidence: the mean of value is 0.1200 for the candidate and 0.1000 for the current version, a difference of +0.0200 (from +0.0104 to +0.0296)."},
		{"more is worse", lower, Sums{Control: side(20000, 2000), Treatment: side(20000, 2400)}, Worse, Rollback, "The candidate is worse"},
		{"worse", nil, Sums{Control: side(20000, 2400), Treatment: side(20000, 2000)}, Worse, Rollback, "The candidate is worse"},
		{"equal", func(t *Test) { t.Margin, t.Promote = 0.02, PromoteEqual }, Sums{Control: side(20000, 2000), Treatment: side(20000, 2050)}, Equal, Promote, "The versions are equivalent within a margin of 0.0200, with 95% confidence"},
		{"equal, but only a better one is wanted", func(t *Test) { t.Margin = 0.02 }, Sums{Control: side(20000, 2000), Treatment: side(20000, 2050)}, Equal, Continue, "The versions are equivalent"},
		{"wrong split", nil, Sums{Control: side(20000, 2000), Treatment: side(18000, 2400)}, WrongSplit, Continue, "No verdict: sample ratio mismatch. The candidate has 18,000 of 38,000 keys, but its share should be 50%"},
	} {
		t.Run(c.name, func(t *testing.T) {
			test := DefaultTest()
			test.Promote = PromoteBetter
			if c.set != nil {
				c.set(&test)
			}
			if err := test.Validate(); err != nil {
				t.Fatal(err)
			}
			v := Evaluate(test, Share(test.Share), c.sums)
			if v.Outcome != c.want || !strings.HasPrefix(v.Text, c.text) {
				t.Errorf("got %s: %s", v.Outcome, v.Text)
			}
			if d := DecideTest(test, v); d.Action != c.action {
				t.Errorf("got action %d, want %d", d.Action, c.action)
			}
		})
	}
}
