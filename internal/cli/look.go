package cli

import (
	"context"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// newListCommand is the common shape of the commands that ask the cluster for a list.
func newListCommand(use, short string, args cobra.PositionalArgs, list func(ctx context.Context, client weirv1.ControlClient, args []string) (listing, error)) *cobra.Command {
	var format outputFormat
	cmd := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			l, err := list(ctx, client, args)
			if err != nil {
				return err
			}
			return l.write(cmd.OutOrStdout(), format)
		}),
	}
	addListFlag(cmd, &format)
	return cmd
}

func newGroupCommand(use, short string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(children...)
	return cmd
}

// optional returns the first argument or "".
func optional(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// selectedTeam returns the value of the global flag --team. Some commands have a local flag with the same name.
func selectedTeam(cmd *cobra.Command) string {
	return cmd.Root().PersistentFlags().Lookup("team").Value.String()
}

// connected adapts run to cobra's RunE: it connects to the current cluster and calls run with the connection.
func connected(run func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error { return run(ctx, cmd, client, args) })
	}
}
