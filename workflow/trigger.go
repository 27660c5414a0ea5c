package workflow

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/internal/text/datetime/cron"
	"github.com/weir-ml/weir/workflow/internal/airflow"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// The policies for a trigger that fires while the schedule's previous run is still active.
const (
	OverlapQueue   = "queue"
	OverlapSkip    = "skip"
	OverlapReplace = "replace"
)

var startType = Type{Kind: List, AtLeast: 1, AtMost: 100, Items: &Type{Kind: Object, Hints: airflow.TriggerHints, Settings: []Setting{
	{Name: "cron", Type: Type{Kind: Text}, Doc: "Cron schedule: minute, hour, day of month, month and day of week, as in 0 3 * * 1-5."},
	{Name: "zone", Type: Type{Kind: Text}, Doc: "Time zone of the cron schedule, such as Europe/Berlin. Default: UTC."},
	{Name: "data", Type: Type{Kind: Text}, Doc: "Start a run when this dataset, such as clicks, has a new version. With an alias (clicks@approved), start one when the alias moves."},
	{Name: "model", Type: Type{Kind: Text}, Doc: "Start a run when this model has a new version. With an alias (clicks@champion), start one when the alias moves."},
	{Name: "run", Type: Type{Kind: Text, Pattern: namePattern, Form: nameDescription}, Doc: "Start a run when a run of the named workflow succeeds."},
}}}

// The top-level fields that configure a schedule.
var (
	startSetting = Setting{
		Name: "start", Type: startType,
		Doc: "Triggers that start the workflow automatically after it is registered with 'weir schedule add'. Any one of them starts a run.",
	}
	overlapSetting = Setting{
		Name: "overlap", Type: operator.OneOf(OverlapQueue, OverlapSkip, OverlapReplace),
		Doc: "Concurrency policy for a trigger that fires while the previous run is still active: " +
			"'queue' waits for that run to finish, 'skip' drops the trigger, and 'replace' cancels that run first. Default: queue.",
	}
)

// compileStarts compiles the triggers of a workflow. settings are the checked top-level fields, and n is the "start"
// node.
func compileStarts(settings map[string]any, n *syntax.Node, report func(at syntax.Span, format string, args ...any)) (starts []*weirv1.Start, overlap string) {
	items, _ := settings["start"].([]any)
	overlap, _ = settings["overlap"].(string)
	for i, item := range items {
		text := func(name string) string { s, _ := item.(map[string]any)[name].(string); return s }
		start := &weirv1.Start{Cron: text("cron"), Zone: text("zone"), Data: text("data"), Model: text("model"), Run: text("run")}
		at := n.Items[i].At
		causes := 0
		for _, cause := range []string{start.Cron, start.Data, start.Model, start.Run} {
			if cause != "" {
				causes++
			}
		}
		if causes != 1 {
			report(at, "start[%d] must have exactly one of 'cron', 'data', 'model' and 'run'; write a separate entry for each trigger", i)
			continue
		}
		if _, err := parseCronTrigger(start); err != nil {
			report(syntax.LocateSetting(n.Items[i], err.setting, at), "%s", err.message)
		}
		for name, target := range map[string]string{"data": start.Data, "model": start.Model} {
			base, alias, hasAlias := strings.Cut(target, "@")
			at := syntax.LocateSetting(n.Items[i], name, at)
			switch {
			case target == "":
			case CheckBase(base) != "":
				report(at, "%q: %s", base, CheckBase(base))
			case hasAlias && !operator.CompiledPattern(operator.AliasPattern).MatchString(alias):
				report(at, "%q is a fixed version, so it never triggers; write %s for every new version, or %s@ followed by an alias", target, base, base)
			}
		}
		starts = append(starts, start)
	}
	return starts, cmp.Or(overlap, OverlapQueue)
}

// Clock computes the firing times of a workflow's cron triggers.
type Clock []cronTrigger

// cronTrigger is one cron trigger.
type cronTrigger struct {
	schedule cron.Schedule
	zone     *time.Location
}

// triggerError is a problem with one setting of a trigger.
type triggerError struct{ setting, message string }

func parseCronTrigger(start *weirv1.Start) (cronTrigger, *triggerError) {
	if start.Cron == "" {
		if start.Zone != "" {
			return cronTrigger{}, &triggerError{"zone", "'zone' applies only to a 'cron' trigger"}
		}
		return cronTrigger{}, nil
	}
	schedule, err := cron.Parse(start.Cron)
	if err != nil {
		return cronTrigger{}, &triggerError{"cron", err.Error()}
	}
	zone, err := datetime.Zone(start.Zone)
	if err != nil {
		return cronTrigger{}, &triggerError{"zone", err.Error()}
	}
	return cronTrigger{schedule, zone}, nil
}

// NewClock returns the clock for the cron triggers among starts. It is empty if there are none.
func NewClock(starts []*weirv1.Start) (Clock, error) {
	var all Clock
	for _, start := range starts {
		if start.GetCron() == "" {
			continue
		}
		trigger, err := parseCronTrigger(start)
		if err != nil {
			return nil, fmt.Errorf("%s", err.message)
		}
		all = append(all, trigger)
	}
	return all, nil
}

// Next returns the first firing time later than after, or the zero time.
func (c Clock) Next(after time.Time) (next time.Time) {
	for _, one := range c {
		if t := one.schedule.Next(after, one.zone); !t.IsZero() && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	return next
}

// These constants bound the search for missed firings. After maxCounted firings, the search skips ahead to maxPassed
// before the current time.
const (
	maxCounted = 1000
	maxPassed  = 48 * time.Hour
)

// Last returns the latest firing time in (after, now], or the zero time if there is none. missed is the number of
// earlier firings in that interval, or a lower bound if there are very many.
func (c Clock) Last(after, now time.Time) (last time.Time, missed uint64) {
	for {
		next := c.Next(after)
		if next.IsZero() || next.After(now) {
			return last, missed
		}
		if !last.IsZero() {
			missed++
		}
		last, after = next, next
		if recent := now.Add(-maxPassed); missed == maxCounted && after.Before(recent) && !c.Next(recent).After(now) {
			after = recent
		}
	}
}

// DescribeStarts describes each trigger in words.
func DescribeStarts(starts []*weirv1.Start) (all []string) {
	for _, start := range starts {
		base, alias, hasAlias := strings.Cut(cmp.Or(start.GetData(), start.GetModel()), "@")
		kind := "data"
		if start.GetModel() != "" {
			kind = "model"
		}
		switch {
		case start.GetCron() != "":
			words := start.GetCron()
			if schedule, err := cron.Parse(words); err == nil {
				words = cmp.Or(schedule.Describe(), words)
			}
			all = append(all, fmt.Sprintf("%s (%s)", words, cmp.Or(start.GetZone(), "UTC")))
		case start.GetRun() != "":
			all = append(all, "when a run of "+start.GetRun()+" has succeeded")
		case hasAlias && alias != Latest:
			all = append(all, fmt.Sprintf("when %s %s gets a new version with the alias %s", kind, base, alias))
		default:
			all = append(all, fmt.Sprintf("when %s %s has a new version", kind, base))
		}
	}
	return all
}
