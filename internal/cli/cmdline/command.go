// Package cmdline provides the building blocks that weir's commands share.
//
// It has the common command shapes (NewGroup, NewList, Connected), flag types and aliases, access to the global flags,
// and the build version. It defines no command itself, and does not import a package that does.
package cmdline

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/login"
)

// NewList is the common shape of the commands that ask the cluster for a list.
func NewList(use, short string, args cobra.PositionalArgs, list func(ctx context.Context, client weirv1.ControlClient, args []string) (output.List, error)) *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			l, err := list(ctx, client, args)
			if err != nil {
				return err
			}
			return l.Write(cmd.OutOrStdout(), format)
		}),
	}
	output.AddListFlag(cmd, &format)
	return cmd
}

// NewGroup returns a command that holds subcommands and prints its help when run without one.
func NewGroup(use, short string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(children...)
	return cmd
}

// OptionalArg returns the first argument or "".
func OptionalArg(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// Team returns the value of the global flag --team. Some commands have a local flag with the same name.
func Team(cmd *cobra.Command) string {
	return cmd.Root().PersistentFlags().Lookup("team").Value.String()
}

// Connected adapts run to cobra's RunE: it connects to the current cluster and calls run with the connection.
func Connected(run func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error { return run(ctx, cmd, client, args) })
	}
}

// WithExamples sets the Examples section of a command's help to these command lines, and returns the command.
func WithExamples(cmd *cobra.Command, lines ...string) *cobra.Command {
	cmd.Example = "  " + strings.Join(lines, "\n  ")
	return cmd
}
