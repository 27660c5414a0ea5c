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
	"github.com/weir-ml/weir/internal/login"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/telemetry"
)

// serveMetrics lets operators look into this process until stop is called. It is ready for work until ctx ends.
func serveMetrics(
	ctx context.Context, address string, series prometheus.Gatherer, checks []telemetry.Check, guard *telemetry.Guard, logger *slog.Logger,
) (stop func(), err error) {
	stop, err = telemetry.Serve(address, telemetry.Handler(ctx, series, checks, logger), guard, logger)
	if err != nil {
		return nil, fmt.Errorf("%w; set a different address with --metrics-listen, or \"\" to disable metrics", err)
	}
	return stop, nil
}

// startTaskMetrics lets people look into this task, at a port of loopback that its log names, and keeps its series where the agent
// reads them. Whatever of it is impossible is left out. stop records the series a last time.
func startTaskMetrics(ctx context.Context, logger *slog.Logger) (registry prometheus.Registerer, stop func()) {
	path := os.Getenv("WEIR_METRICS")
	if path == "" {
		return nil, func() {}
	}
	series := telemetry.NewTaskRegistry()
	stopServing, err := telemetry.Serve("127.0.0.1:0", telemetry.Handler(ctx, series, nil, logger), nil, logger)
	if err != nil {
		logger.Warn("cannot start the task's metrics and debug endpoint", "error", err)
		stopServing = func() {}
	}
	// It outlives ctx: what a task does at its end counts too.
	recorded, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var recording sync.WaitGroup
	recording.Go(func() { telemetry.Record(recorded, path, series, logger) })
	return series, func() {
		stopServing()
		cancel()
		recording.Wait()
	}
}

// metricsAuthorizer remembers who may look at the metrics of a node: the coordinators know, and Prometheus asks every few seconds.
type metricsAuthorizer struct {
	client *control.Client
	keys   *pki.Keyring

	mu    sync.Mutex // guards known
	cache map[[sha256.Size]byte]authResult
}

type authResult struct {
	err error
	at  time.Time
}

const (
	// authCacheTTL is how long somebody may look on after their token was removed.
	authCacheTTL        = time.Minute
	maxAuthCacheEntries = 1000
)

// newAgentGuard lets those look at a node who may look at the cluster.
func newAgentGuard(client *control.Client, keys *pki.Keyring, certificate func() *tls.Certificate) *telemetry.Guard {
	w := &metricsAuthorizer{client: client, keys: keys, cache: make(map[[sha256.Size]byte]authResult)}
	return &telemetry.Guard{May: w.authorize, Certificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		if own := certificate(); own != nil {
			return own, nil
		}
		return nil, errors.New("this agent has no certificate")
	}}
}

func (w *metricsAuthorizer) authorize(ctx context.Context, token string) error {
	key := sha256.Sum256([]byte(token))
	w.mu.Lock()
	last, known := w.cache[key]
	w.mu.Unlock()
	if known && time.Since(last.at) < authCacheTTL {
		return last.err
	}
	err, decided := w.verify(ctx, token)
	if !decided {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.cache) >= maxAuthCacheEntries {
		clear(w.cache)
	}
	w.cache[key] = authResult{err, time.Now()}
	return err
}

// verify lets the coordinators say whose a token is. decided is false if none has answered.
func (w *metricsAuthorizer) verify(ctx context.Context, token string) (err error, decided bool) {
	pins, err := w.keys.Pins()
	if err != nil {
		return err, false
	}
	asking, err := control.New(control.Config{Addresses: w.client.Addresses(), Token: token, Keys: pki.NewKeyring(pins, nil)})
	if err != nil {
		return err, false
	}
	defer asking.Close()
	ctx, cancel := context.WithTimeout(ctx, login.ConnectTimeout)
	defer cancel()
	who, err := asking.Control().GetCaller(ctx, &weirv1.GetCallerRequest{})
	if control.Refused(err) {
		return errors.New(status.Convert(err).Message()), true
	} else if err != nil {
		return fmt.Errorf("cannot verify the token with the coordinators: %s", status.Convert(err).Message()), false
	}
	if who.GetEverywhere() < weirv1.Right_RIGHT_VIEWER {
		return errors.New("permission denied: the token needs the viewer role for the whole cluster"), true
	}
	return nil, true
}

// watchFaultFile returns a plan for this process if somebody may plan faults for it: WEIR_FAULTS names a file that is read as soon as it is there,
// and then deleted. So a process that has died does not do so again when it is started again.
func watchFaultFile(ctx context.Context, logger *slog.Logger) *fault.Plan {
	path := os.Getenv("WEIR_FAULTS")
	if path == "" {
		return nil
	}
	plan := fault.New(inject.Process{Out: os.Stderr})
	go func() { // ends with ctx
		const pause = 10 * time.Millisecond
		for ; ctx.Err() == nil; time.Sleep(pause) {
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
