package traffic_test

import (
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
)

func TestConditionsOfACanaryAgreeWithItsDecision(t *testing.T) {
	now := time.Unix(1e9, 0)
	canary := traffic.DefaultCanary()
	for _, test := range []struct {
		name   string
		state  traffic.CanaryState
		action traffic.Action
		// want lists the states of the conditions on requests, duration, errors and latency.
		want string
	}{
		{"just started", traffic.CanaryState{Share: 100, Since: now}, traffic.Continue, "waits waits holds holds"},
		{"healthy", traffic.CanaryState{Share: 100, Since: now.Add(-time.Hour), Treatment: traffic.Observed{Answered: 200}}, traffic.Advance, "holds holds holds holds"},
		{"many errors", traffic.CanaryState{Share: 100, Since: now.Add(-time.Hour), Control: traffic.Observed{Answered: 1000}, Treatment: traffic.Observed{Answered: 100, Failed: 100}}, traffic.Rollback, "holds holds broken holds"},
	} {
		t.Run(test.name, func(t *testing.T) {
			if d := traffic.DecideCanary(canary, test.state, now); d.Action != test.action {
				t.Errorf("decided %v, want %v", d, test.action)
			}
			status := traffic.Status(traffic.Plan{Canary: &canary}, test.state, false, now)
			var states []string
			for _, c := range status.Conditions {
				states = append(states, c.State)
			}
			if got := strings.Join(states, " "); got != test.want {
				t.Errorf("conditions are %s, want %s", got, test.want)
			}
		})
	}
}

func TestBrief(t *testing.T) {
	for _, test := range []struct {
		comparison *weirv1.TrialComparison
		want       string
	}{
		{&weirv1.TrialComparison{Outcome: "not yet"}, "not enough data for a verdict"},
		{
			&weirv1.TrialComparison{Outcome: "not yet", HasInterval: true, Confidence: 0.9, Difference: 2, Low: -1, High: 5, MeanBefore: 80, MeanNew: 82},
			"not significant yet: +2.0 (90% CI -1.0 to +5.0)",
		},
		{
			&weirv1.TrialComparison{Outcome: "better", HasInterval: true, Confidence: 0.95, Difference: 0.044, Low: 0.009, High: 0.079, MeanBefore: 0.1, MeanNew: 0.144},
			"better: +4.4 points (95% CI +0.9 to +7.9)",
		},
		{
			&weirv1.TrialComparison{
				Outcome: "worse", HasInterval: true, Confidence: 0.95, Difference: -0.3, Low: -0.45, High: -0.15, MeanBefore: 0.9, MeanNew: 0.5,
				Winsorized: &weirv1.WinsorizedMeans{Capped: 60},
			},
			"worse: -0.30 winsorized (95% CI -0.45 to -0.15)",
		},
	} {
		if got := traffic.Brief(test.comparison); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
