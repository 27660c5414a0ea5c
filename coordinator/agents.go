package coordinator

import (
	"context"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/keyring"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/coordinator/internal/routesync"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/coordinator/state"
)

// nodeService serves agents.
type nodeService struct {
	weirv1.UnimplementedNodeServiceServer
	*Coordinator
}

func (s *nodeService) Connect(stream weirv1.NodeService_ConnectServer) error {
	ctx, dismiss := context.WithCancelCause(stream.Context())
	defer dismiss(nil)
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
	if certified := auth.CallOf(ctx).Node; certified != "" && certified != node.Name {
		return status.Errorf(codes.PermissionDenied, "the certificate belongs to node %s, not to node %s", certified, node.Name)
	}
	visit, err := t.liveness.Heartbeats().Connect(node.Name, dismiss)
	if err != nil {
		return err
	}
	defer t.liveness.Heartbeats().Disconnect(node.Name, visit)
	t.liveness.Heartbeats().SetConnInfo(visit, portmux.FromContext(ctx))
	t.View(func(m *state.Machine) { t.legacyPorts.record(m, node.Name) })
	confirmed, err := t.registerNode(ctx, hello.GetHello())
	if err != nil {
		return err
	}
	t.liveness.Heartbeats().SetRegistered(visit, !node.Stopped)
	t.Logger().Info("node connected", "node", node.Name)

	var questions <-chan *weirv1.FilesSought
	if hello.GetHello().GetLooksForFiles() {
		var leave func()
		questions, leave = t.files.Register(node.Name)
		defer leave()
	}
	var examinations <-chan *weirv1.Examination
	if hello.GetHello().GetExamines() {
		var leave func()
		examinations, leave = t.diagnostics.Register(node.Name)
		defer leave()
	}
	var staying []string // tasks that outlive the agent
	orders := &agentOrders{leaderState: t, node: node.Name, takesChanges: hello.GetHello().GetTakesChanges(), resizes: hello.GetHello().GetResizes(), confirmed: confirmed}
	routes := &routeReader{leaderState: t, wanted: hello.GetHello().GetGateway() != ""}
	var gateway *routesync.Gateway
	if routes.wanted {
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
		parts, routed := routes.next()
		for _, part := range parts {
			if err := stream.Send(&weirv1.NodeOrder{Routes: part}); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-routed:
		case question := <-questions:
			if err := stream.Send(&weirv1.NodeOrder{FilesSought: question}); err != nil {
				return err
			}
		case question := <-examinations:
			if err := stream.Send(&weirv1.NodeOrder{Examine: question}); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		case r := <-reports:
			statuses, next := takeStatuses(r, reports)
			if err := liveness.RecordStatuses(ctx, t.Term, statuses...); err != nil {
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
			} else if errors.Is(next.err, io.EOF) { // the agent has ended all tasks and told their exits
				return liveness.RecordAgentExit(ctx, t.Term, node.Name, staying)
			} else if next.err != nil {
				return next.err
			}
			t.liveness.Heartbeats().Record(node.Name)
			if goodbye := next.message.GetGoodbye(); goodbye != nil {
				staying = goodbye.GetStaying()
				t.liveness.Heartbeats().SetRegistered(visit, false)
				if err := liveness.MarkNodeLost(ctx, t.Term, liveness.StoppedNode(node.Name)); err != nil {
					return err
				}
			}
			if health := next.message.GetHealth(); health != nil {
				if err := t.recordHealth(ctx, node.Name, health); err != nil {
					return err
				}
			}
			if seen := next.message.GetFilesSeen(); seen != nil {
				t.files.Deliver(seen)
			}
			if waits := next.message.GetWaits(); waits != nil {
				t.obstacles.SetTask(waits.TaskId, waits.Reason)
			}
			if answer := next.message.GetExamined(); answer != nil {
				t.diagnostics.Deliver(answer)
			}
			if load := next.message.GetServingLoad(); load != nil {
				t.rollout.RecordLoad(node.Name, load)
			}
			if applied := next.message.GetRoutesApplied(); applied != nil && gateway != nil {
				gateway.Applied(applied.GetIndex())
			}
		}
	}
}

// agentOrders tells an agent which tasks shall live.
type agentOrders struct {
	*leaderState
	node string
	// takesChanges is false for agents of the first release. They get the whole list whenever it changes.
	takesChanges bool
	// resizes is set for agents that take other sizes of tasks that live; sizes has what they were told.
	resizes bool
	sizes   map[string]*weirv1.Resources
	// confirmed are ended tasks that the agent has not been told to forget.
	confirmed []string
	// sent are the tasks of the last order; nil before the first.
	sent map[string]bool
	// jobs has what the agent was told last of each job, by task.
	jobs map[string]state.JobOrder
}

// next returns what the agent has to be told, nil if there is nothing. The channel is closed when it has to be called again. An agent starts a
// task once and never looks at it again, so nothing but the ids matters.
func (o *agentOrders) next() (order *weirv1.NodeOrder, changed <-chan struct{}) {
	order = &weirv1.NodeOrder{Confirmed: o.confirmed, OnlyChanges: o.takesChanges && o.sent != nil}
	var needing []state.Task // secrets
	wished := make(map[string]bool)
	changed = o.Watch(fsm.NodeTopic(o.node), func(m *state.Machine) {
		ids := m.Orders(o.node)
		if o.resizes {
			order.Sizes = o.resized(m.ServingSizes(o.node))
		}
		order.Jobs = o.jobUpdates(m.JobOrders(o.node), time.Now())
		fresh := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return o.sent[id] })
		for _, id := range ids {
			wished[id] = true
		}
		for id := range o.sent {
			if !wished[id] {
				order.Unwished = append(order.Unwished, id)
			}
		}
		if o.sent != nil && len(fresh)+len(order.Unwished) == 0 && (order.OnlyChanges || len(order.Confirmed) == 0) {
			return // what is no list of changes has to be whole
		}
		if order.OnlyChanges {
			ids = fresh
		}
		for _, id := range ids {
			if task, err := m.Task(id); err == nil {
				if task.Spec.Role == weirv1.Role_ROLE_COMMAND { // Other tasks get theirs when they join.
					task.Spec.Scope = m.ScopeOfTask(id)
				}
				order.Tasks = append(order.Tasks, task.Spec)
				if len(task.Secrets) > 0 {
					needing = append(needing, task)
				}
			}
		}
	})
	if o.sent != nil && len(order.Tasks)+len(order.Unwished)+len(order.Confirmed)+len(order.Sizes)+len(order.Jobs) == 0 {
		return nil, changed
	}
	o.sent, o.confirmed = wished, nil
	slices.Sort(order.Unwished)
	for _, spec := range order.Tasks {
		if spec.Role != weirv1.Role_ROLE_COMMAND {
			spec.Token = keyring.TaskToken(o.Keyring().Current(), spec.TaskId)
		}
		spec.LegacyPort = o.legacyPorts.of(o.node, spec.TaskId)
		if spec.Job != nil {
			secrets.AddJobKeys(o.Term, spec.TaskId, spec.Job)
		}
	}
	for _, task := range needing {
		task.Spec.Secrets = secrets.Open(o.Term, task)
	}
	return order, changed
}

// resized returns the processes that have another size than their agent was told.
func (o *agentOrders) resized(now map[string]*weirv1.Resources) (sizes []*weirv1.TaskSize) {
	for _, id := range slices.Sorted(maps.Keys(now)) {
		if o.sent[id] && !proto.Equal(o.sizes[id], now[id]) {
			sizes = append(sizes, &weirv1.TaskSize{TaskId: id, Resources: proto.CloneOf(now[id])})
		}
	}
	o.sizes = now
	return sizes
}

// routeReader says what the gateway of a node does not know yet.
type routeReader struct {
	*leaderState
	wanted bool
	index  uint64 // of the table that it has
}

// next returns what it has to be told, and a channel that is closed when there is more; nil if it has no gateway.
func (r *routeReader) next() (parts []*weirv1.Routes, changed <-chan struct{}) {
	if !r.wanted {
		return nil, nil
	}
	parts, changed = r.routing.RoutesAfter(r.index)
	if len(parts) > 0 {
		r.index = parts[len(parts)-1].Index
	}
	return parts, changed
}

// maxStatuses bounds those that are committed together.
const maxStatuses = 256

// takeStatuses returns the statuses of a report and of those that have come since, until there is none. The one that says something else is
// next.
func takeStatuses(r received[*weirv1.NodeReport], reports <-chan received[*weirv1.NodeReport]) (
	statuses []*weirv1.TaskStatus, next *received[*weirv1.NodeReport],
) {
	for len(statuses) < maxStatuses {
		s := r.message.GetStatus()
		if s == nil {
			return statuses, &r
		}
		statuses = append(statuses, s)
		select {
		case r = <-reports:
		default:
			return statuses, nil
		}
	}
	return statuses, nil
}

// registerNode brings the state in line with what a node says of itself, and returns the ended tasks that it may forget.
func (l *leaderState) registerNode(ctx context.Context, hello *weirv1.NodeHello) (confirmed []string, err error) {
	hello.Node.Stopped = hello.Node.Stopped && l.Has(state.RuleNodesReturn)
	if l.Has(state.RulePools) {
		hello.Node.Gateway = hello.Gateway
	}
	if l.Has(state.RuleNodeHealth) {
		hello.Node.Fault = hello.Fault
	}
	if !l.Has(state.RuleEngines) {
		hello.Node.Engine, hello.Node.Largest = "", nil
	}
	joined := &weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: hello.Node}}
	if _, err := l.Execute(ctx, joined); err != nil {
		return nil, err
	}
	told := make(map[string]bool)
	var statuses []*weirv1.TaskStatus
	for _, s := range hello.Tasks {
		told[s.GetTaskId()] = true
		if s.State == weirv1.TaskState_TASK_STATE_PLACED {
			continue // its process begins now, and says so itself
		}
		statuses = append(statuses, s)
		if s.State != weirv1.TaskState_TASK_STATE_RUNNING {
			confirmed = append(confirmed, s.TaskId)
		}
	}
	if err := liveness.RecordStatuses(ctx, l.Term, statuses...); err != nil {
		return nil, err
	}
	return confirmed, liveness.MarkTasksLost(ctx, l.Term, hello.Node.Name, told, "was lost when its node restarted")
}

// recordHealth writes a node's health report to the log, unless the state already has it.
func (l *leaderState) recordHealth(ctx context.Context, node string, health *weirv1.NodeHealth) error {
	changed := false
	l.View(func(m *state.Machine) { changed = m.Has(state.RuleNodeHealth) && !m.HasFault(node, health.GetFault()) })
	if !changed {
		return nil
	}
	if fault := health.GetFault(); fault != nil {
		l.Logger().Warn("node is unhealthy", "node", node, "probe", fault.Probe, "reason", fault.Reason)
	} else {
		l.Logger().Info("node is healthy again", "node", node)
	}
	_, err := l.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeNode{ChangeNode: &weirv1.NodeChange{Node: node, Health: health}}})
	return err
}

// jobUpdates returns what the agent has not been told of jobs.
func (o *agentOrders) jobUpdates(all []state.JobOrder, now time.Time) (news []*weirv1.JobOrder) {
	told := o.jobs
	o.jobs = make(map[string]state.JobOrder, len(all))
	for _, job := range all {
		id := job.Order.TaskId
		if before := told[id]; !before.Deadline.Equal(job.Deadline) || !proto.Equal(before.Order, job.Order) {
			order := proto.CloneOf(job.Order)
			if !job.Deadline.IsZero() {
				order.RemainingMs = uint64(max(job.Deadline.Sub(now).Milliseconds(), 1))
			}
			news = append(news, order)
		}
		o.jobs[id] = job
		delete(told, id)
	}
	for id, before := range told { // Nothing holds for these any more.
		if before.Order.Ending == 0 {
			news = append(news, &weirv1.JobOrder{TaskId: id})
		}
	}
	return news
}

// legacyPorts remembers at which ports the replicas of the first release served, so that their successors on the same
// node get the same ports. The leader's memory is enough: the replicated state has a port until the successor is placed,
// and the upgraded agent stores it when it starts the successor. The zero value is ready for use.
type legacyPorts struct {
	mu    sync.Mutex // guards ports
	ports map[legacySlot]uint32
}

// legacySlot is a replica on a node; replica is its task id without the incarnation.
type legacySlot struct{ node, replica string }

// record notes the legacy ports of a node. It is called before the node's hello, which leads to successors being placed.
func (l *legacyPorts) record(m *state.Machine, node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for task, port := range m.LegacyPorts(node) {
		if l.ports == nil {
			l.ports = make(map[legacySlot]uint32)
		}
		l.ports[legacySlot{node, path.Dir(task)}] = port
	}
}

// of returns the legacy port of a task on a node; 0 if it has none.
func (l *legacyPorts) of(node, task string) uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ports[legacySlot{node, path.Dir(task)}]
}
