package traffic

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/soak"
)

// version simulates a model version with random errors and latencies.
type version struct {
	errors float64
	time   time.Duration
	tail   float64 // fraction of requests that take ten times as long
}

func (v version) serve(r *rand.Rand, o *Observed) {
	if r.Float64() < v.errors {
		o.Failed++
		return
	}
	o.Answered++
	d := time.Duration(float64(v.time) * (0.8 + 0.4*r.Float64()))
	if r.Float64() < v.tail {
		d *= 10
	}
	o.Times[TimesIndex(d)]++
}

// runCanary simulates a canary at the given request rate until it ends. It returns the decisions and the elapsed time.
func runCanary(seed uint64, c Canary, old, new version, perSecond int) (steps []Decision, elapsed time.Duration) {
	r := rand.New(rand.NewPCG(seed, 3))
	start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	s := CanaryState{Share: Share(c.Steps[0]), Since: start}
	for now := start; ; now = now.Add(time.Second) {
		for range perSecond {
			if r.IntN(FullShare) < int(s.Share) {
				new.serve(r, &s.Treatment)
			} else {
				old.serve(r, &s.Control)
			}
		}
		switch d := DecideCanary(c, s, now); d.Action {
		case Advance:
			steps = append(steps, d)
			s = CanaryState{Share: d.Share, Since: now}
		case Promote, Rollback:
			return append(steps, d), now.Sub(start)
		}
		if now.Sub(start) > 24*time.Hour {
			return steps, now.Sub(start)
		}
	}
}

func TestCanaries(t *testing.T) {
	t.Parallel()
	good := version{errors: 0.002, time: 3 * time.Millisecond, tail: 0.005}
	for _, c := range []struct {
		name   string
		new    version
		want   Action
		within time.Duration
		reason string
	}{
		{"an equal version is promoted", good, Promote, 32 * time.Minute, "The candidate is promoted: "},
		{"constant errors roll back immediately", version{errors: 1}, Rollback, 30 * time.Second, "Too many errors: "},
		{"frequent errors roll back in the first stage", version{errors: 0.2, time: 3 * time.Millisecond}, Rollback, 3 * time.Minute, "Too many errors: "},
		{"slightly too many errors roll back before promotion", version{errors: 0.03, time: 3 * time.Millisecond}, Rollback, 20 * time.Minute, "Too many errors: "},
		{"high latency rolls back", version{time: 60 * time.Millisecond}, Rollback, 3 * time.Minute, "Too slow: "},
		{"high tail latency rolls back", version{time: 3 * time.Millisecond, tail: 0.1}, Rollback, 12 * time.Minute, "Too slow: "},
	} {
		t.Run(c.name, func(t *testing.T) {
			runs, wrong := soak.Size(20, 500), 0
			for seed := range runs {
				steps, elapsed := runCanary(uint64(seed), DefaultCanary(), good, c.new, 200)
				last := steps[len(steps)-1]
				if last.Action != c.want || elapsed > c.within || !strings.HasPrefix(last.Why, c.reason) {
					wrong++
					t.Logf("seed %d: after %s %s", seed, elapsed, last.Why)
				}
			}
			if wrong > runs/50 {
				t.Errorf("%d of %d canaries had an unexpected result", wrong, runs)
			}
		})
	}
}

func TestCanarySteps(t *testing.T) {
	steps, _ := runCanary(1, DefaultCanary(), version{time: time.Millisecond}, version{time: time.Millisecond}, 100)
	var shares []uint32
	for _, d := range steps {
		shares = append(shares, d.Share)
	}
	if len(shares) != 3 || shares[0] != 1000 || shares[1] != 5000 || steps[2].Action != Promote {
		t.Errorf("steps %+v", steps)
	}
}

// A canary with no failed check still waits for enough requests, time and evidence.
func TestCanaryWaits(t *testing.T) {
	start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name    string
		state   CanaryState
		elapsed time.Duration
		want    string
	}{
		{"for requests", CanaryState{Treatment: Observed{Answered: 12}}, time.Hour, "The candidate gets 10% of requests: it has served 12 of the 100 requests that each step requires."},
		{"for time", CanaryState{Treatment: Observed{Answered: 1200}}, 4 * time.Minute, "The candidate gets 10% of requests: the next step starts in 6m0s."},
		{"for certainty", CanaryState{Treatment: Observed{Answered: 97, Failed: 3}, Control: Observed{Answered: 900}}, time.Hour, "The candidate gets 10% of requests: 3 of the candidate's 100 requests failed (3%), compared with 0% for the current version."},
	} {
		c.state.Share, c.state.Since = 1000, start
		if d := DecideCanary(DefaultCanary(), c.state, start.Add(c.elapsed)); d.Action != Continue || d.Why != c.want {
			t.Errorf("%s: %+v", c.name, d)
		}
	}
}

func TestCanaryEvaluatesFeedback(t *testing.T) {
	c := DefaultCanary()
	c.Metric, c.Worse = "clicked", 0.005
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	s := CanaryState{Share: 5000, Treatment: Observed{Answered: 1000}}
	for _, q := range []struct {
		ones uint64
		want Action
	}{{2000, Advance}, {1900, Advance}, {1500, Rollback}} {
		v := Evaluate(c.Test(), 5000, Sums{Control: side(20000, 2000), Treatment: side(20000, q.ones)})
		s.Verdict = &v
		s.Share = 1000
		if d := DecideCanary(c, s, s.Since.Add(time.Hour)); d.Action != q.want {
			t.Errorf("%d of 20,000 clicked, 2,000 with the old version: %+v", q.ones, d)
		}
	}
}

// A canary with a metric does not get all traffic until there is enough feedback.
func TestCanaryWaitsForFeedback(t *testing.T) {
	start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, q := range []struct {
		steps []float64
		share float64
		sums  Sums
		want  Action
	}{
		{[]float64{0.1, 0.5}, 0.1, Sums{}, Advance},
		{[]float64{0.1, 0.5}, 0.5, Sums{}, Continue},
		{[]float64{0.5, 1}, 0.5, Sums{}, Continue},
		{[]float64{0.5, 1}, 1, Sums{}, Promote},
		{[]float64{0.1, 0.5}, 0.5, Sums{Control: side(400, 40), Treatment: side(400, 40)}, Continue},
		{[]float64{0.1, 0.5}, 0.5, Sums{Control: side(4000, 400), Treatment: side(4000, 400)}, Promote},
	} {
		c := DefaultCanary()
		c.Metric, c.Steps = "clicked", q.steps
		v := Evaluate(c.Test(), Share(q.share), q.sums)
		s := CanaryState{Share: Share(q.share), Since: start, Treatment: Observed{Answered: 1000}, Verdict: &v}
		if d := DecideCanary(c, s, start.Add(time.Hour)); d.Action != q.want {
			t.Errorf("steps %v at %v with %d keys: %+v", q.steps, q.share, q.sums.Control.Keys, d)
		}
	}
}

// A canary with a metric does not advance until its feedback is read, but errors still roll it back.
func TestCanariesWithoutFeedback(t *testing.T) {
	c := DefaultCanary()
	c.Metric = "sold"
	s := CanaryState{Share: 1000, Control: Observed{Answered: 1000}, Treatment: Observed{Answered: 1000}}
	if d := DecideCanary(c, s, s.Since.Add(time.Hour)); d.Action != Continue || !strings.Contains(d.Why, "has not been read yet") {
		t.Errorf("%+v", d)
	}
	s.Treatment.Failed = 1000
	if d := DecideCanary(c, s, s.Since.Add(time.Hour)); d.Action != Rollback {
		t.Errorf("%+v", d)
	}
}

// A slow candidate is detected even if its load raises the current version's p99 to its own.
func TestMedianCheckCatchesCandidateThatSlowsBothArms(t *testing.T) {
	var s CanaryState
	s.Control.Times[TimesIndex(2*time.Millisecond)] = 900
	s.Control.Times[TimesIndex(200*time.Millisecond)] = 100
	s.Treatment.Times[TimesIndex(200*time.Millisecond)] = 100
	s.Control.Answered, s.Treatment.Answered = 1000, 100
	if d := DecideCanary(DefaultCanary(), s, s.Since); d.Action != Rollback || !strings.HasPrefix(d.Why, "Too slow: 100 of the candidate's 100 responses") {
		t.Errorf("%+v", d)
	}
}

func TestTimes(t *testing.T) {
	for _, d := range []time.Duration{0, 127 * time.Microsecond, 128 * time.Microsecond, time.Millisecond, 20 * time.Millisecond, 3 * time.Second, time.Hour} {
		var times Times
		times[TimesIndex(d)]++
		q := times.Quantile(0.99)
		if (d >= 128*time.Microsecond && d < time.Minute && (q <= d || q > d*5/4+time.Microsecond)) || (d < 128*time.Microsecond && q != 128*time.Microsecond) {
			t.Errorf("%s counts as %s", d, q)
		}
		if times.countAbove(d) != 0 || (d > time.Millisecond && d < time.Minute && times.countAbove(d*3/4) != 1) {
			t.Errorf("%s: %d requests above it, and %d above three quarters of it", d, times.countAbove(d), times.countAbove(d*3/4))
		}
	}
}

func TestGuardRollsBackFailingCandidate(t *testing.T) {
	for _, c := range []struct {
		old, candidate Observed
		want           Action
	}{
		{Observed{Answered: 1000}, Observed{Answered: 1000}, Continue},
		{Observed{Answered: 1000}, Observed{Answered: 970, Failed: 30}, Continue},
		{Observed{Answered: 1000}, Observed{Answered: 800, Failed: 200}, Rollback},
		{Observed{Answered: 800, Failed: 200}, Observed{Answered: 800, Failed: 200}, Continue},
		{Observed{}, Observed{Failed: 1}, Continue},
	} {
		if d := Guard(CanaryState{Control: c.old, Treatment: c.candidate}); d.Action != c.want {
			t.Errorf("%d of %d failed, and %d of %d before: %+v", c.candidate.Failed, c.candidate.total(), c.old.Failed, c.old.total(), d)
		}
	}
}
