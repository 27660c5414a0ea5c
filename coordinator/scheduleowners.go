package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// migrationPause is the time between two attempts to migrate schedules, which may need the blob store.
const migrationPause = 5 * time.Second

// authorityFor returns the permission that a schedule of this workflow runs under.
func authorityFor(request *weirv1.SubmitRunRequest, clusterSecret bool) *weirv1.ScheduleAuthority {
	authority := &weirv1.ScheduleAuthority{Role: weirv1.Right_RIGHT_SUBMITTER, ClusterSecret: clusterSecret}
	if deployingStep(request) != "" {
		authority.Role = weirv1.Right_RIGHT_OPERATOR
	}
	return authority
}

// takeOverSchedule makes the caller the owner of a schedule. Any team member who could have added it may take over a
// suspended one; an active one follows the rule for changing another user's schedule.
func takeOverSchedule(ctx context.Context, request *weirv1.ChangeScheduleRequest) error {
	who := callOf(ctx)
	t := who.term
	if err := t.knows(ctx, state.RuleScheduleOwners); err != nil {
		return err
	}
	var s *weirv1.Schedule
	if err := t.read(ctx, func(m *state.Machine) { s = m.Schedule(request.GetName()) }); err != nil {
		return err
	}
	if s == nil {
		return state.ErrNotFound
	}
	authority := authorityFor(s.Request, who.secret)
	denied := who.caller.Lacks(rbac.Right(authority.Role), s.Team)
	if denied == nil && s.Suspended == "" {
		denied = t.mayChange(state.Thing{Kind: state.KindSchedule, Name: s.Name}, state.Owner{Team: s.Team, User: s.User})
	}
	if denied != nil {
		return status.Error(codes.PermissionDenied, denied.Error())
	}
	owner := &weirv1.ScheduleOwner{Schedule: s.Name, CreatedAt: s.CreatedAt, User: who.user, Authority: authority}
	_, err := t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_ScheduleOwner{ScheduleOwner: owner}})
	return err
}

// changeRoles commits a change of users or teams, and returns the schedules that it has suspended.
func (t *term) changeRoles(ctx context.Context, change *weirv1.AccessChange) (suspended []string, err error) {
	var before []string
	t.store.view(func(m *state.Machine) { before = m.SuspendedSchedules() })
	if err := t.changeAccess(ctx, change); err != nil {
		return nil, err
	}
	t.store.view(func(m *state.Machine) { suspended = m.SuspendedSchedules() })
	return slices.DeleteFunc(suspended, func(name string) bool { return slices.Contains(before, name) }), nil
}

// migrateSchedules gives an authority to the schedules from before format 6, until ctx ends. Their firings wait until then.
func (t *term) migrateSchedules(ctx context.Context) {
	for ctx.Err() == nil {
		var schedules []*weirv1.Schedule
		changed := t.store.watch(aboutSchedules, func(m *state.Machine) { schedules = m.UnmigratedSchedules() })
		if err := t.migrateOwners(ctx, schedules); err != nil && ctx.Err() == nil {
			t.logger.Warn("cannot check the owners of schedules from an earlier release; their runs are delayed", "error", err)
			wait(ctx, nil, time.Now().Add(migrationPause))
			continue
		}
		wait(ctx, changed, time.Time{})
	}
}

// migrateOwners reads the audit log only for schedules whose user lacks the role: that is either a removed user, or the
// label of a caller who had the cluster secret.
func (t *term) migrateOwners(ctx context.Context, schedules []*weirv1.Schedule) error {
	commit := func(s *weirv1.Schedule) error {
		owner := &weirv1.ScheduleOwner{Schedule: s.Name, CreatedAt: s.CreatedAt, User: s.User, Authority: s.Authority, Migration: true}
		_, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_ScheduleOwner{ScheduleOwner: owner}})
		if errors.Is(err, state.ErrStale) || errors.Is(err, state.ErrNotFound) {
			return nil // It was replaced, taken over or removed in the meantime.
		}
		return err
	}
	var ambiguous []*weirv1.Schedule
	for _, s := range schedules {
		s.Authority = authorityFor(s.Request, s.User == "")
		var missing string
		t.store.view(func(m *state.Machine) { missing = m.MissingRole(s.User, s.Team, rbac.Right(s.Authority.Role)) })
		if missing != "" && s.User != "" {
			ambiguous = append(ambiguous, s)
		} else if err := commit(s); err != nil {
			return err
		}
	}
	search := audit.NewScheduleSearch(ambiguous)
	if len(ambiguous) > 0 && t.trail.Trail != nil {
		if _, err := t.trail.Read(ctx, search.Visit); err != nil {
			return fmt.Errorf("read the audit log: %w", err)
		}
	}
	for _, s := range ambiguous {
		byUser, found := search.AddedByUser(s.Name)
		if !found {
			t.store.view(func(m *state.Machine) { byUser = m.KnowsPerson(s.User) })
		}
		s.Authority.ClusterSecret = !byUser
		if err := commit(s); err != nil {
			return err
		}
	}
	return nil
}
