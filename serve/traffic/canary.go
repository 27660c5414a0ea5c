package traffic

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// Action is what becomes of a trial.
type Action uint8

// The actions.
const (
	Continue Action = iota // It goes on as it is.
	Advance                // It gets Decision.Share from now on.
	Promote                // Its version takes the place of the one before.
	Rollback               // It ends, and the version in place gets all requests.
)

// Decision is what shall be done, and why, in a sentence for people.
type Decision struct {
	Action Action
	Share  uint32 // in parts of Whole
	Why    string
}

// Observed is what gateways have seen of one version.
type Observed struct {
	Answered, Failed uint64
	Times            Times
}

// Add takes the load that one gateway reports.
func (o *Observed) Add(l *weirv1.VersionLoad) {
	o.Answered += l.GetAnswered()
	o.Failed += l.GetFailed()
	o.Times.Add(l.GetTimes())
}

func (o *Observed) all() uint64 { return o.Answered + o.Failed }

// CanaryState is where a canary stands.
type CanaryState struct {
	// Share is what it gets now, in parts of Whole, since Since. A new leader counts from when it began to watch.
	Share uint32
	Since time.Time
	// Control and Treatment are what gateways have seen since then.
	Control, Treatment Observed
	// Verdict judges by feedback; nil if the canary has no metric, or if its feedback could not be read yet.
	Verdict *Verdict
}

const (
	// A good canary that is as bad as its conditions just allow is ended with at most this probability, by each of them.
	canaryAlpha = 0.01
	// The slowest part of the requests is what Slower and Latency look at. A canary ends when more than twice this part takes longer.
	slowest = 0.01
	// Differences in time below this are no reason to end a canary.
	leastDelay = 5 * time.Millisecond
)

// Test returns the settings by which a canary with a metric is judged.
func (c Canary) Test() Test {
	t := DefaultTest()
	t.Metric, t.Goal, t.Window = c.Metric, c.Goal, c.Window
	return t
}

// DecideCanary says whether a canary goes on to the next step, waits, or ends. It ends when a condition is surely broken: one failure
// among few requests only makes it wait.
func DecideCanary(c Canary, s CanaryState, now time.Time) Decision {
	waits := ""
	for _, check := range []func(Canary, CanaryState) (broken, waiting string){checkErrors, checkTimes, checkHalf, checkQuality} {
		broken, waiting := check(c, s)
		if broken != "" {
			return Decision{Action: Rollback, Why: broken}
		}
		if waits == "" {
			waits = waiting
		}
	}
	lasted := now.Sub(s.Since)
	switch {
	case s.Treatment.all() < uint64(c.Requests):
		waits = fmt.Sprintf("it has served %s of the %s requests that each step requires", humanize.Count(s.Treatment.all()), humanize.Count(uint64(c.Requests)))
	case lasted < c.Pause.Duration():
		waits = fmt.Sprintf("the next step starts in %s", (c.Pause.Duration() - lasted).Round(time.Second))
	}
	share := percent(float64(s.Share) / Whole)
	if waits != "" {
		return Decision{Action: Continue, Why: fmt.Sprintf("The candidate gets %s of requests: %s.", share, waits)}
	}
	i := slices.IndexFunc(c.Steps, func(step float64) bool { return Share(step) > s.Share })
	next := 1.0
	if i >= 0 {
		next = c.Steps[i]
	}
	// Nobody gets the old version after this step, so nothing can be compared any more.
	if c.Metric != "" && Share(next) == Whole && s.Share < Whole && !s.Verdict.Interval {
		return Decision{Action: Continue, Why: fmt.Sprintf("The candidate stays at %s of requests until there is enough feedback on %s.", share, c.Metric)}
	}
	good := fmt.Sprintf("%s requests at %s passed all checks", humanize.Count(s.Treatment.all()), share)
	if i >= 0 {
		return Decision{Action: Advance, Share: Share(next), Why: fmt.Sprintf("The candidate advances to %s of requests: %s.", percent(next), good)}
	}
	return Decision{Action: Promote, Why: fmt.Sprintf("The candidate is promoted: %s.", good)}
}

// guardErrors is how much more often than the version in place any version on trial may fail.
const guardErrors = 0.05

// Guard ends a trial that has no canary, if its version surely fails much more often than the one in place: nobody learns anything from
// callers who get no answer.
func Guard(s CanaryState) Decision {
	broken, _ := checkErrors(Canary{Errors: guardErrors}, s)
	if broken == "" {
		return Decision{Action: Continue}
	}
	return Decision{Action: Rollback, Why: broken}
}

func checkErrors(c Canary, s CanaryState) (broken, waiting string) {
	n, failed := s.Treatment.all(), s.Treatment.Failed
	if failed == 0 {
		return "", ""
	}
	before := rate(s.Control.Failed, s.Control.all())
	words := fmt.Sprintf("%s of the candidate's %s requests failed (%s), compared with %s for the current version", humanize.Count(failed), humanize.Count(n), percent(rate(failed, n)), percent(before))
	if excessEvidence(failed, n, highRate(s.Control.Failed, s.Control.all())+c.Errors) > 1/canaryAlpha {
		return fmt.Sprintf("Too many errors: %s.", words), ""
	}
	if rate(failed, n) > before+c.Errors {
		return "", words
	}
	return "", ""
}

func checkTimes(c Canary, s CanaryState) (broken, waiting string) {
	limit, reason := c.Latency.Duration(), "the limit"
	if before := s.Control.Times.Quantile(1 - slowest); c.Slower > 0 && s.Control.Times.Count() >= uint64(c.Requests) {
		relative := max(time.Duration(float64(before)*c.Slower), before+leastDelay)
		if limit == 0 || relative < limit {
			limit, reason = relative, fmt.Sprintf("%.3g times the current version's p99", c.Slower)
		}
	}
	if limit == 0 {
		return "", ""
	}
	n, late := s.Treatment.Times.Count(), s.Treatment.Times.over(limit)
	words := fmt.Sprintf("%s of the candidate's %s responses took longer than %s (%s); the limit is 1%% of responses", humanize.Count(late), humanize.Count(n), limit.Round(10*time.Microsecond), reason)
	if excessEvidence(late, n, 2*slowest) > 1/canaryAlpha {
		return fmt.Sprintf("Too slow: %s.", words), ""
	}
	if rate(late, n) > slowest {
		return "", words
	}
	return "", ""
}

// checkHalf compares what half of the requests take. A new version that keeps the processors busy makes the slowest requests of the one in
// place slow, too, and would hide behind them.
func checkHalf(c Canary, s CanaryState) (broken, waiting string) {
	if c.Slower == 0 || s.Control.Times.Count() < uint64(c.Requests) {
		return "", ""
	}
	before := s.Control.Times.Quantile(0.5)
	limit := max(time.Duration(float64(before)*c.Slower), before+leastDelay)
	n, late := s.Treatment.Times.Count(), s.Treatment.Times.over(limit)
	words := fmt.Sprintf("%s of the candidate's %s responses took longer than %s, while the current version's p50 is %s", humanize.Count(late), humanize.Count(n), limit.Round(10*time.Microsecond), before.Round(10*time.Microsecond))
	if excessEvidence(late, n, 0.5) > 1/canaryAlpha {
		return fmt.Sprintf("Too slow: %s.", words), ""
	}
	if rate(late, n) > 0.5 {
		return "", words
	}
	return "", ""
}

func checkQuality(c Canary, s CanaryState) (broken, waiting string) {
	if c.Metric != "" && s.Verdict == nil {
		return "", "the feedback on " + c.Metric + " has not been read yet"
	}
	if c.Metric == "" {
		return "", ""
	}
	v := s.Verdict
	best, worse := v.High, -1.0 // how much better it may be at most, and the sign of a difference for the worse
	if c.Goal == GoalLower {
		best, worse = -v.Low, 1
	}
	switch {
	case v.Interval && best < -c.Worse:
		return v.Text, ""
	case v.Winsorized != nil && !v.Interval, v.uncappedExceeds(worse, c.Worse, significantScore):
		return "", "the extreme values of " + c.Metric + " make the capped and uncapped means disagree"
	}
	return "", ""
}

func rate(hits, n uint64) float64 { return float64(hits) / float64(max(n, 1)) }
