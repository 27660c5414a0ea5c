package traffic

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// clickModel simulates a version. It predicts factor times the true rate, which is 2% or 18%. A blind one predicts their mean.
type clickModel struct {
	factor  float64
	isBlind bool
}

// serve adds a request with the given number of equal records, which all have the same label.
func (m clickModel) serve(r *rand.Rand, side *LabeledSide, records float64, onlyClicks bool) {
	rate := []float64{0.02, 0.18}[r.IntN(2)]
	p, click := m.factor*rate, 0.0
	if m.isBlind {
		p = 0.1
	}
	loss := -math.Log(1 - p)
	if r.Float64() < rate {
		click, loss = 1, -math.Log(p)
	} else if onlyClicks {
		return
	}
	side.LogLoss, side.Calibration = AddPair(side.LogLoss, records*loss, records), AddPair(side.Calibration, records*p, records*click)
}

func TestCanariesWithLabels(t *testing.T) {
	t.Parallel()
	const repeats = 40
	right := clickModel{factor: 1}
	calibration, logLoss := Canary{Calibration: 0.1}, Canary{LogLoss: 0.01}
	for _, c := range []struct {
		name               string
		canary             Canary
		current, candidate clickModel
		records            float64
		onlyClicks         bool
		want               Action
		reason             string
	}{
		{"an equal version is promoted", Canary{Calibration: 0.1, LogLoss: 0.02}, right, right, 1, false, Promote, "passed all checks"},
		{"the records of a request are not independent", calibration, right, right, 5, false, Promote, "passed all checks"},
		{"a version near the limit is promoted", calibration, right, clickModel{factor: 1.06}, 1, false, Promote, "passed all checks"},
		{"a calibrated version replaces one that is not", calibration, clickModel{factor: 2}, right, 1, false, Promote, "passed all checks"},
		{"too high", calibration, right, clickModel{factor: 1.3}, 1, false, Rollback, "Miscalibrated: the candidate's calibration is 1."},
		{"too low", calibration, right, clickModel{factor: 0.7}, 1, false, Rollback, "the limit is 0.9 to 1.1"},
		{"both are off", calibration, clickModel{factor: 0.5}, clickModel{factor: 0.5}, 1, false, Continue, "if both versions are outside it"},
		{"only clicks are reported", calibration, right, right, 1, true, Continue, "positive and 0 negative ones"},
		{"calibrated, but worse", logLoss, right, clickModel{isBlind: true}, 1, false, Rollback, "Log loss too high"},
	} {
		c.canary.Steps = []float64{0.5}
		var others []Decision
		for seed := range uint64(repeats) {
			r := rand.New(rand.NewPCG(seed, 5))
			s := CanaryState{Share: Share(0.5), Labeled: new(Labeled)}
			var d Decision
			for look := 0; look < 150 && d.Action == Continue; look++ {
				for range 400 {
					c.current.serve(r, &s.Labeled.Control, c.records, c.onlyClicks)
					c.candidate.serve(r, &s.Labeled.Treatment, c.records, c.onlyClicks)
				}
				d = DecideCanary(c.canary, s, time.Time{})
			}
			if d.Action != c.want || !strings.Contains(d.Why, c.reason) {
				others = append(others, d)
			}
		}
		if len(others) > 2 { // The error probability is 1%.
			t.Errorf("%s: %d of %d canaries end otherwise, such as %+v", c.name, len(others), repeats, others[0])
		}
	}
}

func TestOnlyTheLastComparisonWaitsForLabels(t *testing.T) {
	c := Canary{Steps: []float64{0.1, 0.5, 1}, Calibration: 0.1}
	for share, want := range map[float64]Action{0.1: Advance, 0.5: Continue, 1: Promote} {
		for _, labeled := range []*Labeled{nil, {}} {
			if d := DecideCanary(c, CanaryState{Share: Share(share), Labeled: labeled}, time.Time{}); d.Action != want {
				t.Errorf("at %g: %+v", share, d)
			}
		}
	}
}

func TestLimitsOnLabelsAreValidated(t *testing.T) {
	for plan, want := range map[string]string{
		`{"canary": {"calibration": 1.1}}`:                 "canary.calibration is the allowed distance from 1",
		`{"canary": {"log_loss": -1}}`:                     "canary.log_loss must not be negative",
		`{"canary": {"log_loss": 0.1, "steps": [1]}}`:      "canary.steps must begin below 1",
		`{"canary": {"calibration": 0.1, "window": "1h"}}`: "got 1h and 10m",
	} {
		if _, err := ParsePlan(plan); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", plan, err, want)
		}
	}
}
