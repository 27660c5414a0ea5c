package coordinator

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/hang"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// admit authorizes a call, and redirects it if it needs the leader and this coordinator is a follower. For a call that
// needs the leader, the returned context carries the auth.Call and is canceled when the term ends.
func (c *Coordinator) admit(ctx context.Context, method string, request any) (context.Context, context.CancelFunc, error) {
	if err := c.checkTimeline(ctx); err != nil {
		return nil, nil, err
	}
	// Both precede the authorization, which could otherwise have read a state that was still catching up.
	opened, t := c.opened.Load(), c.currentLeader()
	identity, r, err := c.auth.Authorize(ctx, method)
	if !opened && (err != nil || method != healthv1.Health_Check_FullMethodName) {
		// Without a state, valid credentials look unknown. If they were rejected, an agent would conclude that its node
		// had been removed.
		return nil, nil, consensus.Redirect(fmt.Sprintf("coordinator %s has no Raft log yet; its log output has the reason", c.cfg.ID), "")
	}
	if err != nil {
		if auth.DependsOnState(identity, err) && (t == nil || !t.IsConfirmed()) {
			return nil, nil, c.notLeader()
		}
		if t != nil {
			t.auditor.RecordRefusal(ctx, identity, method, request, err)
		}
		return nil, nil, err
	}
	if !r.NeedsLeader {
		return ctx, func() {}, nil
	}
	if t == nil {
		return nil, nil, c.refusal(identity, method)
	}
	if join, ok := request.(*weirv1.JoinClusterRequest); ok {
		if err := c.node.CheckJoinTimeline(join); err != nil {
			return nil, nil, err
		}
	}
	ctx = auth.NewContext(context.WithValue(ctx, leaderStateKey{}, t), identity, r, t.Term)
	ctx, release := t.Bind(ctx, identity.Role == auth.RoleUser)
	return ctx, release, nil
}

// interceptUnary wraps a handler with authorization, admission control, ownership checks, error mapping, metrics and
// auditing.
func (c *Coordinator) interceptUnary(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	ctx, release, err := c.admit(ctx, info.FullMethod, request)
	if err != nil {
		return nil, err
	}
	defer release()
	start := time.Now()
	if auth.CallOf(ctx).Term != nil {
		done, ok := c.admission.Acquire(ctx)
		if !ok && ctx.Err() != nil {
			return nil, c.statusOf(ctx, context.Cause(ctx))
		} else if !ok {
			return nil, c.overloadedError()
		}
		defer done()
		if err := grpc.SetHeader(ctx, c.responseHeader()); err != nil {
			return nil, err
		}
	}
	watchedCtx, unwatch := c.watchStore(ctx, info.FullMethod, false)
	defer unwatch()
	handlerCtx, stop := withDeadlineMargin(watchedCtx)
	defer stop()
	if t := auth.CallOf(ctx).Term; t != nil && t.Caller() != nil {
		if err := leaderOf(ctx).owners.For(t).CheckRequest(handlerCtx, request); err != nil {
			return nil, c.statusOf(watchedCtx, err)
		}
	}
	response, err := handle(handlerCtx, request)
	if err == nil {
		err = expandResponse(handlerCtx, response)
	}
	if err != nil && handlerCtx.Err() != nil && watchedCtx.Err() == nil {
		err = c.timeoutError()
	} else {
		err = c.redirectIfYielding(ctx, c.statusOf(watchedCtx, err))
	}
	c.metrics.ObserveRequest(info.FullMethod, start, err)
	if call := auth.CallOf(ctx); call.Rule.Audited {
		leaderOf(ctx).auditor.RecordCall(ctx, info.FullMethod, request, response, err)
	}
	return response, err
}

func (c *Coordinator) interceptStream(
	server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	ctx, release, err := c.admit(stream.Context(), info.FullMethod, nil)
	if err != nil {
		return err
	}
	defer release()
	ctx, done := c.auth.WatchPermissions(ctx)
	defer done()
	if auth.CallOf(ctx).Term != nil {
		// The header confirms to the client that it has reached the leader.
		if err := stream.SendHeader(c.responseHeader()); err != nil {
			return err
		}
	}
	ctx, unwatch := c.watchStore(ctx, info.FullMethod, true)
	defer unwatch()
	err = handle(server, &admittedStream{stream, ctx, unwatch})
	if info.FullMethod == weirv1.Control_WatchRun_FullMethodName && errors.Is(err, blob.ErrUnavailable) {
		return status.Error(codes.Unavailable, err.Error()) // The client watches again, because the run survives an outage.
	}
	return c.statusOf(ctx, err)
}

// admittedStream is a server stream with the context from admit. It expands the responses that it sends.
type admittedStream struct {
	grpc.ServerStream
	ctx          context.Context
	unwatchStore func()
}

func (s *admittedStream) RecvMsg(message any) error {
	err := s.ServerStream.RecvMsg(message)
	if request, ok := message.(*weirv1.ReadLogsRequest); ok && request.GetFollow() {
		s.unwatchStore() // Following a log survives a store outage, as the run does.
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

// statusOf converts a handler's error to a gRPC status. A call that was interrupted by the end of the term becomes a
// redirect, so the client retries it at the next leader.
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
	if missing, ok := errors.AsType[*identity.MissingError](err); ok {
		return control.StoreUnavailable(c.blobs.URL, missing)
	}
	if errors.Is(err, gc.ErrUnavailable) || errors.Is(err, hang.ErrHung) {
		return control.StoreUnavailable(c.blobs.URL, err)
	}
	return c.encodeError(err)
}

// overloadedError returns a redirect to this same coordinator, which makes the client back off and retry.
func (c *Coordinator) overloadedError() error {
	return consensus.Redirect(fmt.Sprintf("coordinator %s is overloaded with requests", c.cfg.ID), c.self.Address)
}

// deadlineMargin is how long before the caller's deadline a call is aborted, so that the caller receives the reason
// instead of a bare timeout.
const deadlineMargin = 250 * time.Millisecond

// withDeadlineMargin shortens the deadline of ctx by deadlineMargin, unless there is none or it is already close.
func withDeadlineMargin(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if remaining := time.Until(deadline); !ok || remaining < 4*deadlineMargin {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, deadline.Add(-deadlineMargin))
}

// timeoutError returns a retryable error that explains why a call timed out. The usual cause is the blob store.
func (c *Coordinator) timeoutError() error {
	if reason := c.blobs.BlockedReason(); reason != "" {
		return consensus.Redirect(reason, c.self.Address)
	}
	return consensus.Redirect(fmt.Sprintf("coordinator %s is waiting for the blob store or for other coordinators", c.cfg.ID), c.self.Address)
}

const (
	// probeStoreAfter is how long a call runs before the store is probed, and the pause between probes.
	probeStoreAfter = time.Second
	// storeGrace is how long a call may continue after the start of a failing probe. The sum of storeGrace and
	// probeStoreAfter is less than the five seconds after which a client retries a call.
	storeGrace = 3 * time.Second
)

// failsWithStore reports whether a slow call is ended when the store does not respond. Calls of running programs wait
// instead, so that an outage does not fail them. Predictions and most streams take long without needing the store.
func failsWithStore(call auth.Call, method string, stream bool) bool {
	if call.Term == nil || call.Role != auth.RoleUser || call.IsJob || call.OwnRun != "" {
		return false
	}
	switch method {
	case weirv1.Control_Track_FullMethodName, weirv1.Control_Predict_FullMethodName:
		return false
	case weirv1.Control_ReadFile_FullMethodName, weirv1.Control_ReadStep_FullMethodName, weirv1.Control_ReadLogs_FullMethodName:
		return true
	}
	return !stream
}

// watchStore returns a context that ends with gc.ErrUnavailable if a call is slow and the store fails a probe. Otherwise,
// retries by the store and by the client would keep a user waiting for the whole outage. It watches the whole call
// instead of individual store requests, because a call may also wait for a background writer. stop ends only the probing.
func (c *Coordinator) watchStore(ctx context.Context, method string, stream bool) (_ context.Context, stop func()) {
	if c.blobs.Store == nil || !failsWithStore(auth.CallOf(ctx), method, stream) {
		return ctx, func() {}
	}
	ctx, cancelCall := context.WithCancelCause(ctx) // released with its parent, at the end of the call
	probeCtx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(probeStoreAfter, func() {
		for probeCtx.Err() == nil {
			start := time.Now()
			if err := gc.Probe(probeCtx, c.blobs); errors.Is(err, gc.ErrUnavailable) {
				wait.Until(probeCtx, nil, start.Add(storeGrace))
				if probeCtx.Err() == nil {
					cancelCall(err)
				}
				return
			}
			wait.Until(probeCtx, nil, time.Now().Add(probeStoreAfter))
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

// encodeError maps the errors of this package and of the state machine to codes, in this one place.
func (c *Coordinator) encodeError(err error) error {
	var code codes.Code
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown),
		errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return c.notLeader()
	case errors.Is(err, consensus.ErrLogNotWritten): // another coordinator may have space
		return consensus.Redirect(fmt.Sprintf("coordinator %s is no longer the leader: %v", c.cfg.ID, err), "")
	case errors.Is(err, rules.ErrNotFound):
		code = codes.NotFound
	case errors.Is(err, rules.ErrStale):
		code = codes.FailedPrecondition
	case errors.Is(err, rules.ErrInvalid):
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

// responseHeader returns the metadata for the leader's responses: the coordinators' addresses, the cluster's ID and
// timeline, the store marker and, during a secret rotation, the current authority.
func (c *Coordinator) responseHeader() metadata.MD {
	var addresses []string
	c.store.View(func(m *state.Machine) { addresses = fsm.AddressesOf(m.Coordinators()) })
	header := metadata.MD{control.CoordinatorsKey: addresses, control.ObstaclesKey: {"1"}, control.TimelineKey: {c.node.Timeline()}}
	if id := c.announcedClusterID(); id != "" {
		header.Set(identity.Header, id)
	}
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

// maxExpandedBytes limits how much expandResponse adds to a response.
const maxExpandedBytes = control.MaxMessageBytes * 3 / 4

// expandResponse inlines the run details that are kept in the blob store instead of the state. Clients that do not need
// them opt out with control.ShortKey.
func expandResponse(ctx context.Context, response any) error {
	t := auth.CallOf(ctx).Term
	if t == nil || len(metadata.ValueFromIncomingContext(ctx, control.ShortKey)) > 0 {
		return nil
	}
	var runs []*weirv1.Run
	switch response := response.(type) {
	case interface{ GetRun() *weirv1.Run }:
		runs = []*weirv1.Run{response.GetRun()}
	case interface{ GetRuns() []*weirv1.Run }:
		runs = response.GetRuns()
	}
	if err := ownership.CompleteRuns(ctx, t, runs, maxExpandedBytes); err != nil {
		return fmt.Errorf("read run details: %w", err)
	}
	return nil
}
