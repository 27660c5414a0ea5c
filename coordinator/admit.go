package coordinator

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
)

// admit lets a call in. The context that it returns ends with the term if the call needs the leader.
func (c *Coordinator) admit(ctx context.Context, method string, request any) (context.Context, context.CancelFunc, error) {
	who, r, err := c.authorize(ctx, method)
	t := c.currentTerm()
	if err != nil {
		if t == nil && c.mayBeNews(ctx, who) {
			return nil, nil, askOthers(fmt.Sprintf("coordinator %s is not the leader and may not know this token yet", c.cfg.ID), &weirv1.LeaderHint{})
		}
		if t != nil {
			t.trail.refused(ctx, who, method, request, err)
		}
		return nil, nil, err
	}
	if !r.leader {
		return ctx, func() {}, nil
	}
	if t == nil {
		return nil, nil, c.notLeader()
	}
	user := who.caller.Name
	if who.secret {
		user = userOf(ctx)
	}
	if who.role == rolePerson {
		t = t.as(who.caller, r.right)
		if r.scope == ofCluster { // Whoever tidies up has to see what others need.
			t.see(nil)
		}
	}
	ctx, leave := t.join(context.WithValue(ctx, callKey{}, call{who, r, t, user}), who.role)
	return ctx, leave, nil
}

// mayBeNews reports whether the leader may know somebody whom this coordinator refuses: tokens and rights reach the others a moment later.
func (c *Coordinator) mayBeNews(ctx context.Context, who identity) bool {
	if who.role == rolePerson {
		return true
	}
	header := metadata.ValueFromIncomingContext(ctx, control.AuthorizationKey)
	if len(header) != 1 {
		return false
	}
	token, err := pki.ParseToken(strings.TrimPrefix(header[0], "Bearer "))
	return err == nil && token.Authority == c.papers.pins()[0]
}

// whileAllowed returns a context that ends when somebody's token, or their rights, are no longer what they were when they called. Their client calls
// again, and hears what holds now.
func (c *Coordinator) whileAllowed(ctx context.Context) (context.Context, context.CancelFunc) {
	who := callOf(ctx)
	if who.token == "" {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() { // ends with ctx
		for ctx.Err() == nil {
			var until time.Time
			changed := c.store.watch(aboutAccess, func(m *state.Machine) {
				token := m.Token(who.token, time.Now())
				if token == nil {
					cancel(errRightsChanged)
					return
				}
				if now, err := m.Bearer(token).For(teamOf(ctx)); err != nil || !reflect.DeepEqual(now, who.caller) {
					cancel(errRightsChanged)
				}
				if token.ExpiresAt != nil {
					until = token.ExpiresAt.AsTime()
				}
			})
			wait(ctx, changed, until)
		}
	}()
	return ctx, func() { cancel(nil) }
}

// errRightsChanged ends streams.
var errRightsChanged = errors.New("the permissions of this token have changed")

func (c *Coordinator) guardUnary(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	ctx, leave, err := c.admit(ctx, info.FullMethod, request)
	if err != nil {
		return nil, err
	}
	defer leave()
	began := time.Now()
	if callOf(ctx).term != nil {
		done, ok := c.admission.enter(ctx)
		if !ok && ctx.Err() != nil {
			return nil, c.statusOf(ctx, context.Cause(ctx))
		} else if !ok {
			return nil, c.tooBusy()
		}
		defer done()
		if err := grpc.SetHeader(ctx, c.directory()); err != nil {
			return nil, err
		}
	}
	watched, unwatch := c.watchStore(ctx, info.FullMethod, false)
	defer unwatch()
	working, stop := beforeTheCallerGoes(watched)
	defer stop()
	if t := callOf(ctx).term; t != nil && t.caller != nil {
		if err := t.checkContent(working, request); err != nil {
			return nil, c.statusOf(watched, err)
		}
	}
	response, err := handle(working, request)
	if err == nil {
		err = c.complete(working, response)
	}
	if err != nil && working.Err() != nil && watched.Err() == nil {
		err = c.tooSlow()
	} else {
		err = c.statusOf(watched, err)
	}
	c.metrics.countRequest(info.FullMethod, began, err)
	if who := callOf(ctx); who.rule.changes {
		who.term.trail.done(ctx, info.FullMethod, request, response, err)
	}
	return response, err
}

func (c *Coordinator) guardStream(
	server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	ctx, leave, err := c.admit(stream.Context(), info.FullMethod, nil)
	if err != nil {
		return err
	}
	defer leave()
	ctx, done := c.whileAllowed(ctx)
	defer done()
	if callOf(ctx).term != nil {
		// Tells the client that it has found the leader.
		if err := stream.SendHeader(c.directory()); err != nil {
			return err
		}
	}
	ctx, unwatch := c.watchStore(ctx, info.FullMethod, true)
	defer unwatch()
	return c.statusOf(ctx, handle(server, &admittedStream{stream, ctx, c, unwatch}))
}

type admittedStream struct {
	grpc.ServerStream
	ctx context.Context
	*Coordinator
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
	if err := s.complete(s.ctx, message); err != nil {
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
	if errors.Is(context.Cause(ctx), errTermEnded) {
		return c.notLeader()
	}
	if errors.Is(context.Cause(ctx), errRightsChanged) {
		return askOthers(errRightsChanged.Error(), &weirv1.LeaderHint{Address: c.self.Address})
	}
	if cause := context.Cause(ctx); errors.Is(cause, gc.ErrUnavailable) {
		err = cause
	}
	if errors.Is(err, gc.ErrUnavailable) {
		return control.StoreUnavailable(c.blobs.URL, err)
	}
	return encodeError(c, err)
}
