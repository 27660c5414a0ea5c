package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent/internal/gateway"
	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/discovery"
	"github.com/weir-ml/weir/serve/feedback"
)

// startServing locks the serving directory, adopts the processes that earlier agents left running, and starts
// supervising the gateway. stop ends the supervision. It leaves the gateway running unless Config.StopServingOnExit is
// set.
func (a *Agent) startServing() (stop func(), err error) {
	detacher, ok := a.launcher.(process.Detacher)
	if a.cfg.Serving == "" || !ok {
		return func() {}, nil
	}
	if a.serving, err = openServingDir(a.cfg.Serving); err != nil {
		return nil, err
	}
	if err := discovery.SetPublicCertificate(a.serving.path, a.cfg.PublicCertificate, a.cfg.PublicKey); err != nil {
		a.serving.close()
		return nil, fmt.Errorf("pass the certificate to the gateway: %w", err)
	}
	a.detacher = detacher
	a.labels.Dir = filepath.Join(a.serving.path, feedback.DirName)
	a.labels.Store = a.store
	a.labels.Node = a.cfg.Node
	a.routes = gateway.NewRoutes(a.serving.path, a.logger)
	cfg := gateway.Config{
		Dir: a.serving.path, Host: a.cfg.Host, Port: a.cfg.ServePorts.First, IsFree: a.ports.isFree, Version: a.cfg.Version,
		Environment: a.gatewayEnvironment(), Tracing: discovery.TracingVariables(a.cfg.Environment), Certificate: a.cfg.Certificate, Logger: a.logger,
	}
	if !a.cfg.ExternalGateway {
		cfg.Launcher = detacher
	}
	if a.gateway, err = gateway.Open(cfg); err != nil {
		a.serving.close()
		return nil, err
	}
	a.telemetry.Begin(filepath.Join(a.serving.path, discovery.MetricsFile), "gateway")
	outdated := a.adoptServing()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	stopSupervising := background(ctx, func(ctx context.Context) { a.gateway.Run(ctx, a.queueLoad) })
	wg.Go(func() { a.routes.Run(ctx) })
	wg.Go(func() { a.routes.Confirm(ctx, a.gateway.ReloadRoutes, a.reportPending) })
	wg.Go(func() { a.uploadFeedback(ctx) })
	wg.Go(func() { a.uploadLabels(ctx) })
	wg.Go(func() { a.upgradeServing(ctx, outdated) })
	return sync.OnceFunc(func() {
		grace := gatewayGrace
		if a.cfg.Linger > 0 && !a.cfg.ExternalGateway && a.routes.Exist() {
			a.linger(ctx)
			grace = lingeringGatewayGrace
		}
		stopSupervising()
		if a.cfg.StopServingOnExit || !a.routes.Exist() { // The gateway of a node that never joined has no routes, and would only occupy the port.
			a.gateway.Stop(grace)
		} else {
			a.gateway.Detach()
		}
		cancel() // only now, because the gateway's last requests need current routes, and its last journals must be uploaded
		wg.Wait()
	}), nil
}

// checkGateway is the readiness check that fails while the cluster has deployments and the node's gateway is missing.
func (a *Agent) checkGateway() error {
	if !a.connected.Load() { // Until the first connection, startServing may still be setting the fields below.
		return nil
	}
	if a.gateway != nil && a.gateway.IsMissing() && a.routes.HaveDeployments() {
		return errors.New("the node's gateway does not respond")
	}
	return nil
}

// These constants limit how long a stopping gateway may take to finish its requests. After Config.Linger has passed, the
// gateway gets the maximum duration of a request.
const (
	gatewayGrace          = 2 * time.Second
	lingeringGatewayGrace = 30 * time.Second
)

// linger keeps the gateway serving while load balancers remove it. Load balancers do not report when they are done, so
// linger waits for a fixed time (Q6).
func (a *Agent) linger(ctx context.Context) {
	a.logger.Info("the gateway cannot outlive the agent; it accepts requests until load balancers have removed it", "for", a.cfg.Linger)
	if err := a.gateway.AnnounceStop(ctx); err != nil {
		a.logger.Warn("cannot announce the shutdown to the gateway", "error", err)
	}
	wait.Sleep(ctx, a.cfg.Linger)
}

// uploadFeedback periodically moves the gateway's rollout feedback to the blob store, and a last time when ctx is
// canceled.
func (a *Agent) uploadFeedback(ctx context.Context) {
	a.uploadJournals(ctx, feedback.UploadInterval, func(ctx context.Context, dir string) error { return feedback.Upload(ctx, dir, a.store, a.cfg.Node) })
}

// uploadLabels is like uploadFeedback, but uploads the requests and feedback of deployments with labels.
func (a *Agent) uploadLabels(ctx context.Context) {
	a.uploadJournals(ctx, feedback.LabelUploadInterval, func(ctx context.Context, _ string) error { return a.labels.Upload(ctx) })
}

func (a *Agent) uploadJournals(ctx context.Context, interval time.Duration, upload func(ctx context.Context, dir string) error) {
	const finalTimeout = 3 * time.Second
	dir := filepath.Join(a.serving.path, feedback.DirName)
	level := slog.LevelWarn
	for final := false; !final; {
		uploadCtx, cancel := ctx, context.CancelFunc(func() {})
		if !wait.Sleep(ctx, interval) {
			final = true
			uploadCtx, cancel = context.WithTimeout(context.WithoutCancel(ctx), finalTimeout)
		}
		err := upload(uploadCtx, dir)
		cancel()
		if err == nil {
			level = slog.LevelWarn
			continue
		}
		a.logger.Log(ctx, level, "buffering feedback locally until it can be stored", "error", err)
		level = slog.LevelDebug // warn only once per outage
	}
}

// maxUnsentLoads bounds the queue of load reports. When it is full, the oldest is dropped.
const maxUnsentLoads = 10

// queueLoad queues the gateway's load over the last second, to be sent in place of the next heartbeat. Without a leader,
// only the latest report is kept, because the next leader's autoscaler would mistake a backlog for a burst of requests.
func (a *Agent) queueLoad(load *weirv1.ServingLoad) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.connected.Load() {
		a.loads = nil
	}
	a.loads = append(a.loads[max(0, len(a.loads)+1-maxUnsentLoads):], load)
}
