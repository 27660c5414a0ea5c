package daemon

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/fault/inject"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/telemetry"
)

// serveMetrics serves the metrics, health and debug endpoints until stop is called. The readiness check fails once ctx
// is canceled.
func serveMetrics(
	ctx context.Context, address string, series prometheus.Gatherer, checks []telemetry.Check, guard *telemetry.Guard, logger *slog.Logger,
) (stop func(), err error) {
	stop, err = telemetry.Serve(address, telemetry.Handler(ctx, series, checks, logger), guard, logger, slog.LevelInfo)
	if err != nil {
		return nil, fmt.Errorf("%w; set a different address with --metrics-listen, or \"\" to disable metrics", err)
	}
	return stop, nil
}

// startTaskMetrics serves a task's metrics and debug endpoints on a random loopback port, which it logs at the debug
// level, and periodically writes the metrics to the file $WEIR_METRICS for the agent. Failures are not fatal. stop writes
// the metrics a last time.
func startTaskMetrics(ctx context.Context, logger *slog.Logger) (registry prometheus.Registerer, stop func()) {
	path := os.Getenv("WEIR_METRICS")
	if path == "" {
		return nil, func() {}
	}
	series := telemetry.NewTaskRegistry()
	stopServing, err := telemetry.Serve("127.0.0.1:0", telemetry.Handler(ctx, series, nil, logger), nil, logger, slog.LevelDebug)
	if err != nil {
		logger.Warn("cannot start the task's metrics and debug endpoint", "error", err)
		stopServing = func() {}
	}
	// Recording outlives ctx, so that it includes the task's shutdown.
	recordCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { telemetry.Record(recordCtx, path, series, logger) })
	return series, func() {
		stopServing()
		cancel()
		wg.Wait()
	}
}

// metricsAuthorizer authorizes access to a node's metrics. It caches the coordinators' decisions, because Prometheus
// scrapes every few seconds.
type metricsAuthorizer struct {
	client *control.Client
	keys   *pki.Keyring

	mu    sync.Mutex // guards cache
	cache map[[sha256.Size]byte]authResult
}

type authResult struct {
	err       error
	checkedAt time.Time
}

const (
	// authCacheTTL bounds how long a revoked token keeps working.
	authCacheTTL        = time.Minute
	maxAuthCacheEntries = 1000
)

// newAgentGuard returns a guard that admits callers with at least the cluster-wide viewer role.
func newAgentGuard(client *control.Client, keys *pki.Keyring, certificate func() *tls.Certificate) *telemetry.Guard {
	authorizer := &metricsAuthorizer{client: client, keys: keys, cache: make(map[[sha256.Size]byte]authResult)}
	return &telemetry.Guard{May: authorizer.authorize, Certificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		if cert := certificate(); cert != nil {
			return cert, nil
		}
		return nil, errors.New("this agent has no certificate")
	}}
}

func (a *metricsAuthorizer) authorize(ctx context.Context, token string) error {
	key := sha256.Sum256([]byte(token))
	a.mu.Lock()
	last, known := a.cache[key]
	a.mu.Unlock()
	if known && time.Since(last.checkedAt) < authCacheTTL {
		return last.err
	}
	err, definitive := a.verify(ctx, token)
	if !definitive {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.cache) >= maxAuthCacheEntries {
		clear(a.cache)
	}
	a.cache[key] = authResult{err, time.Now()}
	return err
}

// verify checks a token with the coordinators. definitive is false if none responded, in which case the result must not
// be cached.
func (a *metricsAuthorizer) verify(ctx context.Context, token string) (err error, definitive bool) {
	pins, err := a.keys.Pins()
	if err != nil {
		return err, false
	}
	client, err := control.New(control.Config{Addresses: a.client.Addresses(), Token: token, Keys: pki.NewKeyring(pins, nil)})
	if err != nil {
		return err, false
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, login.ConnectTimeout)
	defer cancel()
	caller, err := client.Control().GetCaller(ctx, &weirv1.GetCallerRequest{})
	if control.IsAuthError(err) {
		return errors.New(status.Convert(err).Message()), true
	} else if err != nil {
		return fmt.Errorf("cannot verify the token with the coordinators: %s", status.Convert(err).Message()), false
	}
	if caller.GetEverywhere() < weirv1.Right_RIGHT_VIEWER {
		return errors.New("permission denied: the token needs the viewer role for the whole cluster"), true
	}
	return nil, true
}

// watchFaultFile returns a fault injection plan that is fed from the file $WEIR_FAULTS, or nil if the variable is
// unset. The file is deleted once it is read, so that a restarted process does not inject the same fault again.
func watchFaultFile(ctx context.Context, logger *slog.Logger) *fault.Plan {
	path := os.Getenv("WEIR_FAULTS")
	if path == "" {
		return nil
	}
	plan := fault.New(inject.Process{Out: os.Stderr})
	go func() { // exits when ctx is canceled
		const pollInterval = 10 * time.Millisecond
		for ; ctx.Err() == nil; time.Sleep(pollInterval) {
			content, err := os.ReadFile(path)
			if err != nil {
				continue
			}
			if err = os.Remove(path); err == nil {
				err = plan.Add(string(content))
			}
			if err != nil {
				logger.Warn("cannot load the planned faults", "err", err)
			}
		}
	}()
	return plan
}
