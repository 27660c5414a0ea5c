package traffic

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// Action is the next step of a rollout.
type Action uint8

// The actions.
const (
	Continue Action = iota // Leave the rollout unchanged.
	Advance                // Raise the candidate's share to Decision.Share.
	Promote                // Make the candidate the current version.
	Rollback               // End the rollout and send all requests to the current version.
)

// Decision is an action with a human-readable reason.
type Decision struct {
	Action Action
	Share  uint32 // out of FullShare
	Why    string
}

// Observed holds the request counts and latencies that gateways have reported for one version.
type Observed struct {
	Answered, Failed uint64
	Times            Times
}

// Add adds one gateway's load report.
func (o *Observed) Add(l *weirv1.VersionLoad) {
	o.Answered += l.GetAnswered()
	o.Failed += l.GetFailed()
	o.Times.Add(l.GetTimes())
}

func (o *Observed) total() uint64 { return o.Answered + o.Failed }

// CanaryState holds the observations of a canary's current stage.
type CanaryState struct {
	// Share is the candidate's share out of FullShare, and Since is when the stage started. A new leader restarts the
	// stage.
	Share uint32
	Since time.Time
	// Control and Treatment are the observations since then.
	Control, Treatment Observed
	// Verdict is the result from feedback. It is nil if the canary has no metric or the feedback has not been read yet.
	Verdict *Verdict
	// Labeled has the stage's labeled requests. It is nil if the canary needs no labels or they have not been read yet.
	Labeled *Labeled
}

const (
	// canaryAlpha bounds the probability that one check rolls back a canary that is exactly at its limit.
	canaryAlpha = 0.01
	// tailFraction is the fraction of requests that may exceed a latency limit, which makes it a limit on p99. A
	// rollback requires evidence of more than twice this fraction.
	tailFraction = 0.01
	// minLatencyIncrease is the smallest increase in latency that can cause a rollback.
	minLatencyIncrease = 5 * time.Millisecond
)

// Test returns the A/B test settings for evaluating the canary's metric.
func (c Canary) Test() Test {
	t := DefaultTest()
	t.Metric, t.Goal, t.Window = c.Metric, c.Goal, c.Window
	return t
}

// DecideCanary decides whether a canary advances, waits, is promoted or is rolled back. A rollback requires
// statistically significant evidence, so one failure among few requests only delays the next stage.
func DecideCanary(c Canary, s CanaryState, now time.Time) Decision {
	waitReason := ""
	for _, check := range []func(Canary, CanaryState) (failure, pending string){
		checkErrors, checkTailLatency, checkMedianLatency, checkQuality, checkCalibration, checkLogLoss,
	} {
		failure, pending := check(c, s)
		if failure != "" {
			return Decision{Action: Rollback, Why: failure}
		}
		waitReason = cmp.Or(waitReason, pending)
	}
	elapsed := now.Sub(s.Since)
	switch {
	case s.Treatment.total() < uint64(c.Requests):
		waitReason = fmt.Sprintf("it has served %s of the %s requests that each step requires",
			humanize.Count(s.Treatment.total()), humanize.Count(uint64(c.Requests)))
	case elapsed < c.Pause.Duration():
		waitReason = fmt.Sprintf("the next step starts in %s", (c.Pause.Duration() - elapsed).Round(time.Second))
	}
	share := formatPercent(float64(s.Share) / FullShare)
	if waitReason != "" {
		return Decision{Action: Continue, Why: fmt.Sprintf("The candidate gets %s of requests: %s.", share, waitReason)}
	}
	i := slices.IndexFunc(c.Steps, func(step float64) bool { return Share(step) > s.Share })
	next := 1.0
	if i >= 0 {
		next = c.Steps[i]
	}
	// The next stage leaves no control group, so this is the last chance to compare feedback.
	if c.Metric != "" && Share(next) == FullShare && s.Share < FullShare && !s.Verdict.Interval {
		return Decision{Action: Continue, Why: fmt.Sprintf("The candidate stays at %s of requests until there is enough feedback on %s.", share, c.Metric)}
	}
	summary := fmt.Sprintf("%s requests at %s passed all checks", humanize.Count(s.Treatment.total()), share)
	if i >= 0 {
		return Decision{Action: Advance, Share: Share(next), Why: fmt.Sprintf("The candidate advances to %s of requests: %s.", formatPercent(next), summary)}
	}
	return Decision{Action: Promote, Why: fmt.Sprintf("The candidate is promoted: %s.", summary)}
}

// guardErrors is how far any candidate's error rate may exceed the current version's.
const guardErrors = 0.05

// Guard rolls back a rollout that has no canary checks if the candidate's error rate is significantly above the current
// version's by more than guardErrors. Failed requests harm clients and yield no feedback.
func Guard(s CanaryState) Decision {
	failure, _ := checkErrors(Canary{Errors: guardErrors}, s)
	if failure == "" {
		return Decision{Action: Continue}
	}
	return Decision{Action: Rollback, Why: failure}
}

// checkErrors compares error rates. Like the other checks, it returns a reason to roll back if the limit is
// significantly exceeded, or a reason to wait if it is exceeded but not significantly.
func checkErrors(c Canary, s CanaryState) (failure, pending string) {
	n, failed := s.Treatment.total(), s.Treatment.Failed
	if failed == 0 {
		return "", ""
	}
	baseline := rate(s.Control.Failed, s.Control.total())
	description := fmt.Sprintf("%s of the candidate's %s requests failed (%s), compared with %s for the current version",
		humanize.Count(failed), humanize.Count(n), formatPercent(rate(failed, n)), formatPercent(baseline))
	if excessEvidence(failed, n, highRate(s.Control.Failed, s.Control.total())+c.Errors) > 1/canaryAlpha {
		return fmt.Sprintf("Too many errors: %s.", description), ""
	}
	if rate(failed, n) > baseline+c.Errors {
		return "", description
	}
	return "", ""
}

func checkTailLatency(c Canary, s CanaryState) (failure, pending string) {
	limit, reason := c.Latency.Duration(), "the limit"
	baseline := s.Control.Times.Quantile(1 - tailFraction)
	if c.Slower > 0 && s.Control.Times.Count() >= uint64(c.Requests) {
		relative := max(time.Duration(float64(baseline)*c.Slower), baseline+minLatencyIncrease)
		if limit == 0 || relative < limit {
			limit = relative
			reason = fmt.Sprintf("%.3g times the current version's p99", c.Slower)
		}
	}
	if limit == 0 {
		return "", ""
	}
	n := s.Treatment.Times.Count()
	numSlow := s.Treatment.Times.countAbove(limit)
	description := fmt.Sprintf("%s of the candidate's %s responses took longer than %s (%s); the limit is 1%% of responses",
		humanize.Count(numSlow), humanize.Count(n), limit.Round(10*time.Microsecond), reason)
	if excessEvidence(numSlow, n, 2*tailFraction) > 1/canaryAlpha {
		return fmt.Sprintf("Too slow: %s.", description), ""
	}
	if rate(numSlow, n) > tailFraction {
		return "", description
	}
	return "", ""
}

// checkMedianLatency compares p50 latencies. A candidate that saturates the CPUs also raises the current version's p99,
// and so would pass the p99 check.
func checkMedianLatency(c Canary, s CanaryState) (failure, pending string) {
	if c.Slower == 0 || s.Control.Times.Count() < uint64(c.Requests) {
		return "", ""
	}
	baseline := s.Control.Times.Quantile(0.5)
	limit := max(time.Duration(float64(baseline)*c.Slower), baseline+minLatencyIncrease)
	n := s.Treatment.Times.Count()
	numSlow := s.Treatment.Times.countAbove(limit)
	description := fmt.Sprintf("%s of the candidate's %s responses took longer than %s, while the current version's p50 is %s",
		humanize.Count(numSlow), humanize.Count(n), limit.Round(10*time.Microsecond), baseline.Round(10*time.Microsecond))
	if excessEvidence(numSlow, n, 0.5) > 1/canaryAlpha {
		return fmt.Sprintf("Too slow: %s.", description), ""
	}
	if rate(numSlow, n) > 0.5 {
		return "", description
	}
	return "", ""
}

func checkQuality(c Canary, s CanaryState) (failure, pending string) {
	if c.Metric != "" && s.Verdict == nil {
		return "", "the feedback on " + c.Metric + " has not been read yet"
	}
	if c.Metric == "" {
		return "", ""
	}
	v := s.Verdict
	upperBound, regressionSign := v.High, -1.0 // the upper bound of the improvement, and the sign of a regression
	if c.Goal == GoalLower {
		upperBound, regressionSign = -v.Low, 1
	}
	switch {
	case v.Interval && upperBound < -c.Worse:
		return v.Text, ""
	case v.Winsorized != nil && !v.Interval, v.uncappedExceeds(regressionSign, c.Worse, significantScore):
		return "", "the extreme values of " + c.Metric + " make the capped and uncapped means disagree"
	}
	return "", ""
}

func rate(hits, n uint64) float64 { return float64(hits) / float64(max(n, 1)) }
