// Package cli implements the weir command line.
//
// It builds the root command, applies settings from the environment and the configuration file, suggests corrections
// for mistyped commands, and turns errors into exit codes. Start with Main.
//
// The commands live in subpackages by area: runs, registry, serving, queue, access, admin, local, slurm, and daemon for
// the long-running processes. They share the packages cmdline, output and transfer. A command's constructor only
// declares its help and flags; longer work is in a function or in the run method of its options.
package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/access"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/admin"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/daemon"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/local"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/queue"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/registry"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/runs"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/serving"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/slurm"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
)

// Main runs the command that os.Args specifies and returns the exit code. buildVersion is the version that was set at
// link time, if any.
func Main(buildVersion string) int {
	cmdline.BuildVersion = buildVersion
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := execute(cancelOnUnlock(ctx))
	stop()
	return reportError(err)
}

// execute runs the command in os.Args. If the binary is invoked under the name of a Slurm command, it runs that
// command.
func execute(ctx context.Context) error {
	// Scripts call Slurm's commands in loops, so these skip the setup that other commands need.
	if found, err := slurm.Execute(ctx, os.Args); found {
		return err
	}
	trustBundledRoots()
	cobra.EnableCommandSorting = false // Help lists the most used commands of each group first.
	return newRootCommand().ExecuteContext(ctx)
}

// reportError prints err, unless the command has already reported it, and returns the exit code.
func reportError(err error) int {
	if err == nil {
		return 0
	}
	var exit exitcode.Error
	if !errors.As(err, &exit) {
		exit = exitcode.Error{Code: exitcode.Failed, Err: err}
	}
	if errors.Is(err, blob.ErrUnavailable) { // Code that reads input marks all its errors as usage errors.
		exit.Code = exitcode.Unreachable
	}
	if exit.Err != nil {
		fmt.Fprintln(os.Stderr, "weir:", exit.Err)
	}
	return exit.Code
}

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "weir",
		Short: "Train, evaluate and serve machine learning models",
		Long: `Weir runs machine learning workflows: it trains, evaluates, registers and serves
models, on one machine or a cluster. Synchronous training is deterministic: it
produces a bit-for-bit identical model even if processes or machines fail.`,
		Example: `  weir quickstart                     # see a short demo
  weir dev                            # start a local cluster with a web console
  weir init churn --data churn.csv    # generate a workflow for your data
  weir submit churn/workflow.yaml -w  # run it and watch the progress`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.NoArgs,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := hideJoinToken(cmd); err != nil {
				return err
			}
			if err := applySettings(cmd); err != nil {
				return err
			}
			if output := cmd.Flags().Lookup("output"); output != nil && output.Value.String() != "text" {
				cmd.SetContext(control.WithFullValues(cmd.Context())) // Machine-readable output must not be abbreviated.
			}
			if !startsOwnCluster(cmd) {
				cmd.SetContext(control.WithTeam(cmd.Context(), cmdline.Team(cmd)))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetFlagErrorFunc(flagError)
	root.PersistentFlags().String("log-level", cmp.Or(os.Getenv("WEIR_LOG_LEVEL"), "info"), "log level: debug, info, warn or error")
	root.PersistentFlags().String("log-format", cmp.Or(os.Getenv("WEIR_LOG_FORMAT"), "text"), "log format: text or json")
	root.PersistentFlags().BoolP("verbose", "v", false, "show more detail; implies --log-level debug")
	root.PersistentFlags().String("team", os.Getenv("WEIR_TEAM"), "team to work in: lists show only its resources, and new resources belong to it")
	add := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, c := range commands {
			c.GroupID = title
			root.AddCommand(c)
		}
	}
	add("Get started", local.NewQuickstartCommand(), local.NewDevCommand(), registry.NewInitCommand(), access.NewConsoleCommand(), admin.NewDoctorCommand())
	root.AddCommand(registry.NewLeaderboardCommand())
	add("Run workflows", runs.NewSubmitCommand(), runs.NewValidateCommand(), runs.NewRunCommand(), runs.NewScheduleCommand(),
		registry.NewOperatorCommand(), access.NewSecretCommand(), access.NewNotifyCommand(), local.NewDrillCommand())
	add("Data and models", registry.NewDataCommand(), registry.NewModelCommand(runs.NewEvaluationCommands()...), registry.NewCheckpointCommand())
	add("Serve models", serving.NewDeployCommand(), serving.NewDeploymentCommand(), serving.NewPredictCommand())
	add("Users and teams", access.NewLoginCommand(), access.NewLogoutCommand(), access.NewWhoamiCommand(), access.NewTokenCommand(), access.NewTeamCommand())
	add("Operate a cluster", admin.NewTopCommand(), admin.NewNodeCommand(), queue.NewCommand(), admin.NewStoreCommand(),
		admin.NewAdminCommand(), daemon.NewCoordinatorCommand(), daemon.NewAgentCommand(), daemon.NewGatewayCommand())
	add("Slurm commands", slurm.NewCommands()...)
	add("Other", access.NewAPICommand(), local.NewBenchCommand(), newConfigCommand(), newManualCommand(), newVersionCommand())
	root.SetHelpCommandGroupID("Other")
	root.SetCompletionCommandGroupID("Other")
	for _, c := range []*cobra.Command{
		daemon.NewTaskCommand("worker"), daemon.NewTaskCommand("ps"), daemon.NewTaskCommand("serve"), daemon.NewEngineTaskCommand(), local.NewReapCommand(),
	} {
		c.Hidden = true // Only agents, engines and local clusters start these.
		root.AddCommand(c)
	}
	wrapArgumentErrors(root)
	return root
}

// wrapArgumentErrors turns the argument validation errors of cmd and its subcommands into usage errors with
// suggestions.
func wrapArgumentErrors(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if err := check(cmd, args); err != nil {
				return argumentError(cmd, args, err)
			}
			return nil
		}
	}
	for _, child := range cmd.Commands() {
		wrapArgumentErrors(child)
	}
}

// startsOwnCluster reports whether a command works on a cluster that it starts itself. WEIR_TEAM does not apply there: it
// names a team of the user's usual cluster.
func startsOwnCluster(cmd *cobra.Command) bool {
	switch path := strings.Fields(cmd.CommandPath()); cmdline.OptionalArg(path[1:]) {
	case "dev", "quickstart", "bench":
		return true
	case "drill":
		local, _ := cmd.Flags().GetBool("local") // Subcommands without the flag use the user's cluster.
		return local
	}
	return false
}
