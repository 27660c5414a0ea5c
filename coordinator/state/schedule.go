package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/rules/intervals"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// A schedule starts a workflow automatically. Each trigger becomes a firing in the state. The leader proposes scheduled
// times, which are accepted once and in order, and other triggers are log entries already (V5). A firing stays pending
// until an entry submits its run or reports a failure, so each firing has one run even across leader changes (V6).

// maxWaiting limits the pending firings of a schedule. The oldest are dropped.
const maxWaiting = 1000

func (m *Machine) schedule(name string) *weirv1.Schedule {
	if i, found := m.scheduleIndex(name); found && m.isScheduleVisible(m.state.Schedules[i]) {
		return m.state.Schedules[i]
	}
	return nil
}

func (m *Machine) scheduleIndex(name string) (int, bool) {
	return slices.BinarySearchFunc(m.state.Schedules, name, func(s *weirv1.Schedule, name string) int { return cmp.Compare(s.Name, name) })
}

// putSchedule adds or replaces a schedule. A replacement keeps the pending firings, the counters and the last run.
func (c change) putSchedule(s *weirv1.Schedule) error {
	if s.GetName() == "" || s.GetRequest() == nil || len(s.GetStarts()) == 0 {
		return fmt.Errorf("%w: schedule %q needs a workflow and a trigger", ErrInvalid, s.GetName())
	}
	s.CreatedAt, s.Decided, s.Team = c.timestamp(), c.timestamp(), c.team
	defer c.checkScheduleOwner(s) // The owner may have lost the role since the call was admitted.
	i, found := c.scheduleIndex(s.Name)
	if !found {
		c.state.Schedules = slices.Insert(c.state.Schedules, i, s)
		return nil
	}
	old := c.state.Schedules[i]
	s.Paused, s.Waiting, s.Firings, s.Dropped = old.Paused, old.Waiting, old.Firings, old.Dropped
	s.RunId, s.RunNumber, s.RunAt = old.RunId, old.RunNumber, old.RunAt
	s.Drops, s.Unreported, s.ReportedDuring, s.RestoredAt = old.Drops, old.Unreported, old.ReportedDuring, old.RestoredAt
	c.inheritProgress(s, old)
	c.state.Schedules[i] = s
	c.reportDrops(s)
	return nil
}

func (c change) changeSchedule(request *weirv1.ChangeScheduleRequest) error {
	s := c.schedule(request.GetName())
	if s == nil {
		return fmt.Errorf("%w: schedule %q", ErrNotFound, request.GetName())
	}
	starts := request.Action == weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME || request.Action == weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER
	if starts && s.Suspended != "" {
		return fmt.Errorf("%w: schedule %s is suspended: %s", ErrInvalid, s.Name, Suspension(s))
	}
	switch request.GetAction() {
	case weirv1.ScheduleAction_SCHEDULE_ACTION_PAUSE:
		s.Paused = true
		c.clearFirings(s)
	case weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME:
		if s.Paused {
			s.Paused = false
			c.endStop(s)
		}
	case weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER:
		if s.Overlap == workflow.OverlapSkip && c.isScheduleBusy(s) {
			return fmt.Errorf("%w: run %d of %s is still active, and the schedule is set to 'overlap: skip'", ErrInvalid, s.RunNumber, s.Name)
		}
		firing := &weirv1.Firing{Time: c.timestamp(), Cause: "a person", Chain: []string{s.Name}}
		if request.Time != "" && c.Has(RuleLogicalTime) {
			firing.LogicalTime = &weirv1.LogicalTime{Time: request.Time}
		}
		if c.Has(RuleStandingDecisions) {
			firing.TriggeredBy = request.User
		}
		c.addFiring(s, firing)
	case weirv1.ScheduleAction_SCHEDULE_ACTION_REMOVE:
		c.flushDrops(s)
		c.state.Schedules = slices.DeleteFunc(c.state.Schedules, func(other *weirv1.Schedule) bool { return other == s })
	default:
		return fmt.Errorf("%w: unknown schedule action %v", ErrInvalid, request.GetAction())
	}
	return nil
}

// fireAtInstant fires a schedule for a scheduled time, unless that time or a later one was already processed.
func (c change) fireAtInstant(reached *weirv1.ScheduleInstant) error {
	s, instant := c.schedule(reached.GetSchedule()), reached.GetInstant().AsTime()
	if s == nil || !c.processesTimes(s) || !instant.After(s.Decided.AsTime()) || reached.After != nil && !proto.Equal(reached.After, s.Decided) {
		return fmt.Errorf("%w: schedule %q at %v", ErrStale, reached.GetSchedule(), instant)
	}
	skipped := reached.Skipped && c.Has(RuleLogicalTime) || intervals.IsStopped(s)
	c.dropPassed(s, reached, skipped)
	c.extendPeriod(s, cmp.Or(reached.First, reached.Instant))
	if s.Decided = reached.Instant; !skipped {
		c.addFiring(s, &weirv1.Firing{Time: reached.Instant, Chain: []string{s.Name}})
	}
	c.reportDrops(s)
	return nil
}

// trigger is an event that can fire schedules: a new version, a moved alias or a succeeded run.
type trigger struct {
	kind, name string // kind is KindModel, KindData, KindWorkflow or kindRun
	version    uint64
	alias      string // empty for a new version
}

const kindRun = "run"

func (o trigger) String() string {
	switch {
	case o.kind == kindRun:
		return fmt.Sprintf("run %d of %s", o.version, o.name)
	case o.alias != "":
		return fmt.Sprintf("%s %s@%s, which is version %d now", kindNouns[o.kind], o.name, o.alias, o.version)
	}
	return fmt.Sprintf("%s %s@%d", kindNouns[o.kind], o.name, o.version)
}

// matches reports whether a start condition of a schedule matches the trigger.
func (o trigger) matches(start *weirv1.Start) bool {
	triggerName := map[string]string{KindData: start.GetData(), KindModel: start.GetModel(), kindRun: start.GetRun()}[o.kind]
	name, alias, _ := strings.Cut(triggerName, "@")
	if alias == workflow.Latest {
		alias = ""
	}
	return triggerName != "" && name == o.name && alias == o.alias
}

// fire fires the schedules that match a trigger. cause is the run that produced it, or nil. A schedule in the chain
// that led to cause is skipped, so two workflows cannot trigger each other forever (V7).
func (c change) fire(o trigger, cause *weirv1.Run) {
	for _, s := range c.state.Schedules {
		inChain := cause.GetWorkflow() == s.Name || slices.Contains(cause.GetChain(), s.Name)
		if inChain || !slices.ContainsFunc(s.Starts, o.matches) || !c.isTriggerVisible(o, cause, s) {
			continue
		}
		firing := &weirv1.Firing{Time: c.timestamp(), Cause: o.String(), Chain: append(slices.Clone(cause.GetChain()), s.Name), TriggeredBy: cause.GetTriggeredBy()}
		if cause.GetSchedule() == "" && c.Has(RuleStandingDecisions) {
			firing.TriggeredBy = cause.GetUser()
		}
		if o.kind != kindRun {
			ref := o.name + "@" + cmp.Or(o.alias, workflow.Latest)
			firing.Version = &weirv1.NameUse{Kind: o.kind, Name: o.name, Version: o.version, Written: ref}
		} else {
			firing.LogicalTime = proto.CloneOf(cause.GetLogicalTime())
		}
		if !intervals.IsStopped(s) {
			c.addFiring(s, firing)
		} else if c.Has(RuleIntervals) {
			s.Firings++
			firing.Number = s.Firings
			c.drop(s, intervals.DropOf(firing, dropReasonOfStop(s)))
		}
	}
}

// addFiring numbers a firing, and queues or drops it according to the schedule's overlap policy. Current triggers go ahead
// of those of a backfill, to which the policy does not apply (V14).
func (c change) addFiring(s *weirv1.Schedule, firing *weirv1.Firing) {
	s.Firings++
	firing.Number, firing.DeadlineAt = s.Firings, c.firingDeadline(s, firing)
	c.lookup.scheduleFired = true
	defer c.reportDrops(s)
	if !c.isCurrent(firing) {
		s.Waiting = append(s.Waiting, firing)
	} else if s.Overlap == workflow.OverlapSkip && c.isScheduleBusy(s) {
		c.drop(s, intervals.DropOf(firing, weirv1.DropReason_DROP_REASON_OVERLAP))
	} else {
		if s.Overlap == workflow.OverlapReplace {
			c.dropFirings(s, weirv1.DropReason_DROP_REASON_REPLACED, c.isCurrent)
		}
		position := len(s.Waiting)
		for position > 0 && !c.isCurrent(s.Waiting[position-1]) {
			position--
		}
		s.Waiting = slices.Insert(s.Waiting, position, firing)
	}
	if len(s.Waiting) > maxWaiting {
		c.dropFirst(s, weirv1.DropReason_DROP_REASON_BACKLOG)
	}
}

// isCurrent reports whether the overlap policy and the deadline apply to a firing.
func (m *Machine) isCurrent(firing *weirv1.Firing) bool {
	return !m.Has(RuleIntervals) || !intervals.IsBackfill(firing)
}

// isScheduleBusy reports whether a schedule has an active run or a pending firing, apart from those of a backfill.
func (m *Machine) isScheduleBusy(s *weirv1.Schedule) bool {
	return slices.ContainsFunc(s.Waiting, m.isCurrent) || m.hasCurrentRun(s)
}

func (m *Machine) hasCurrentRun(s *weirv1.Schedule) bool {
	return m.hasActiveRun(s) && m.isCurrent(&weirv1.Firing{LogicalTime: m.run(s.RunId).LogicalTime})
}

// hasActiveRun reports whether the last run of a schedule is unfinished or still has processes.
func (m *Machine) hasActiveRun(s *weirv1.Schedule) bool {
	return m.isRunAlive(m.run(s.RunId))
}

// consumeFiring removes the pending firing for which run is submitted. number is the run's number.
func (c change) consumeFiring(run *weirv1.Run, number uint64) error {
	if run.Backfill != 0 && c.Has(RuleLogicalTime) {
		return c.admitBackfillRun(run)
	}
	s, err := c.scheduleForFiring(run.Schedule, run.Firing)
	if err != nil {
		return err
	}
	firing, busy := s.Waiting[0], c.hasActiveRun(s)
	if busy && (firing.DeadlineAt == nil || c.now.Before(firing.DeadlineAt.AsTime())) {
		return fmt.Errorf("%w: run %d of schedule %s is still active", ErrStale, s.RunNumber, s.Name)
	}
	run.FiredAt, run.Cause, run.DeadlineAt, run.TriggeredBy = firing.Time, firing.Cause, firing.DeadlineAt, firing.TriggeredBy
	s.Waiting = slices.Delete(s.Waiting, 0, 1)
	if busy {
		return nil // The run only records the missed deadline. The next firing still waits for the active run.
	}
	s.RunId, s.RunNumber, s.RunAt, s.Problem = run.Id, number, c.timestamp(), run.StartError
	return nil
}

// scheduleForFiring returns the named schedule, or ErrStale unless its oldest pending firing has the given number.
func (c change) scheduleForFiring(name string, number uint64) (*weirv1.Schedule, error) {
	s := c.schedule(name)
	if len(s.GetWaiting()) == 0 || s.Waiting[0].Number != number {
		return nil, fmt.Errorf("%w: firing %d of schedule %q", ErrStale, number, name)
	}
	return s, nil
}

// failFiring drops a firing for which no run can be submitted, and records the problem.
func (c change) failFiring(failure *weirv1.ScheduleFailure) error {
	s, err := c.scheduleForFiring(failure.GetSchedule(), failure.GetFiring())
	if err != nil {
		return err
	}
	c.notifyStartFailure(s, s.Waiting[0], failure.Problem)
	c.dropFirst(s, weirv1.DropReason_DROP_REASON_START_FAILURE)
	s.Problem = failure.Problem
	return nil
}

// processesTimes reports whether the scheduled times of a schedule are decided as they pass. Those of a stopped schedule
// wait if it catches up, and are dropped otherwise.
func (m *Machine) processesTimes(s *weirv1.Schedule) bool {
	return !intervals.IsStopped(s) || m.Has(RuleIntervals) && !CatchesUp(s)
}

// ActiveSchedules returns the schedules that can process another scheduled time, with only the fields that
// intervals.Next and timetable.Of read. The caller must not modify them.
func (m *Machine) ActiveSchedules() (schedules []*weirv1.Schedule) {
	for _, s := range m.state.Schedules {
		if m.processesTimes(s) && !m.isBacklogFull(s) && m.isScheduleVisible(s) {
			schedules = append(schedules, &weirv1.Schedule{
				Name: s.Name, Starts: s.Starts, Earlier: s.Earlier, CatchUp: s.CatchUp, Decided: s.Decided, CreatedAt: s.CreatedAt,
				RestoredAt: s.RestoredAt, Paused: s.Paused, Suspended: s.Suspended,
			})
		}
	}
	return schedules
}

// Due is a firing whose run can be submitted now, or for which the previous run must be canceled first.
type Due struct {
	// Replaces is the id of the run to cancel. If it is set, only Schedule and Unmigrated are valid.
	Replaces string
	Schedule string
	Team     string
	User     string
	Firing   *weirv1.Firing
	Request  *weirv1.SubmitRunRequest
	// Unmigrated is set while the schedule's owner has not been checked after an upgrade. The firing has to wait.
	Unmigrated bool
	// Names are those that Request inherited from its base.
	Names []*weirv1.NameUse
	// Starts and Earlier are the schedule's triggers, and must not be modified.
	Starts  []*weirv1.Start
	Earlier []*weirv1.EarlierTriggers
	// NotBefore is set while the previous run is active. It is the firing's deadline, when a run must record the miss.
	NotBefore time.Time
	// Backfill is set if the run is for a backfill instead of a pending firing.
	Backfill *weirv1.Backfill
}

// Due returns, for each schedule with pending firings, the oldest one if it can start, or the run that it must replace.
func (m *Machine) Due() (due []Due) {
	for _, s := range m.state.Schedules {
		if !m.isScheduleVisible(s) {
			continue
		}
		run := m.run(s.RunId)
		oldest := func(notBefore time.Time) Due {
			return Due{
				Schedule: s.Name, Team: s.Team, User: s.User, Firing: proto.CloneOf(s.Waiting[0]), Request: proto.CloneOf(s.Request),
				Unmigrated: m.isUnmigrated(s), Names: cloneAll(s.Names), Starts: s.Starts, Earlier: s.Earlier, NotBefore: notBefore,
			}
		}
		switch {
		case len(s.Waiting) == 0:
		case !m.hasActiveRun(s):
			due = append(due, oldest(time.Time{}))
		case s.Overlap == workflow.OverlapReplace && m.isCurrent(s.Waiting[0]) && m.hasCurrentRun(s) && !workflow.RunEnded(run.State) && !run.Cancelling:
			due = append(due, Due{Schedule: s.Name, Replaces: s.RunId, Unmigrated: m.isUnmigrated(s)})
		case s.Waiting[0].DeadlineAt != nil:
			due = append(due, oldest(s.Waiting[0].DeadlineAt.AsTime()))
		}
	}
	return due
}

// Schedules returns the named schedule, or all schedules if name is empty, without their specs.
func (m *Machine) Schedules(name string) []*weirv1.Schedule {
	var found []*weirv1.Schedule
	for _, s := range m.state.Schedules {
		if name != "" && s.Name != name || !m.isScheduleVisible(s) {
			continue
		}
		summary := &weirv1.Schedule{
			Name: s.Name, Request: &weirv1.SubmitRunRequest{SpecName: s.Request.SpecName, Inputs: s.Request.Inputs},
			Starts: s.Starts, Overlap: s.Overlap, Paused: s.Paused, CreatedAt: s.CreatedAt, Decided: s.Decided, Waiting: s.Waiting,
			Firings: s.Firings, Dropped: s.Dropped, RunId: s.RunId, RunNumber: s.RunNumber, RunAt: s.RunAt, Problem: s.Problem, User: s.User, Team: s.Team,
			Authority: s.Authority, Suspended: s.Suspended, CatchUp: s.CatchUp, DeadlineMs: s.DeadlineMs, Backfill: s.Backfill,
			Drops: s.Drops[max(len(s.Drops)-1, 0):], Earlier: s.Earlier,
		}
		if summary = proto.CloneOf(summary); hasTimesLeft(s.Backfill) {
			if full := m.fullDownstream(s); full != nil && m.isScheduleVisible(full) {
				summary.Backfill.WaitsFor = full.Name
			}
		}
		found = append(found, summary)
	}
	return found
}
