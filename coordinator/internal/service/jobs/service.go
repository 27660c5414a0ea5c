// Package jobs serves the API methods for Slurm-compatible batch jobs and for the scheduling queue.
//
// Handler implements the gRPC methods. Service holds their state for one leader term. Each method starts with newCall,
// whose leader.Term shows only the caller's teams.
package jobs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/retention"
	"github.com/weir-ml/weir/coordinator/internal/scheduler"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Handler implements this package's methods of weirv1.ControlServer.
type Handler struct {
	// ServiceOf returns the Service of the term in which a call was admitted.
	ServiceOf func(context.Context) *Service
}

// Service holds the dependencies and in-memory state of the handlers for one term.
type Service struct {
	finder    *lookup.Finder
	owners    *ownership.Registry
	retention *retention.Manager
	scheduler *scheduler.Scheduler

	blobs blobCache
}

// New returns the service for a term.
func New(
	finder *lookup.Finder, owners *ownership.Registry, retentionManager *retention.Manager, queue *scheduler.Scheduler,
) *Service {
	return &Service{finder: finder, owners: owners, retention: retentionManager, scheduler: queue}
}

// call is the Service bound to one caller's team-scoped term.
type call struct {
	*leader.Term
	*Service
}

func (h Handler) newCall(ctx context.Context) *call {
	return &call{auth.CallOf(ctx).Term, h.ServiceOf(ctx)}
}

func (c *call) runs() lookup.View { return c.finder.For(c.Term) }

func (c *call) content() ownership.View { return c.owners.For(c.Term) }

const (
	// maxListed limits the gangs in a response.
	maxListed = 5000
	// maxExplained is the number of gangs of a run whose queue position is explained.
	maxExplained = 5
)

// ListQueue lists the waiting gangs in scheduling order.
func (h Handler) ListQueue(ctx context.Context, request *weirv1.ListQueueRequest) (*weirv1.ListQueueResponse, error) {
	c := h.newCall(ctx)
	var run *weirv1.Run
	if request.GetRun() != "" {
		var err error
		if run, err = c.runs().Find(ctx, request.Run); err != nil {
			return nil, err
		}
	}
	view, err := c.scheduler.FreshSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	plan := view.Full.Plan
	limit := cmp.Or(int(min(request.GetLimit(), maxListed)), scheduler.DefaultLimit)
	if c.Teams() == nil {
		plan = plan.Unredacted()
	}
	response := &weirv1.ListQueueResponse{Total: uint32(len(plan.Waiting))}
	isHidden := func(team, user string) bool {
		isFiltered := (request.GetPerson() != "" && user != request.Person) || (request.GetTeam() != "" && team != request.Team)
		return isFiltered || (team != "" && !c.Teams().Has(team))
	}
	c.View(func(m *state.Machine) {
		response.Turns = slices.DeleteFunc(stateview.WaitingTurns(m), func(row *weirv1.QueuedGang) bool {
			return isHidden(row.Team, row.Person) || (run != nil && row.Run != run.Number)
		})
		for i := range plan.Waiting {
			w := &plan.Waiting[i]
			if isHidden(w.Team, w.User) || (run != nil && !stateview.IsPartOf(m, w.Key, run.Id)) {
				continue
			}
			response.Matching++
			if len(response.Gangs) < limit {
				if gang := stateview.QueuedGang(m, w); gang != nil {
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
	expected := plan.EstimateStarts(min(int(response.Gangs[len(response.Gangs)-1].Position), scheduler.MaxExpected), c.scheduler.ProbableEnd(time.Now()))
	for n, gang := range response.Gangs {
		i := int(gang.Position) - 1
		gang.Reason = plan.Reason(&plan.Waiting[i])
		if i < len(expected) && !expected[i].IsZero() {
			gang.Expected = timestamppb.New(expected[i])
		}
		if run != nil && n < maxExplained {
			gang.Grounds, gang.Advice = plan.ExplainPosition(i, view.Shares), plan.Advice(&plan.Waiting[i])
		}
	}
	return response, nil
}

// ShowShares returns the queue settings and the fair-share usage of teams and users.
func (h Handler) ShowShares(ctx context.Context, _ *weirv1.ShowSharesRequest) (*weirv1.ShowSharesResponse, error) {
	c := h.newCall(ctx)
	view, err := c.scheduler.FreshSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	response := &weirv1.ShowSharesResponse{Settings: new(weirv1.QueueSettings)}
	c.View(func(m *state.Machine) { proto.Merge(response.Settings, m.QueueSettings()) })
	users := map[string]bool{schedule.Wildcard: true, c.Caller().Name: true}
	for _, share := range view.Shares {
		if c.Teams().Has(share.Team) {
			response.Shares = append(response.Shares, share)
			users[share.Person] = true
		}
	}
	if c.Teams() != nil {
		maps.DeleteFunc(response.Settings.Teams, func(name string, _ *weirv1.Allowance) bool {
			return name != schedule.Wildcard && !c.Teams().Has(name)
		})
		maps.DeleteFunc(response.Settings.People, func(name string, _ *weirv1.Allowance) bool { return !users[name] })
	}
	return response, nil
}

// SetQueueSettings replaces the weights, quotas and limits of the queue.
func (h Handler) SetQueueSettings(ctx context.Context, request *weirv1.SetQueueSettingsRequest) (*weirv1.SetQueueSettingsResponse, error) {
	c := h.newCall(ctx)
	settings := cmp.Or(request.GetSettings(), new(weirv1.QueueSettings))
	if err := schedule.CheckSettings(settings); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if err := c.Commit(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_QueueSettings{QueueSettings: settings}}); err != nil {
		return nil, leader.UserError(err)
	}
	response := new(weirv1.SetQueueSettingsResponse)
	c.ViewAll(func(m *state.Machine) {
		response.Warnings = schedule.Overcommitted(settings, m.SchedulableNodes())
		for _, name := range slices.Sorted(maps.Keys(settings.Teams)) {
			exists := slices.ContainsFunc(m.Access().GetTeams(), func(team *weirv1.Team) bool { return team.Name == name })
			if !exists && name != schedule.Wildcard && name != rbac.DefaultTeam {
				unknown := &access.UnknownTeamError{Name: name, Nearest: m.NearestTeam(name, *c.Caller())}
				response.Warnings = append(response.Warnings, unknown.Error())
			}
		}
	})
	return response, nil
}

// SetPriority changes the priority of a run.
func (h Handler) SetPriority(ctx context.Context, request *weirv1.SetPriorityRequest) (*weirv1.SetPriorityResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if p := request.GetPriority(); p < weirv1.Priority_PRIORITY_LOW || p > weirv1.Priority_PRIORITY_HIGH {
		return nil, status.Error(codes.InvalidArgument, "priority: missing or invalid; use low, normal or high")
	}
	change := &weirv1.SetPriorityRequest{Run: run.Id, Priority: request.Priority}
	entry := &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_SetPriority{SetPriority: change}}
	if _, err = c.runs().Change(ctx, run.Id, entry); err != nil {
		return nil, err
	}
	if run, err = c.runs().Reload(run.Id); err != nil {
		return nil, err
	}
	return &weirv1.SetPriorityResponse{Run: run, Granted: scheduler.GrantedPriority(c.Term, run)}, nil
}
