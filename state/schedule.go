package state

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/rules"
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
		return fmt.Errorf("%w: schedule %q needs a workflow and a trigger", rules.ErrInvalid, s.GetName())
	}
	s.CreatedAt, s.Decided, s.Team = c.timestamp(), c.timestamp(), c.team
	defer c.checkScheduleOwner(s) // The owner may have lost the role since the call was admitted.
	i, found := c.scheduleIndex(s.Name)
	if !found {
		c.state.Schedules = slices.Insert(c.state.Schedules, i, s)
		return nil
	}
	old := c.state.Schedules[i]
	s.Paused = old.Paused
	s.Waiting = old.Waiting
	s.Firings = old.Firings
	s.Dropped = old.Dropped
	s.RunId, s.RunNumber, s.RunAt = old.RunId, old.RunNumber, old.RunAt
	s.Drops = old.Drops
	s.Unreported = old.Unreported
	s.ReportedDuring = old.ReportedDuring
	s.RestoredAt = old.RestoredAt
	c.inheritProgress(s, old)
	c.state.Schedules[i] = s
	c.reportDrops(s)
	return nil
}

func (c change) changeSchedule(request *weirv1.ChangeScheduleRequest) error {
	s := c.schedule(request.GetName())
	if s == nil {
		return fmt.Errorf("%w: schedule %q", rules.ErrNotFound, request.GetName())
	}
	starts := request.Action == weirv1.ScheduleAction_SCHEDULE_ACTION_RESUME || request.Action == weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER
	if starts && s.Suspended != "" {
		return fmt.Errorf("%w: schedule %s is suspended: %s", rules.ErrInvalid, s.Name, intervals.Suspension(s))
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
			return fmt.Errorf("%w: run %d of %s is still active, and the schedule is set to 'overlap: skip'", rules.ErrInvalid, s.RunNumber, s.Name)
		}
		firing := &weirv1.Firing{Time: c.timestamp(), Cause: "a person", Chain: []string{s.Name}}
		if request.Time != "" && c.Has(rules.LogicalTime) {
			firing.LogicalTime = &weirv1.LogicalTime{Time: request.Time}
		}
		if c.Has(rules.StandingDecisions) {
			firing.TriggeredBy = request.User
		}
		c.addFiring(s, firing)
	case weirv1.ScheduleAction_SCHEDULE_ACTION_REMOVE:
		c.flushDrops(s)
		c.state.Schedules = slices.DeleteFunc(c.state.Schedules, func(other *weirv1.Schedule) bool { return other == s })
	default:
		return fmt.Errorf("%w: unknown schedule action %v", rules.ErrInvalid, request.GetAction())
	}
	return nil
}

// fireAtInstant fires a schedule for a scheduled time, unless that time or a later one was already processed. It also
// applies rewinds.
func (c change) fireAtInstant(reached *weirv1.ScheduleInstant) error {
	s := c.schedule(reached.GetSchedule())
	if c.Has(rules.ClockJumps) && intervals.IsRewind(reached) && proto.Equal(reached.After, s.GetDecided()) {
		intervals.ApplyRewind(s, reached)
		return nil
	}
	instant := reached.GetInstant().AsTime()
	if s == nil || !c.ProcessesTimes(s) || !instant.After(s.Decided.AsTime()) || (reached.After != nil && !proto.Equal(reached.After, s.Decided)) {
		return fmt.Errorf("%w: schedule %q at %v", rules.ErrStale, reached.GetSchedule(), instant)
	}
	skipped := (reached.Skipped && c.Has(rules.LogicalTime)) || intervals.IsStopped(s)
	c.dropPassed(s, reached, skipped)
	c.extendPeriod(s, cmp.Or(reached.First, reached.Instant))
	s.Decided = reached.Instant
	var err error
	if !skipped {
		err = c.failStalledTurns(s)
		c.addFiring(s, &weirv1.Firing{Time: reached.Instant, Chain: []string{s.Name}})
	}
	c.reportDrops(s)
	return err
}

// fire fires the schedules that match a trigger. cause is the run that produced it, or nil. A schedule in the chain
// that led to cause is skipped, so two workflows cannot trigger each other forever (V7).
func (c change) fire(o intervals.Trigger, cause *weirv1.Run) {
	for _, s := range c.state.Schedules {
		inChain := cause.GetWorkflow() == s.Name || slices.Contains(cause.GetChain(), s.Name)
		if inChain || !slices.ContainsFunc(s.Starts, o.Matches) || !c.isTriggerVisible(o, cause, s) {
			continue
		}
		firing := &weirv1.Firing{
			Time: c.timestamp(), Cause: o.String(), Chain: append(slices.Clone(cause.GetChain()), s.Name), TriggeredBy: cause.GetTriggeredBy(),
		}
		if cause.GetSchedule() == "" && c.Has(rules.StandingDecisions) {
			firing.TriggeredBy = cause.GetUser()
		}
		if o.Kind != access.KindRun {
			ref := o.Name + "@" + cmp.Or(o.Alias, workflow.Latest)
			firing.Version = &weirv1.NameUse{Kind: o.Kind, Name: o.Name, Version: o.Version, Written: ref}
		} else {
			firing.LogicalTime = proto.CloneOf(cause.GetLogicalTime())
		}
		if !intervals.IsStopped(s) {
			c.addFiring(s, firing)
		} else if c.Has(rules.Intervals) {
			s.Firings++
			firing.Number = s.Firings
			c.drop(s, intervals.DropOf(firing, intervals.DropReasonOfStop(s)))
		}
	}
}

// addFiring numbers a firing, and queues or drops it according to the schedule's overlap policy. Current triggers go ahead
// of the triggers of a backfill, to which the policy does not apply (V14).
func (c change) addFiring(s *weirv1.Schedule, firing *weirv1.Firing) {
	s.Firings++
	firing.Number, firing.DeadlineAt = s.Firings, c.firingDeadline(s, firing)
	c.lookup.scheduleFired = true
	defer c.reportDrops(s)
	if !c.IsCurrentFiring(firing) {
		s.Waiting = append(s.Waiting, firing)
	} else if s.Overlap == workflow.OverlapSkip && c.isScheduleBusy(s) {
		c.drop(s, intervals.DropOf(firing, weirv1.DropReason_DROP_REASON_OVERLAP))
	} else {
		if s.Overlap == workflow.OverlapReplace {
			c.dropFirings(s, weirv1.DropReason_DROP_REASON_REPLACED, c.IsCurrentFiring)
		}
		position := len(s.Waiting)
		for position > 0 && !c.IsCurrentFiring(s.Waiting[position-1]) {
			position--
		}
		s.Waiting = slices.Insert(s.Waiting, position, firing)
	}
	if len(s.Waiting) > maxWaiting {
		c.dropFirst(s, weirv1.DropReason_DROP_REASON_BACKLOG)
	}
}

// IsCurrentFiring reports whether the overlap policy and the deadline apply to a firing.
func (m *Machine) IsCurrentFiring(firing *weirv1.Firing) bool {
	return !m.Has(rules.Intervals) || !intervals.IsBackfill(firing)
}

// isScheduleBusy reports whether a schedule has an active run or a pending firing, apart from those of a backfill.
func (m *Machine) isScheduleBusy(s *weirv1.Schedule) bool {
	return slices.ContainsFunc(s.Waiting, m.IsCurrentFiring) || m.HasCurrentRun(s)
}

// HasCurrentRun reports whether a schedule has an active run that is not part of a backfill.
func (m *Machine) HasCurrentRun(s *weirv1.Schedule) bool {
	return m.HasActiveRun(s) && m.IsCurrentFiring(&weirv1.Firing{LogicalTime: m.run(s.RunId).LogicalTime})
}

// HasActiveRun reports whether the last run of a schedule is unfinished or still has processes.
func (m *Machine) HasActiveRun(s *weirv1.Schedule) bool {
	return m.IsRunAlive(m.run(s.RunId))
}

// consumeFiring removes the pending firing for which run is submitted. number is the run's number.
func (c change) consumeFiring(run *weirv1.Run, number uint64) error {
	if run.Backfill != 0 && c.Has(rules.LogicalTime) {
		return c.admitBackfillRun(run)
	}
	s, err := c.scheduleForFiring(run.Schedule, run.Firing)
	if err != nil {
		return err
	}
	firing, busy := s.Waiting[0], c.HasActiveRun(s)
	if busy && (firing.DeadlineAt == nil || c.now.Before(firing.DeadlineAt.AsTime())) {
		return fmt.Errorf("%w: run %d of schedule %s is still active", rules.ErrStale, s.RunNumber, s.Name)
	}
	run.FiredAt = firing.Time
	run.Cause = firing.Cause
	run.DeadlineAt = firing.DeadlineAt
	run.TriggeredBy = firing.TriggeredBy
	s.Waiting = slices.Delete(s.Waiting, 0, 1)
	if busy {
		return nil // The run only records the missed deadline. The next firing still waits for the active run.
	}
	s.RunId = run.Id
	s.RunNumber = number
	s.RunAt = c.timestamp()
	s.Problem = run.StartError
	return nil
}

// scheduleForFiring returns the named schedule, or ErrStale unless its oldest pending firing has the given number.
func (c change) scheduleForFiring(name string, number uint64) (*weirv1.Schedule, error) {
	s := c.schedule(name)
	if len(s.GetWaiting()) == 0 || s.Waiting[0].Number != number {
		return nil, fmt.Errorf("%w: firing %d of schedule %q", rules.ErrStale, number, name)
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

// ProcessesTimes reports whether the scheduled times of a schedule are decided as they pass. The times of a stopped
// schedule wait if the schedule catches up, and are dropped otherwise.
func (m *Machine) ProcessesTimes(s *weirv1.Schedule) bool {
	return !intervals.IsStopped(s) || (m.Has(rules.Intervals) && !intervals.CatchesUp(s))
}

// A schedule submits runs as its owner, with the secrets of its team. The entry that revokes the owner's required role
// also suspends the schedule. The suspension is stored rather than derived, so it persists if the same user name is added
// again, possibly for a different person.

// MissingRole explains why a user may not own a schedule that needs role in team. It returns "" if the user may.
func (m *Machine) MissingRole(user, team string, role rbac.Role) string {
	team = access.TeamName(team)
	switch actual := m.Directory().Person(user).RoleIn(team); {
	case actual >= role:
		return ""
	case !m.Directory().HasUser(user):
		return fmt.Sprintf("its owner %s was removed from the cluster", user)
	case actual == rbac.None:
		return fmt.Sprintf("its owner %s is no longer in team %s", user, team)
	default:
		return fmt.Sprintf("it needs the role %s in team %s, and its owner %s has %s", role, team, user, actual)
	}
}

// checkScheduleOwners checks all schedules after an entry that has changed users, teams or roles (V9).
func (c change) checkScheduleOwners() {
	for _, s := range c.state.Schedules {
		c.checkScheduleOwner(s)
	}
}

// checkScheduleOwner suspends a schedule, and drops its waiting firings, if its owner lacks the required role.
func (c change) checkScheduleOwner(s *weirv1.Schedule) {
	if !c.Has(rules.ScheduleOwners) || s.Suspended != "" || s.Authority == nil || s.Authority.ClusterSecret {
		return
	}
	s.Suspended = c.MissingRole(s.User, s.Team, rbac.Role(s.Authority.Role))
	if s.Suspended != "" {
		c.clearFirings(s)
		c.stopBackfill(s.Backfill, "the schedule was suspended")
		c.notifyStartFailure(s, nil, intervals.Suspension(s))
		c.lookup.scheduleFired = true
	}
}

// setScheduleOwner applies a takeover, or completes a schedule from before format 6.
func (c change) setScheduleOwner(owner *weirv1.ScheduleOwner) error {
	s := c.schedule(owner.GetSchedule())
	switch {
	case owner.GetAuthority() == nil:
		return fmt.Errorf("%w: the 'authority' field is missing from the owner of schedule %q", rules.ErrInvalid, owner.GetSchedule())
	case s == nil:
		return fmt.Errorf("%w: schedule %q", rules.ErrNotFound, owner.Schedule)
	case !proto.Equal(s.CreatedAt, owner.CreatedAt), owner.Migration && s.Authority != nil:
		return fmt.Errorf("%w: schedule %s: it was changed concurrently; try again", rules.ErrStale, s.Name)
	}
	if s.Suspended != "" {
		s.Suspended = ""
		c.endStop(s)
	}
	s.User, s.Request.User, s.Authority = owner.User, owner.User, owner.Authority
	c.lookup.scheduleFired = true
	c.checkScheduleOwner(s)
	return nil
}

// Schedule returns a copy of the schedule with this name, including its spec, or nil.
func (m *Machine) Schedule(name string) *weirv1.Schedule { return proto.CloneOf(m.schedule(name)) }
