// Package admin serves the API methods that administer the cluster: coordinators, nodes and their enrollment, users, teams
// and logins, secrets, storage, backups and diagnostics.
//
// Handler implements the gRPC methods. Service holds their state for one leader term. Each method starts with newCall,
// whose leader.Term shows only the caller's teams.
package admin

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/broker"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/progress"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/coordinator/internal/retention"
	"github.com/weir-ml/weir/coordinator/internal/routing"
	"github.com/weir-ml/weir/coordinator/internal/scheduler"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/health"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"golang.org/x/sys/unix"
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
	node           *consensus.Node
	leadership     *consensus.Leadership
	store          *fsm.Store
	certs          *keyring.Certificates
	auditor        *auth.Auditor
	rotator        *secrets.Rotator
	liveness       *liveness.Monitor
	scheduler      *scheduler.Scheduler
	blockedReasons *progress.BlockedReasons
	retention      *retention.Manager
	diagnostics    *broker.Diagnostics
	routing        *routing.Manager

	logins       *loginCodes
	terminals    *terminalLogins
	clusterViews *coalescer[clusterViewKey, *weirv1.ShowClusterResponse]
}

// New returns the service for a term.
func New(
	node *consensus.Node, leadership *consensus.Leadership, store *fsm.Store, certs *keyring.Certificates, auditor *auth.Auditor,
	rotator *secrets.Rotator, monitor *liveness.Monitor, queue *scheduler.Scheduler, blockedReasons *progress.BlockedReasons,
	retentionManager *retention.Manager, diagnostics *broker.Diagnostics, routes *routing.Manager,
) *Service {
	return &Service{
		node: node, leadership: leadership, store: store, certs: certs, auditor: auditor, rotator: rotator, liveness: monitor,
		scheduler: queue, blockedReasons: blockedReasons, retention: retentionManager, diagnostics: diagnostics, logins: newLoginCodes(),
		terminals: newTerminalLogins(), clusterViews: newCoalescer[clusterViewKey, *weirv1.ShowClusterResponse](), routing: routes,
	}
}

// call combines the Service with one caller's view of the term.
type call struct {
	*leader.Term
	*Service
}

func (h Handler) newCall(ctx context.Context) *call {
	return &call{auth.CallOf(ctx).Term, h.ServiceOf(ctx)}
}

// clusterViewKey identifies the ShowCluster requests that can share a response: same limit and same visible teams.
type clusterViewKey struct {
	limit int
	all   bool
	teams string
}

// ShowCluster returns an overview of the cluster's activity and health. Concurrent requests are coalesced, because all
// consoles refetch it after the same change.
func (h Handler) ShowCluster(ctx context.Context, request *weirv1.ShowClusterRequest) (*weirv1.ShowClusterResponse, error) {
	limit := cmp.Or(int(min(request.GetLimit(), 10*scheduler.DefaultLimit)), scheduler.DefaultLimit)
	c := h.newCall(ctx)
	key := clusterViewKey{limit, c.Teams() == nil, strings.Join(c.Teams(), " ")}
	return c.clusterViews.get(ctx, key, func(now time.Time) (*weirv1.ShowClusterResponse, error) { return h.showCluster(ctx, limit, now) })
}

func (h Handler) showCluster(ctx context.Context, limit int, now time.Time) (*weirv1.ShowClusterResponse, error) {
	c := h.newCall(ctx)
	cluster, err := h.GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		return nil, err
	}
	response := &weirv1.ShowClusterResponse{
		Coordinators: cluster.Coordinators, Term: cluster.Term, Version: cluster.Version, Store: c.storeStatus(),
		TakesClear: !c.store.RequiresTLS(),
	}
	blockedReasons := c.blockedReasons.Current()
	var nodes []*weirv1.Node
	var last map[string]int
	plan := c.scheduler.LastFullPlan()
	runs := 0
	c.View(func(m *state.Machine) {
		nodes = m.Nodes()
		for _, count := range m.Census().Runs {
			runs += count
		}
		var total int
		response.Queue, total, last = stateview.Queue(m, plan, blockedReasons, limit)
		response.TotalWaiting = uint32(total)
	})
	for _, node := range nodes {
		node.AwaySince = liveness.AwaySince(node, c.liveness.Heartbeats().Silence(node.Name), now)
	}
	gateways := c.routing.Gateways()
	gateways.Mark(nodes)
	slices.SortStableFunc(nodes, func(a, b *weirv1.Node) int {
		rank := func(n *weirv1.Node) int {
			if health.Describe(n, now) != "" {
				return 0
			}
			return 1
		}
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name))
	})
	response.TotalNodes = uint32(len(nodes))
	c.View(func(m *state.Machine) {
		for _, node := range nodes[:min(limit, len(nodes))] {
			nodeState, _, _ := strings.Cut(health.NodeState(node, now), " ")
			response.Nodes = append(response.Nodes, &weirv1.NodeWork{Node: node, State: nodeState, Text: health.Describe(node, now), Work: m.Work(node.Name)})
		}
	})
	c.addExpectedStarts(response.Queue, plan, last, now)
	others := slices.Concat(c.alarmFindings(), gateways.Findings(), c.servingFindings(now), c.notificationFindings(now))
	response.Findings = health.Check(response, nodes, now, others...)
	response.Summary = health.Summarize(response.Findings, nodes, runs, int(response.TotalWaiting))
	return response, nil
}

// servingFindings reports the serving processes that were lost recently.
func (c *call) servingFindings(now time.Time) []*weirv1.Finding {
	var losses []health.ServingLosses
	c.View(func(m *state.Machine) { losses = routing.RecentLosses(m, now) })
	return health.ServingFindings(losses, now)
}

// addExpectedStarts sets the estimated start time of queued work. last maps each item to the index of its last gang in
// the plan.
func (c *call) addExpectedStarts(queue []*weirv1.WaitingWork, plan *schedule.Plan, last map[string]int, now time.Time) {
	if len(last) == 0 {
		return
	}
	expected := plan.EstimateStarts(min(slices.Max(slices.Collect(maps.Values(last)))+1, scheduler.MaxExpected), c.scheduler.ProbableEnd(now))
	for _, w := range queue {
		if i, queued := last[w.Name]; queued && i < len(expected) && !expected[i].IsZero() {
			w.Expected = timestamppb.New(expected[i])
		}
	}
}

// storeStatus returns the health of the blob store as seen by the leader.
func (c *call) storeStatus() *weirv1.StoreStatus {
	s := &weirv1.StoreStatus{Address: c.Config().Storage, Problem: c.Blobs().BlockedReason()}
	archive := c.LogArchiveStatus()
	s.LogArchiveLagSeconds = archive.Lag.Seconds()
	s.LogArchiveProblem = archive.Problem
	var disk unix.Statfs_t
	if u, err := url.Parse(c.Config().Storage); err == nil && u.Scheme == "file" && unix.Statfs(u.Path, &disk) == nil {
		s.FreeBytes = disk.Bavail * uint64(disk.Bsize)
		s.TotalBytes = disk.Blocks * uint64(disk.Bsize)
	}
	return s
}

// coalescer shares an expensive result among concurrent requests. Unlike singleflight, it reuses only a computation
// that started after the request arrived, so results are never stale.
type coalescer[K comparable, T any] struct {
	mu      wait.Mutex // guards the fields below
	started time.Time
	key     K
	result  T
}

func newCoalescer[K comparable, T any]() *coalescer[K, T] {
	return &coalescer[K, T]{mu: make(wait.Mutex, 1)}
}

// get returns the result for key, and calls compute unless it can reuse one. Callers must not modify the result.
func (c *coalescer[K, T]) get(ctx context.Context, key K, compute func(now time.Time) (T, error)) (result T, err error) {
	arrivedAt := time.Now()
	unlock, err := c.mu.Lock(ctx)
	if err != nil {
		return result, err
	}
	defer unlock()
	if c.key == key && c.started.After(arrivedAt) {
		return c.result, nil
	}
	started := time.Now()
	if result, err = compute(started); err == nil {
		c.started, c.key, c.result = started, key, result
	}
	return result, err
}

func (h Handler) GetCluster(ctx context.Context, _ *weirv1.GetClusterRequest) (*weirv1.GetClusterResponse, error) {
	c := h.newCall(ctx)
	members, err := c.describeMembers(ctx)
	if err != nil {
		return nil, err
	}
	return &weirv1.GetClusterResponse{
		Coordinators: members,
		Term:         c.node.Raft().CurrentTerm(), CommitIndex: c.node.Raft().CommitIndex(), Version: c.Config().Version, Storage: c.Config().Storage,
	}, nil
}

// JoinCluster advances a coordinator's membership by one step: it adds a non-voter, promotes one that has caught up, or
// updates an address.
func (h Handler) JoinCluster(ctx context.Context, request *weirv1.JoinClusterRequest) (*weirv1.JoinClusterResponse, error) {
	c := h.newCall(ctx)
	next := request.GetCoordinator()
	if next.GetId() == "" {
		return nil, status.Error(codes.InvalidArgument, "a joining coordinator must have an id")
	}
	done, err := c.leadership.LockMembers(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	var known *weirv1.Coordinator
	if err := c.Read(ctx, func(m *state.Machine) { known = m.Coordinator(next.GetId()) }); err != nil {
		return nil, err
	}
	switch {
	case request.GetFormat() < state.OldestFormat:
		return nil, &control.OldReleaseError{Peer: "coordinator " + next.GetId()}
	case request.GetFormat() < c.Format():
		return nil, status.Errorf(codes.FailedPrecondition,
			"coordinator %s runs a release of Weir that is too old for this cluster; install the release that the other coordinators run", next.GetId())
	case known == nil && c.node.HasServer(next.GetId()):
		return nil, status.Errorf(codes.Unavailable, "coordinator %s is being removed", next.GetId())
	case known == nil && !request.GetNewcomer():
		return nil, status.Errorf(codes.FailedPrecondition, "coordinator %s was removed from this cluster", next.GetId())
	case request.GetNewcomer() && known.GetVoter():
		// A coordinator that has lost its stored vote could vote twice in one term.
		return nil, status.Errorf(codes.FailedPrecondition,
			"coordinator %s already exists; if it has lost its data directory, remove it first with 'weir coordinator remove %s'", next.GetId(), next.GetId())
	}
	if known.GetVoter() && request.GetAppliedIndex() == 0 {
		// The voter may have lost entries that it had acknowledged. Committing a barrier ensures that a majority has
		// those entries without counting this voter (LA6).
		if err := c.node.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	if known == nil {
		if err := c.removePredecessor(ctx, next); err != nil {
			return nil, err
		}
	}
	caughtUp := !request.GetNewcomer() && request.GetAppliedIndex()+consensus.MaxJoinLag >= c.node.Raft().CommitIndex()
	next = &weirv1.Coordinator{Id: next.Id, Address: next.Address, RaftAddress: next.RaftAddress, Voter: known.GetVoter() || caughtUp}
	response := &weirv1.JoinClusterResponse{Sealed: true, Unchanged: proto.Equal(known, next)} // Sealed makes release 1.3.0 require TLS at once.
	if response.Unchanged {
		return response, nil
	}
	entry := &weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: &weirv1.Coordinators{Coordinators: []*weirv1.Coordinator{next}}}}
	return response, c.Commit(ctx, entry)
}

// RemoveCoordinator removes a member and returns once it has left Raft's configuration. If the member is the leader,
// the call is redirected to the next leader.
func (h Handler) RemoveCoordinator(
	ctx context.Context, request *weirv1.RemoveCoordinatorRequest,
) (*weirv1.RemoveCoordinatorResponse, error) {
	c := h.newCall(ctx)
	members, err := c.describeMembers(ctx)
	if err != nil {
		return nil, err
	}
	if problem := quorumProblem(members, c.leadership.Unreachable(), request.GetId()); problem != "" {
		return nil, status.Error(codes.FailedPrecondition, problem)
	}
	return &weirv1.RemoveCoordinatorResponse{}, c.removeMember(ctx, request.GetId(), request.GetRequestId())
}

// quorumProblem explains why the remaining voters would lack a quorum without id, or returns "" if they would not.
func quorumProblem(members []*weirv1.Coordinator, unreachable map[string]bool, id string) (problem string) {
	voters, reachable, unreachableID := 0, 0, ""
	for _, member := range members {
		if !member.Voter || member.Id == id {
			continue
		}
		voters++
		if unreachable[member.Id] {
			unreachableID = member.Id
		} else {
			reachable++
		}
	}
	if unreachable[id] || voters == 0 || reachable > voters/2 {
		return "" // The state machine checks the remaining cases.
	}
	return "removing " + id + " would lose quorum, because " + unreachableID + " is not responding; remove " + unreachableID + " first"
}
