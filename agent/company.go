package agent

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/discovery"
	"github.com/weir-ml/weir/serve/feedback"
)

// startServing locks the serving directory, adopts the processes that earlier agents left running, and starts
// supervising the gateway. stop ends the supervision. It leaves the gateway running unless Config.StopServingOnExit is
// set.
func (a *Agent) openCompany() (end func(), err error) {
	keeper, ok := a.launcher.(Keeper)
	if a.cfg.Serving == "" || !ok {
		return func() {}, nil
	}
	if a.serving, err = openServing(a.cfg.Serving); err != nil {
		return nil, err
	}
	a.keeper = keeper
	a.routes = newRoutes(a.serving.path, a.logger)
	if a.gateway, err = a.openGateway(keeper); err != nil {
		a.serving.close()
		return nil, err
	}
	a.records.Begin(filepath.Join(a.serving.path, discovery.MetricsFile), "gateway")
	outdated := a.resume()
	ctx, stop := context.WithCancel(context.Background())
	var company sync.WaitGroup
	company.Go(func() { a.gateway.run(ctx, a.takeLoad) })
	company.Go(func() { a.routes.run(ctx) })
	company.Go(func() { a.routes.confirm(ctx, a.gateway.reloadRoutes, a.news) })
	company.Go(func() { a.storeFeedback(ctx) })
	company.Go(func() { a.renew(ctx, outdated) })
	return sync.OnceFunc(func() {
		stop()
		company.Wait()
		if a.cfg.EndsAll || !a.routes.exist() { // The gateway of a node that never joined has no routes, and would only occupy the port.
			a.gateway.end()
		} else {
			a.gateway.leave()
		}
	}), nil
}

// uploadFeedback periodically moves the gateway's rollout feedback to the blob store, and a last time when ctx is
// canceled.
func (a *Agent) storeFeedback(ctx context.Context) {
	const lastTry = 3 * time.Second
	folder, level := filepath.Join(a.serving.path, feedback.Folder), slog.LevelWarn
	for ended := false; !ended; {
		pass, cancel := ctx, context.CancelFunc(func() {})
		select {
		case <-ctx.Done():
			ended = true
			pass, cancel = context.WithTimeout(context.WithoutCancel(ctx), lastTry)
		case <-time.After(feedback.Every):
		}
		err := feedback.Upload(pass, folder, a.store, a.cfg.Node)
		cancel()
		if err == nil {
			level = slog.LevelWarn
			continue
		}
		a.logger.Log(ctx, level, "buffering rollout feedback locally until it can be stored", "error", err)
		level = slog.LevelDebug // warn only once per outage
	}
}

// setLoad records the gateway's load over the last second, to be sent in place of the next heartbeat. A report that has
// not been sent by then is dropped.
func (a *Agent) takeLoad(load *weirv1.ServingLoad) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.load = load
}

// heartbeat returns the report that is sent every second: the gateway's load if there is a new one, or else a plain
// heartbeat.
func (a *Agent) sign() *weirv1.NodeReport {
	a.mu.Lock()
	defer a.mu.Unlock()
	load := a.load
	if a.load = nil; load != nil {
		return &weirv1.NodeReport{Report: &weirv1.NodeReport_ServingLoad{ServingLoad: load}}
	}
	return &weirv1.NodeReport{Report: &weirv1.NodeReport_Heartbeat{Heartbeat: &weirv1.NodeHeartbeat{}}}
}
