package coordinator

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/coordinator/internal/routesync"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// nodeService implements weirv1.NodeServiceServer, the leader's end of each agent's stream.
type nodeService struct {
	weirv1.UnimplementedNodeServiceServer
	*Coordinator
}

// Connect registers a node, then sends its desired tasks and routes, and records its heartbeats and reports, until the
// stream or the term ends.
func (s *nodeService) Connect(stream weirv1.NodeService_ConnectServer) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	t := leaderOf(ctx)
	reports := receive(s.Coordinator, ctx, stream.Recv)
	hello, err := firstMessage(ctx, reports)
	if err != nil {
		return err
	}
	node := hello.GetHello().GetNode()
	if node.GetName() == "" {
		return status.Error(codes.InvalidArgument, "the agent's first report must be a Hello message that includes the node name")
	}
	if certName := auth.CallOf(ctx).Node; certName != "" && certName != node.Name {
		return status.Errorf(codes.PermissionDenied, "the certificate belongs to node %s, not to node %s", certName, node.Name)
	}
	if isOldNode(node) {
		return t.refuseOldNode(node.Name)
	}
	conn, err := t.liveness.Heartbeats().Connect(node.Name, cancel)
	if err != nil {
		return err
	}
	defer t.liveness.Heartbeats().Disconnect(node.Name, conn)
	t.liveness.Heartbeats().SetConnInfo(conn, portmux.FromContext(ctx))
	confirmed, err := t.registerNode(ctx, hello.GetHello())
	if err != nil {
		return err
	}
	t.liveness.Heartbeats().SetRegistered(conn, !node.Stopped)
	t.Logger().Info("node connected", "node", node.Name)

	var fileQueries <-chan *weirv1.FilesSought
	if hello.GetHello().GetLooksForFiles() {
		var unregister func()
		fileQueries, unregister = t.files.Register(node.Name)
		defer unregister()
	}
	diagnostics, unregisterDiagnostics := t.diagnostics.Register(node.Name)
	defer unregisterDiagnostics()
	var faults <-chan *weirv1.CommandFault
	if hello.GetHello().GetInjectsFaults() {
		var unregister func()
		faults, unregister = t.faults.RegisterNode(node.Name)
		defer unregister()
	}
	var survivingTasks []string // tasks that outlive the agent
	orders := &agentOrders{leaderState: t, node: node.Name, canResize: hello.GetHello().GetResizes(), confirmed: confirmed}
	routes := &routeReader{leaderState: t, hasGateway: hello.GetHello().GetGateway() != ""}
	var gateway *routesync.Gateway
	if routes.hasGateway {
		gateway = t.routing.ConnectGateway(node.Name)
		defer gateway.Disconnect()
	}
	for {
		order, changed := orders.next()
		if order != nil {
			if err := stream.Send(order); err != nil {
				return err
			}
		}
		parts, routesChanged := routes.next()
		for _, part := range parts {
			if err := stream.Send(&weirv1.NodeOrder{Routes: part}); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-routesChanged:
		case request := <-fileQueries:
			if err := stream.Send(&weirv1.NodeOrder{FilesSought: request}); err != nil {
				return err
			}
		case request := <-diagnostics:
			if err := stream.Send(&weirv1.NodeOrder{Examine: request}); err != nil {
				return err
			}
		case f := <-faults:
			if err := stream.Send(&weirv1.NodeOrder{Fault: f}); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		case r := <-reports:
			statuses, next := batchStatuses(r, reports)
			if err := t.recordStatuses(ctx, statuses); err != nil {
				return err
			}
			for _, s := range statuses {
				if s.State != weirv1.TaskState_TASK_STATE_RUNNING {
					orders.confirmed = append(orders.confirmed, s.TaskId)
				}
			}
			if next == nil {
				t.liveness.Heartbeats().Record(node.Name)
				continue
			} else if errors.Is(next.err, io.EOF) { // The agent is exiting and has reported its stopped tasks.
				return liveness.RecordAgentExit(ctx, t.Term, node.Name, survivingTasks)
			} else if next.err != nil {
				return next.err
			}
			t.liveness.Heartbeats().Record(node.Name)
			if goodbye := next.message.GetGoodbye(); goodbye != nil {
				survivingTasks = goodbye.GetStaying()
				t.liveness.Heartbeats().SetRegistered(conn, false)
				if err := liveness.MarkNodeLost(ctx, t.Term, liveness.StoppedNode(node.Name)); err != nil {
					return err
				}
			}
			if next.message.GetStopping() {
				change := &weirv1.NodeChange{Node: node.Name, Stopping: true}
				if err := t.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: change}}); err != nil {
					return err
				}
			}
			if health := next.message.GetHealth(); health != nil {
				if err := t.recordHealth(ctx, node.Name, health); err != nil {
					return err
				}
			}
			if files := next.message.GetFilesSeen(); files != nil {
				t.files.Deliver(files)
			}
			if blocked := next.message.GetWaits(); blocked != nil {
				t.blockedReasons.SetTask(blocked.TaskId, blocked.Reason)
			}
			if result := next.message.GetExamined(); result != nil {
				t.diagnostics.Deliver(result)
			}
			if until := next.message.GetLabelsStoredUntil(); until != 0 {
				t.rollout.Labels().RecordWatermark(node.Name, until)
			}
			if load := next.message.GetServingLoad(); load != nil {
				t.rollout.RecordLoad(node.Name, load)
			}
			if recent := next.message.GetUsage(); recent != nil {
				t.utilization.RecordNode(node.Name, recent)
			}
			if gateway != nil {
				recordGatewayReport(gateway, next.message)
			}
		}
	}
}

// recordGatewayReport records what an agent's report shows about its gateway.
func recordGatewayReport(gateway *routesync.Gateway, report *weirv1.NodeReport) {
	switch r := report.GetReport().(type) {
	case *weirv1.NodeReport_RoutesApplied:
		gateway.Applied(r.RoutesApplied.GetIndex())
	case *weirv1.NodeReport_ServingLoad:
		gateway.RecordResponse()
	case *weirv1.NodeReport_Heartbeat:
		gateway.RecordMiss()
	}
}

// agentOrders computes the updates to the desired state of a node for one agent stream.
type agentOrders struct {
	*leaderState
	node string
	// canResize is set if the agent can resize running tasks. sizes holds the sizes last sent, by task.
	canResize bool
	sizes     map[string]*weirv1.Resources
	// confirmed lists ended tasks whose exit is committed but not yet acknowledged to the agent.
	confirmed []string
	// sent is the set of desired tasks as of the last order, or nil before the first.
	sent map[string]bool
	// jobs holds the last job order sent, by task.
	jobs map[string]stateview.JobOrder
	// stackRequests holds the number of the last stack request sent, by task.
	stackRequests map[string]uint64
	// withheldGPUs is the list that was last sent.
	withheldGPUs []string
}

// next returns the next order to send, or nil if the agent is up to date, and a channel that is closed when the desired
// state may have changed. An agent never rereads the spec of a task that it has started, so tasks are compared by id
// only.
func (o *agentOrders) next() (order *weirv1.NodeOrder, changed <-chan struct{}) {
	order = &weirv1.NodeOrder{Confirmed: o.confirmed, OnlyChanges: o.sent != nil}
	var withSecrets []stateview.Task
	desired := make(map[string]bool)
	changed = o.Watch(fsm.NodeTopic(o.node), func(m *state.Machine) {
		ids := m.DesiredTaskIDs(o.node)
		order.WithheldGpus = proc.WithheldGPUs(m.Node(o.node))
		if o.canResize {
			order.Sizes = o.sizeUpdates(m.ServingSizes(o.node))
		}
		order.Jobs = o.jobUpdates(stateview.JobOrders(m, o.node), time.Now())
		order.StackRequests = o.stackUpdates(stateview.StackRequests(m, o.node, time.Now()))
		added := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return o.sent[id] })
		for _, id := range ids {
			desired[id] = true
		}
		for id := range o.sent {
			if !desired[id] {
				order.Unwished = append(order.Unwished, id)
			}
		}
		for _, id := range added {
			if task, err := stateview.TaskOf(m, id); err == nil {
				switch task.Spec.Role { // Other tasks receive their scope when they join.
				case weirv1.Role_ROLE_COMMAND:
					task.Spec.Scope = m.ScopeOfTask(id)
				case weirv1.Role_ROLE_SERVE:
					task.Spec.Scope = m.ScopeOfReplica(id)
				}
				order.Tasks = append(order.Tasks, task.Spec)
				if len(task.Secrets) > 0 {
					withSecrets = append(withSecrets, task)
				}
			}
		}
	})
	numUpdates := len(order.Tasks) + len(order.Unwished) + len(order.Confirmed) + len(order.Sizes) + len(order.Jobs) + len(order.StackRequests)
	if o.sent != nil && numUpdates == 0 && slices.Equal(order.WithheldGpus, o.withheldGPUs) {
		return nil, changed
	}
	o.sent, o.confirmed = desired, nil
	o.withheldGPUs = order.WithheldGpus
	slices.Sort(order.Unwished)
	for _, spec := range order.Tasks {
		if spec.Role != weirv1.Role_ROLE_COMMAND {
			spec.Token = keyring.TaskToken(o.Keyring().Current(), spec.TaskId)
		}
		if spec.Job != nil {
			secrets.AddJobKeys(o.Term, spec.TaskId, spec.Job)
		}
	}
	for _, task := range withSecrets {
		task.Spec.Secrets = secrets.Open(o.Term, task)
	}
	for _, spec := range order.Tasks {
		secrets.AddMLflowToken(o.Term, spec)
	}
	return order, changed
}

// sizeUpdates returns the tasks whose resources differ from those last sent to the agent.
func (o *agentOrders) sizeUpdates(current map[string]*weirv1.Resources) (sizes []*weirv1.TaskSize) {
	for _, id := range slices.Sorted(maps.Keys(current)) {
		if o.sent[id] && !proto.Equal(o.sizes[id], current[id]) {
			sizes = append(sizes, &weirv1.TaskSize{TaskId: id, Resources: proto.CloneOf(current[id])})
		}
	}
	o.sizes = current
	return sizes
}

// stackUpdates returns the stack requests that changed since the last call. On a new stream it returns all requests,
// because the agent may still hold a request that has been withdrawn.
func (o *agentOrders) stackUpdates(all []*weirv1.StackRequest) (updates []*weirv1.StackRequest) {
	previous := o.stackRequests
	o.stackRequests = make(map[string]uint64, len(all))
	for _, request := range all {
		o.stackRequests[request.TaskId] = request.Number
		if o.sent == nil || previous[request.TaskId] != request.Number {
			updates = append(updates, request)
		}
	}
	return updates
}

// routeReader tracks which route updates a node's gateway still needs.
type routeReader struct {
	*leaderState
	hasGateway bool
	index      uint64 // index of the last routing table sent
}

// next returns the route updates to send, and a channel that is closed when there are more. Both are nil if the node
// has no gateway.
func (r *routeReader) next() (parts []*weirv1.Routes, changed <-chan struct{}) {
	if !r.hasGateway {
		return nil, nil
	}
	parts, changed = r.routing.RoutesAfter(r.index)
	if len(parts) > 0 {
		r.index = parts[len(parts)-1].Index
	}
	return parts, changed
}

// maxStatuses limits how many task statuses are committed in one batch.
const maxStatuses = 256

// batchStatuses collects the task status in r and the statuses queued directly behind it, without blocking. If it reads a
// report of another kind, or an error, it returns that as next.
func batchStatuses(r recvResult[*weirv1.NodeReport], reports <-chan recvResult[*weirv1.NodeReport]) (
	statuses []*weirv1.TaskStatus, next *recvResult[*weirv1.NodeReport],
) {
	for r.message.GetStatus() != nil {
		statuses = append(statuses, r.message.GetStatus())
		if len(statuses) == maxStatuses {
			return statuses, nil
		}
		select {
		case r = <-reports:
		default:
			return statuses, nil
		}
	}
	return statuses, &r
}

// registerNode reconciles the state with an agent's hello. Running tasks that the agent does not list are marked lost.
// It returns the ended tasks that the agent may forget.
func (l *leaderState) registerNode(ctx context.Context, hello *weirv1.NodeHello) (confirmed []string, err error) {
	hello.Node.Gateway, hello.Node.Fault, hello.Node.StoppingSince = hello.Gateway, hello.Fault, nil
	if hello.Stopping {
		hello.Node.StoppingSince = timestamppb.Now()
	}
	joinEntry := &weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: hello.Node}}
	if err := l.Commit(ctx, joinEntry); err != nil {
		return nil, err
	}
	reported := make(map[string]bool)
	var statuses []*weirv1.TaskStatus
	for _, s := range hello.Tasks {
		reported[s.GetTaskId()] = true
		if s.State == weirv1.TaskState_TASK_STATE_PLACED {
			continue // The process is still starting, and its status follows.
		}
		statuses = append(statuses, s)
		if s.State != weirv1.TaskState_TASK_STATE_RUNNING {
			confirmed = append(confirmed, s.TaskId)
		}
	}
	if err := l.recordStatuses(ctx, statuses); err != nil {
		return nil, err
	}
	return confirmed, liveness.MarkTasksLost(ctx, l.Term, hello.Node.Name, reported, "was lost when its node restarted")
}

// recordHealth writes a node's health report to the log, unless the state already has it.
func (l *leaderState) recordHealth(ctx context.Context, node string, health *weirv1.NodeHealth) error {
	if err := l.withholdFailedGPUs(ctx, node, health.FailedGpus); err != nil {
		return err
	}
	health.FailedGpus = nil // They have their own entries.
	changed := false
	l.View(func(m *state.Machine) { changed = !m.HasFault(node, health.GetFault()) })
	if !changed {
		return nil
	}
	if fault := health.GetFault(); fault != nil {
		l.Logger().Warn("node is unhealthy", "node", node, "probe", fault.Probe, "reason", fault.Reason)
	} else {
		l.Logger().Info("node is healthy again", "node", node)
	}
	return l.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: &weirv1.NodeChange{Node: node, Health: health}}})
}

// withholdFailedGPUs withholds the GPUs that have failed the probe of a node's agent.
func (l *leaderState) withholdFailedGPUs(ctx context.Context, node string, failed []*weirv1.WithheldGpu) error {
	for _, gpu := range failed {
		l.Logger().Warn("GPU failed its probe", "node", node, "gpu", gpu.Id, "reason", gpu.Reason)
		change := &weirv1.NodeChange{Node: node, WithholdGpu: gpu}
		if err := l.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: change}}); err != nil {
			return err
		}
	}
	return nil
}

// jobUpdates returns the job orders that changed since the last call. Deadlines are sent as remaining time.
func (o *agentOrders) jobUpdates(all []stateview.JobOrder, now time.Time) (updates []*weirv1.JobOrder) {
	previous := o.jobs
	o.jobs = make(map[string]stateview.JobOrder, len(all))
	for _, job := range all {
		id := job.Order.TaskId
		if prev := previous[id]; !prev.Deadline.Equal(job.Deadline) || !proto.Equal(prev.Order, job.Order) {
			order := proto.CloneOf(job.Order)
			if !job.Deadline.IsZero() {
				order.RemainingMs = uint64(max(job.Deadline.Sub(now).Milliseconds(), 1))
			}
			updates = append(updates, order)
		}
		o.jobs[id] = job
		delete(previous, id)
	}
	for id, prev := range previous { // An empty order clears the previous one.
		if prev.Order.Ending == 0 {
			updates = append(updates, &weirv1.JobOrder{TaskId: id})
		}
	}
	return updates
}
