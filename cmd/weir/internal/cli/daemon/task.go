package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/fault/inject"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/portrange"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/cores"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/serve"
	"github.com/weir-ml/weir/serve/tracing"
	"github.com/weir-ml/weir/worker"
)

var taskDescriptions = map[string]string{
	"worker": "Run a workflow step or a training worker",
	"ps":     "Run a parameter server",
	"serve":  "Run a serving process",
}

// NewTaskCommand returns the command that runs a task process. role is "worker", "ps" or "serve".
func NewTaskCommand(role string) *cobra.Command {
	return &cobra.Command{
		Use:   role,
		Short: taskDescriptions[role] + " (started by an agent)",
		Long: taskDescriptions[role] + `.

The agent starts this process and configures it through environment variables:

  WEIR_COORDINATORS  comma-separated coordinator addresses
  WEIR_AUTHORITY     digest of the cluster's CA key, used to verify the coordinators
  WEIR_TASK_ID       ID of this task
  WEIR_TASK_TOKEN    token that authenticates only this task
  WEIR_STORAGE       URL of the blob store
  WEIR_CLUSTER_ID    ID that the blob store must carry; empty accepts any store
  WEIR_CACHE         directory for cached datasets, and for embedding rows that are served or spill to disk; empty for none
  WEIR_CACHE_BYTES   maximum size of the cache; 0 for half of the free disk space
  WEIR_FOLDER        empty directory for the code of a worker's model (default: a temporary one)
  WEIR_PRIVATE       JSON array of directories that steps must not read as data
  WEIR_HOST          listen address, if the task needs one
  WEIR_PORT          port for prediction requests; 0 picks a free one
  WEIR_PORTS         range from which to pick free ports, such as 20000-20999; 0 for any
  WEIR_ENVIRONMENTS  directory for the Python environments of models
  WEIR_VENV          Python environment for a worker's programs; empty for the node's interpreter
  WEIR_PARENT        socket of a process that has preloaded PyTorch; empty for none
  WEIR_KERNELS_CAPABILITY
                     instruction set that the step has chosen for PyTorch
  WEIR_KERNELS_EDITION
                     6 if OpenBLAS and NumPy use that instruction set too
  WEIR_HOSTING       1 if a worker is also its job's parameter server
  WEIR_CORES         number of threads that compute a built-in model
  WEIR_FAULT         faults to inject, such as version=72 or stop=5s@held:9
  WEIR_CPU           kernels to use: avx512, avx2, neon or portable
  WEIR_METRICS       file to write metrics to, which the agent reads
  WEIR_LOG_LEVEL     debug, info, warn or error
  WEIR_LOG_FORMAT    text or json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			logger, err := cmdline.NewLogger(cmd)
			if err != nil {
				return err
			}
			return runTask(cmd.Context(), role, logger)
		},
	}
}

// runTask opens a session with the coordinators as the task $WEIR_TASK_ID, and runs the given role in it.
func runTask(ctx context.Context, role string, logger *slog.Logger) error {
	id := os.Getenv("WEIR_TASK_ID")
	if id == "" {
		return exitcode.Usagef("WEIR_TASK_ID is not set; 'weir %s' must be started by an agent", role)
	}
	if err := cmdline.SelectKernels(); err != nil {
		return err
	}
	faults := fault.New(inject.Process{Out: os.Stderr})
	if err := faults.Add(os.Getenv("WEIR_FAULT")); err != nil {
		return exitcode.Usagef("WEIR_FAULT: %w", err)
	}
	if role == "ps" {
		faults.At(fault.ServerStarted, fault.LatestVersion)
	} else if role == "worker" {
		faults.At(fault.WorkerStarted, fault.LatestVersion)
	}
	bucket.WaitOutOutages()
	bucketStore, err := openTaskStore(ctx, os.Getenv("WEIR_STORAGE"), os.Getenv(identity.Variable), logger)
	if err != nil {
		return fmt.Errorf("WEIR_STORAGE: %w", err)
	}
	defer bucketStore.Close()
	store := &blob.Watched{Store: inject.Store{Store: bucketStore, Faults: faults}, URL: os.Getenv("WEIR_STORAGE")}
	hello := &weirv1.TaskHello{TaskId: id, Pid: uint32(os.Getpid()), CpuClass: kernel.ISA(), Numerics: kernel.Numerics}
	hello.Frames = role == "serve"
	hello.Layouts = role == "serve"
	hello.DroppedInputs = role == "serve"
	hello.Copies = role != "serve"
	var listener net.Listener
	var gatewayTLS *tls.Config
	if role != "worker" || os.Getenv("WEIR_HOSTING") != "" {
		if listener, err = listen(role); err != nil {
			return fmt.Errorf("listen for other tasks: %w", err)
		}
		hello.Address = listener.Addr().String()
		if l, ok := listener.(*transport.Listener); ok {
			hello.Certificate = l.Certificate()
		} else if certificate, digest, err := pki.NewSelfSigned(); err != nil {
			return err
		} else {
			hello.Certificate, gatewayTLS = digest, &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*certificate}}
		}
	}
	client, err := newTaskClient(strings.Split(os.Getenv("WEIR_COORDINATORS"), ","), os.Getenv("WEIR_AUTHORITY"), os.Getenv("WEIR_TASK_TOKEN"))
	if err != nil {
		return err
	}
	defer client.Close()
	registry, stop := startTaskMetrics(ctx, logger)
	defer stop()
	session := client.Join(hello)
	session.WaitNetwork = faults.Pass
	session.OnFault = func(text string) {
		if err := faults.Add(text); err != nil {
			logger.Warn("cannot parse a planned fault", "err", err)
		}
	}
	return runInSession(ctx, session, func(ctx context.Context, session *control.Session) error {
		go reportStoreErrors(ctx, store, session) // exits when ctx is canceled
		if role != "serve" {
			go stopwatch.WatchPauses(ctx) // likewise
		}
		server := paramserver.Config{Listener: listener, Store: store, TaskID: id, Folder: os.Getenv("WEIR_CACHE"), Logger: logger, Registry: registry}
		switch role {
		case "worker":
			tables, err := openCache(logger)
			if err != nil {
				return err
			}
			var private []string
			if err := json.Unmarshal([]byte(cmp.Or(os.Getenv(scope.PrivateVariable), "[]")), &private); err != nil {
				return exitcode.Usagef("%s: %w", scope.PrivateVariable, err)
			}
			numCores, _ := strconv.Atoi(os.Getenv("WEIR_CORES")) // 0 selects the default.
			cfg := worker.Config{
				TaskID: id, Folder: os.Getenv("WEIR_FOLDER"), Store: store, Storage: store.URL, Private: private,
				Faults: faults, Logger: logger, Registry: registry, Cache: tables, Cores: numCores, SpinTime: cores.SpinTime,
			}
			if listener != nil {
				return worker.RunHosting(ctx, cfg, server, session)
			}
			return worker.Run(ctx, cfg, session)
		case "ps":
			server.Faults = faults
			return paramserver.Run(ctx, server, session)
		default:
			// Add two Ps beyond the inference slots, so that I/O goroutines can run while all slots are busy. The OS
			// preempts a computing thread sooner than the Go scheduler would.
			slots := runtime.GOMAXPROCS(0)
			runtime.GOMAXPROCS(slots + 2)
			tracer := tracing.FromEnvironment("weir-serve", cmdline.CurrentVersion().Version, logger)
			defer tracer.Close()
			return serve.Run(ctx, serve.Config{
				Places: slots, Listener: listener, Store: store, Logger: logger, Registry: registry, Version: cmdline.CurrentVersion().Version,
				TLS: gatewayTLS, Closed: true, Tracer: tracer, Cache: os.Getenv("WEIR_CACHE"),
			}, session)
		}
	})
}

// newTaskClient returns a client for the coordinators that authenticates as a task.
func newTaskClient(coordinators []string, authority, token string) (*control.Client, error) {
	cfg := control.Config{Addresses: coordinators, Token: token, Keys: pki.NewKeyring(nil, nil)} // Local connections need no pins.
	if authority != "" {
		pins, err := pki.ParsePins(authority)
		if err != nil {
			return nil, exitcode.Usagef("WEIR_AUTHORITY: %w", err)
		}
		cfg.Keys = pki.NewKeyring(pins, nil)
	}
	return control.New(cfg)
}

// listen opens the task's port: $WEIR_PORT, or else a free port in the range $WEIR_PORTS.
func listen(role string) (net.Listener, error) {
	ports, err := portrange.Parse(cmp.Or(strings.TrimPrefix(os.Getenv("WEIR_PORT"), "0"), os.Getenv("WEIR_PORTS")))
	if err != nil {
		return nil, err
	}
	return ports.Listen(cmp.Or(os.Getenv("WEIR_HOST"), "127.0.0.1"), func(address string) (net.Listener, error) {
		if role != "serve" { // This listener also offers a faster transport to workers on the same machine.
			return transport.Listen(address)
		}
		return net.Listen("tcp", address)
	})
}

// openCache returns the dataset cache in $WEIR_CACHE, or nil if the variable is unset.
func openCache(logger *slog.Logger) (*cache.Folder, error) {
	path := os.Getenv("WEIR_CACHE")
	if path == "" {
		return nil, nil
	}
	size, err := strconv.ParseInt(cmp.Or(os.Getenv("WEIR_CACHE_BYTES"), "0"), 10, 64)
	if err != nil {
		return nil, exitcode.Usagef("WEIR_CACHE_BYTES: %w", err)
	}
	return &cache.Folder{Path: path, MaxBytes: size, Logger: logger}, nil
}

// runInSession runs work and the session concurrently. When either returns, it cancels the other and waits for it.
func runInSession(ctx context.Context, session *control.Session, work func(context.Context, *control.Session) error) error {
	sessionCtx, stop := context.WithCancel(ctx)
	sessionDone := make(chan error, 1)
	go func() { sessionDone <- session.Run(sessionCtx) }()
	workCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- work(workCtx, session) }()
	select {
	case err := <-done:
		stop()
		<-sessionDone
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			return nil // The agent stops a task with SIGTERM, so this is a clean exit.
		}
		return err
	case err := <-sessionDone:
		// The session returns first only if the coordinators reject the task permanently.
		cancel()
		stop()
		<-done
		return err
	}
}

// reportStoreErrors reports to the leader when the blob store becomes unwritable or recovers, until ctx is canceled. An
// ongoing failure is repeated, so that a new leader learns of it.
func reportStoreErrors(ctx context.Context, store *blob.Watched, session *control.Session) {
	const (
		pollInterval   = 500 * time.Millisecond
		repeatInterval = 2 * time.Second
	)
	ticks := time.Tick(pollInterval)
	reported, reportedAt := "", time.Time{}
	for wait.Tick(ctx, ticks) {
		reason := store.BlockedReason()
		if reason == reported && (reason == "" || time.Since(reportedAt) < repeatInterval) {
			continue
		}
		reported, reportedAt = reason, time.Now()
		session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Obstacle{Obstacle: &weirv1.Obstacle{Reason: reason}}})
	}
}
