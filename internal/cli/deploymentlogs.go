package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func newDeploymentLogsCommand() *cobra.Command {
	opts := deploymentLogsOptions{tail: uint32(100)}
	cmd := &cobra.Command{
		Use: "logs DEPLOYMENT", Short: "Print the logs of a deployment's serving processes", Args: cobra.ExactArgs(1),
		Long:    "Print the logs of a deployment's serving processes in chronological order. Deployments can\nshare processes, so the output may include lines from your teams' other deployments.",
		Example: "  weir deployment logs digits --tail 20",
		RunE:    connected(opts.run),
	}
	cmd.Flags().Uint32Var(&opts.tail, "tail", opts.tail, "number of recent lines to print per process; 0 for all")
	return cmd
}

type deploymentLogsOptions struct{ tail uint32 }

func (opts *deploymentLogsOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	response, err := client.ShowDeployment(ctx, &weirv1.ShowDeploymentRequest{Name: args[0]})
	if err != nil {
		return err
	}
	var lines []*weirv1.LogLine
	for _, task := range response.GetDeployment().GetTasks() {
		last, err := lastLines(ctx, client, "", task.GetId(), opts.tail)
		if err != nil {
			return err
		}
		lines = append(lines, last...)
	}
	slices.SortStableFunc(lines, func(a, b *weirv1.LogLine) int {
		return cmp.Or(a.GetTime().AsTime().Compare(b.GetTime().AsTime()), cmp.Compare(a.GetTaskId(), b.GetTaskId()))
	})
	for _, line := range lines {
		fmt.Fprintf(cmd.OutOrStdout(), "%s  %s  %s\n", line.GetTime().AsTime().Local().Format("15:04:05.000"), line.GetTaskId(), line.GetText())
	}
	if len(lines) == 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "no log lines")
	}
	return nil
}
