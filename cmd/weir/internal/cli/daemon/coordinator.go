// Package daemon implements the commands that run Weir's long-lived processes: coordinator, agent, gateway, and the
// hidden commands with which agents and engines start tasks.
//
// Each command turns flags and environment variables into the Config of the package that does the work, opens the blob
// store and the metrics endpoint, and runs until its context is canceled.
package daemon

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/bootstrap"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/security/oidc"
	"github.com/weir-ml/weir/internal/telemetry"
)

// NewCoordinatorCommand returns the command 'weir coordinator'.
func NewCoordinatorCommand() *cobra.Command {
	var opts coordinatorOptions
	cmd := &cobra.Command{
		Use:   "coordinator",
		Short: "Run a coordinator, a member of the control plane",
		Long: `Run a coordinator. Coordinators replicate the cluster state with Raft and schedule all work.
A cluster with three coordinators tolerates the loss of one.

Start the first coordinator with --host and --storage. It creates the cluster and writes
setup instructions to a file in --dir. To add another coordinator, run the command that
'weir node token --coordinator' prints. Each coordinator stores its configuration in its
data directory, so a restart needs only --dir. If the coordinators move to new addresses,
restart each with its new --host, and list all new addresses in --join.

For a static configuration, set WEIR_TOKEN to the cluster secret and give all initial
coordinators the same --peers. To add a coordinator to a static cluster, set --peers to
its own entry, and --join to the addresses of the existing coordinators. No join token
is needed.

Coordinators without a Raft log do not create a cluster if the blob store has a log
archive. If their secret decrypts it, those of a static cluster rejoin that cluster, or
restore the archive once all of them have started with empty data directories. Any other
coordinator exits unless you pass --bootstrap.`,
		Example: `  # Create a cluster
  weir coordinator --host 10.0.0.1 --storage s3://models --dir /var/lib/weir

  # Add a coordinator to it
  env WEIR_JOIN=TOKEN@10.0.0.1:7070 weir coordinator --dir /var/lib/weir`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.cfg.ID, "id", "c1", "ID of this coordinator in --peers")
	flags.StringVar(&opts.peers, "peers", "c1=127.0.0.1:7070/127.0.0.1:7073", "comma-separated list of all coordinators, each as ID=API_ADDRESS/RAFT_ADDRESS")
	flags.StringVar(&opts.endpoint.Host, "host", "",
		"address at which other machines reach this coordinator; creates a new cluster if --dir does not contain one")
	flags.IntVar(&opts.endpoint.Port, "port", 7070, "API port for clients and nodes, used with --host or a join token; Raft uses this port plus 3")
	flags.StringVar(&opts.endpoint.Join, "join", os.Getenv("WEIR_JOIN"),
		"cluster to join, as TOKEN@HOST:PORT; with --peers, or after the coordinators have moved, omit the token and list their addresses")
	flags.StringVar(&opts.cfg.Bootstrap, "bootstrap", "auto",
		"without a Raft log: \"auto\", \"restore\" (the log archive, even if the cluster had other coordinators) or \"new\" (an empty cluster)")
	flags.StringVar(&opts.cfg.Listen, "listen", "", "bind address of the API and Raft ports, such as 0.0.0.0 (default: the advertised host)")
	flags.StringSliceVar(&opts.cfg.Hostnames, "hostnames", nil, "comma-separated additional host names that clients use, such as the name of a proxy")
	flags.StringVar(&opts.cfg.Certificate, "certificate", "", "file with a TLS certificate chain that browsers trust; reloaded when it changes")
	flags.StringVar(&opts.cfg.Key, "key", "", "file with the private key for --certificate")
	flags.StringVar(&opts.cfg.Directory, "dir", "weir-coordinator", "data directory for the Raft log and snapshots")
	flags.StringVar(&opts.cfg.Storage, "storage", "", "URL of the blob store, such as file:///srv/weir (default: a directory in --dir)")
	flags.StringVar(&opts.cfg.Profile, "profile", "",
		"Raft election timeout profile: \"local\" (1s, the default; tolerates busy machines) or \"lan\" (200ms, for dedicated machines)")
	flags.DurationVar(&opts.cfg.Keep, "keep-files", 0,
		"delete the logs, checkpoints and large outputs of finished runs after this time; -1s keeps everything; run records and exported models "+
			"are always kept (default: delete only logs and superseded checkpoints, after 30 days)")
	flags.StringVar(&opts.metricsAddress, "metrics-listen", "127.0.0.1:7076", "listen address for /metrics, /livez and /readyz; \"\" disables it")
	opts.oidc.register(flags)
	cmd.AddCommand(newCoordinatorListCommand(), newCoordinatorRemoveCommand())
	return cmd
}

type coordinatorOptions struct {
	cfg            coordinator.Config
	endpoint       bootstrap.Coordinator
	peers          string
	metricsAddress string
	oidc           oidcFlags
}

func (opts *coordinatorOptions) run(cmd *cobra.Command, _ []string) error {
	ctx, cfg := cmd.Context(), opts.cfg
	logger, err := cmdline.NewLogger(cmd)
	if err != nil {
		return err
	}
	if err := bootstrap.CheckStorageURL(cfg.Storage); err != nil && !bootstrap.HasRaftLog(cfg.Directory) {
		return err
	}
	created := false
	hasOnlySecret := os.Getenv("WEIR_TOKEN") != "" && opts.endpoint.Host == "" && !strings.Contains(opts.endpoint.Join, "@")
	if cmd.Flags().Changed("peers") || (hasOnlySecret && !bootstrap.HasRecord(cfg.Directory)) {
		err = configurePeers(&cfg, opts.peers, opts.endpoint.Join)
	} else {
		created, err = opts.endpoint.Configure(ctx, &cfg)
	}
	if err != nil {
		return err
	}
	cfg.Development = os.Getenv(bootstrap.DevelopmentVariable) == "true"
	cfg.Numerics, cfg.Version = kernel.Numerics, cmdline.CurrentVersion().Version
	if cfg.Storage == "" {
		absDir, err := filepath.Abs(cfg.Directory)
		if err != nil {
			return err
		}
		var warning string
		if cfg.Storage, warning = bootstrap.DefaultStorage(absDir, absDir); warning != "" {
			logger.Warn(warning)
		}
	} else if err := bootstrap.CheckStorageURL(cfg.Storage); err != nil {
		logger.Warn(err.Error())
	}
	if dir := os.Getenv("WEIR_CONSOLE_FILES"); dir != "" {
		cfg.Console = os.DirFS(dir) // for console development
	}
	store, err := openCoordinatorStore(ctx, cfg.Storage, logger)
	if err != nil {
		return err
	}
	defer store.Close()
	registry := telemetry.NewRegistry(cfg.Version, cfg.Numerics)
	cfg.Registry = registry
	if err := coordinator.CollectRaft(registry); err != nil {
		return err
	}
	if cfg.SignIn, err = opts.oidc.provider(); err != nil {
		return err
	}
	cfg.Faults = watchFaultFile(ctx, logger)
	c, err := coordinator.New(cfg, coordinator.Network{}, nil, store, logger)
	if err != nil {
		return err
	}
	stop, err := serveMetrics(ctx, opts.metricsAddress, registry, c.Checks(), c.Guard(), logger)
	if err != nil {
		return err
	}
	defer stop()
	instructionsCtx, stopInstructions := context.WithCancel(ctx)
	var printWG sync.WaitGroup
	defer printWG.Wait()
	defer stopInstructions()
	if created {
		printWG.Go(func() { bootstrap.WriteInstructions(instructionsCtx, cfg, os.Stdout, logger) })
	}
	return c.Run(ctx)
}

// configurePeers configures a coordinator of a static cluster from --peers, --join and the secret in WEIR_TOKEN.
func configurePeers(cfg *coordinator.Config, peers, join string) (err error) {
	if cfg.Peers, err = parsePeers(peers); err != nil {
		return err
	}
	if join != "" {
		if len(cfg.Peers) != 1 {
			return exitcode.Usagef("--peers: lists %d coordinators; with --join, list only the coordinator that is joining", len(cfg.Peers))
		}
		cfg.Join = strings.Split(join, ",")
	}
	cfg.Token = os.Getenv("WEIR_TOKEN")
	if cfg.Token == "" {
		return exitcode.Usagef("WEIR_TOKEN is not set; with --peers, set it to the same cluster secret on every coordinator")
	}
	return nil
}

// parsePeers parses "c1=host:7070/host:7073,c2=…".
func parsePeers(text string) ([]coordinator.Peer, error) {
	var peers []coordinator.Peer
	for part := range strings.SplitSeq(text, ",") {
		id, addresses, ok := strings.Cut(part, "=")
		address, raftAddress, ok2 := strings.Cut(addresses, "/")
		if !ok || !ok2 || id == "" || address == "" || raftAddress == "" {
			return nil, exitcode.Usagef("--peers: invalid entry %q; use id=host:port/host:port, the API address followed by the Raft address", part)
		}
		peers = append(peers, coordinator.Peer{ID: id, Address: address, RaftAddress: raftAddress})
	}
	return peers, nil
}

// oidcFlags configure the OpenID Connect provider for single sign-on.
type oidcFlags struct {
	oidc.Config
	secretFile string
}

func (f *oidcFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.Issuer, "oidc-issuer", "", "issuer URL of the OpenID Connect provider for single sign-on")
	flags.StringVar(&f.ClientID, "oidc-client-id", "", "OpenID Connect client ID of this cluster")
	flags.StringVar(&f.secretFile, "oidc-secret-file", "", "file with the OpenID Connect client secret, if there is one (default: $WEIR_OIDC_SECRET)")
	flags.StringVar(&f.NameClaim, "oidc-name", "", "claim to use as the user name (default: email, if verified)")
	flags.StringSliceVar(&f.Scopes, "oidc-scopes", nil, "additional scopes to request, such as groups")
}

// provider returns the configured provider, or nil if --oidc-issuer is not set.
func (f *oidcFlags) provider() (*oidc.Provider, error) {
	if f.Issuer == "" {
		return nil, nil
	}
	f.Secret = os.Getenv("WEIR_OIDC_SECRET")
	if f.secretFile != "" {
		content, err := os.ReadFile(f.secretFile)
		if err != nil {
			return nil, exitcode.Usagef("--oidc-secret-file: %w", err)
		}
		f.Secret = strings.TrimSpace(string(content))
	}
	provider, err := oidc.New(f.Config)
	if err != nil {
		return nil, exitcode.Usagef("%w", err)
	}
	return provider, nil
}

func newCoordinatorListCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
		response, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
		return listCoordinators(response.GetCoordinators()), err
	}
	return cmdline.WithExamples(cmdline.NewList("ls", "List the coordinators and their Raft roles", cobra.NoArgs, list), "weir coordinator ls")
}

func listCoordinators(coordinators []*weirv1.Coordinator) output.List {
	l := output.List{
		Value:          output.Messages(coordinators),
		Header:         []string{"COORDINATOR", "STATE", "ADDRESS", "SUFFRAGE", "LAG", "PROBLEM", "RAFT ADDRESS"},
		DefaultColumns: 5,
	}
	if slices.ContainsFunc(coordinators, func(c *weirv1.Coordinator) bool { return c.GetProblem() != "" }) {
		l.DefaultColumns++
	}
	for _, c := range coordinators {
		state := "follower"
		switch {
		case c.GetLeader():
			state = "leader"
		case c.GetSilent():
			state = "unreachable"
		case c.GetProblem() != "":
			state = "unhealthy"
		case !c.GetVoter():
			state = "catching up"
		}
		lag := "-"
		if c.Lag != nil {
			lag = strconv.FormatUint(c.GetLag(), 10)
		}
		problem := cmp.Or(strings.TrimPrefix(c.GetProblem(), c.GetId()+": "), "-")
		l.Rows = append(l.Rows, []string{c.GetId(), state, c.GetAddress(), cmp.Or(c.GetSuffrage(), "-"), lag, problem, c.GetRaftAddress()})
	}
	return l
}

// removeTimeout bounds the removal of a coordinator, including a leadership transfer if it is the leader.
const removeTimeout = time.Minute

func newCoordinatorRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "remove ID",
		Short: "Remove a coordinator from the cluster",
		Long: `Remove a coordinator from the cluster, whether or not it is running. A running coordinator
transfers leadership if it is the leader, then exits. It can rejoin only as a new member
with an empty data directory.`,
		Example: "  weir coordinator remove c3",
		Args:    cobra.ExactArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			ctx, cancel := context.WithTimeout(ctx, removeTimeout)
			defer cancel()
			if _, err := client.RemoveCoordinator(ctx, &weirv1.RemoveCoordinatorRequest{RequestId: cmdline.NewRequestID(), Id: args[0]}); err != nil {
				return err
			}
			return output.Printf(cmd.OutOrStdout(), "removed coordinator %s\n", args[0])
		}),
	}
}
