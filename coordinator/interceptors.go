package coordinator

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/consensus"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/wording"
)

// admit lets a call in. The context that it returns ends with the term if the call needs the leader.
func (c *Coordinator) admit(ctx context.Context, method string, request any) (context.Context, context.CancelFunc, error) {
	who, r, err := c.auth.Authorize(ctx, method)
	t := c.currentLeader()
	if err != nil {
		if t == nil && c.auth.LeaderMayKnow(ctx, who) {
			return nil, nil, consensus.Redirect(fmt.Sprintf("coordinator %s is not the leader and may not know this token yet", c.cfg.ID), "")
		}
		if t != nil {
			t.auditor.RecordRefusal(ctx, who, method, request, err)
		}
		return nil, nil, err
	}
	if !r.NeedsLeader {
		return ctx, func() {}, nil
	}
	if t == nil {
		return nil, nil, c.notLeader()
	}
	ctx = auth.NewContext(context.WithValue(ctx, leaderStateKey{}, t), who, r, t.Term)
	ctx, leave := t.Bind(ctx, who.Role == auth.RoleUser)
	return ctx, leave, nil
}

func (c *Coordinator) interceptUnary(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	ctx, leave, err := c.admit(ctx, info.FullMethod, request)
	if err != nil {
		return nil, err
	}
	defer leave()
	began := time.Now()
	if auth.CallOf(ctx).Term != nil {
		done, ok := c.admission.Acquire(ctx)
		if !ok && ctx.Err() != nil {
			return nil, c.statusOf(ctx, context.Cause(ctx))
		} else if !ok {
			return nil, c.tooBusy()
		}
		defer done()
		if err := grpc.SetHeader(ctx, c.responseHeader()); err != nil {
			return nil, err
		}
	}
	watched, unwatch := c.watchStore(ctx, info.FullMethod, false)
	defer unwatch()
	working, stop := withDeadlineMargin(watched)
	defer stop()
	if t := auth.CallOf(ctx).Term; t != nil && t.Caller() != nil {
		if err := leaderOf(ctx).owners.For(t).CheckRequest(working, request); err != nil {
			return nil, c.statusOf(watched, err)
		}
	}
	response, err := handle(working, request)
	if err == nil {
		err = expandResponse(working, response)
	}
	if err != nil && working.Err() != nil && watched.Err() == nil {
		err = c.tooSlow()
	} else {
		err = c.statusOf(watched, err)
	}
	c.metrics.ObserveRequest(info.FullMethod, began, err)
	if who := auth.CallOf(ctx); who.Rule.Audited {
		leaderOf(ctx).auditor.RecordCall(ctx, info.FullMethod, request, response, err)
	}
	return response, err
}

func (c *Coordinator) interceptStream(
	server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	ctx, leave, err := c.admit(stream.Context(), info.FullMethod, nil)
	if err != nil {
		return err
	}
	defer leave()
	ctx, done := c.auth.WatchPermissions(ctx)
	defer done()
	if auth.CallOf(ctx).Term != nil {
		// Tells the client that it has found the leader.
		if err := stream.SendHeader(c.responseHeader()); err != nil {
			return err
		}
	}
	ctx, unwatch := c.watchStore(ctx, info.FullMethod, true)
	defer unwatch()
	return c.statusOf(ctx, handle(server, &admittedStream{stream, ctx, unwatch}))
}

type admittedStream struct {
	grpc.ServerStream
	ctx          context.Context
	unwatchStore func()
}

func (s *admittedStream) RecvMsg(message any) error {
	err := s.ServerStream.RecvMsg(message)
	if request, ok := message.(*weirv1.ReadLogsRequest); ok && request.GetFollow() {
		s.unwatchStore() // A follower outlasts an outage, as the run does.
	}
	return err
}

func (s *admittedStream) SendMsg(message any) error {
	if err := expandResponse(s.ctx, message); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(message)
}

func (s *admittedStream) Context() context.Context { return s.ctx }

// statusOf turns a handler's error into one for the wire. Whatever ended with the term is tried again at the next leader.
func (c *Coordinator) statusOf(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(context.Cause(ctx), consensus.ErrTermEnded) {
		return c.notLeader()
	}
	if errors.Is(context.Cause(ctx), auth.ErrPermissionsChanged) {
		return consensus.Redirect(auth.ErrPermissionsChanged.Error(), c.self.Address)
	}
	if cause := context.Cause(ctx); errors.Is(cause, gc.ErrUnavailable) {
		err = cause
	}
	if errors.Is(err, gc.ErrUnavailable) {
		return control.StoreUnavailable(c.blobs.URL, err)
	}
	return c.encodeError(err)
}

// tooBusy sends a caller away and names this coordinator as the leader, so that package control comes back after a pause.
func (c *Coordinator) tooBusy() error {
	return consensus.Redirect(fmt.Sprintf("coordinator %s is overloaded with requests", c.cfg.ID), c.self.Address)
}

// deadlineMargin is what is left of a caller's patience when a call is given up, so that the caller hears why.
const deadlineMargin = 250 * time.Millisecond

// withDeadlineMargin returns a context that ends a moment before that of a call.
func withDeadlineMargin(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if left := time.Until(deadline); !ok || left < 4*deadlineMargin {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, deadline.Add(-deadlineMargin))
}

// tooSlow says what keeps a call from being answered in time: most often the blob store.
func (c *Coordinator) tooSlow() error {
	if obstacle := c.blobs.Obstacle(); obstacle != "" {
		return consensus.Redirect(obstacle, c.self.Address)
	}
	return consensus.Redirect(fmt.Sprintf("coordinator %s is waiting for the blob store or for other coordinators", c.cfg.ID), c.self.Address)
}

const (
	// probeStoreAfter is how long a call runs before the store is probed, and the pause between probes.
	probeStoreAfter = time.Second
	// storeGrace is how long a call continues from the start of a probe that fails. With probeStoreAfter it is less than
	// the five seconds after which a client repeats a call.
	storeGrace = 3 * time.Second
)

// failsWithStore reports whether a slow call is ended when the store does not respond. Calls of running programs wait
// instead, so that an outage does not fail them. Predictions and most streams take long without needing the store.
func failsWithStore(who auth.Call, method string, stream bool) bool {
	if who.Term == nil || who.Role != auth.RoleUser || who.IsJob {
		return false
	}
	switch method {
	case weirv1.Control_Track_FullMethodName, weirv1.Control_Predict_FullMethodName:
		return false
	case weirv1.Control_ReadFile_FullMethodName, weirv1.Control_ReadLogs_FullMethodName:
		return true
	}
	return !stream
}

// watchStore returns a context that ends with gc.ErrUnavailable if a call is slow and the store fails a probe. Without
// it, the store's retries and the client's would keep a user waiting for the whole outage. It watches the call and not
// its requests to the store, because a call may also wait for a background writer. stop ends only the probing.
func (c *Coordinator) watchStore(ctx context.Context, method string, stream bool) (_ context.Context, stop func()) {
	if c.blobs.Store == nil || !failsWithStore(auth.CallOf(ctx), method, stream) {
		return ctx, func() {}
	}
	ctx, fail := context.WithCancelCause(ctx) // released with its parent, at the end of the call
	probing, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(probeStoreAfter, func() {
		for probing.Err() == nil {
			began := time.Now()
			if err := gc.Probe(probing, c.blobs); errors.Is(err, gc.ErrUnavailable) {
				if wait.Until(probing, nil, began.Add(storeGrace)); probing.Err() == nil {
					fail(err)
				}
				return
			}
			wait.Until(probing, nil, time.Now().Add(probeStoreAfter))
		}
	})
	return ctx, func() { timer.Stop(); cancel() }
}

// servesUsers reports whether a method belongs to the service for users, which also backs the HTTP and MLflow APIs.
// Agents and tasks use other services and receive the stored wording.
func servesUsers(method string) bool {
	return strings.HasPrefix(method, "/"+weirv1.Control_ServiceDesc.ServiceName+"/")
}

// rewordUnary replaces the stored wording of messages in a response or error. See package wording.
func rewordUnary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	response, err := handle(ctx, request)
	if !servesUsers(info.FullMethod) {
		return response, err
	}
	if err != nil {
		return nil, rewordError(err)
	}
	return rewordMessage(response), nil
}

// rewordStream is rewordUnary for streams.
func rewordStream(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if !servesUsers(info.FullMethod) {
		return handle(server, stream)
	}
	return rewordError(handle(server, rewordingStream{stream}))
}

type rewordingStream struct{ grpc.ServerStream }

func (s rewordingStream) SendMsg(message any) error {
	return s.ServerStream.SendMsg(rewordMessage(message))
}

func rewordMessage(message any) any {
	if m, ok := message.(proto.Message); ok {
		return wording.Response(m)
	}
	return message
}

// rewordError rewords the message of a status, and keeps its code and details.
func rewordError(err error) error {
	s, ok := status.FromError(err)
	if err == nil || !ok {
		return err
	}
	reworded := s.Proto()
	reworded.Message = wording.Display(reworded.Message)
	return status.ErrorProto(reworded)
}

// notLeader returns the error that redirects a caller to the leader.
func (c *Coordinator) notLeader() error { return c.node.NotLeaderError(c.currentTerm() != nil) }

// encodeError maps the errors of this package and of the state machine to codes, in this one place.
func (c *Coordinator) encodeError(err error) error {
	var code codes.Code
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown),
		errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return c.notLeader()
	case errors.Is(err, consensus.ErrLogNotWritten): // another coordinator may have space
		return consensus.Redirect(fmt.Sprintf("coordinator %s is no longer the leader: %v", c.cfg.ID, err), "")
	case errors.Is(err, state.ErrNotFound):
		code = codes.NotFound
	case errors.Is(err, state.ErrStale):
		code = codes.FailedPrecondition
	case errors.Is(err, state.ErrInvalid):
		code = codes.InvalidArgument
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	default:
		if s, ok := status.FromError(err); ok {
			return s.Err()
		}
		code = codes.Internal
	}
	return status.Error(code, err.Error())
}

// responseHeader tells a client where all coordinators are.
func (c *Coordinator) responseHeader() metadata.MD {
	var addresses []string
	c.store.View(func(m *state.Machine) { addresses = fsm.AddressesOf(m.Coordinators()) })
	header := metadata.MD{control.CoordinatorsKey: addresses, control.ObstaclesKey: {"1"}}
	if c.ring.IsRotating() {
		header.Set(control.AuthorityKey, string(c.certs.Pins()[0]))
	}
	if t := c.currentLeader(); t != nil {
		if mark := t.storeMark.Load(); mark != nil {
			header.Set(control.StoreMarkKey, *mark)
		}
	}
	return header
}

// maxExpandedBytes bounds what is put into an answer for programs that do not know of stored values.
const maxExpandedBytes = control.MaxMessageBytes * 3 / 4

// expandResponse puts into an answer what is kept apart from the state, unless the caller has said that it needs none of it.
func expandResponse(ctx context.Context, answer any) error {
	t := auth.CallOf(ctx).Term
	if t == nil || len(metadata.ValueFromIncomingContext(ctx, control.ShortKey)) > 0 {
		return nil
	}
	var runs []*weirv1.Run
	switch answer := answer.(type) {
	case interface{ GetRun() *weirv1.Run }:
		runs = []*weirv1.Run{answer.GetRun()}
	case interface{ GetRuns() []*weirv1.Run }:
		runs = answer.GetRuns()
	}
	if err := ownership.CompleteRuns(ctx, t, runs, maxExpandedBytes); err != nil {
		return fmt.Errorf("read run details: %w", err)
	}
	return nil
}
