package cli

import (
	"context"
	"fmt"
	"log/slog"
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
	var folder, address string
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
		RunE: func(cmd *cobra.Command, _ []string) error {
			logger, err := newLogger(cmd)
			if err != nil {
				return err
			}
			if folder == "" {
				return usageError("--dir is missing; pass the agent's --serving directory")
			}
			if folder, err = filepath.Abs(folder); err != nil {
				return err
			}
			if err := os.MkdirAll(folder, 0o700); err != nil {
				return err
			}
			if os.Getenv(gatewayChild) != "" {
				return answerPredictions(cmd.Context(), folder, logger)
			}
			return keepGateway(cmd.Context(), folder, address, logger)
		},
	}
	cmd.Flags().StringVar(&folder, "dir", "", "the agent's --serving directory, which contains the routing table")
	cmd.Flags().StringVar(&address, "listen", "127.0.0.1:8000", "listen address for prediction requests")
	return cmd
}

// Files that a gateway's parent gives to the process that answers, by their numbers.
const (
	fileSocket = 3 + iota // listens for requests
	fileReady             // is closed when requests are answered
	fileParent            // ends with the parent
)

// answerPredictions is the process that answers, on its parent's socket.
func answerPredictions(ctx context.Context, folder string, logger *slog.Logger) error {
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
		awaitSuccessor(ctx, folder, pid)
		cancel()
	}()
	version := currentVersion().Version
	registry := telemetry.NewTaskRegistry()
	g, err := gateway.New(gateway.Config{Folder: folder, Logger: logger, Version: version, DrainTimeout: gatewayDrainTime, Registry: registry})
	if err != nil {
		return err
	}
	recording, stop := context.WithCancel(ctx)
	var recorded sync.WaitGroup
	recorded.Go(func() { telemetry.Record(recording, filepath.Join(folder, discovery.MetricsFile), registry, logger) })
	defer recorded.Wait()
	defer stop()
	place := discovery.Place{Address: listener.Addr().String(), PID: pid, Version: version}
	return g.Run(ctx, listener, func() error {
		defer ready.Close()
		return discovery.Tell(folder, place)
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
