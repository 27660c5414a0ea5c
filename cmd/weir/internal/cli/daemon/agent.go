package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/bootstrap"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/portrange"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/telemetry"
	"github.com/weir-ml/weir/state/schedule"
)

// numServePorts is the number of ports that a node reserves for its gateway and serving processes.
const numServePorts = 100

// defaultTaskPorts is below the ephemeral port range and avoids the ports of common services.
const defaultTaskPorts = "20000-20999"

// containerLinger allows for the time that Kubernetes takes to remove a terminating pod from its Services.
const containerLinger = 5 * time.Second

// NewAgentCommand returns the command 'weir agent'.
func NewAgentCommand() *cobra.Command {
	var opts agentOptions
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Join this machine to a cluster and run tasks on it",
		Long: `Run the agent, which registers this machine as a node and runs the tasks scheduled on it.

To join a cluster, run the command that 'weir node token' prints. The agent receives the
rest of its configuration from the cluster. The token is needed only for the first start,
because the node's identity is stored in the --identity directory. Prefer WEIR_JOIN: a token
passed with --join is briefly visible in the process list during startup.

Alternatively, set WEIR_TOKEN to the cluster secret and pass --coordinators and --storage.

Deployed models are served on --serve-port. The node's gateway and serving processes keep
running while the agent is down, and the agent reattaches to them when it restarts. As
PID 1 of a container they cannot, so after SIGTERM the agent keeps serving for 5 seconds,
finishes the requests in progress, and then exits.

On a spot machine, set --drain-grace. After SIGTERM, the agent then keeps running until its
workers and parameter servers have moved to other nodes, for at most that long. As the first
process of a container, it also waits until its models have been loaded elsewhere.`,
		Example: `  env WEIR_JOIN=TOKEN@10.0.0.1:7070 weir agent
  weir agent --cpus 16 --memory 60GiB --label zone=a`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.identity.Join, "join", os.Getenv("WEIR_JOIN"), "cluster to join, as the TOKEN@HOST:PORT that 'weir node token' prints")
	flags.StringVar(&opts.identity.Dir, "identity", "", "directory for the node's identity and certificate (default: in the user's state directory)")
	flags.StringVar(&opts.identity.Coordinators, "coordinators", os.Getenv("WEIR_ADDR"),
		"comma-separated coordinator addresses; a node that has joined tries them after its saved ones (default with WEIR_TOKEN: 127.0.0.1:7070)")
	flags.StringVar(&opts.cfg.Node, "name", "", "node name (default: the host name)")
	flags.StringVar(&opts.cfg.Host, "host", "",
		"address at which other machines reach this node's tasks (default: the local address used to reach the coordinators)")
	flags.StringVar(&opts.cfg.Directory, "dir", "", "work directory for running tasks, emptied at startup (default: a temporary directory)")
	flags.StringVar(&opts.cfg.Cache, "cache", "",
		"directory for the cache of decoded datasets, which tasks share and reuse (default: in the user's cache directory)")
	flags.Uint64Var(&opts.cacheSize, "cache-size", 0, "maximum size of the dataset cache in GiB (default: half of the free disk space)")
	flags.StringVar(&opts.cfg.Serving, "serving", "",
		"state directory of the gateway and the serving processes, which keep running if the agent stops (default: in the user's state directory)")
	flags.BoolVar(&opts.startGateway, "start-gateway", true,
		"start this node's gateway; set to false if you run 'weir gateway' separately, with its --dir set to the --serving directory")
	flags.StringVar(&opts.cfg.Storage, "storage", "", "URL of the blob store, such as file:///srv/weir (default: provided by the cluster on joining)")
	flags.StringVar(&opts.taskPorts, "task-ports", defaultTaskPorts, "port range for connections between tasks on different machines; 0 uses any free port")
	flags.IntVar(&opts.servePort, "serve-port", 8000, "port for prediction requests; serving processes use the next 99 ports; 0 uses any free port")
	flags.StringVar(&opts.ids, "user-ids", "", "range of user IDs (UIDs) for isolating runs from each other and from Weir's files, one UID per run; "+
		"\"none\" allows user code to run as the agent's user (default: "+uid.DefaultRange.String()+" if the agent is root and has joined with a token)")
	flags.BoolVar(&opts.sandboxed, "sandbox", true, "isolate each run with private mount and PID namespaces and a private /tmp, /var/tmp and /dev/shm; "+
		"requires per-run user IDs (see --user-ids) and kernel support")
	flags.BoolVar(&opts.enforceQuota, "cpu-quota", false, "limit each task to the CPU it requested, even when CPUs are idle")
	flags.StringVar(&opts.metricsAddress, "metrics-listen", "127.0.0.1:7079",
		"listen address for /metrics (this node and its tasks), /livez and /readyz; \"\" disables it")
	flags.DurationVar(&opts.drainGrace, "drain-grace", 0,
		"after SIGTERM, how long to wait for training to move to other nodes, such as 25s (default: stop it immediately)")
	registerLimitFlags(flags, &opts.cfg)
	opts.gateway.register(flags)
	opts.engines.register(flags)
	opts.devices.register(flags)
	return cmd
}

type agentOptions struct {
	cfg            agent.Config
	identity       bootstrap.Agent
	taskPorts      string
	servePort      int
	metricsAddress string
	enforceQuota   bool
	cacheSize      uint64
	startGateway   bool
	sandboxed      bool
	gateway        gatewayFlags
	engines        engineFlags
	devices        deviceFlags
	ids            string
	drainGrace     time.Duration
}

func (opts *agentOptions) run(cmd *cobra.Command, _ []string) error {
	ctx, cfg := cmd.Context(), opts.cfg
	if err := cmdline.SelectKernels(); err != nil {
		return err
	}
	if opts.drainGrace < 0 {
		return exitcode.Usagef("--drain-grace: %v is negative; use a duration such as 25s", opts.drainGrace)
	} else if opts.drainGrace > 0 && opts.engines.name != "" {
		return exitcode.Usagef("--drain-grace: the tasks of an engine keep running when its agent stops; remove the flag")
	}
	if opts.servePort != 0 {
		cfg.ServePorts = agent.PortRange{First: opts.servePort, Last: opts.servePort + numServePorts - 1}
	}
	var err error
	if cfg.TaskPorts, err = portrange.Parse(opts.taskPorts); err != nil {
		return exitcode.Usagef("--task-ports: %w", err)
	}
	if opts.identity.Hostnames, err = opts.gateway.apply(&cfg); err != nil {
		return err
	}
	if cfg.Logger, err = cmdline.NewLogger(cmd); err != nil {
		return err
	}
	var cgroups *agent.Cgroups
	if opts.engines.name == "" {
		if cgroups, err = openCgroups(opts.enforceQuota, cfg.Logger); err != nil {
			return err
		}
		defer closeCgroups(cgroups, cfg.Logger)
		// Detect resources only now: opening the cgroups kills a previous agent's leftover tasks, which frees their
		// memory.
		if cfg.Resources, err = agent.DetectResources(); err != nil {
			return err
		}
		if err := opts.devices.apply(&cfg); err != nil {
			return err
		}
	} else if len(opts.devices.passed) > 0 {
		return exitcode.Usagef("--pass-env: the tasks of an engine run on other machines; use --pod-template or --sbatch-option")
	}
	cfg.CPUClass, cfg.Numerics, cfg.Version = kernel.ISA(), kernel.Numerics, cmdline.CurrentVersion().Version
	cfg.TaskLogLevel, cfg.TaskLogFormat = cmdline.LogLevel(cmd), cmdline.LogFormat(cmd)
	if cfg.Node == "" {
		if cfg.Node, err = os.Hostname(); err != nil {
			return fmt.Errorf("get host name: %w; set the node name with --name", err)
		}
	}
	cfg.CacheBytes = opts.cacheSize << 30
	if cfg.Cache == "" {
		cfg.Cache = defaultCacheDir(cfg.Logger)
	}
	cfg.ExternalGateway = !opts.startGateway
	cfg.NoSandbox = !opts.sandboxed
	cfg.WhileLocked = os.Getenv("WEIR_WHILE_LOCKED")
	cfg.StopServingOnExit = cfg.WhileLocked != ""
	if os.Getpid() == 1 { // The kernel kills all processes of a container when PID 1 exits.
		cfg.StopServingOnExit, cfg.Linger = true, containerLinger
	}
	cfg.Faults = watchFaultFile(ctx, cfg.Logger)
	controlConfig, maintain, err := opts.identity.Configure(ctx, &cfg)
	if err != nil {
		return err
	}
	cfg.Environment = os.Environ()
	cfg.Private = []string{opts.identity.Dir}
	if cfg.PublicKey != "" {
		cfg.Private = append(cfg.Private, cfg.PublicKey)
	}
	if cfg.Serving == "" {
		cfg.Serving = opts.identity.ServingDir(&cfg)
	}
	if cfg.UserIDs, err = userIDs(opts.ids, opts.identity.Joined, cfg.Logger); err != nil {
		return err
	}
	if opts.ids != "" && cfg.UserIDs == uid.None && cfg.Labels[schedule.UserCodeLabel] == "" {
		cfg.Labels[schedule.UserCodeLabel] = schedule.UserCodeAllowed
	}
	store, err := openAgentStore(ctx, cfg.Storage, cfg.Logger)
	if err != nil {
		return err
	}
	defer store.Close()
	if cfg.Engine, err = opts.engines.open(ctx, cfg.Node, cfg.Storage, store, cfg.Logger); err != nil {
		return err
	}
	cfg.Keys = controlConfig.Keys
	client, err := control.New(controlConfig)
	if err != nil {
		return err
	}
	defer client.Close()
	registry := telemetry.NewRegistry(cfg.Version, cfg.Numerics)
	cfg.Registry = registry
	stopRequest := ctx
	if opts.drainGrace > 0 {
		ctx = context.WithoutCancel(ctx) // drainOnSIGTERM forwards the request to stop.
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	renewCtx, stopRenewing := context.WithCancel(ctx)
	var renewWG sync.WaitGroup
	renewWG.Go(func() { maintain(renewCtx, client.Addresses) })
	defer renewWG.Wait()
	defer stopRenewing()
	var fatalErr error // the reason why the agent aborted, if it did
	check := &storeCheck{url: cfg.Storage, store: store, mark: client.StoreMark, abort: func(err error) { fatalErr = err; abort(err) }}
	cfg.Admit = check.check
	cfg.ClusterID = store.ClusterID
	cfg.StoreFault = func() error { return cmp.Or(store.Fault(), check.fault()) }
	// These are not awaited, because a check may take seconds to find a hang.
	go store.Watch(ctx)
	go check.watch(ctx)
	coordinators := storeBinder{removalWatcher{client, check.abort}, store}
	cfg.HasCPUQuota = opts.enforceQuota
	a, err := agent.New(cfg, coordinators, store, agent.ProcessLauncher{Groups: cgroups})
	if err != nil {
		return err
	}
	guard := newAgentGuard(client, cfg.Keys, cfg.Certificate)
	stop, err := serveMetrics(ctx, opts.metricsAddress, prometheus.Gatherers{registry, a}, a.Checks(), guard, cfg.Logger)
	if err != nil {
		return err
	}
	defer stop()
	if opts.drainGrace > 0 {
		var drainWG sync.WaitGroup
		defer drainWG.Wait()
		defer abort(nil)
		drainWG.Go(func() {
			drainOnSIGTERM(ctx, stopRequest.Done(), a, opts.drainGrace)
			abort(nil)
		})
	}
	if cfg.Engine != nil { // An engine's agent reads task statuses from the store before it registers.
		coordinators.awaitLeader(ctx, cfg.Logger)
	}
	err = a.Run(ctx)
	return errors.Join(err, fatalErr)
}

// drainOnSIGTERM returns once ctx is done or stop is closed. If SIGTERM has closed stop, it first drains the agent for
// at most grace, or until SIGINT.
func drainOnSIGTERM(ctx context.Context, stop <-chan struct{}, a *agent.Agent, grace time.Duration) {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	select {
	case <-ctx.Done():
	case <-stop:
	}
	signal.Stop(terminated) // Stop waits until a pending signal has reached all its channels.
	if len(terminated) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	ctx, release := signal.NotifyContext(ctx, os.Interrupt)
	defer release()
	a.Drain(ctx)
}

// userIDs returns the range of UIDs that the agent assigns to runs. By default, only agents that joined with a token
// assign UIDs: on older setups, commands may rely on running as the agent's user.
func userIDs(flagValue string, joined bool, logger *slog.Logger) (uid.Range, error) {
	ids := uid.None
	switch {
	case flagValue != "":
		var err error
		if ids, err = uid.ParseRange(flagValue); err != nil {
			return ids, exitcode.Usagef("--user-ids: %w", err)
		}
	case joined && uid.CanSwitch():
		ids = uid.DefaultRange
	}
	if ids == uid.None && joined {
		logger.Warn("commands run as the agent's user: any submitter can read that user's files, so only the API isolates teams from each other")
	}
	return ids, nil
}

// defaultCacheDir returns a persistent directory for the dataset cache, or "" if the user has no cache directory.
func defaultCacheDir(logger *slog.Logger) string {
	dir, err := os.UserCacheDir()
	if err != nil {
		logger.Warn("dataset cache disabled: each task keeps its datasets in memory; set --cache to enable it", "error", err)
		return ""
	}
	return filepath.Join(dir, "weir", "tables")
}

// openCgroups sets up cgroups for tasks. If they are unavailable, it logs a warning and returns nil, unless
// enforceQuota requires them.
func openCgroups(enforceQuota bool, logger *slog.Logger) (*agent.Cgroups, error) {
	cgroups, err := agent.OpenCgroups(enforceQuota)
	switch {
	case err == nil:
		logger.Info("each task runs in its own cgroup", "in", cgroups.String())
		return cgroups, nil
	case enforceQuota:
		return nil, fmt.Errorf("--cpu-quota: cgroups are unavailable: %w", err)
	}
	logger.Warn("cgroups are unavailable: "+NoCgroupsWarning, "error", err)
	return nil, nil
}

// NoCgroupsWarning describes the consequences of running an agent without cgroups.
const NoCgroupsWarning = "CPU use is not limited, and a task is killed only if its measured memory use far exceeds its request"

func closeCgroups(cgroups *agent.Cgroups, logger *slog.Logger) {
	if cgroups == nil {
		return
	}
	if err := cgroups.Close(); err != nil {
		logger.Warn("cannot remove cgroups; the next agent will clean them up", "error", err)
	}
}

// removalWatcher is a client that calls removed when the coordinators reject the node's credentials, which means that
// the node was removed from the cluster.
type removalWatcher struct {
	*control.Client
	removed func(error)
}

func (r removalWatcher) Node(ctx context.Context) (weirv1.NodeService_ConnectClient, error) {
	stream, err := r.Client.Node(ctx)
	if code := status.Code(err); code == codes.Unauthenticated || code == codes.PermissionDenied {
		r.removed(exitcode.Wrap(exitcode.Removed, enroll.ErrRemoved))
	}
	return stream, err
}
