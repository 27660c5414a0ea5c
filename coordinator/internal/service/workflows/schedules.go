package workflows

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// runSchedules commits cron triggers as they come due and submits the runs of firings, until ctx is canceled. Package
// state decides which triggers become firings.
func (c *call) runSchedules(ctx context.Context) {
	slow := newBackground(c.Logger())
	defer slow.wait()
	for ctx.Err() == nil {
		start := time.Now()
		var schedules []*weirv1.Schedule
		var due []stateview.Due
		changed := c.Watch(fsm.TopicSchedules, func(m *state.Machine) { schedules, due = stateview.ActiveSchedules(m), stateview.DueFirings(m) })
		now, err := c.Clock().Now(ctx)
		if err != nil {
			wait.Sleep(ctx, consensus.RetryInterval)
			continue
		}
		next := c.commitDueTriggers(ctx, schedules, now)
		for _, firing := range due {
			if firing.Unmigrated {
				continue
			}
			if firing.NotBefore.After(now) {
				if next.IsZero() || firing.NotBefore.Before(next) {
					next = firing.NotBefore
				}
				continue
			}
			if len(firing.LiveInputs) > 0 {
				slow.start(ctx, firing.Schedule, func() error { return c.submitFiring(ctx, firing) })
			} else if err := c.submitFiring(ctx, firing); err != nil && ctx.Err() == nil {
				c.Logger().Debug("scheduled run not submitted yet", "schedule", firing.Schedule, "error", err)
				if retryAt := now.Add(consensus.RetryInterval); next.IsZero() || retryAt.Before(next) {
					next = retryAt
				}
			}
		}
		elapsed := time.Since(start)
		if !next.IsZero() {
			next = start.Add(next.Sub(now)) // on the monotonic clock
		}
		slow.until(ctx, changed, next)
		wait.Throttle(ctx, start, elapsed)
	}
}

// commitDueTriggers commits the cron times that have passed, and returns the next one. If several have passed,
// the schedule's catch_up selects those that fire.
func (c *call) commitDueTriggers(ctx context.Context, schedules []*weirv1.Schedule, now time.Time) (next time.Time) {
	for _, s := range schedules {
		table, err := timetable.Of(s)
		if err != nil {
			continue // It was valid for the newer release that added it.
		}
		decidedAt := s.Decided.AsTime()
		if reached := intervals.Next(s, table, now); reached != nil {
			if err := c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ScheduleInstant{ScheduleInstant: reached}}); err != nil {
				c.Logger().Debug("schedule trigger rejected", "schedule", s.Name, "error", err)
			}
			decidedAt = reached.Instant.AsTime()
		}
		nextTime := table.Next(decidedAt)
		if isAhead(s, now) {
			c.rewindSchedule(ctx, s.Name, table, now)
			nextTime = now.Add(rewindInterval)
		}
		if !nextTime.IsZero() && (next.IsZero() || nextTime.Before(next)) {
			next = nextTime
		}
	}
	return next
}

// submitFiring submits the run of a firing, records why it cannot start, or cancels the run that it replaces. The
// caller retries on an error.
func (c *call) submitFiring(ctx context.Context, due stateview.Due) error {
	if due.Replaces != "" {
		return c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Cancel{Cancel: due.Replaces}})
	}
	scoped := c.forSchedule(due)
	var overQuota error
	if c.Blobs().Store != nil {
		overQuota = c.retention.Collector().CheckQuota(ctx, due.Team)
	}
	if overQuota != nil {
		return c.failFiring(auth.WithTeam(ctx, due.Team), due, overQuota, false) // A team over its quota does not run failure handlers either.
	}
	request, err := scoped.withCurrentFiles(ctx, due)
	if mustWait(ctx, due, err) {
		return err
	}
	var run *weirv1.Run
	if err == nil {
		run, err = scoped.compile(auth.WithTeam(ctx, due.Team), request, scoped.triggerNames(due.Firing)...)
	}
	if err != nil {
		return c.failFiring(auth.WithTeam(ctx, due.Team), due, err, true)
	}
	return c.submitScheduled(ctx, due, run)
}

// forSchedule returns the view of the team that owns a schedule.
func (c *call) forSchedule(due stateview.Due) *call {
	return c.forTeam(access.TeamName(due.Team))
}

// submitScheduled submits a run for a firing.
func (c *call) submitScheduled(ctx context.Context, due stateview.Due, run *weirv1.Run) error {
	c.forSchedule(due).inheritNames(run, due.Names)
	if err := c.setSubmitter(ctx, run, due.Request); err != nil {
		return err
	}
	run.Schedule, run.Firing, run.Chain = due.Schedule, due.Firing.Number, due.Firing.Chain
	run.User, run.Tags, run.Note = due.User, due.Request.GetTags(), due.Request.GetNote()
	var err error
	if run.LogicalTime, err = firingTime(due); err != nil {
		return err
	}
	if due.Backfill != nil {
		markBackfill(run, due)
	}
	return c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Submit{Submit: run}})
}

// triggerNames pins the names in a spec to the version that triggered the firing. Newer versions may exist by now, and
// each gets a separate run.
func (c *call) triggerNames(firing *weirv1.Firing) (known []*weirv1.NameUse) {
	version := firing.GetVersion()
	if version == nil {
		return nil
	}
	c.View(func(m *state.Machine) {
		use, err := m.Find(version.Kind, workflow.Name{Base: version.Name, Version: strconv.FormatUint(version.Version, 10)})
		if err != nil {
			return // The version was removed, so the name resolves normally.
		}
		for _, written := range []string{version.Written, version.Written + " or none"} {
			named := proto.CloneOf(use)
			named.Written = written
			known = append(known, named)
		}
	})
	return known
}

func (h Handler) PutSchedule(ctx context.Context, request *weirv1.PutScheduleRequest) (*weirv1.PutScheduleResponse, error) {
	c := h.newCall(ctx)
	run := request.GetRun()
	var inherited []*weirv1.NameUse
	if run != nil {
		run.User = auth.CallOf(ctx).User
		var err error
		inherited, err = c.applyBase(ctx, run)
		if err == nil {
			err = checkSize(run)
		}
		if err == nil {
			err = applySettings(run)
		}
		if err == nil {
			err = checkCredentials(run)
		}
		if err != nil {
			return nil, err
		}
	}
	options := workflow.Options{Inputs: run.GetInputs(), Workflows: run.GetWorkflows(), Secrets: c.secretChecker(ctx), Destinations: c.destinationChecker(ctx)}
	options.Buckets = c.bucketChecker(ctx)
	compiled, err := workflow.Compile(run.GetSpecName(), run.GetSpec(), options)
	var fileInputs []workflow.NeededFile
	if err == nil {
		fileInputs = compiled.FileInputs()
		options.Names = (&nameResolver{call: c.forTeam(c.Team()), triggers: compiled.Starts}).find
		compiled, err = workflow.Compile(run.GetSpecName(), run.GetSpec(), options)
	}
	if err == nil {
		err = compiled.CheckLocks(run.GetCode())
	}
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if len(compiled.Starts) == 0 {
		return nil, status.Errorf(codes.InvalidArgument,
			"%s has no start trigger; add one such as 'start: [{cron: \"0 3 * * *\"}]' in YAML or "+
				"'@weir.workflow(start=[{\"cron\": \"0 3 * * *\"}])' in Python", run.GetSpecName())
	}
	if run.Time != "" {
		return nil, status.Error(codes.InvalidArgument, "time: each run of a schedule has its own; remove the field")
	}
	if err := c.checkDeployPermission(run); err != nil {
		return nil, err
	}
	liveInputs, err := c.forTeam(cmp.Or(c.Team(), auth.CallerTeam(ctx))).separateLiveInputs(ctx, run, fileInputs, request.GetFixedInputs())
	if err != nil {
		return nil, err
	}
	response := new(weirv1.PutScheduleResponse)
	c.View(func(m *state.Machine) { response.Replaced = len(stateview.Schedules(m, compiled.Name)) > 0 })
	run.Code = storableCode(run.Code)
	schedule := &weirv1.Schedule{Name: compiled.Name, Request: run, Starts: compiled.Starts, Overlap: compiled.Overlap, User: auth.CallOf(ctx).User}
	schedule.CatchUp, schedule.DeadlineMs = compiled.CatchUp, uint64(compiled.Deadline.Milliseconds())
	schedule.LiveInputs, schedule.Notify, schedule.Names = liveInputs, compiled.Notify, inherited
	schedule.Authority = c.authorityFor(c.Team(), run, auth.CallOf(ctx).HasClusterSecret)
	if err := c.Commit(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_PutSchedule{PutSchedule: schedule}}); err != nil {
		return nil, err
	}
	listed, err := h.ListSchedules(ctx, &weirv1.ListSchedulesRequest{Name: compiled.Name})
	if err == nil && len(listed.Schedules) == 1 {
		response.Schedule = listed.Schedules[0]
		response.Transition = transitionOf(response.Schedule)
	}
	return response, err
}

// transitionOf returns the first interval of a schedule's new cron triggers, if it was added to replace others.
func transitionOf(s *weirv1.Schedule) *weirv1.LogicalTime {
	table, err := timetable.Of(s)
	if err != nil || len(s.Earlier) == 0 || !proto.Equal(s.Earlier[len(s.Earlier)-1].Until, s.CreatedAt) {
		return nil
	}
	if next := table.Next(s.CreatedAt.AsTime()); !next.IsZero() {
		return table.At(next)
	}
	return nil
}

func (h Handler) ListSchedules(ctx context.Context, request *weirv1.ListSchedulesRequest) (*weirv1.ListSchedulesResponse, error) {
	c := h.newCall(ctx)
	response := new(weirv1.ListSchedulesResponse)
	files := make(map[string][]*weirv1.InputFile)
	err := c.Read(ctx, func(m *state.Machine) {
		response.Schedules = stateview.Schedules(m, request.GetName())
		for _, schedule := range response.Schedules {
			files[schedule.Name] = stateview.ScheduleFiles(m, schedule.Name)
		}
	})
	for _, schedule := range response.Schedules {
		schedule.FixedInputs = fixedInputs(schedule, files[schedule.Name])
		schedule.Described = workflow.DescribeStarts(schedule.Starts)
		if schedule.Suspended != "" { // Clients that do not know suspensions show the problem.
			schedule.Problem = intervals.Suspension(schedule)
		} else if table, err := timetable.Of(schedule); err == nil && !schedule.Paused {
			if next := table.Next(schedule.Decided.AsTime()); !next.IsZero() {
				schedule.Next = timestamppb.New(next)
			}
		}
		for _, drop := range schedule.Drops {
			if schedule.Problem == "" && !schedule.Paused && drop.Firing == schedule.Firings {
				schedule.Problem = "the last trigger was dropped: " + intervals.Explain(schedule.Name, drop)
			}
		}
		if schedule.RunId != "" {
			if run, err := c.runs().Load(ctx, schedule.RunId); err == nil { // Otherwise it was removed, or the archive is unavailable.
				schedule.RunState = run.State
			}
		}
	}
	return response, err
}

// checkTriggerQuota refuses a manual trigger whose run the store quota would refuse, because the caller would otherwise
// see a success and no run.
func (c *call) checkTriggerQuota(ctx context.Context, request *weirv1.ChangeScheduleRequest) error {
	if request.GetAction() != weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER || request.GetName() == "" {
		return nil
	}
	var schedules []*weirv1.Schedule
	c.View(func(m *state.Machine) { schedules = stateview.Schedules(m, request.GetName()) })
	if len(schedules) == 0 {
		return nil
	}
	return c.retention.CheckQuota(ctx, schedules[0].Team, request.GetRequestId())
}

func (h Handler) ChangeSchedule(ctx context.Context, request *weirv1.ChangeScheduleRequest) (*weirv1.ChangeScheduleResponse, error) {
	c := h.newCall(ctx)
	err := c.checkTriggerQuota(ctx, request)
	if err == nil {
		err = c.resolveTriggerTime(ctx, request)
	}
	if err != nil {
		return nil, err
	}
	request.User = auth.CallOf(ctx).User
	if request.GetAction() == weirv1.ScheduleAction_SCHEDULE_ACTION_TAKE_OVER {
		err = h.takeOverSchedule(ctx, request)
	} else {
		err = c.Commit(ctx, &weirv1.Entry{
			RequestId: request.GetRequestId(), Command: &weirv1.Entry_ChangeSchedule{ChangeSchedule: request},
		})
	}
	if errors.Is(err, rules.ErrNotFound) {
		err = status.Errorf(codes.NotFound, "schedule %q not found", request.GetName())
	}
	return &weirv1.ChangeScheduleResponse{}, err
}

// failFiring records that the run of a firing cannot start. It submits a run that fails with the problem, so that the
// failure is listed and counted like any other. If runHandlers is set, the workflow's failure handlers run in it. If
// that run is refused too, only the schedule shows the problem.
func (c *call) failFiring(ctx context.Context, due stateview.Due, problem error, runHandlers bool) error {
	run, err := c.failedRun(ctx, due, problem, runHandlers)
	if err == nil {
		err = c.submitScheduled(ctx, due, run)
	}
	if err == nil {
		return nil
	}
	c.Logger().Warn("cannot record the failed run of a schedule", "schedule", due.Schedule, "error", err)
	failure := &weirv1.ScheduleFailure{Schedule: due.Schedule, Firing: due.Firing.Number, Problem: problem.Error()}
	return c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ScheduleFailure{ScheduleFailure: failure}})
}

// failedRun returns the run for failFiring. To find the handlers, it compiles the workflow as if all its secrets, models
// and datasets existed. If even that fails, the run has no steps.
func (c *call) failedRun(ctx context.Context, due stateview.Due, problem error, handlers bool) (*weirv1.Run, error) {
	id, err := lookup.NewRunID()
	if err != nil {
		return nil, err
	}
	scoped, request := c.forSchedule(due), due.Request
	run := &weirv1.Run{
		Id: id, State: weirv1.RunState_RUN_STATE_PENDING, Workflow: due.Schedule, Spec: request.GetSpec(), SpecSha256: cas.Digest([]byte(request.GetSpec())),
		Inputs: request.GetInputs(), Workflows: request.GetWorkflows(), Numerics: c.Config().Numerics, Edition: uint32(c.Edition()), LogFormat: c.Format(),
	}
	run.StartError, _, _ = strings.Cut(problem.Error(), "\n") // An excerpt of the file follows.
	found := &nameResolver{call: scoped, known: scoped.triggerNames(due.Firing)}
	resolveLeniently := func(kind workflow.Kind, name workflow.Name) (string, error) {
		value, err := found.find(kind, name)
		if err != nil && kind != workflow.WorkflowKind {
			return placeholderValue, nil
		}
		return value, err
	}
	options := workflow.Options{Inputs: request.GetInputs(), Workflows: request.GetWorkflows(), Names: resolveLeniently}
	if compiled, err := workflow.Compile(request.GetSpecName(), request.GetSpec(), options); err == nil && handlers {
		steps := &weirv1.Run{Steps: compiled.Steps()}
		if edition.Edition(run.Edition).Has(compiled.Edition()) && scoped.checkNamesFree(steps) == nil {
			compiled.Fill(run)
			run.Names = found.used
			setTurns(run, compiled)
		}
	}
	return run, scoped.packFiles(ctx, run, request)
}

// migrationRetryInterval is the time between attempts to migrate schedules, which may need the blob store.
const migrationRetryInterval = 5 * time.Second

// authorityFor returns the permission that a team's schedule of this workflow runs under.
func (c *call) authorityFor(team string, request *weirv1.SubmitRunRequest, clusterSecret bool) *weirv1.ScheduleAuthority {
	authority := &weirv1.ScheduleAuthority{Role: weirv1.Right_RIGHT_SUBMITTER, ClusterSecret: clusterSecret}
	names := &nameResolver{call: c.forTeam(team)} // for steps that run a registered workflow
	if operatorAction(request, names.find) != "" {
		authority.Role = weirv1.Right_RIGHT_OPERATOR
	}
	return authority
}

// takeOverSchedule makes the caller the owner of a schedule. A suspended schedule may be taken over by any team member
// who could have added it. For an active schedule, the rule for changing another user's schedule applies.
func (h Handler) takeOverSchedule(ctx context.Context, request *weirv1.ChangeScheduleRequest) error {
	caller := auth.CallOf(ctx)
	c := h.newCall(ctx)
	var s *weirv1.Schedule
	if err := c.Read(ctx, func(m *state.Machine) { s = m.Schedule(request.GetName()) }); err != nil {
		return err
	}
	if s == nil {
		return rules.ErrNotFound
	}
	authority := c.authorityFor(access.TeamName(s.Team), s.Request, caller.HasClusterSecret)
	denyErr := caller.Caller.Require(rbac.Role(authority.Role), s.Team)
	if denyErr == nil && s.Suspended == "" {
		denyErr = c.MayChange(access.Object{Kind: access.KindSchedule, Name: s.Name}, access.Owner{Team: s.Team, User: s.User})
	}
	if denyErr != nil {
		return status.Error(codes.PermissionDenied, denyErr.Error())
	}
	owner := &weirv1.ScheduleOwner{Schedule: s.Name, CreatedAt: s.CreatedAt, User: caller.User, Authority: authority}
	return c.Commit(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_ScheduleOwner{ScheduleOwner: owner}})
}

// migrateSchedules assigns an authority to each schedule that predates format 6, and returns when all have one or ctx is
// canceled. It may need the blob store, so only the firings of such schedules wait for it.
func (c *call) migrateSchedules(ctx context.Context) {
	for {
		var schedules []*weirv1.Schedule
		c.View(func(m *state.Machine) { schedules = stateview.UnmigratedSchedules(m) })
		err := c.migrateOwners(ctx, schedules)
		if err == nil || ctx.Err() != nil {
			return
		}
		c.Logger().Warn("cannot check the owners of schedules from an earlier release; their runs are delayed", "error", err)
		wait.Until(ctx, nil, time.Now().Add(migrationRetryInterval))
	}
}

// migrateOwners assigns an authority to the given schedules. It reads the audit log only for schedules whose user lacks
// the required role. The stored name is then either a removed user, or the label of a caller who had the cluster secret.
func (c *call) migrateOwners(ctx context.Context, schedules []*weirv1.Schedule) error {
	commit := func(s *weirv1.Schedule) error {
		owner := &weirv1.ScheduleOwner{Schedule: s.Name, CreatedAt: s.CreatedAt, User: s.User, Authority: s.Authority, Migration: true}
		err := c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ScheduleOwner{ScheduleOwner: owner}})
		if errors.Is(err, rules.ErrStale) || errors.Is(err, rules.ErrNotFound) {
			return nil // It was replaced, taken over or removed in the meantime.
		}
		return err
	}
	var ambiguous []*weirv1.Schedule
	for _, s := range schedules {
		s.Authority = c.authorityFor(access.TeamName(s.Team), s.Request, s.User == "")
		var missing string
		c.View(func(m *state.Machine) { missing = m.MissingRole(s.User, s.Team, rbac.Role(s.Authority.Role)) })
		if missing != "" && s.User != "" {
			ambiguous = append(ambiguous, s)
		} else if err := commit(s); err != nil {
			return err
		}
	}
	search := audit.NewScheduleSearch(ambiguous)
	if len(ambiguous) > 0 && c.auditor.Log != nil {
		if _, err := c.auditor.Read(ctx, search.Visit); err != nil {
			return fmt.Errorf("read the audit log: %w", err)
		}
	}
	for _, s := range ambiguous {
		byUser, found := search.AddedByUser(s.Name)
		if !found {
			c.View(func(m *state.Machine) { byUser = m.Directory().HasUser(s.User) })
		}
		s.Authority.ClusterSecret = !byUser
		if err := commit(s); err != nil {
			return err
		}
	}
	return nil
}
