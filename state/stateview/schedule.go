package stateview

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// DueBackfills returns copies of the schedules whose backfills can start another run.
func DueBackfills(m *state.Machine) []*weirv1.Schedule {
	return rules.CloneMatching(m.VisibleSchedules(), func(s *weirv1.Schedule) bool {
		return intervals.HasTimesLeft(s.Backfill) && len(s.Backfill.Active) < int(s.Backfill.Concurrency) && !isUnmigrated(s) &&
			m.FullDownstream(s) == nil
	})
}

// StoppedDownstream returns the paused and suspended schedules that the runs of a schedule would trigger, directly or not.
func StoppedDownstream(m *state.Machine, name string) (stopped []string) {
	for reached, i := []string{name}, 0; i < len(reached); i++ {
		for _, s := range m.VisibleSchedules() {
			switch {
			case !intervals.FollowsRunsOf(s, reached[i]):
			case slices.Contains(reached, s.Name) || slices.Contains(stopped, s.Name):
			case intervals.IsStopped(s):
				stopped = append(stopped, s.Name)
			default:
				reached = append(reached, s.Name)
			}
		}
	}
	return stopped
}

// ActiveSchedules returns the schedules that can process another scheduled time, with only the fields that
// intervals.Next and timetable.Of read. The caller must not modify them.
func ActiveSchedules(m *state.Machine) (schedules []*weirv1.Schedule) {
	for _, s := range m.VisibleSchedules() {
		if m.ProcessesTimes(s) && !isBacklogFull(m, s) {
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
	// CreatedAt identifies the schedule among those that have had its name.
	CreatedAt time.Time
	// LiveInputs are the inputs whose files Request lacks, and must not be modified.
	LiveInputs []string
	// Names are the resolved names that Request inherited from its base.
	Names []*weirv1.NameUse
	// Starts and Earlier are the schedule's triggers, and must not be modified.
	Starts  []*weirv1.Start
	Earlier []*weirv1.EarlierTriggers
	// NotBefore is set while the previous run is active. It is the firing's deadline, when a run must record the miss.
	NotBefore time.Time
	// Backfill is set if the run is for a backfill instead of a pending firing.
	Backfill *weirv1.Backfill
}

// DueFirings returns, for each schedule with pending firings, the oldest one if it can start, or the run that it must replace.
func DueFirings(m *state.Machine) (due []Due) {
	for _, s := range m.VisibleSchedules() {
		run := m.RunByID(s.RunId)
		oldest := func(notBefore time.Time) Due {
			return Due{
				Schedule: s.Name, Team: s.Team, User: s.User, Firing: proto.CloneOf(s.Waiting[0]), Request: proto.CloneOf(s.Request),
				Unmigrated: isUnmigrated(s), Names: rules.CloneAll(s.Names), Starts: s.Starts, Earlier: s.Earlier, NotBefore: notBefore,
				CreatedAt: s.CreatedAt.AsTime(), LiveInputs: s.LiveInputs,
			}
		}
		switch {
		case len(s.Waiting) == 0:
		case !m.HasActiveRun(s):
			due = append(due, oldest(time.Time{}))
		case s.Overlap == workflow.OverlapReplace && m.IsCurrentFiring(s.Waiting[0]) && m.HasCurrentRun(s) && !workflow.RunEnded(run.State) && !run.Cancelling:
			due = append(due, Due{Schedule: s.Name, Replaces: s.RunId, Unmigrated: isUnmigrated(s)})
		case s.Waiting[0].DeadlineAt != nil:
			due = append(due, oldest(s.Waiting[0].DeadlineAt.AsTime()))
		}
	}
	return due
}

// Schedules returns the named schedule, or all schedules if name is empty, without their specs.
func Schedules(m *state.Machine, name string) []*weirv1.Schedule {
	var found []*weirv1.Schedule
	for _, s := range m.VisibleSchedules() {
		if name != "" && s.Name != name {
			continue
		}
		summary := &weirv1.Schedule{
			Name: s.Name, Request: &weirv1.SubmitRunRequest{SpecName: s.Request.SpecName, Inputs: s.Request.Inputs},
			Starts: s.Starts, Overlap: s.Overlap, Paused: s.Paused, CreatedAt: s.CreatedAt, Decided: s.Decided, Waiting: s.Waiting,
			Firings: s.Firings, Dropped: s.Dropped, RunId: s.RunId, RunNumber: s.RunNumber, RunAt: s.RunAt, Problem: s.Problem, User: s.User, Team: s.Team,
			Authority: s.Authority, Suspended: s.Suspended, CatchUp: s.CatchUp, DeadlineMs: s.DeadlineMs, Backfill: s.Backfill,
			Drops: s.Drops[max(len(s.Drops)-1, 0):], Earlier: s.Earlier, LiveInputs: s.LiveInputs,
		}
		summary = proto.CloneOf(summary)
		if intervals.HasTimesLeft(s.Backfill) {
			if full := m.FullDownstream(s); full != nil && m.Sees(full.Team) {
				summary.Backfill.WaitsFor = full.Name
			}
		}
		found = append(found, summary)
	}
	return found
}

// ScheduleFiles returns the input files that a schedule has stored. The caller must not modify them.
func ScheduleFiles(m *state.Machine, name string) []*weirv1.InputFile {
	for _, s := range m.VisibleSchedules() {
		if s.Name == name {
			return s.Request.Files
		}
	}
	return nil
}

func isBacklogFull(m *state.Machine, s *weirv1.Schedule) bool {
	return s.CatchUp == workflow.CatchUpAll && len(s.Waiting) >= intervals.MaxCatchingUp && m.IsCurrentFiring(s.Waiting[intervals.MaxCatchingUp-1])
}

// UnmigratedSchedules returns copies of the schedules that have no authority yet, once the format supports one.
func UnmigratedSchedules(m *state.Machine) []*weirv1.Schedule {
	return rules.CloneMatching(m.VisibleSchedules(), isUnmigrated)
}

func isUnmigrated(s *weirv1.Schedule) bool { return s.Authority == nil }

// SuspendedSchedules returns the names of the suspended schedules, sorted.
func SuspendedSchedules(m *state.Machine) (names []string) {
	for _, s := range m.VisibleSchedules() {
		if s.Suspended != "" {
			names = append(names, s.Name)
		}
	}
	return names
}
