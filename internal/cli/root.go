// Package cli implements the weir command line.
//
// Flags, environment and exit codes live here and nowhere else; the packages take values.
package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/internal/control"
)

// Main runs the command that os.Args specifies and returns the exit code. buildVersion is the version that was set at
// link time, if any.
func Main(buildVersion string) int {
	version = buildVersion
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := execute(whileLocked(ctx))
	stop()
	return report(err)
}

// execute runs what the command line says. Under the name of one of Slurm's commands the program is that command.
func execute(ctx context.Context) error {
	// Scripts call Slurm's commands in loops, so these skip the setup that other commands need.
	if found, err := executeSlurm(ctx, os.Args); found {
		return err
	}
	trustBundledRoots()
	cobra.EnableCommandSorting = false // Help lists the most used commands of each group first.
	return newRootCommand().ExecuteContext(ctx)
}

// report prints what went wrong, once, and returns the exit code.
func report(err error) int {
	if err == nil {
		return 0
	}
	var exit exitError
	if !errors.As(err, &exit) {
		exit = exitError{code: exitFailed, err: err}
	}
	if exit.err != nil {
		fmt.Fprintln(os.Stderr, "weir:", exit.err)
	}
	return exit.code
}

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "weir",
		Short: "Train, evaluate and serve machine learning models",
		Long: `Weir runs machine learning workflows: it trains, evaluates, registers and serves
models, on one machine or a cluster. Synchronous training is deterministic: it
produces a bit-for-bit identical model even if processes or machines fail.`,
		Example: `  weir quickstart                     # see a one-minute demo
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
				cmd.SetContext(control.Whole(cmd.Context())) // Programs read it.
			}
			if !startsOwnCluster(cmd) {
				cmd.SetContext(control.For(cmd.Context(), selectedTeam(cmd)))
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
	add("Get started", newQuickstartCommand(), newDevCommand(), newInitCommand(), newConsoleCommand(), newDoctorCommand())
	add("Run workflows", newSubmitCommand(), newValidateCommand(), newRunCommand(), newScheduleCommand(), newOperatorCommand(), newSecretCommand(), newDrillCommand())
	add("Data and models", newDataCommand(), newModelCommand(), newCheckpointCommand())
	add("Serve models", newDeployCommand(), newDeploymentCommand(), newPredictCommand())
	add("Users and teams", newLoginCommand(), newLogoutCommand(), newWhoamiCommand(), newTokenCommand(), newTeamCommand())
	add("Operate a cluster", newTopCommand(), newNodeCommand(), newQueueCommand(), newStoreCommand(), newAdminCommand(), newCoordinatorCommand(), newAgentCommand(), newGatewayCommand())
	add("Slurm commands", newSlurmCommands()...)
	add("Other", newAPICommand(), newBenchCommand(), newConfigCommand(), newManualCommand(), newVersionCommand())
	root.SetHelpCommandGroupID("Other")
	root.SetCompletionCommandGroupID("Other")
	for _, c := range []*cobra.Command{newTaskCommand("worker"), newTaskCommand("ps"), newTaskCommand("serve"), newPlacedCommand()} {
		c.Hidden = true // Only agents and engines start these.
		root.AddCommand(c)
	}
	makeUsageErrors(root)
	return root
}

// makeUsageErrors gives wrong arguments of every command the exit code for usage.
func makeUsageErrors(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if err := check(cmd, args); err != nil {
				return argumentError(cmd, args, err)
			}
			return nil
		}
	}
	for _, child := range cmd.Commands() {
		makeUsageErrors(child)
	}
}
