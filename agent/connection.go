package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	heartbeatInterval = time.Second
	// The reconnection backoff doubles after each failure and is reset by a success.
	firstPause = 50 * time.Millisecond
	maxPause   = time.Second
)

// maintainStream keeps a stream open to the current leader until ctx is canceled or the last exit has been reported.
func (a *Agent) keepConnected(ctx context.Context) {
	pause := firstPause
	var quiet complaint
	for {
		introduced, err := a.converse(ctx)
		if introduced {
			pause, quiet = firstPause, complaint{}
		}
		select {
		case <-ctx.Done():
			return
		case <-a.leaving:
			return
		case <-time.After(pause):
		}
		if !errors.Is(err, errNewRoom) {
			quiet.say(a.logger, err)
		}
		pause = min(2*pause, maxPause)
	}
}

// rejectionLogInterval is how often a rejection by the coordinators is logged. It repeats because only an operator can
// fix it.
const refusalInterval = time.Minute

// connectLogger rate-limits the logging of connection errors. An outage is logged once, a rejection periodically.
type complaint struct {
	said    bool
	refused time.Time
}

func (c *complaint) say(logger *slog.Logger, err error) {
	advice := ""
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		advice = "start it with the same WEIR_TOKEN as the coordinators"
	case codes.AlreadyExists:
		advice = "give it a unique --name"
	}
	switch {
	case advice != "" && time.Since(c.refused) >= refusalInterval:
		c.refused = time.Now()
		logger.Error("the coordinators rejected this agent; "+advice, "error", err)
	case advice == "" && !c.said:
		c.said = true
		logger.Warn("no leader; tasks keep running", "error", err)
	default:
		logger.Debug("still no leader", "error", err)
	}
}

// runStream opens one stream and serves it until it fails. registered reports whether the leader responded on it.
func (a *Agent) converse(ctx context.Context) (introduced bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	stream, err := a.coordinators.Node(ctx)
	if err != nil {
		return false, fmt.Errorf("connect to the leader: %w", err)
	}
	if a.cfg.Admit != nil {
		if err := a.cfg.Admit(ctx); err != nil {
			return false, err
		}
	}
	if a.routes != nil {
		a.routes.begin()
	}
	if err := stream.Send(a.hello()); err != nil && !errors.Is(err, io.EOF) { // Recv returns the cause of an EOF
		return false, fmt.Errorf("register the node: %w", err)
	}
	a.cfg.Faults.At(fault.AgentJoined, fault.Whenever)
	group.Go(func() error {
		for {
			order, err := stream.Recv()
			if err != nil {
				return fmt.Errorf("receive task assignments: %w", err)
			}
			if !introduced {
				introduced = true
				a.connected.Store(true)
				a.logger.Info("connected to the leader", "tasks", len(order.GetTasks()))
			}
			if question := order.GetFilesSought(); question != nil {
				go a.look(question) // not awaited: a hung network file system must not block shutdown
				continue
			}
			if question := order.GetExamine(); question != nil {
				go a.examine(ctx, question) // not awaited, for the same reason
				continue
			}
			if news := order.GetRoutes(); news != nil {
				if a.routes == nil {
					continue
				}
				if err := a.routes.take(news); err != nil {
					return err // the next stream starts with the full table
				}
				continue
			}
			if len(order.GetTasks()) > 0 {
				a.cfg.Faults.At(fault.OrderReceived, fault.Whenever)
			}
			if len(order.GetConfirmed()) > 0 {
				a.cfg.Faults.At(fault.StatusKept, fault.Whenever)
			}
			a.follow(order)
		}
	})
	group.Go(func() error { return a.report(ctx, stream) })
	err = group.Wait()
	a.connected.Store(false)
	return introduced, err
}

// sendReports sends changes and heartbeats until ctx is canceled or, at shutdown, everything has been sent.
func (a *Agent) report(ctx context.Context, stream weirv1.NodeService_ConnectClient) error {
	heartbeat := time.NewTicker(heartbeatInterval)
	defer heartbeat.Stop()
	for {
		var reports []*weirv1.NodeReport
		leaving := false
		select {
		case <-ctx.Done():
			return nil
		case <-heartbeat.C:
			reports = append(reports, a.sign())
		case <-a.news:
			if err := a.checkRoom(); err != nil {
				return err
			}
		case <-a.leaving:
			leaving = true
		}
		if applied := a.routes.report(); applied != nil {
			reports = append(reports, applied)
		}
		for _, r := range append(reports, a.takeUntold()...) {
			if err := stream.Send(r); errors.Is(err, io.EOF) {
				return nil // Recv returns the reason
			} else if err != nil {
				return fmt.Errorf("report to the leader: %w", err)
			}
			if r.GetStatus() != nil {
				a.cfg.Faults.At(fault.StatusReported, fault.Whenever)
			}
		}
		if leaving {
			return stream.CloseSend() // the leader closes the stream once it has read everything
		}
	}
}
