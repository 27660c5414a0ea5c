package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/agent"
	"github.com/weir-ml/weir/agent/engine/kubernetes"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/proxy"
)

// openTaskStore opens the store of a task process, which may be a proxy.
func openTaskStore(ctx context.Context, url, cluster string, logger *slog.Logger) (blob.Store, error) {
	if client, ok := proxy.Open(url); ok {
		return client, nil
	}
	return openClusterStore(ctx, url, cluster, logger)
}

// newProxyCommand returns the command that holds the store's credentials for the task of a pod.
func newProxyCommand() *cobra.Command {
	var opts proxyOptions
	cmd := &cobra.Command{Use: "proxy", Short: "Serve a task's part of the blob store on a Unix socket", Args: cobra.NoArgs, RunE: opts.run}
	cmd.Flags().StringVar(&opts.order, "order", "-", "file with the task specification; - reads stdin")
	cmd.Flags().StringVar(&opts.settings, "settings", "", "file with the store's URL and credentials")
	cmd.Flags().StringVar(&opts.socket, "socket", "", "path of the socket")
	return cmd
}

type proxyOptions struct{ order, settings, socket string }

func (opts *proxyOptions) run(cmd *cobra.Command, _ []string) error {
	ctx := cmd.Context()
	orders, _, err := readOrders(cmd.InOrStdin(), opts.order, 0)
	if err != nil {
		return err
	}
	order := orders[0]
	logger, err := newTaskLogger(cmd, order.Settings)
	if err != nil {
		return err
	}
	var settings agent.ProxySettings
	content, err := os.ReadFile(opts.settings)
	if err == nil {
		err = json.Unmarshal(content, &settings)
	}
	if err != nil {
		return fmt.Errorf("--settings: %w", err)
	}
	settings.SpoolBytes, err = strconv.ParseInt(cmp.Or(os.Getenv(kubernetes.SpoolVariable), "0"), 10, 64)
	if err != nil {
		return fmt.Errorf("%s: %w", kubernetes.SpoolVariable, err)
	}
	if err := setEnvironment(bucket.Inherited(os.Environ(), settings.Environment)); err != nil {
		return err
	}
	bucket.WaitOutOutages()
	store, err := openClusterStore(ctx, settings.Storage, order.Settings.ClusterID, logger)
	if err != nil {
		return err
	}
	defer store.Close()
	handler, err := agent.NewProxy(ctx, order, store, settings, scopeFromLeader(order.Settings))
	if err != nil {
		return err
	}
	listener, err := listenUnix(opts.socket)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: handler, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelWarn)}
	// Kubernetes stops a sidecar only after the task has exited, so no request is left to finish.
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // Serve returns the outcome.
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// scopeFromLeader returns a function that requests a task's scope with the task's token. It waits for a leader.
func scopeFromLeader(settings agent.Settings) agent.ScopeFunc {
	return func(ctx context.Context, spec *weirv1.TaskSpec, key string) (*weirv1.TaskScope, error) {
		client, err := newTaskClient(settings.Coordinators, settings.Authority, spec.GetToken())
		if err != nil {
			return nil, err
		}
		defer client.Close()
		return weirv1.NewTaskServiceClient(client.Conn()).GetScope(ctx, &weirv1.GetScopeRequest{Key: key})
	}
}

// listenUnix listens on a socket that every user of the pod can connect to. It first removes any socket file left by an
// earlier process.
func listenUnix(path string) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o666); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}
