package traffic

import (
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// States of a condition.
const (
	conditionMet     = "holds"
	conditionPending = "waits"
	conditionFailed  = "broken"
)

// Status returns the state of a rollout for display.
func Status(p Plan, s CanaryState, shadow bool, now time.Time) *weirv1.TrialStatus {
	status := &weirv1.TrialStatus{Kind: "share", MayPromote: true}
	switch {
	case shadow:
		status.Kind = "shadow"
	case p.Canary != nil:
		status.Kind, status.Steps, status.Step = "canary", p.Canary.Steps, uint32(p.Canary.Step(s.Share))
		status.Conditions = p.Canary.Conditions(s, now)
		if p.Canary.Metric != "" && s.Verdict != nil {
			status.Comparison = compare(p.Canary.Test(), s.Verdict)
		}
	case p.Test != nil:
		status.Kind = "test"
		if s.Verdict != nil {
			status.Comparison = compare(*p.Test, s.Verdict)
		}
	}
	return status
}

// Step returns the zero-based index of the canary stage with the given share.
func (c Canary) Step(share uint32) int {
	if i := slices.IndexFunc(c.Steps, func(step float64) bool { return Share(step) >= share }); i >= 0 {
		return i
	}
	return len(c.Steps) - 1
}

// Conditions lists the requirements for a canary's next stage and the state of each. DecideCanary uses the same checks.
func (c Canary) Conditions(s CanaryState, now time.Time) (list []*weirv1.TrialCondition) {
	add := func(text, state string) { list = append(list, &weirv1.TrialCondition{Text: text, State: state}) }
	stateOf := func(done bool) string {
		if done {
			return conditionMet
		}
		return conditionPending
	}
	check := func(text string, checks ...func(Canary, CanaryState) (failure, pending string)) {
		state := conditionMet
		for _, fn := range checks {
			if failure, pending := fn(c, s); failure != "" {
				state = conditionFailed
			} else if pending != "" && state == conditionMet {
				state = conditionPending
			}
		}
		add(text, state)
	}
	served := s.Treatment.total()
	add(fmt.Sprintf("%s of %s requests served in this step", humanize.Count(min(served, uint64(c.Requests))), humanize.Count(uint64(c.Requests))),
		stateOf(served >= uint64(c.Requests)))
	if remaining := c.Pause.Duration() - now.Sub(s.Since); remaining > 0 {
		add(fmt.Sprintf("%s of %s left", formatDuration(remaining.Round(time.Second)), formatDuration(c.Pause.Duration())), conditionPending)
	} else {
		add(formatDuration(c.Pause.Duration())+" elapsed", conditionMet)
	}
	check(fmt.Sprintf("error rate at most %s above the current version's", percentagePoints(c.Errors)), checkErrors)
	if c.Slower > 0 {
		check(fmt.Sprintf("latency at most %.3g times the current version's", c.Slower), func(c Canary, s CanaryState) (string, string) {
			c.Latency = 0
			return checkTailLatency(c, s)
		}, checkMedianLatency)
	}
	if c.Latency > 0 {
		check(fmt.Sprintf("p99 latency at most %s", c.Latency.Duration()), func(c Canary, s CanaryState) (string, string) {
			c.Slower = 0
			return checkTailLatency(c, s)
		})
	}
	if c.Metric != "" {
		check(c.Metric+" not significantly worse", checkQuality)
	}
	if c.Calibration > 0 {
		check(c.calibrationRule()+s.Labeled.describeCalibration(), checkCalibration)
	}
	if c.LogLoss > 0 {
		check(c.logLossRule()+s.Labeled.describeLogLoss(), checkLogLoss)
	}
	return list
}

// formatDuration formats a duration as in settings: 3m rather than 3m0s.
func formatDuration(d time.Duration) string {
	text := d.String()
	if short, ok := strings.CutSuffix(text, "m0s"); ok {
		text = short + "m"
	}
	if short, ok := strings.CutSuffix(text, "h0m"); ok {
		text = short + "h"
	}
	return text
}

func compare(t Test, v *Verdict) *weirv1.TrialComparison {
	c := &weirv1.TrialComparison{
		Metric: t.Metric, LowerIsBetter: t.Goal == GoalLower, Outcome: string(v.Outcome), Difference: v.Difference,
		HasInterval: v.Interval, Low: v.Low, High: v.High, Confidence: t.Confidence, Margin: t.Margin,
		MeanBefore: v.Sums.Control.Mean, MeanNew: v.Sums.Treatment.Mean, PeopleBefore: v.Sums.Control.Keys, PeopleNew: v.Sums.Treatment.Keys,
	}
	if w := v.Winsorized; w != nil {
		c.Winsorized = &weirv1.WinsorizedMeans{
			LowerCap: w.Lower, UpperCap: w.Upper, Capped: w.Capped, MeanBefore: w.Control.Mean, MeanNew: w.Treatment.Mean,
		}
	}
	return c
}

// Brief summarizes a comparison in a few words, such as "better: +4.4 points (95% CI +0.9 to +8.0)".
func Brief(c *weirv1.TrialComparison) string {
	switch outcome := Outcome(c.GetOutcome()); {
	case outcome == WrongSplit:
		return "no verdict because of a sample ratio mismatch"
	case !c.GetHasInterval() && c.GetWinsorized() != nil:
		return "no verdict because extreme values make the capped and uncapped means disagree"
	case !c.GetHasInterval():
		return "not enough data for a verdict"
	case outcome == Equal:
		return "equivalent to the current version: " + formatEstimate(c)
	case outcome == NotYet:
		return "not significant yet: " + formatEstimate(c)
	}
	return c.GetOutcome() + ": " + formatEstimate(c)
}

// formatEstimate formats the difference with its interval. Differences of rates are percentage points.
func formatEstimate(c *weirv1.TrialComparison) string {
	isRate := func(mean float64) bool { return mean >= 0 && mean <= 1 }
	scale, unit := 1.0, ""
	switch {
	case c.Winsorized != nil:
		unit = " winsorized"
	case isRate(c.MeanBefore) && isRate(c.MeanNew):
		scale, unit = 100, " points"
	}
	format := func(x float64) string { return formatSigned(scale*x, scale*(c.High-c.Low)/2) }
	return fmt.Sprintf("%s%s (%s CI %s to %s)", format(c.Difference), unit, formatPercent(c.Confidence), format(c.Low), format(c.High))
}

// Checks describes what a canary checks. Without a check of quality it also warns that a version with wrong predictions passes.
func (c Canary) Checks() string {
	checks := []string{fmt.Sprintf("error rate (at most %s above the current version's)", percentagePoints(c.Errors))}
	var latency []string
	if c.Slower > 0 {
		latency = append(latency, fmt.Sprintf("p50 and p99 at most %.3g times the current version's", c.Slower))
	}
	if c.Latency > 0 {
		latency = append(latency, fmt.Sprintf("p99 at most %s", c.Latency.Duration()))
	}
	if len(latency) > 0 {
		checks = append(checks, "latency ("+strings.Join(latency, ", ")+")")
	}
	if c.Calibration > 0 {
		checks = append(checks, c.calibrationRule())
	}
	if c.LogLoss > 0 {
		checks = append(checks, c.logLossRule())
	}
	if c.Metric != "" {
		checks = append(checks, "the mean of "+c.Metric+" in the feedback")
	}
	if c.Metric != "" || c.NeedsLabels() {
		last := len(checks) - 1
		return "The canary checks " + strings.Join(checks[:last], ", ") + " and " + checks[last] + "."
	}
	return "The canary checks " + strings.Join(checks, " and ") +
		". It does not check prediction quality, because canary.metric, canary.calibration and canary.log_loss are not set."
}

// percentagePoints formats an absolute difference between two rates.
func percentagePoints(difference float64) string {
	number := fmt.Sprintf("%.4g", 100*difference)
	if number == "1" {
		return "1 percentage point"
	}
	return number + " percentage points"
}
