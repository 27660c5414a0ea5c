// Package local implements the commands that start a cluster on this machine: dev, quickstart, drill and bench.
//
// The work is done by the packages devcluster, drill/runner and bench; only the demo of 'weir quickstart' is
// implemented here.
package local

import (
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/devcluster"
	"github.com/weir-ml/weir/internal/security/login"
)

// NewDevCommand returns the command 'weir dev'.
func NewDevCommand() *cobra.Command {
	var opts devFlags
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Start a local development cluster",
		Long: `Start a cluster on this machine: three coordinators and one agent, each a separate process
that listens on loopback and is restarted if it exits. Other weir commands connect to this
cluster automatically.

State is kept in the data directory, so unfinished runs resume when you start the cluster
again. Press Ctrl-C to shut down gracefully, and again to kill the processes.`,
		Example: `  weir dev
  weir dev --port 0 --serve-port 0  # use any free ports
  weir dev --clean                  # delete all state and start an empty cluster`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.cluster.Directory, "dir", "", "data directory (default ~/.local/share/weir/dev)")
	flags.IntVar(&opts.cluster.Port, "port", 7070, "start of a range of ten ports: six for the coordinators, four for metrics; 0 picks free ports")
	flags.IntVar(&opts.cluster.ServePort, "serve-port", 8000, "start of the port range for serving predictions; 0 picks free ports")
	flags.StringVar(&opts.cluster.Storage, "storage", "",
		"blob store for checkpoints, models and logs: file:///path, or a bucket such as s3://name (default: in the data directory)")
	flags.IntVar(&opts.cluster.Nodes, "nodes", 0, "number of agents, each with its own gateway (default: one, named after this machine)")
	flags.BoolVar(&opts.cluster.Clean, "clean", false, "delete the existing cluster state in the data directory first")
	return cmd
}

// NewReapCommand returns the hidden command that cleans up after a local cluster whose supervisor was killed.
func NewReapCommand() *cobra.Command {
	return &cobra.Command{
		Use: devcluster.ReapCommand + " DIRECTORY TEMPORARY", Short: "Stop a local cluster when standard input is closed", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return devcluster.Reap(cmd.InOrStdin(), args[0], args[1])
		},
	}
}

type devFlags struct{ cluster devcluster.Options }

func (opts *devFlags) run(cmd *cobra.Command, _ []string) error {
	if opts.cluster.Directory == "" {
		directory, err := devcluster.DefaultDir()
		if err != nil {
			return err
		}
		opts.cluster.Directory = directory
	}
	path, err := login.Path()
	if err != nil {
		return err
	}
	opts.cluster.ContextPath = path
	opts.cluster.LogLevel, opts.cluster.LogFormat = cmdline.LogLevel(cmd), cmdline.LogFormat(cmd)
	opts.cluster.Logger = slog.New(cmdline.LogHandler(cmd.OutOrStdout(), opts.cluster.LogFormat, slog.LevelInfo))
	return devcluster.Run(cmd.Context(), opts.cluster, cmd.OutOrStdout(), nil)
}
