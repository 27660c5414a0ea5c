package daemon

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/telemetry"
	"github.com/weir-ml/weir/serve/discovery"
	"github.com/weir-ml/weir/serve/gateway"
	"github.com/weir-ml/weir/serve/tracing"
)

// NewGatewayCommand returns the command 'weir gateway'.
func NewGatewayCommand() *cobra.Command {
	var opts gatewayOptions
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Run a gateway, which routes prediction requests to all deployments",
		Long: `Expose all of the cluster's deployments at a single address, over HTTP
(/v2/models/NAME/predict for plain JSON, /v2/models/NAME/infer for tensors) and gRPC.

The agent normally starts the gateway, but a systemd unit can run it instead. The gateway
reads its routes from files that the agent writes to --dir, and keeps serving while the
agent and the coordinators are down. It runs as two processes: a parent that holds the
listening socket, and a child that handles requests and is restarted immediately if it exits.

Signals:
  TERM  finish the requests in progress, then exit
  HUP   restart without dropping requests; if the agent was upgraded, switch to its binary`,
		Example: "  weir gateway --dir /var/lib/weir/serving --listen 10.0.0.2:8000",
		Args:    cobra.NoArgs,
		RunE:    opts.run,
	}
	cmd.Flags().StringVar(&opts.dir, "dir", "", "the agent's --serving directory, which contains the routing table")
	cmd.Flags().StringVar(&opts.address, "listen", "127.0.0.1:8000", "listen address for prediction requests")
	return cmd
}

type gatewayOptions struct{ dir, address string }

func (opts *gatewayOptions) run(cmd *cobra.Command, _ []string) error {
	logger, err := cmdline.NewLogger(cmd)
	if err != nil {
		return err
	}
	if opts.dir == "" {
		return exitcode.Usagef("--dir is missing; pass the agent's --serving directory")
	}
	if opts.dir, err = filepath.Abs(opts.dir); err != nil {
		return err
	}
	if err := os.MkdirAll(opts.dir, 0o700); err != nil {
		return err
	}
	if !gateway.IsChild() {
		return gateway.Supervise(cmd.Context(), opts.dir, opts.address, logger)
	}
	registry := telemetry.NewTaskRegistry()
	cfg := gateway.Config{Dir: opts.dir, Logger: logger, Version: cmdline.CurrentVersion().Version, Registry: registry}
	for _, variable := range discovery.Tracing(opts.dir) { // The gateway's own environment takes precedence.
		if name, value, _ := strings.Cut(variable, "="); os.Getenv(name) == "" {
			_ = os.Setenv(name, value) // It was in the agent's environment, so it is valid.
		}
	}
	cfg.Tracer = tracing.FromEnvironment("weir-gateway", cfg.Version, logger)
	defer cfg.Tracer.Close()
	return gateway.RunChild(cmd.Context(), cfg, func(ctx context.Context) {
		telemetry.Record(ctx, filepath.Join(opts.dir, discovery.MetricsFile), registry, logger)
	})
}
