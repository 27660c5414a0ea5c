package cli

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/internal/serve/discovery"
	"github.com/weir-ml/weir/internal/telemetry"
	"github.com/weir-ml/weir/serve/gateway"
)

func newGatewayCommand() *cobra.Command {
	var opts gatewayOptions
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Run a gateway, which routes prediction requests to all deployments",
		Long: `Expose all of the cluster's deployments at a single address, over HTTP
(/v2/models/NAME/infer) and gRPC.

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
	cmd.Flags().StringVar(&opts.folder, "dir", "", "the agent's --serving directory, which contains the routing table")
	cmd.Flags().StringVar(&opts.address, "listen", "127.0.0.1:8000", "listen address for prediction requests")
	return cmd
}

type gatewayOptions struct{ folder, address string }

func (opts *gatewayOptions) run(cmd *cobra.Command, _ []string) error {
	logger, err := newLogger(cmd)
	if err != nil {
		return err
	}
	if opts.folder == "" {
		return usageError("--dir is missing; pass the agent's --serving directory")
	}
	if opts.folder, err = filepath.Abs(opts.folder); err != nil {
		return err
	}
	if err := os.MkdirAll(opts.folder, 0o700); err != nil {
		return err
	}
	if !isGatewayChild() {
		return keepGateway(cmd.Context(), opts.folder, opts.address, logger)
	}
	registry := telemetry.NewTaskRegistry()
	cfg := gateway.Config{Folder: opts.folder, Logger: logger, Version: currentVersion().Version, Registry: registry}
	return answerPredictions(cmd.Context(), cfg, func(ctx context.Context) {
		telemetry.Record(ctx, filepath.Join(opts.folder, discovery.MetricsFile), registry, logger)
	})
}

// Files that a gateway's parent gives to the process that answers, by their numbers.
const (
	fileSocket = 3 + iota // listens for requests
	fileReady             // is closed when requests are answered
	fileParent            // ends with the parent
)

// isGatewayChild reports whether Supervise started this process, which must then call RunChild.
func isGatewayChild() bool { return os.Getenv(gatewayChild) != "" }

// answerPredictions runs a gateway on the supervisor's socket until ctx is done or another supervisor has taken over.
// It sets cfg.DrainTimeout. recordMetrics runs concurrently, and its context is canceled when the gateway starts to drain.
func answerPredictions(ctx context.Context, cfg gateway.Config, recordMetrics func(context.Context)) error {
	socket := os.NewFile(fileSocket, "socket")
	listener, err := net.FileListener(socket)
	_ = socket.Close() // The listener has a duplicate. One that stays open would go on taking connections that nobody accepts.
	if err != nil {
		return fmt.Errorf("use the parent process's socket: %w", err)
	}
	ready, parent := os.NewFile(fileReady, "ready"), os.NewFile(fileParent, "parent")
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pid := os.Getppid()
	go func() { // ends with the process
		_, _ = parent.Read(make([]byte, 1)) // It never says anything.
		awaitSuccessor(ctx, cfg.Folder, pid)
		cancel()
	}()
	cfg.DrainTimeout = gatewayDrainTime
	g, err := gateway.New(cfg)
	if err != nil {
		return err
	}
	recording, stop := context.WithCancel(ctx)
	var recorded sync.WaitGroup
	recorded.Go(func() { recordMetrics(recording) })
	defer recorded.Wait()
	defer stop()
	place := discovery.Place{Address: listener.Addr().String(), PID: pid, Version: cfg.Version}
	return g.Run(ctx, listener, func() error {
		defer ready.Close()
		return discovery.Tell(cfg.Folder, place)
	})
}

// awaitSuccessor returns when another gateway answers at the address of one whose parent, with this pid, has been killed.
func awaitSuccessor(ctx context.Context, folder string, pid int) {
	ctx, cancel := context.WithTimeout(ctx, gatewayOrphanTime)
	defer cancel()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		if place, err := discovery.Find(folder); err == nil && place.PID != pid {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// gatewayOrphanTime is how long a process whose parent was killed goes on for want of another one.
const gatewayOrphanTime = 10 * time.Second

// gatewayDrainTime is how long requests may go on when a gateway ends.
const gatewayDrainTime = 30 * time.Second
