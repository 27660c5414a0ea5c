package coordinator

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/checkpointer"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/routing"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/coordinator/internal/stepcache"
	"github.com/weir-ml/weir/coordinator/internal/taskscope"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// taskService implements weirv1.TaskServiceServer for workers, parameter servers and serving replicas.
type taskService struct {
	weirv1.UnimplementedTaskServiceServer
	*Coordinator
}

// Join serves the stream of one task: it sends the task's spec, assignments and liveness probes, and handles its
// reports.
func (s *taskService) Join(stream weirv1.TaskService_JoinServer) error {
	ctx := stream.Context()
	l, caller := leaderOf(ctx), auth.CallOf(ctx)
	reports := receive(s.Coordinator, ctx, func() (*weirv1.TaskReport, error) {
		report, err := stream.Recv()
		if err == nil {
			l.liveness.Prober().RecordResponse(caller.TaskID) // on arrival, since handling may be delayed
		}
		return report, err
	})
	first, err := firstMessage(ctx, reports)
	if err != nil {
		return err
	}
	hello := first.GetHello()
	if hello.GetTaskId() != caller.TaskID {
		return status.Errorf(codes.PermissionDenied, "the token is for task %s, not for task %q", caller.TaskID, hello.GetTaskId())
	}
	s.cfg.Faults.At(fault.TaskJoined, fault.LatestVersion)
	l.liveness.Sessions().Open(caller.TaskID)
	defer l.liveness.Sessions().Close(caller.TaskID)
	defer l.blockedReasons.SetTask(caller.TaskID, "")
	c := &taskSession{leaderState: l, taskID: caller.TaskID, send: stream.Send, unregister: func() {}}
	defer func() { c.unregister() }()
	injected, unregisterFaults := l.faults.Register(caller.TaskID)
	defer unregisterFaults()
	probes, unregisterProbes := c.liveness.Prober().Register(c.taskID)
	defer unregisterProbes()
	if hello.Frames && !hello.DroppedInputs {
		defer c.NoteOutdatedServer(c.taskID, edition.DroppedInputs)()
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
		case <-c.modelsChanged:
			for _, order := range c.routing.Orders(c.taskID) {
				if err := c.send(order); err != nil {
					return err
				}
			}
		case faults := <-injected:
			if err := c.send(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Fault{Fault: faults}}); err != nil {
				return err
			}
		case <-probes:
			if err := c.sendProbe(); err != nil {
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

// taskSession is the state of one task stream: what was sent to the task, and which of its reports are unacknowledged.
type taskSession struct {
	*leaderState
	taskID string
	send   func(*weirv1.TaskOrder) error

	sent    stateview.Task
	stopped bool
	// modelsChanged signals that a serving process has new orders to load or unload models. unregister ends the
	// subscription.
	modelsChanged <-chan struct{}
	unregister    func()
	acks          acknowledgments
}

// recordJoin commits that the task has joined, unless an earlier stream already did.
func (c *taskSession) recordJoin(ctx context.Context, hello *weirv1.TaskHello) error {
	if stateview.IsServing(c.taskID) {
		if !hello.Frames || !hello.Layouts {
			return &control.OldReleaseError{Peer: "task " + c.taskID}
		}
		c.modelsChanged, c.unregister = c.routing.Register(c.taskID)
	}
	known := false
	c.View(func(m *state.Machine) { known = stateview.HasJoined(m, hello) })
	if known {
		return nil
	}
	result, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_TaskJoined{TaskJoined: hello}})
	if err != nil {
		return err
	}
	if result.Err != nil && !errors.Is(result.Err, rules.ErrStale) {
		return result.Err
	}
	return nil
}

// sendUpdates sends acknowledgments and state changes to the task, or a stop order if the task is no longer desired.
// The returned channel is closed when there may be more to send.
func (c *taskSession) sendUpdates(ctx context.Context) (changed <-chan struct{}, err error) {
	var current stateview.Task
	var lookupErr error
	var orders []*weirv1.TaskOrder
	changed = c.Watch(fsm.TaskTopic(c.taskID), func(m *state.Machine) {
		if c.sent.Spec == nil {
			current, lookupErr = stateview.TaskOf(m, c.taskID)
		} else {
			current, lookupErr = stateview.TaskUpdates(m, c.taskID)
			current.Spec, current.Node = c.sent.Spec, c.sent.Node
		}
		orders = c.acks.take(m) // Acks precede a stop order: an exiting task must know that its outputs are committed.
	})
	if lookupErr != nil {
		if !c.stopped {
			c.stopped = true
			orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stop{Stop: &weirv1.StopTask{Reason: lookupErr.Error()}}})
		}
	} else {
		if c.sent.Spec == nil {
			if current.Spec.Scope, err = c.scopeOfTask(ctx, current); err != nil {
				return nil, err
			}
		}
		orders = append(orders, c.updates(current)...)
	}
	for _, order := range orders {
		if err := c.send(order); err != nil {
			return nil, err
		}
		if order.GetAssignment() != nil {
			c.Config().Faults.At(fault.AssignmentSent, fault.LatestVersion)
		}
	}
	return changed, nil
}

// sendProbe sends a liveness probe, after a request for the task's stacks if one is due.
func (c *taskSession) sendProbe() error {
	prober := c.liveness.Prober()
	if prober.TakeStackRequest(c.taskID) {
		if err := c.send(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_LogStacks{LogStacks: true}}); err != nil {
			return err
		}
	}
	prober.RecordProbe(c.taskID)
	return c.send(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Ping{Ping: 1}})
}

// updates returns orders for the parts of current that have not been sent on this stream.
func (c *taskSession) updates(current stateview.Task) []*weirv1.TaskOrder {
	var orders []*weirv1.TaskOrder
	if c.sent.Spec == nil {
		current.Spec.Token = keyring.TaskToken(c.Keyring().Current(), c.taskID)
		if current.Spec.Role == weirv1.Role_ROLE_SERVE {
			current.Spec.Doors = c.servingAccess(c.taskID)
		}
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Spec{Spec: current.Spec}})
	}
	if current.Stream != nil && !proto.Equal(current.Stream, c.sent.Stream) { // It precedes the assignment that needs it.
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stream{Stream: current.Stream}})
	}
	if current.Assignment != nil && !proto.Equal(current.Assignment.Fence, c.sent.Assignment.GetFence()) {
		order := rules.ShallowCopy(current.Assignment)
		run, _, _ := strings.Cut(order.Training, "/")
		var seq uint64
		c.View(func(m *state.Machine) { seq = m.RunNumber(run) })
		order.Secret = keyring.GangSecret(c.Keyring().SecretOfRun(seq), order.Training)
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: order}})
	}
	if !proto.Equal(current.Checkpoint, c.sent.Checkpoint) {
		checkpoint := current.Checkpoint
		if checkpoint == nil {
			checkpoint = new(weirv1.Checkpoint) // All checkpoints were damaged.
		}
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: checkpoint}})
	}
	if current.Yield != nil && c.sent.Yield == nil {
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Yield{Yield: current.Yield}})
	}
	c.sent = current
	return orders
}

// handleReport passes a report to the component that owns it. Outputs, yields, failures and serving states are
// committed to the log.
func (c *taskSession) handleReport(ctx context.Context, report *weirv1.TaskReport) error {
	c.Config().Faults.At(fault.ReportReceived, fault.LatestVersion)
	c.acks.add(report.Number)
	if err := taskscope.CheckTraining(c.taskID, report); err != nil {
		return err
	}
	delivery := &weirv1.TaskDelivery{TaskId: c.taskID}
	switch r := report.Report.(type) {
	case *weirv1.TaskReport_Progress:
		if training, advanced := c.progress.Record(c.taskID, r.Progress); advanced {
			c.liveness.ClearSuspicions(training)
		}
		return nil
	case *weirv1.TaskReport_Timing:
		c.liveness.Prober().RecordWait(c.taskID, r.Timing.GetWait())
		if c.sent.Spec.GetReportsTiming() {
			c.profiler.Record(c.taskID, c.sent.Node, r.Timing)
		}
		return nil
	case *weirv1.TaskReport_Footprint:
		return c.liveness.RecordFootprint(ctx, c.taskID, r.Footprint)
	case *weirv1.TaskReport_Spikes:
		spikes := &weirv1.SpikeReport{TaskId: c.taskID}
		c.View(func(m *state.Machine) { spikes.Spikes = m.NewSpikes(c.taskID, r.Spikes.GetSpikes()) })
		if len(spikes.Spikes) == 0 {
			return nil
		}
		_, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_Spikes{Spikes: spikes}})
		return err
	case *weirv1.TaskReport_Replay:
		if c.sent.Spec.GetReplay() == nil || r.Replay == nil {
			return nil
		}
		r.Replay.TaskId = c.taskID
		_, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_Replay{Replay: r.Replay}})
		return err
	case *weirv1.TaskReport_Warnings:
		warnings := &weirv1.WarningReport{TaskId: c.taskID}
		c.View(func(m *state.Machine) { warnings.Messages = m.NewWarnings(c.taskID, r.Warnings.GetMessages()) })
		if len(warnings.Messages) == 0 {
			return nil
		}
		_, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_Warnings{Warnings: warnings}})
		return err
	case *weirv1.TaskReport_ConfirmLease:
		return c.confirmLease(ctx, report.Number)
	case *weirv1.TaskReport_Pong:
		return nil // Join has already recorded the response.
	case *weirv1.TaskReport_Copy:
		_, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_Copy{Copy: r.Copy}})
		return err
	case *weirv1.TaskReport_AppendSegments:
		return c.appendSegments(ctx, r.AppendSegments)
	case *weirv1.TaskReport_ListSource:
		return c.sendSourceFiles(ctx, r.ListSource, report.SourceCursor)
	case *weirv1.TaskReport_Accusation:
		c.liveness.Prober().RecordSilentPeer(c.taskID, r.Accusation.GetTaskId())
		c.liveness.ReportLinkFailure(c.taskID, r.Accusation)
		return nil
	case *weirv1.TaskReport_Obstacle:
		c.blockedReasons.SetTask(c.taskID, r.Obstacle.GetReason())
		return nil
	case *weirv1.TaskReport_Part:
		c.deferAck(report.Number, r.Part)
		return c.checkpoints.AddPart(r.Part)
	case *weirv1.TaskReport_Digest:
		c.deferAck(report.Number, r.Digest)
		c.checkpoints.AddDigest(r.Digest)
		return nil
	case *weirv1.TaskReport_Damage:
		return checkpointer.ReportDamage(ctx, c.Term, r.Damage)
	case *weirv1.TaskReport_Outputs:
		if err := taskscope.CheckExport(c.sent.Spec, r.Outputs.GetOutputs()); err != nil {
			delivery.Delivery = &weirv1.TaskDelivery_Failure{Failure: &weirv1.TaskFailure{Message: err.Error(), Permanent: true}}
			break
		}
		delivery.Delivery = &weirv1.TaskDelivery_Outputs{Outputs: &weirv1.TaskOutputs{Outputs: r.Outputs.GetOutputs()}}
	case *weirv1.TaskReport_Yielded:
		delivery.Delivery = &weirv1.TaskDelivery_Yielded{Yielded: r.Yielded}
	case *weirv1.TaskReport_Failure:
		delivery.Delivery = &weirv1.TaskDelivery_Failure{Failure: r.Failure}
	case *weirv1.TaskReport_Serving:
		if len(r.Serving.GetModels()) > 0 {
			c.routing.RecordStatuses(c.taskID, r.Serving.Models)
		}
		if len(r.Serving.GetRuntimeExits()) == 0 {
			return nil
		}
		delivery.Delivery = &weirv1.TaskDelivery_Serving{Serving: &weirv1.ServingStatus{RuntimeExits: r.Serving.RuntimeExits}}
	default:
		return status.Errorf(codes.InvalidArgument, "unknown report type from task %s", c.taskID)
	}
	secrets.Redact(c.Term, delivery)
	result, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_Delivery{Delivery: delivery}})
	if err != nil {
		return err
	}
	if result.Err != nil {
		// The rejection is final. The task's next order stops it.
		c.Logger().Info("task output rejected", "task", c.taskID, "error", result.Err)
	} else if delivery.GetOutputs() != nil {
		stepcache.Record(ctx, c.Term, c.taskID)
	}
	return nil
}

// confirmLease lets a report be acknowledged only if a linearizable read finds that the task is current. Otherwise the
// task gets a stop order.
func (c *taskSession) confirmLease(ctx context.Context, number uint64) error {
	return c.Read(ctx, func(m *state.Machine) {
		if _, err := m.CurrentTask(c.taskID); err != nil {
			c.acks.withhold(number, never{})
		}
	})
}

// deferAck withholds the acknowledgment of a report until its checkpoint is committed or abandoned. The task resends
// unacknowledged reports, so a new leader can finish the checkpoint.
func (c *taskSession) deferAck(number uint64, r checkpointer.Report) {
	c.acks.withhold(number, checkpointSettled{r.GetTraining(), r.GetLineage(), r.GetVersion()})
}

// recvResult is a message from a stream, or the error that ended the stream.
type recvResult[M any] struct {
	message M
	err     error
}

// readAhead is how many messages are buffered for a handler. A full buffer applies backpressure to the stream.
const readAhead = 64

// receive reads a stream in a new goroutine, so that the handler can select on other events too. The goroutine exits
// when the handler returns, and Coordinator.Run waits for it.
func receive[M any](c *Coordinator, ctx context.Context, recv func() (M, error)) <-chan recvResult[M] {
	messages := make(chan recvResult[M], readAhead)
	c.readers.Go(func() {
		for {
			message, err := recv()
			select {
			case messages <- recvResult[M]{message, err}:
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

// firstMessage waits for the first message of a stream.
func firstMessage[M any](ctx context.Context, messages <-chan recvResult[M]) (M, error) {
	select {
	case r := <-messages:
		return r.message, endOfStream(r.err)
	case <-ctx.Done():
		var zero M
		return zero, context.Cause(ctx)
	}
}

// endOfStream maps io.EOF, an orderly close by the peer, to nil.
func endOfStream(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// servingAccess returns the access rules for a serving process.
func (l *leaderState) servingAccess(taskID string) (rules *weirv1.Doors) {
	l.ViewAll(func(m *state.Machine) {
		rules = routing.ProcessRules(m, l.Keyring().ServingSecrets(), taskID, time.Now())
	})
	return rules
}
