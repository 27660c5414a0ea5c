package workflow

import (
	"fmt"
	"maps"
	"regexp"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// The policies for scheduled times that passed during an outage or a pause.
const (
	CatchUpAll    = "all"
	CatchUpLatest = "latest"
	CatchUpNone   = "none"
)

var (
	catchUpSetting = Setting{
		Name: "catch_up", Type: operator.OneOf(CatchUpAll, CatchUpLatest, CatchUpNone),
		Doc: "Which scheduled times run after an outage or a pause: 'all' of them in order, only the 'latest', or 'none'. " +
			"Default: the latest after an outage, and none after a pause.",
	}
	deadlineSetting = Setting{
		Name: "deadline", Type: Type{Kind: Duration, Range: operator.Between(1000, 366*24*3_600_000)},
		Doc: "Time limit for the whole run, such as 2h. It counts from the scheduled time, trigger or submission, so it includes the wait for the " +
			"previous run and for capacity. At the deadline, the steps are canceled, failure handlers run, and the run fails. Default: no limit.",
	}
)

// compileTiming compiles catch_up and deadline. settings are the checked top-level fields.
func (c *compiler) compileTiming(w *Workflow, settings map[string]any) {
	w.CatchUp, _ = settings["catch_up"].(string)
	w.Deadline = time.Duration(intOr(settings["deadline"], 0)) * time.Millisecond
	if w.CatchUp == "" {
		return
	}
	switch clock, err := NewClock(w.Starts); {
	case err == nil && len(clock) == 0:
		c.Report(c.root.Get("catch_up").At, "'catch_up' applies only to a 'cron' trigger; add one to 'start', or remove 'catch_up'")
	case w.CatchUp == CatchUpAll && w.Overlap != OverlapQueue:
		c.Report(c.root.Get("catch_up").At, "'catch_up: all' runs every scheduled time, but 'overlap: %s' drops some; use 'overlap: queue'", w.Overlap)
	}
}

// timeValue returns the value of a reference such as ${run.date} as JSON. ok is false for other references.
func timeValue(run *weirv1.Run, name string) (encoded string, ok bool, err error) {
	value, ok := timetable.Value(run.LogicalTime, name)
	shift, err := timetable.ParseShift(name)
	isShifted := err == nil
	if (ok || isShifted) && run.LogicalTime == nil {
		return "", true, fmt.Errorf("${%s}: the run has no logical time, because an earlier release started it; submit it again", name)
	}
	if isShifted {
		value, err = shift.Value(run.LogicalTime)
		return syntax.EncodeJSON(value), true, err
	}
	return syntax.EncodeJSON(value), ok, nil
}

// WithTimeVariables returns the environment of a step's program with the run's logical time added. Variables that the
// step sets take precedence.
//
// A step that uses the step cache gets no time variables. Its cache key covers only its settings, so the step could
// otherwise be completed with the result of another day (R6).
func WithTimeVariables(environment map[string]string, run *weirv1.Run, step *weirv1.Step) map[string]string {
	if run.LogicalTime == nil || step.Reuse {
		return environment
	}
	variables := timetable.Variables(run.LogicalTime)
	maps.Copy(variables, environment)
	return variables
}

var variablePattern = regexp.MustCompile(`\$\{?(WEIR_[A-Z_]+)`)

// checkCachedTime rejects a cached step whose command evidently expects one of the variables that it will not get. A
// shell would substitute an empty string.
func (c *compiler) checkCachedTime(step *weirv1.Step, f syntax.Field, config map[string]any) {
	if !step.Reuse || f.Value.Get("cache") == nil {
		return
	}
	environment, _ := config["environment"].(map[string]any)
	for _, match := range variablePattern.FindAllStringSubmatch(step.Config, -1) {
		if reference := timetable.ReferenceFor(match[1]); reference != "" && environment[match[1]] == nil {
			c.Report(f.Value.Get("cache").At, "a cached step does not get $%s, which is not part of its cache key; use ${%s} instead", match[1], reference)
			return
		}
	}
}

// pastDeadline reports whether the deadline of a run has expired.
func pastDeadline(run *weirv1.Run, now time.Time) bool {
	return run.DeadlineAt != nil && !now.Before(run.DeadlineAt.AsTime())
}

// withDeadline returns the earlier of a time, which may be zero for none, and the deadline of a run.
func withDeadline(at time.Time, run *weirv1.Run) time.Time {
	if (at.IsZero() && run.DeadlineAt != nil) || pastDeadline(run, at) {
		return run.DeadlineAt.AsTime()
	}
	return at
}
