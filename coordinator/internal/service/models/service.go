// Package models serves the API methods for the registry of models, datasets and workflows, for deployments, and for
// predictions, which it forwards to a gateway.
//
// Handler implements the gRPC methods. Service holds their state for one leader term. Each method starts with newCall,
// whose leader.Term shows only the caller's teams.
package models

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/progress"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/retention"
	"github.com/weir-ml/weir/coordinator/internal/rollout"
	"github.com/weir-ml/weir/coordinator/internal/routing"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
)

// Handler implements this package's methods of weirv1.ControlServer.
type Handler struct {
	// ServiceOf returns the Service of the term in which a call was admitted.
	ServiceOf func(context.Context) *Service
}

// Service holds the dependencies and in-memory state of the handlers for one term.
type Service struct {
	finder         *lookup.Finder
	owners         *ownership.Registry
	retention      *retention.Manager
	routing        *routing.Manager
	rollout        *rollout.Controller
	liveness       *liveness.Monitor
	blockedReasons *progress.BlockedReasons

	scores    scoreCache
	nameLocks *nameLocks
}

// New returns the service for a term.
func New(
	finder *lookup.Finder, owners *ownership.Registry, retentionManager *retention.Manager, routes *routing.Manager, rollouts *rollout.Controller,
	monitor *liveness.Monitor, blocked *progress.BlockedReasons,
) *Service {
	return &Service{
		finder: finder, owners: owners, retention: retentionManager, routing: routes, rollout: rollouts, liveness: monitor, blockedReasons: blocked,
		nameLocks: newNameLocks(),
	}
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

func (h Handler) ListDeployments(
	ctx context.Context, request *weirv1.ListDeploymentsRequest,
) (*weirv1.ListDeploymentsResponse, error) {
	response := new(weirv1.ListDeploymentsResponse)
	c := h.newCall(ctx)
	if request.GetShown() && (request.GetLimit() == 0 || request.GetLimit() > maxShownDeployments) {
		request.Limit = maxShownDeployments
	}
	var index uint64
	err := c.Read(ctx, func(m *state.Machine) {
		response.Deployments, response.Total = stateview.ListDeployments(m, request)
		index = m.Index()
	})
	if err == nil && request.GetChange() != 0 && request.GetWhat() == "deploying" && response.Total == 0 {
		response.LaggingGateways = c.routing.AwaitGateways(ctx, index)
		response.GatewayProblem = c.routing.Gateways().Problem()
	}
	c.fillDeployments(response.Deployments...)
	if request.GetShown() {
		now := time.Now()
		for _, d := range response.Deployments {
			response.Shown = append(response.Shown, c.rollout.Describe(ctx, d, now))
		}
		response.Deployments = nil
	}
	return response, err
}

// maxShownDeployments limits the deployments in a response that includes full rollout status.
const maxShownDeployments = 100

func (h Handler) DeleteDeployment(
	ctx context.Context, request *weirv1.DeleteDeploymentRequest,
) (*weirv1.DeleteDeploymentResponse, error) {
	err := h.newCall(ctx).Commit(ctx, &weirv1.Entry{
		RequestId: request.GetRequestId(), Command: &weirv1.Entry_DeleteDeployment{DeleteDeployment: request.GetName()},
	})
	return &weirv1.DeleteDeploymentResponse{}, leader.UserError(err)
}

// ShowDeployment returns the status of a deployment.
func (h Handler) ShowDeployment(ctx context.Context, request *weirv1.ShowDeploymentRequest) (*weirv1.ShowDeploymentResponse, error) {
	c := h.newCall(ctx)
	d, err := c.findDeployment(ctx, request.GetName())
	if err != nil {
		return nil, err
	}
	c.fillDeployments(d)
	now := time.Now()
	live := c.rollout.LiveFeedback(ctx, d, now)
	response := c.rollout.Describe(ctx, d, now)
	response.Feedback, response.Labels = live, c.rollout.Labels().Status(d)
	return response, nil
}

// findDeployment returns a copy of a deployment, or a gRPC status.
func (c *call) findDeployment(ctx context.Context, name string) (*weirv1.Deployment, error) {
	d, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*weirv1.Deployment, error) { return stateview.FindDeployment(m, name) })
	return d, leader.UserError(err)
}

// shownGateways is how many gateway addresses are listed: one to use, and fallbacks.
const shownGateways = 3

// fillDeployments adds the leader's in-memory information to deployments.
func (c *call) fillDeployments(deployments ...*weirv1.Deployment) {
	blocked := c.blockedReasons.Current()
	gateways := c.routing.Gateways()
	problem := gateways.Problem()
	c.View(func(m *state.Machine) {
		addresses, url := gateways.Addresses(shownGateways), m.ServeURL()
		for _, d := range deployments {
			d.Addresses, d.Url, d.Closed, d.Reason = addresses, url, m.Access().GetTlsOnly(), stateview.ExplainDeployment(d, blocked)
			d.GatewayProblem, d.GatewaysMissing = problem, gateways.AreAllMissing()
		}
	})
	for _, d := range deployments {
		c.routing.FillReplicas(d)
		c.liveness.Sessions().MarkUnreachable(d)
		if d.Trial != nil {
			d.Trial.Secret = nil // It would let the caller forge feedback.
		}
	}
}

// ListLoad returns the load history of a deployment.
func (h Handler) ListLoad(ctx context.Context, request *weirv1.ListLoadRequest) (*weirv1.ListLoadResponse, error) {
	c := h.newCall(ctx)
	d, err := c.findDeployment(ctx, request.GetName())
	if err != nil {
		return nil, err
	}
	return c.rollout.LoadHistory(d, request.GetSeconds()), nil
}
