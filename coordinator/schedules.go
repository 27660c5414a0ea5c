package coordinator

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Package state says what a schedule is and which firings count. Here the leader tells it of instants that have come, and submits the
// runs of firings.

// keepSchedules runs until ctx ends.
func (t *term) keepSchedules(ctx context.Context) {
	var migration sync.WaitGroup
	defer migration.Wait()
	migration.Go(func() { t.migrateSchedules(ctx) })
	for ctx.Err() == nil {
		began := time.Now()
		var schedules []*weirv1.Schedule
		var due []state.Due
		changed := t.store.watch(aboutSchedules, func(m *state.Machine) { schedules, due = m.Clocks(), m.Due() })
		next := t.reachInstants(ctx, schedules, began)
		for _, firing := range due {
			if firing.Unmigrated {
				continue
			}
			if err := t.submitFiring(ctx, firing); err != nil && ctx.Err() == nil {
				t.logger.Debug("scheduled run not submitted yet", "schedule", firing.Schedule, "error", err)
				if again := began.Add(retryPause); next.IsZero() || again.Before(next) {
					next = again
				}
			}
		}
		took := time.Since(began)
		wait(ctx, changed, next)
		rest(ctx, began, took)
	}
}

// reachInstants proposes the instants that have come, and returns the next one. Of several that have passed, while there was no leader
// or no cluster at all, only the last one counts.
func (t *term) reachInstants(ctx context.Context, schedules []*weirv1.Schedule, now time.Time) (next time.Time) {
	for _, s := range schedules {
		clock, err := workflow.NewClock(s.Starts)
		if err != nil || len(clock) == 0 {
			continue // It was checked when the schedule was added, by a program that knew more.
		}
		decided := s.Decided.AsTime()
		if instant, missed := clock.Last(decided, now); !instant.IsZero() {
			reached := &weirv1.ScheduleInstant{Schedule: s.Name, Instant: timestamppb.New(instant), Missed: missed}
			if _, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_ScheduleInstant{ScheduleInstant: reached}}); err != nil {
				t.logger.Debug("schedule trigger rejected", "schedule", s.Name, "error", err)
			}
			decided = instant
		}
		if coming := clock.Next(decided); !coming.IsZero() && (next.IsZero() || coming.Before(next)) {
			next = coming
		}
	}
	return next
}

// submitFiring submits the run of a firing, records why there can be none, or cancels the run that is in its way. After an error it is to
// be tried again.
func (t *term) submitFiring(ctx context.Context, due state.Due) error {
	if due.Replaces != "" {
		_, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: due.Replaces}})
		return err
	}
	own := t.ofSchedule(due)
	run, err := own.compile(forTeam(ctx, due.Team), due.Request, own.causeOf(due.Firing)...)
	var overQuota error
	if t.blobs.Store != nil {
		overQuota = t.collector.CheckQuota(ctx, due.Team)
	}
	if err = cmp.Or(err, overQuota); err != nil {
		return t.failFiring(forTeam(ctx, due.Team), due, err, overQuota == nil) // Over its quota a team runs no step.
	}
	return t.submitScheduled(ctx, due, run)
}

// ofSchedule returns the view of the team that owns a schedule.
func (t *term) ofSchedule(due state.Due) *term { return t.within(cmp.Or(due.Team, rbac.DefaultTeam)) }

// submitScheduled submits a run for a firing.
func (t *term) submitScheduled(ctx context.Context, due state.Due, run *weirv1.Run) error {
	t.ofSchedule(due).inheritNames(run, due.Names)
	if err := t.sign(ctx, run, due.Request); err != nil {
		return err
	}
	run.Schedule, run.Firing, run.Chain = due.Schedule, due.Firing.Number, due.Firing.Chain
	run.User, run.Tags, run.Note = due.User, due.Request.GetTags(), due.Request.GetNote()
	_, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: run}})
	return err
}

// causeOf returns what the names in a spec mean that started it: several versions may have come since, and each has its run.
func (t *term) causeOf(firing *weirv1.Firing) (known []*weirv1.NameUse) {
	version := firing.GetVersion()
	if version == nil {
		return nil
	}
	t.store.view(func(m *state.Machine) {
		use, err := m.Find(version.Kind, workflow.Name{Base: version.Name, Version: strconv.FormatUint(version.Version, 10)})
		if err != nil {
			return // It was removed: the name means what it does now.
		}
		for _, written := range []string{version.Written, version.Written + " or none"} {
			named := proto.CloneOf(use)
			named.Written = written
			known = append(known, named)
		}
	})
	return known
}

func (s *controlService) PutSchedule(ctx context.Context, request *weirv1.PutScheduleRequest) (*weirv1.PutScheduleResponse, error) {
	t := callOf(ctx).term
	if err := t.named(); err != nil {
		return nil, err
	}
	run := request.GetRun()
	var inherited []*weirv1.NameUse
	if run != nil {
		run.User = callOf(ctx).user
		var err error
		inherited, err = t.completeBase(ctx, run)
		if err == nil {
			err = checkSize(run)
		}
		if err == nil {
			err = writeSettings(run)
		}
		if err != nil {
			return nil, err
		}
	}
	options := workflow.Options{Inputs: run.GetInputs(), Workflows: run.GetWorkflows(), Secrets: t.hasSecret(ctx)}
	compiled, err := workflow.Compile(run.GetSpecName(), run.GetSpec(), options)
	if err == nil {
		options.Names = (&names{t: t.within(t.team), awaited: compiled.Starts}).find
		compiled, err = workflow.Compile(run.GetSpecName(), run.GetSpec(), options)
	}
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if len(compiled.Starts) == 0 {
		return nil, status.Errorf(codes.InvalidArgument,
			"%s has no start trigger; add one such as 'start: [{cron: \"0 3 * * *\"}]' in YAML or "+"'@weir.workflow(start=[{\"cron\": \"0 3 * * *\"}])' in Python", run.GetSpecName())
	}
	if err := t.mayDeploy(run); err != nil {
		return nil, err
	}
	response := new(weirv1.PutScheduleResponse)
	t.store.view(func(m *state.Machine) { response.Replaced = len(m.Schedules(compiled.Name)) > 0 })
	schedule := &weirv1.Schedule{Name: compiled.Name, Request: run, Starts: compiled.Starts, Overlap: compiled.Overlap, User: callOf(ctx).user}
	if t.has(state.RuleScopes) {
		schedule.Names = inherited
	}
	if t.has(state.RuleScheduleOwners) {
		schedule.Authority = authorityFor(run, callOf(ctx).secret)
	}
	if _, err := t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_PutSchedule{PutSchedule: schedule}}); err != nil {
		return nil, err
	}
	listed, err := s.ListSchedules(ctx, &weirv1.ListSchedulesRequest{Name: compiled.Name})
	if err == nil && len(listed.Schedules) == 1 {
		response.Schedule = listed.Schedules[0]
	}
	return response, err
}

func (s *controlService) ListSchedules(ctx context.Context, request *weirv1.ListSchedulesRequest) (*weirv1.ListSchedulesResponse, error) {
	response := new(weirv1.ListSchedulesResponse)
	err := callOf(ctx).term.read(ctx, func(m *state.Machine) { response.Schedules = m.Schedules(request.GetName()) })
	for _, schedule := range response.Schedules {
		schedule.Described = workflow.DescribeStarts(schedule.Starts)
		if schedule.Suspended != "" { // Clients that do not know suspensions show the problem.
			schedule.Problem = state.Suspension(schedule)
		} else if clock, err := workflow.NewClock(schedule.Starts); err == nil && !schedule.Paused {
			if next := clock.Next(schedule.Decided.AsTime()); !next.IsZero() {
				schedule.Next = timestamppb.New(next)
			}
		}
		if schedule.RunId != "" {
			if run, err := callOf(ctx).term.loadRun(ctx, schedule.RunId); err == nil { // Otherwise it was removed, or the archive is away.
				schedule.RunState = run.State
			}
		}
	}
	return response, err
}

// checkTriggerQuota refuses a manual trigger whose run the store quota would refuse, because the caller would otherwise
// see a success and no run.
func (t *term) checkTriggerQuota(ctx context.Context, request *weirv1.ChangeScheduleRequest) error {
	if request.GetAction() != weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER || request.GetName() == "" {
		return nil
	}
	var schedules []*weirv1.Schedule
	if t.store.view(func(m *state.Machine) { schedules = m.Schedules(request.GetName()) }); len(schedules) == 0 {
		return nil
	}
	return t.checkStoreQuota(ctx, schedules[0].Team, request.GetRequestId())
}

func (s *controlService) ChangeSchedule(ctx context.Context, request *weirv1.ChangeScheduleRequest) (*weirv1.ChangeScheduleResponse, error) {
	err := callOf(ctx).term.checkTriggerQuota(ctx, request)
	if err != nil {
		return nil, err
	}
	if request.GetAction() == weirv1.ScheduleAction_SCHEDULE_ACTION_TAKE_OVER {
		err = takeOverSchedule(ctx, request)
	} else {
		_, err = callOf(ctx).term.execute(ctx, &weirv1.Entry{
			RequestId: request.GetRequestId(), Command: &weirv1.Entry_ChangeSchedule{ChangeSchedule: request},
		})
	}
	if errors.Is(err, state.ErrNotFound) {
		err = status.Errorf(codes.NotFound, "schedule %q not found", request.GetName())
	}
	return &weirv1.ChangeScheduleResponse{}, err
}
