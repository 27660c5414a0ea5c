package cli

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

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

// observeTask lets people look into this task, at a port of loopback that its log names, and keeps its series where the agent
// reads them. Whatever of it is impossible is left out. stop records the series a last time.
func observeTask(ctx context.Context, logger *slog.Logger) (registry prometheus.Registerer, stop func()) {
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
