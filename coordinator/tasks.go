package coordinator

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/checkpointer"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/keyring"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/routing"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/coordinator/internal/stepcache"
	"github.com/weir-ml/weir/coordinator/internal/taskscope"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/fault"
)

// taskService serves workers, parameter servers and serving replicas.
type taskService struct {
	weirv1.UnimplementedTaskServiceServer
	*Coordinator
}

func (s *taskService) Join(stream weirv1.TaskService_JoinServer) error {
	ctx := stream.Context()
	l, caller := leaderOf(ctx), auth.CallOf(ctx)
	reports := receive(s.Coordinator, ctx, func() (*weirv1.TaskReport, error) {
		report, err := stream.Recv()
		if err == nil {
			l.liveness.Prober().RecordResponse(caller.TaskID) // now, since what it says may have to wait
		}
		return report, err
	})
	opening, err := firstMessage(ctx, reports)
	if err != nil {
		return err
	}
	hello := opening.GetHello()
	if hello.GetTaskId() != caller.TaskID {
		return status.Errorf(codes.PermissionDenied, "the token is for task %s, not for task %q", caller.TaskID, hello.GetTaskId())
	}
	s.cfg.Faults.At(fault.TaskJoined, fault.Whenever)
	l.liveness.Sessions().Open(caller.TaskID)
	defer l.liveness.Sessions().Close(caller.TaskID)
	defer l.obstacles.SetTask(caller.TaskID, "")
	c := &taskSession{leaderState: l, taskID: caller.TaskID, send: stream.Send, leave: func() {}}
	defer func() { c.leave() }()
	planned, forget := l.faults.Register(caller.TaskID)
	defer forget()
	var line <-chan struct{}
	if hello.Answers {
		var hangUp func()
		line, hangUp = c.liveness.Prober().Register(c.taskID)
		defer hangUp()
	}
	if err := c.recordJoin(ctx, hello); err != nil {
		return err
	}
	for {
		changed, err := c.sendUpdates(ctx)
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-c.held:
			for _, order := range c.routing.Orders(c.taskID) {
				if err := c.send(order); err != nil {
					return err
				}
			}
		case faults := <-planned:
			if err := c.send(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Fault{Fault: faults}}); err != nil {
				return err
			}
		case <-line:
			c.liveness.Prober().RecordProbe(c.taskID)
			if err := c.send(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Ping{Ping: 1}}); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		case r := <-reports:
			if r.err != nil {
				return endOfStream(r.err)
			}
			if err := c.handleReport(ctx, r.message); err != nil {
				return err
			}
		}
	}
}

// taskSession is one stream of a task: what it was told, and which of its reports wait for a receipt.
type taskSession struct {
	*leaderState
	taskID string
	send   func(*weirv1.TaskOrder) error

	sent    state.Task
	stopped bool
	// held has a token when a process has to be told which models it shall hold; leave ends that.
	held  <-chan struct{}
	leave func()
	// open are the reports that are not recorded yet, by number ascending.
	open []openReport
	// last is the highest number received, receipted the one that the task knows of.
	last, receipted uint64
}

type openReport struct {
	number uint64
	// settled reports whether the receipt can be given.
	settled func(m *state.Machine) bool
}

// recordJoin records that the task has joined, unless the state knows that from an earlier stream.
func (c *taskSession) recordJoin(ctx context.Context, hello *weirv1.TaskHello) error {
	if hello.Frames = hello.Frames && c.Has(state.RulePools); hello.Frames {
		c.held, c.leave = c.routing.Register(c.taskID)
	}
	known := false
	c.View(func(m *state.Machine) { known = m.Joined(hello) })
	if known {
		return nil
	}
	result, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_TaskJoined{TaskJoined: hello}})
	if err != nil {
		return err
	}
	if result.Err != nil && !errors.Is(result.Err, state.ErrStale) {
		return result.Err
	}
	return nil
}

// sendUpdates tells the task what is new for it and gives receipts. The channel is closed when it has to be called again.
func (c *taskSession) sendUpdates(ctx context.Context) (changed <-chan struct{}, err error) {
	var now state.Task
	var wanted error
	changed = c.Watch(fsm.TaskTopic(c.taskID), func(m *state.Machine) {
		now, wanted = m.Task(c.taskID)
		for len(c.open) > 0 && c.open[0].settled(m) {
			c.open = c.open[1:]
		}
	})
	// The receipt goes first: a task that ends must know that its outputs are safe.
	orders := c.receipts()
	if wanted != nil {
		if !c.stopped {
			c.stopped = true
			orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stop{Stop: &weirv1.StopTask{Reason: wanted.Error()}}})
		}
	} else {
		if c.sent.Spec == nil {
			if now.Spec.Scope, err = c.scopeOfTask(ctx, now); err != nil {
				return nil, err
			}
		}
		orders = append(orders, c.updates(now)...)
	}
	for _, order := range orders {
		if err := c.send(order); err != nil {
			return nil, err
		}
		if order.GetAssignment() != nil {
			c.Config().Faults.At(fault.AssignmentSent, fault.Whenever)
		}
	}
	return changed, nil
}

// receipts returns a receipt for all reports before the first that is still open.
func (c *taskSession) receipts() []*weirv1.TaskOrder {
	recorded := c.last
	if len(c.open) > 0 {
		recorded = c.open[0].number - 1
	}
	if recorded <= c.receipted {
		return nil
	}
	c.receipted = recorded
	return []*weirv1.TaskOrder{{Order: &weirv1.TaskOrder_Received{Received: recorded}}}
}

// updates returns orders for everything that the task has not been told on this stream.
func (c *taskSession) updates(now state.Task) []*weirv1.TaskOrder {
	var orders []*weirv1.TaskOrder
	if c.sent.Spec == nil {
		now.Spec.Token = keyring.TaskToken(c.Keyring().Current(), c.taskID)
		if now.Spec.Role == weirv1.Role_ROLE_SERVE {
			now.Spec.Doors = c.servingAccess()
		}
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Spec{Spec: now.Spec}})
	}
	if now.Assignment != nil && !proto.Equal(now.Assignment, c.sent.Assignment) {
		order := proto.CloneOf(now.Assignment)
		run, _, _ := strings.Cut(order.Training, "/")
		var number uint64
		c.View(func(m *state.Machine) { number = m.RunNumber(run) })
		order.Secret = keyring.GangSecret(c.Keyring().SecretOfRun(number), order.Training)
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: order}})
	}
	if !proto.Equal(now.Checkpoint, c.sent.Checkpoint) {
		checkpoint := now.Checkpoint
		if checkpoint == nil {
			checkpoint = new(weirv1.Checkpoint) // All were damaged.
		}
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: checkpoint}})
	}
	if now.Yield != nil && c.sent.Yield == nil {
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Yield{Yield: now.Yield}})
	}
	if now.Deployment != nil && !sameModel(now.Deployment, c.sent.Deployment) {
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Deployment{Deployment: now.Deployment}})
	}
	c.sent = now
	return orders
}

// sameModel reports whether two states of a deployment ask the same of a replica.
func sameModel(a, b *weirv1.Deployment) bool {
	return b != nil && a.Model == b.Model && a.Version == b.Version && a.Prefix == b.Prefix
}

// handleReport handles one report.
func (c *taskSession) handleReport(ctx context.Context, report *weirv1.TaskReport) error {
	c.Config().Faults.At(fault.ReportReceived, fault.Whenever)
	if report.Number != 0 {
		c.last = report.Number
	}
	delivery := &weirv1.TaskDelivery{TaskId: c.taskID}
	switch r := report.Report.(type) {
	case *weirv1.TaskReport_Progress:
		if training, advanced := c.progress.Record(c.taskID, r.Progress); advanced {
			c.liveness.ClearSuspicions(training)
		}
		return nil
	case *weirv1.TaskReport_Pong:
		return nil // The roll call has heard it.
	case *weirv1.TaskReport_Copy:
		if !c.Has(state.RuleCopies) {
			return nil
		}
		_, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_Copy{Copy: r.Copy}})
		return err
	case *weirv1.TaskReport_Accusation:
		c.liveness.ReportLinkFailure(c.taskID, r.Accusation)
		return nil
	case *weirv1.TaskReport_Obstacle:
		c.obstacles.SetTask(c.taskID, r.Obstacle.GetReason())
		return nil
	case *weirv1.TaskReport_Part:
		c.deferReceipt(report.Number, r.Part)
		return c.checkpoints.AddPart(r.Part)
	case *weirv1.TaskReport_Digest:
		c.deferReceipt(report.Number, r.Digest)
		c.checkpoints.AddDigest(r.Digest)
		return nil
	case *weirv1.TaskReport_Damage:
		return checkpointer.ReportDamage(ctx, c.Term, r.Damage)
	case *weirv1.TaskReport_Outputs:
		if !r.Outputs.GetOwnershipRecorded() { // The worker is of an earlier release.
			c.owners.For(c.Term).RecordOutputs(ctx, c.taskID, r.Outputs.GetOutputs())
		}
		delivery.Delivery = &weirv1.TaskDelivery_Outputs{Outputs: &weirv1.TaskOutputs{Outputs: r.Outputs.GetOutputs()}}
	case *weirv1.TaskReport_Yielded:
		delivery.Delivery = &weirv1.TaskDelivery_Yielded{Yielded: r.Yielded}
	case *weirv1.TaskReport_Failure:
		delivery.Delivery = &weirv1.TaskDelivery_Failure{Failure: r.Failure}
	case *weirv1.TaskReport_Serving:
		if len(r.Serving.GetModels()) > 0 {
			c.routing.RecordStatuses(c.taskID, r.Serving.Models)
			return nil
		}
		delivery.Delivery = &weirv1.TaskDelivery_Serving{Serving: r.Serving}
	default:
		return status.Errorf(codes.InvalidArgument, "unknown report type from task %s", c.taskID)
	}
	secrets.Redact(c.Term, delivery)
	result, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_Delivery{Delivery: delivery}})
	if err != nil {
		return err
	}
	if result.Err != nil {
		// Refused for good: the task learns from its next order that it is not wanted.
		c.Logger().Info("task output rejected", "task", c.taskID, "error", result.Err)
	} else if delivery.GetOutputs() != nil {
		stepcache.Record(ctx, c.Term, c.taskID)
	}
	return nil
}

// deferReceipt keeps the receipt of a report back until the checkpoint is committed or given up: a new leader needs it again.
func (c *taskSession) deferReceipt(number uint64, r checkpointer.Report) {
	if number != 0 {
		c.open = append(c.open, openReport{number, func(m *state.Machine) bool {
			return m.CheckpointSettled(r.GetTraining(), r.GetLineage(), r.GetVersion())
		}})
	}
}

// received is a message of a stream, or the error that ended it.
type received[M any] struct {
	message M
	err     error
}

// readAhead is how many messages wait for their handler. Then the stream waits too.
const readAhead = 64

// receive reads a stream in a goroutine of its own, so that its handler can wait for other things too. The goroutine ends
// when the handler has returned; the coordinator waits for it.
func receive[M any](c *Coordinator, ctx context.Context, recv func() (M, error)) <-chan received[M] {
	messages := make(chan received[M], readAhead)
	c.readers.Go(func() {
		for {
			message, err := recv()
			select {
			case messages <- received[M]{message, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	})
	return messages
}

// firstMessage waits for the message that opens a conversation.
func firstMessage[M any](ctx context.Context, messages <-chan received[M]) (M, error) {
	select {
	case r := <-messages:
		return r.message, endOfStream(r.err)
	case <-ctx.Done():
		var none M
		return none, context.Cause(ctx)
	}
}

// endOfStream returns nil if the other side has closed the stream in an orderly way.
func endOfStream(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// This file connects the leader to package scope, which limits work that is done for a team to the data of that team.

// scopeOfTask returns what a worker or parameter server may reach; nil for a serving process.
func (l *leaderState) scopeOfTask(ctx context.Context, task state.Task) (*weirv1.TaskScope, error) {
	ctx, cancel := context.WithTimeout(ctx, wait.RPCTimeout)
	defer cancel()
	limits, err := taskscope.Resolver{View: l.ViewAll, Blobs: l.Blobs(), TeamOfRun: l.runs().TeamOf}.Resolve(ctx, task)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "look up the inputs of task %s: %v", task.Spec.GetTaskId(), err)
	}
	if limits != nil && task.Spec.GetRole() == weirv1.Role_ROLE_WORKER {
		ownership.AddBuckets(l.Term, limits)
	}
	return limits, nil
}

// servingAccess is what serving processes have to know: people ask them through gateways.
func (l *leaderState) servingAccess() *weirv1.Doors {
	var doors *weirv1.Doors
	l.View(func(m *state.Machine) { doors = routing.AccessRules(m, l.Keyring().ServingSecrets(), time.Now()) })
	doors.Visitors = nil
	return doors
}
