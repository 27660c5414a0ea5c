package coordinator

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/rbac"
)

const (
	// maxListed is how many gangs an answer has at most.
	maxListed = 5000
	// maxExpected is for how many gangs at the front of the queue starts are expected, and maxGrounded for how many of a run the position is explained.
	maxExpected, maxGrounded = 2000, 5
)

// ListQueue tells what waits, in order.
func (s *controlService) ListQueue(ctx context.Context, request *weirv1.ListQueueRequest) (*weirv1.ListQueueResponse, error) {
	t := callOf(ctx).term
	var run *weirv1.Run
	if request.GetRun() != "" {
		var err error
		if run, err = t.findRun(ctx, request.Run); err != nil {
			return nil, err
		}
	}
	view, err := t.freshQueue(ctx)
	if err != nil {
		return nil, err
	}
	plan, limit := view.whole.Plan, cmp.Or(int(min(request.GetLimit(), maxListed)), maxShown)
	if t.store.teams == nil {
		plan = plan.Unveiled()
	}
	response := &weirv1.ListQueueResponse{Total: uint32(len(plan.Waiting))}
	t.store.view(func(m *state.Machine) {
		for i := range plan.Waiting {
			w := &plan.Waiting[i]
			if w.Team != "" && !t.store.teams.Has(w.Team) || request.GetPerson() != "" && w.Person != request.Person ||
				request.GetTeam() != "" && w.Team != request.Team || run != nil && !m.IsPartOf(w.Key, run.Id) {
				continue
			}
			if response.Matching++; len(response.Gangs) < limit {
				if gang := m.QueuedGang(w); gang != nil {
					gang.Position = uint32(i + 1)
					response.Gangs = append(response.Gangs, gang)
				} else {
					response.Matching--
				}
			}
		}
	})
	if len(response.Gangs) == 0 {
		return response, nil
	}
	expected := plan.Expect(min(int(response.Gangs[len(response.Gangs)-1].Position), maxExpected), t.probableEnd(time.Now()))
	for n, gang := range response.Gangs {
		i := int(gang.Position) - 1
		gang.Reason = plan.Reason(&plan.Waiting[i])
		if i < len(expected) && !expected[i].IsZero() {
			gang.Expected = timestamppb.New(expected[i])
		}
		if run != nil && n < maxGrounded {
			gang.Grounds, gang.Advice = plan.Grounds(i, view.shares), plan.Advice(&plan.Waiting[i])
		}
	}
	return response, nil
}

// ShowShares tells what teams and people may have, and what they use.
func (s *controlService) ShowShares(ctx context.Context, _ *weirv1.ShowSharesRequest) (*weirv1.ShowSharesResponse, error) {
	t := callOf(ctx).term
	view, err := t.freshQueue(ctx)
	if err != nil {
		return nil, err
	}
	response := &weirv1.ShowSharesResponse{Settings: new(weirv1.QueueSettings)}
	t.store.view(func(m *state.Machine) { proto.Merge(response.Settings, m.QueueSettings()) })
	people := map[string]bool{schedule.Everybody: true, t.caller.Name: true}
	for _, share := range view.shares {
		if t.store.teams.Has(share.Team) {
			response.Shares, people[share.Person] = append(response.Shares, share), true
		}
	}
	if t.store.teams != nil {
		maps.DeleteFunc(response.Settings.Teams, func(name string, _ *weirv1.Allowance) bool {
			return name != schedule.Everybody && !t.store.teams.Has(name)
		})
		maps.DeleteFunc(response.Settings.People, func(name string, _ *weirv1.Allowance) bool { return !people[name] })
	}
	return response, nil
}

// SetQueueSettings says how the cluster is shared.
func (s *controlService) SetQueueSettings(ctx context.Context, request *weirv1.SetQueueSettingsRequest) (*weirv1.SetQueueSettingsResponse, error) {
	t, settings := callOf(ctx).term, cmp.Or(request.GetSettings(), new(weirv1.QueueSettings))
	if err := t.knows(ctx, state.RuleQueue); err != nil {
		return nil, err
	}
	if settings.CrossTeamPreemption != 0 {
		if err := t.knows(ctx, state.RuleCrossTeamPreemption); err != nil {
			return nil, err
		}
	}
	if err := schedule.CheckSettings(settings); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if _, err := t.execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_QueueSettings{QueueSettings: settings}}); err != nil {
		return nil, refusal(err)
	}
	response := new(weirv1.SetQueueSettingsResponse)
	t.store.store.view(func(m *state.Machine) {
		response.Warnings = schedule.Overcommitted(settings, m.Room())
		for _, name := range slices.Sorted(maps.Keys(settings.Teams)) {
			exists := slices.ContainsFunc(m.Access().GetTeams(), func(team *weirv1.Team) bool { return team.Name == name })
			if !exists && name != schedule.Everybody && name != rbac.DefaultTeam {
				unknown := &state.UnknownTeamError{Name: name, Nearest: m.NearestTeam(name, *t.caller)}
				response.Warnings = append(response.Warnings, unknown.Error())
			}
		}
	})
	return response, nil
}

// SetPriority moves a run in the queue.
func (s *controlService) SetPriority(ctx context.Context, request *weirv1.SetPriorityRequest) (*weirv1.SetPriorityResponse, error) {
	t := callOf(ctx).term
	if err := t.knows(ctx, state.RuleQueue); err != nil {
		return nil, err
	}
	run, err := t.findRun(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if p := request.GetPriority(); p < weirv1.Priority_PRIORITY_LOW || p > weirv1.Priority_PRIORITY_HIGH {
		return nil, status.Error(codes.InvalidArgument, "priority: missing or invalid; use low, normal or high")
	}
	wanted := &weirv1.SetPriorityRequest{Run: run.Id, Priority: request.Priority}
	if _, err = t.changeRun(ctx, run.Id, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_SetPriority{SetPriority: wanted}}); err != nil {
		return nil, err
	}
	if run, err = t.changedRun(run.Id); err != nil {
		return nil, err
	}
	return &weirv1.SetPriorityResponse{Run: run, Granted: t.granted(run)}, nil
}

// granted returns the priority that a run has in the queue. One that is not in the state yet is of the caller's team.
func (t *term) granted(run *weirv1.Run) (priority weirv1.Priority) {
	t.store.view(func(m *state.Machine) {
		priority = schedule.Granted(m.QueueSettings(), t.teamOf(run), run.User, run.Priority)
	})
	return priority
}

func (t *term) teamOf(run *weirv1.Run) string {
	if run.Number == 0 {
		return cmp.Or(run.Team, t.team, rbac.DefaultTeam)
	}
	return cmp.Or(run.Team, rbac.DefaultTeam)
}
