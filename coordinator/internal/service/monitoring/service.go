// Package monitoring serves the API methods for the CPU, memory and queue history, and for the alerts on the home page.
//
// Handler implements the gRPC methods. Service holds their state for one leader term. Each method starts with newCall,
// whose leader.Term shows only the caller's teams.
package monitoring

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/dismissal"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/rollout"
	"github.com/weir-ml/weir/coordinator/internal/utilization"
	"github.com/weir-ml/weir/internal/series/usage"
	"github.com/weir-ml/weir/state"
)

// Handler implements this package's methods of weirv1.ControlServer.
type Handler struct {
	// ServiceOf returns the Service of the term in which a call was admitted.
	ServiceOf func(context.Context) *Service
}

// RecordStats returns the drift statistics of a deployment. The handler of package models implements it.
type RecordStats interface {
	ShowRecords(context.Context, *weirv1.ShowRecordsRequest) (*weirv1.ShowRecordsResponse, error)
}

// Service holds the dependencies and in-memory state of the handlers for one term.
type Service struct {
	finder     *lookup.Finder
	recorder   *utilization.Recorder
	dismissals *dismissal.Store
	rollout    *rollout.Controller
	records    RecordStats

	drift driftCache
}

// New returns the service for a term.
func New(finder *lookup.Finder, recorder *utilization.Recorder, dismissals *dismissal.Store, controller *rollout.Controller, records RecordStats) *Service {
	return &Service{finder: finder, recorder: recorder, dismissals: dismissals, rollout: controller, records: records}
}

// call is the Service bound to one caller's team-scoped term.
type call struct {
	*leader.Term
	*Service
}

func (h Handler) newCall(ctx context.Context) *call {
	return &call{auth.CallOf(ctx).Term, h.ServiceOf(ctx)}
}

// defaultProcesses and maxProcesses are the default and maximum number of processes in a response.
const defaultProcesses, maxProcesses = 50, 1000

// GetRunUsage returns the CPU and memory usage of the processes of a run.
func (h Handler) GetRunUsage(ctx context.Context, request *weirv1.GetRunUsageRequest) (*weirv1.GetRunUsageResponse, error) {
	c := h.newCall(ctx)
	run, err := c.finder.For(c.Term).Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	step := request.GetStep()
	if step != "" && !slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return s.Name == step }) {
		return nil, status.Errorf(codes.NotFound, "run %d: no step %q; 'weir run show %d' lists the steps", run.Number, step, run.Number)
	}
	return utilization.OfRun(ctx, c.Blobs(), run, step, int(cmp.Or(min(request.GetLimit(), maxProcesses), defaultProcesses)))
}

// GetNodeUsage returns the CPU and memory usage of a node. Like its reservations, the totals are visible to all teams.
func (h Handler) GetNodeUsage(ctx context.Context, request *weirv1.GetNodeUsageRequest) (*weirv1.GetNodeUsageResponse, error) {
	period, err := periodOf(request.GetSeconds())
	if err != nil {
		return nil, err
	}
	c := h.newCall(ctx)
	capacity, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*weirv1.Resources, error) {
		for _, node := range m.KnownNodes() {
			if node.Name == request.GetNode() {
				return proto.CloneOf(node.Capacity), nil
			}
		}
		return nil, status.Errorf(codes.NotFound, "node %q: not found; 'weir node ls' lists the nodes", request.GetNode())
	})
	if err != nil {
		return nil, err
	}
	response, err := c.recorder.Node(ctx, request.GetNode(), period)
	if err != nil {
		return nil, err
	}
	response.Capacity = capacity
	return response, nil
}

// GetQueueUsage returns the history of the caller's teams in the queue.
func (h Handler) GetQueueUsage(ctx context.Context, request *weirv1.GetQueueUsageRequest) (*weirv1.GetQueueUsageResponse, error) {
	period, err := periodOf(request.GetSeconds())
	if err != nil {
		return nil, err
	}
	c := h.newCall(ctx)
	return c.recorder.Queue(c.Teams(), period), nil
}

func periodOf(seconds uint32) (time.Duration, error) {
	period := time.Duration(seconds) * time.Second
	if period > usage.Retention {
		return 0, status.Errorf(codes.InvalidArgument, "seconds: the history covers 30 days; request at most %d", usage.Retention/time.Second)
	}
	return period, nil
}
