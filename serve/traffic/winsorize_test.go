package traffic

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// sampler returns the value of one user.
type sampler func(r *rand.Rand) float64

// revenue is zero for users who do not buy, and log-normal for those who do.
func revenue(conversion, sigma float64) sampler {
	return func(r *rand.Rand) float64 {
		if r.Float64() >= conversion {
			return 0
		}
		return math.Exp(3.5 + sigma*r.NormFloat64())
	}
}

func (s *Side) observe(x float64) {
	s.Seen++
	s.Replied++
	s.add(x)
}

// firstDecision runs a test with promote: better, and checks it after every 100 users until it ends. It returns the
// decision and the number of users until then.
func firstDecision(seed int, share float64, control, treatment sampler, users int) (Action, int) {
	r, test := rand.New(rand.NewPCG(uint64(seed), 3)), DefaultTest()
	test.Share, test.Promote = share, PromoteBetter
	var s Sums
	for i := 1; i <= users; i++ {
		if r.Float64() < share {
			s.Treatment.observe(treatment(r))
		} else {
			s.Control.observe(control(r))
		}
		if i%100 == 0 {
			if d := DecideTest(test, Evaluate(test, Share(share), s)); d.Action != Continue {
				return d.Action, i
			}
		}
	}
	return Continue, users
}

func TestRevenueOfEqualVersionsGetsNoWinner(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name        string
		share       float64
		value       sampler
		users, runs int
	}{
		{"10 % buy", 0.5, revenue(0.1, 1.5), 40_000, soak.Size(40, 4000)},
		{"all buy", 0.5, revenue(1, 1.5), 40_000, soak.Size(0, 500)},
		{"1 % buy", 0.5, revenue(0.01, 1.5), 200_000, soak.Size(0, 250)},
		{"a tenth gets the new version", 0.1, revenue(0.1, 1.5), 100_000, soak.Size(0, 1000)},
		{"long enough for capping to end", 0.5, revenue(0.5, 0.7), 200_000, soak.Size(0, 1000)},
	} {
		if c.runs == 0 {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			wrong := 0
			for seed := range c.runs {
				if action, _ := firstDecision(seed, c.share, c.value, c.value, c.users); action != Continue {
					wrong++
				}
			}
			t.Logf("%d of %d tests had a false verdict", wrong, c.runs)
			if wrong*20 > c.runs {
				t.Error("more than 5% of the verdicts are false")
			}
		})
	}
}

func TestHalvedConversionIsRolledBack(t *testing.T) {
	t.Parallel()
	runs, found, slowest := soak.Size(100, 4000), 0, 0
	for seed := range runs {
		if action, users := firstDecision(seed, 0.5, revenue(0.1, 1.5), revenue(0.05, 1.5), 40_000); action == Rollback {
			found, slowest = found+1, max(slowest, users/2)
		}
	}
	t.Logf("%d of %d tests rolled back, the slowest after %d users per arm", found, runs, slowest)
	if found*10 < runs*9 {
		t.Error("fewer than 9 of 10 tests rolled back within 20,000 users per arm")
	}
}

func sample(seed uint64, users int, control, treatment sampler) (s Sums, values [2][]float64) {
	r := rand.New(rand.NewPCG(seed, 4))
	for range users {
		a, b := control(r), treatment(r)
		s.Control.observe(a)
		s.Treatment.observe(b)
		values[0], values[1] = append(values[0], a), append(values[1], b)
	}
	return s, values
}

func bernoulli(p float64) sampler { return func(r *rand.Rand) float64 { return singleVisit(r, p) } }

func normal(mean float64) sampler {
	return func(r *rand.Rand) float64 { return mean + r.NormFloat64() }
}

func TestExtremeValuesDoNotBlockAVerdict(t *testing.T) {
	for _, c := range []struct {
		name               string
		control, treatment sampler
		outlier            float64 // an additional value for the candidate
		want               Outcome
		caps               string
		warned             bool
	}{
		{"a rate is not capped", bernoulli(0.1), bernoulli(0.05), 1, Worse, "", false},
		{"a rare event is not capped", bernoulli(0.008), bernoulli(0.002), 1, Worse, "", false},
		{"a normal value is not capped", normal(0), normal(1), 0, Better, "", false},
		{"a typo among rates", bernoulli(0.1), bernoulli(0.05), 1e9, Worse, "1 of 40,001 values capped at 1)", true},
		{"a typo among rare events", bernoulli(0.008), bernoulli(0.002), 1e9, Worse, "1 of 40,001 values capped at 1)", true},
		{"a refund", bernoulli(0.05), bernoulli(0.1), -1e9, Better, "1 of 40,001 values raised to 0)", true},
		{"a value whose square overflows", normal(1000), normal(1001), 1e300, Better, "1 of 40,001 values capped at", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, _ := sample(1, 20_000, c.control, c.treatment)
			s.Treatment.observe(c.outlier)
			v := Evaluate(DefaultTest(), Share(0.5), s)
			if v.Outcome != c.want || (v.Winsorized != nil) != (c.caps != "") || !strings.Contains(v.Text, c.caps) {
				t.Errorf("got %s: %s", v.Outcome, v.Text)
			}
			if warned := strings.Contains(strings.Join(v.Notes, " "), "uncapped means"); warned != c.warned {
				t.Errorf("notes: %q", v.Notes)
			}
		})
	}
}

// withLargeOrders is revenue from ordinary orders and from rare ones that are some 50 times as large.
func withLargeOrders(ordinary, large float64) sampler {
	return func(r *rand.Rand) float64 {
		return singleVisit(r, ordinary)*math.Exp(3+0.5*r.NormFloat64()) + singleVisit(r, large)*math.Exp(7+0.4*r.NormFloat64())
	}
}

// The richer version has fewer buyers, so the capped means favor the other one, but it earns almost three times as much.
func TestVersionWithLargeOrdersDoesNotLose(t *testing.T) {
	t.Parallel()
	poorer, richer := withLargeOrders(0.2, 0.0005), withLargeOrders(0.14, 0.009)
	runs, wrong := soak.Size(100, 1000), 0
	for seed := range runs {
		if action, _ := firstDecision(seed, 0.5, poorer, richer, 10_000); action == Rollback {
			wrong++
		}
		if action, _ := firstDecision(runs+seed, 0.5, richer, poorer, 10_000); action == Promote {
			wrong++
		}
	}
	t.Logf("%d of %d tests chose the poorer version", wrong, 2*runs)
	if wrong*20 > 2*runs {
		t.Error("more than 5% of the decisions are wrong")
	}
}

func TestContradictedVerdictIsWithheld(t *testing.T) {
	poorer, richer, same := withLargeOrders(0.2, 0.0005), withLargeOrders(0.14, 0.009), withLargeOrders(0.2, 0.005)
	for _, c := range []struct {
		name               string
		control, treatment sampler
		margin, outlier    float64
	}{
		{"worse", poorer, richer, 0, 0},
		{"better", richer, poorer, 0, 0},
		{"equal", same, poorer, 1.5, 0},
		{"an error does not hide the large orders", poorer, richer, 0, 1e12},
	} {
		t.Run(c.name, func(t *testing.T) {
			test := DefaultTest()
			test.Promote, test.Margin = PromoteEqual, c.margin
			s, _ := sample(1, 8000, c.control, c.treatment)
			s.Control.observe(c.outlier)
			v := Evaluate(test, Share(0.5), s)
			if DecideTest(test, v).Action != Continue || !strings.HasPrefix(v.Text, "No verdict") || !strings.Contains(v.Text, "capped at") {
				t.Errorf("got %s: %s", v.Outcome, v.Text)
			}
			if brief := Brief(compare(test, &v)); !strings.Contains(brief, "capped and uncapped means disagree") {
				t.Errorf("summary: %s", brief)
			}
			if c.margin > 0 { // A canary has no margin, so its capped means are merely undecided.
				v = Evaluate(DefaultTest(), Share(0.5), s)
			}
			if failure, pending := checkQuality(Canary{Metric: "value"}, CanaryState{Verdict: &v}); failure != "" || pending == "" {
				t.Errorf("a canary does not wait: %q", failure)
			}
		})
	}
}

func TestMeansAreShownWithoutAnInterval(t *testing.T) {
	v := Evaluate(DefaultTest(), Share(0.5), Sums{Control: side(100, 10), Treatment: side(100, 25)})
	if want := "So far, the mean of value is 0.250 for the candidate and 0.100 for the current version."; !strings.HasSuffix(v.Text, want) {
		t.Errorf("got %q, want it to end with %q", v.Text, want)
	}
}

// The histogram must survive a change of leader, also if an earlier release began the test without one.
func TestRevenueVerdictFromStoredSums(t *testing.T) {
	test := DefaultTest()
	test.Window, test.Promote = milliseconds(time.Second), PromoteBetter
	r, tally, key := rand.New(rand.NewPCG(7, 5)), NewTally(test, 5000, noon), uint64(0)
	serve := func(users int) Verdict {
		for range users {
			for _, arm := range []Arm{Control, Treatment} {
				key++
				tally.Add(servedEvent(arm, 0, key))
				tally.Add(feedbackEvent(key, 0, 0, revenue(map[Arm]float64{Control: 0.1, Treatment: 0.04}[arm], 1)(r)))
			}
		}
		return Evaluate(test, 5000, tally.Sums(noon.Add(time.Hour)))
	}
	restore := func(stored *weirv1.TrialSums) {
		tally = tally.Empty()
		if err := tally.Restore(stored); err != nil {
			t.Fatal(err)
		}
	}
	v := serve(6000)
	if DecideTest(test, v).Action != Rollback || len(v.Notes) > 0 {
		t.Fatalf("got %s %q", v.Text, v.Notes)
	}
	c := Status(Plan{Test: &test}, CanaryState{Verdict: &v}, false, noon).Comparison
	if w := c.Winsorized; w.GetUpperCap() == 0 || w.LowerCap != nil || w.MeanBefore >= c.MeanBefore || c.Difference != w.MeanNew-w.MeanBefore {
		t.Errorf("got %v", c)
	}
	t.Log(Brief(c), "\n", v.Text)

	restore(tally.State())
	if restored := serve(0); !reflect.DeepEqual(restored, v) {
		t.Errorf("after a restore: %s", restored.Text)
	}

	old := tally.State()
	old.Control.Buckets, old.Treatment.Buckets = nil, nil
	restore(old)
	if v := serve(0); v.Interval {
		t.Errorf("without a histogram: %s", v.Text)
	}
	if v := serve(6000); v.Outcome != Worse || !strings.Contains(strings.Join(v.Notes, " "), "leave out 12,000 keys") {
		t.Errorf("after an upgrade: %s %q", v.Text, v.Notes)
	}
}

// SciPy recomputes the caps, the means and the interval from the individual values.
func TestPythonVerdictsAgreeWithSciPy(t *testing.T) {
	interpreter := python.With(t, "scipy")
	type example struct {
		Values     [2][]float64
		Confidence float64
		Verdict    Verdict
		Winsorized *Winsorized
	}
	var examples []example
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 6))
		amount := revenue(0.1+0.9*r.Float64(), 0.5+2*r.Float64())
		value := []sampler{
			amount,
			revenue(0.05, 1.5),
			func(r *rand.Rand) float64 { return -amount(r) },
			func(r *rand.Rand) float64 { return r.NormFloat64() / r.NormFloat64() },
			normal(5),
		}[seed%5]
		s, values := sample(seed, 7000, value, func(r *rand.Rand) float64 { return 1.1 * value(r) })
		for range r.IntN(100) { // The arms differ in size.
			values[0] = append(values[0], value(r))
			s.Control.observe(values[0][len(values[0])-1])
		}
		test := DefaultTest()
		test.Confidence = []float64{0.9, 0.95, 0.99}[seed%3]
		v := Evaluate(test, Share(0.5), s)
		examples = append(examples, example{values, test.Confidence, v, v.Winsorized})
	}
	input, err := json.Marshal(examples)
	if err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), interpreter, "testdata/verdicts.py")
	command.Stdin = bytes.NewReader(input)
	output, err := command.CombinedOutput()
	if err != nil {
		t.Error(err)
	}
	t.Logf("%s", output)
}
