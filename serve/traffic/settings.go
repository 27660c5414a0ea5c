package traffic

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"
)

// Plan holds the rules that decide a rollout automatically. If neither field is set, the rollout runs until a user ends
// it.
type Plan struct {
	Canary *Canary `json:"canary,omitempty"`
	Test   *Test   `json:"test,omitempty"`
}

// Canary raises a candidate's share of traffic in stages, and rolls back if a check fails. Fields that are absent from
// its JSON default to those of DefaultCanary.
type Canary struct {
	// Steps are the candidate's traffic fractions per stage: ascending, above 0 and at most 1. The candidate is
	// promoted after the last one.
	Steps []float64 `json:"steps"`
	// Pause is the minimum duration of a stage, and Requests the minimum number of requests that the candidate must get
	// in it.
	Pause    Milliseconds `json:"pause"`
	Requests int          `json:"requests"`
	// Errors is how far the candidate's error rate may exceed the current version's, as a fraction of requests.
	Errors float64 `json:"errors"`
	// Slower is the maximum ratio of the candidate's p50 and p99 latencies to the current version's. 0 means no limit.
	Slower float64 `json:"slower"`
	// Latency is an absolute limit on the p99 latency. 0 means no limit.
	Latency Milliseconds `json:"latency,omitempty"`
	// Metric optionally names a feedback value, whose mean may regress by at most Worse compared with the current
	// version.
	Metric string  `json:"metric,omitempty"`
	Worse  float64 `json:"worse,omitempty"`
	// Goal is the desired direction of the metric: GoalHigher (the default) or GoalLower.
	Goal string `json:"goal,omitempty"`
	// Calibration is how far the candidate's calibration may be from 1, and LogLoss how far its log loss may exceed the
	// current version's. Both need true labels. 0 means no limit.
	Calibration float64 `json:"calibration,omitempty"`
	LogLoss     float64 `json:"log_loss,omitempty"`
	// Window is how long feedback counts after a key's first prediction, and a label after its request. It must be shorter
	// than Pause, because each stage restarts the counts.
	Window Milliseconds `json:"window,omitempty"`
}

// DefaultCanary returns the default canary settings.
func DefaultCanary() Canary {
	return Canary{
		Steps: []float64{0.01, 0.1, 0.5}, Pause: milliseconds(10 * time.Minute), Requests: 100,
		Errors: 0.01, Slower: 2, Window: milliseconds(5 * time.Minute),
	}
}

// Test is an A/B test, which compares the candidate with the current version by feedback. Fields that are absent from
// its JSON default to those of DefaultTest.
type Test struct {
	// Metric names the feedback value to compare.
	Metric string `json:"metric"`
	// Goal is the desired direction of the metric: GoalHigher (the default) or GoalLower.
	Goal string `json:"goal,omitempty"`
	// Share is the candidate's fraction of the keys, above 0 and below 1.
	Share float64 `json:"share"`
	// Window is how long feedback counts after a key's first prediction.
	Window Milliseconds `json:"window"`
	// Otherwise is the value imputed for a key without feedback.
	Otherwise float64 `json:"otherwise"`
	// Margin is the equivalence margin. If it is 0, the outcome is never Equal.
	Margin float64 `json:"margin,omitempty"`
	// Confidence is the confidence level of a verdict.
	Confidence float64 `json:"confidence"`
	// Promote specifies when the candidate is promoted automatically: PromoteNever (the default), PromoteBetter or
	// PromoteEqual. The latter two also roll back a candidate that is worse.
	Promote string `json:"promote,omitempty"`
}

// DefaultTest returns the default A/B test settings.
func DefaultTest() Test {
	return Test{Metric: DefaultMetric, Share: 0.5, Window: milliseconds(24 * time.Hour), Confidence: 0.95}
}

// DefaultMetric is the name of an unnamed feedback value.
const DefaultMetric = "value"

// Values of Goal.
const (
	GoalHigher = "higher"
	GoalLower  = "lower"
)

// Values of Test.Promote.
const (
	PromoteNever  = "never"  // Only report the verdict.
	PromoteBetter = "better" // Promote if the candidate is better.
	PromoteEqual  = "equal"  // Also promote if it is equivalent within the margin.
)

// Milliseconds is a duration in settings. In JSON it is a number of milliseconds or a string such as "30m".
type Milliseconds int64

func milliseconds(d time.Duration) Milliseconds { return Milliseconds(d.Milliseconds()) }

// Duration converts m to a time.Duration.
func (m Milliseconds) Duration() time.Duration { return time.Duration(m) * time.Millisecond }

// UnmarshalJSON accepts a number or a duration string.
func (m *Milliseconds) UnmarshalJSON(content []byte) error {
	var text string
	if json.Unmarshal(content, &text) != nil {
		return json.Unmarshal(content, (*int64)(m))
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return fmt.Errorf("invalid duration %q; use a form such as 90s, 30m or 12h", text)
	}
	*m = milliseconds(d)
	return nil
}

// UnmarshalJSON leaves absent fields at their defaults.
func (c *Canary) UnmarshalJSON(content []byte) error {
	type plain Canary
	p := plain(DefaultCanary())
	if err := json.Unmarshal(content, &p); err != nil {
		return err
	}
	*c = Canary(p)
	return nil
}

// UnmarshalJSON leaves absent fields at their defaults.
func (t *Test) UnmarshalJSON(content []byte) error {
	type plain Test
	p := plain(DefaultTest())
	if err := json.Unmarshal(content, &p); err != nil {
		return err
	}
	*t = Test(p)
	return nil
}

// Metric returns the name of the feedback value that decides the rollout, or "" if there is none.
func (p Plan) Metric() string {
	switch {
	case p.Test != nil:
		return p.Test.Metric
	case p.Canary != nil:
		return p.Canary.Metric
	}
	return ""
}

// ParsePlan parses and validates a rollout's plan. An empty string is an empty plan.
func ParsePlan(content string) (Plan, error) {
	var p Plan
	if content == "" {
		return p, nil
	}
	if err := json.Unmarshal([]byte(content), &p); err != nil {
		return p, fmt.Errorf("rollout plan: %w", err)
	}
	return p, p.Validate()
}

// Validate returns an error that names the first invalid setting.
//
// Its errors can enter the replicated state as the failure of a deploy step, so their text must not change. Package
// workflow/wording rewords them for display.
func (p Plan) Validate() error {
	switch {
	case p.Canary != nil && p.Test != nil:
		// "Trial" means rollout. The replicated state may hold this text, so it is reworded only for display.
		return errors.New("a trial is a canary or a test, not both: a canary can judge by feedback, too, with canary.metric")
	case p.Canary != nil:
		return p.Canary.Validate()
	case p.Test != nil:
		return p.Test.Validate()
	}
	return nil
}

// Validate returns an error that names the first invalid setting.
func (c Canary) Validate() error {
	if len(c.Steps) == 0 {
		return errors.New("canary.steps must have at least one share, such as 0.1")
	}
	previous := 0.0
	for _, share := range c.Steps {
		if !(share > previous && share <= 1) {
			return fmt.Errorf("canary.steps must be shares that grow, from above 0 to at most 1, got %v", c.Steps)
		}
		if Share(share) == 0 {
			return fmt.Errorf("canary.steps: the least share is %v, got %v", 1.0/FullShare, share)
		}
		previous = share
	}
	switch {
	case c.Pause < 0:
		return errors.New("canary.pause must not be negative")
	case c.Requests < 1:
		return fmt.Errorf("canary.requests must be at least 1, got %d", c.Requests)
	case !(c.Errors >= 0 && c.Errors < 1):
		return fmt.Errorf("canary.errors must be a share from 0 to below 1, got %v", c.Errors)
	case c.Slower != 0 && !(c.Slower >= 1 && c.Slower <= 1000):
		return fmt.Errorf("canary.slower must be from 1 to 1000, or 0 for any, got %v", c.Slower)
	case c.Latency < 0:
		return errors.New("canary.latency must not be negative")
	case c.Metric == "" && c.Worse != 0:
		return errors.New("canary.worse needs canary.metric: the name of a value of the feedback")
	case !(c.Worse >= 0) || math.IsInf(c.Worse, 0):
		return fmt.Errorf("canary.worse must not be negative, got %v", c.Worse)
	case !(c.Calibration >= 0 && c.Calibration < 1):
		return fmt.Errorf("canary.calibration is the allowed distance from 1, so it must be at least 0 and less than 1, got %v", c.Calibration)
	case !(c.LogLoss >= 0) || math.IsInf(c.LogLoss, 0):
		return fmt.Errorf("canary.log_loss must not be negative, got %v", c.LogLoss)
	case c.NeedsLabels() && Share(c.Steps[0]) == FullShare:
		return errors.New("canary.steps must begin below 1, because calibration and log_loss are compared with the current version")
	case c.NeedsLabels() && c.Window >= c.Pause:
		return fmt.Errorf("canary.window must be shorter than canary.pause, because each stage waits for its labels: got %s and %s",
			formatDuration(c.Window.Duration()), formatDuration(c.Pause.Duration()))
	case (c.Metric != "" || c.NeedsLabels()) && c.Window <= 0:
		return errors.New("canary.window must be longer than 0")
	case c.Metric != "" && c.Window >= c.Pause:
		return fmt.Errorf("canary.window must be shorter than canary.pause, since each step counts anew: got %s and %s",
			c.Window.Duration(), c.Pause.Duration())
	}
	return checkGoal("canary.goal", c.Goal)
}

// Validate returns an error that names the first invalid setting.
func (t Test) Validate() error {
	switch {
	case t.Metric == "":
		return errors.New("test.metric must name a value of the feedback")
	case !(t.Share < 1) || Share(t.Share) == 0 || Share(t.Share) == FullShare:
		return fmt.Errorf("test.share must be above 0 and below 1, got %v", t.Share)
	case t.Window <= 0:
		return errors.New("test.window must be longer than 0")
	case math.IsNaN(t.Otherwise) || math.IsInf(t.Otherwise, 0):
		return fmt.Errorf("test.otherwise must be a number, got %v", t.Otherwise)
	case !(t.Margin >= 0) || math.IsInf(t.Margin, 0):
		return fmt.Errorf("test.margin must not be negative, got %v", t.Margin)
	case !(t.Confidence >= 0.5 && t.Confidence <= 0.9999):
		return fmt.Errorf("test.confidence must be from 0.5 to 0.9999, got %v", t.Confidence)
	case t.Promote != "" && t.Promote != PromoteNever && t.Promote != PromoteBetter && t.Promote != PromoteEqual:
		return fmt.Errorf("test.promote must be %s, %s or %s, got %q", PromoteNever, PromoteBetter, PromoteEqual, t.Promote)
	case t.Promote == PromoteEqual && t.Margin == 0:
		return errors.New("test.promote: equal needs test.margin, the greatest difference that counts as none")
	}
	return checkGoal("test.goal", t.Goal)
}

func checkGoal(name, goal string) error {
	if goal != "" && goal != GoalHigher && goal != GoalLower {
		return fmt.Errorf("%s must be %s or %s, got %q", name, GoalHigher, GoalLower, goal)
	}
	return nil
}
