package serving

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/login"
)

func newDeploymentLogsCommand() *cobra.Command {
	opts := deploymentLogsOptions{tail: uint32(100)}
	cmd := &cobra.Command{
		Use: "logs DEPLOYMENT", Short: "Print the logs of a deployment's serving processes", Args: cobra.ExactArgs(1),
		Long:    "Print the logs of a deployment's serving processes in chronological order. Deployments can\nshare processes, so the output may include lines from your teams' other deployments.",
		Example: "  weir deployment logs digits --tail 20",
		RunE:    cmdline.Connected(opts.run),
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
		last, err := cmdline.TailLog(ctx, client, "", task.GetId(), opts.tail)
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

func newDeploymentRequestsCommand() *cobra.Command {
	var opts deploymentRequestsOptions
	cmd := &cobra.Command{
		Use:   "requests DEPLOYMENT [DIR]",
		Short: "Download a deployment's request log",
		Long: `Download the requests and predictions that a deployment has logged. The deployment's 'log'
setting determines the fraction of requests that is logged.

The log consists of Parquet files with the columns of the training data, plus weir_time,
weir_version, weir_prediction and the probabilities. In an A/B test, the weir_answer
column holds the ID of the prediction, not its value. Clients send this ID with their
feedback. For an imported model, the log has one column per input and one per output;
output columns have the prefix weir_output_. You can replay the files with
'weir predict --file' or use them as data in a workflow.

Each replica writes its requests once a minute, so the most recent ones may be missing.
If DIR exists, new files are added to it. Nothing is overwritten.`,
		Example: "  weir deployment requests flats --since 24h\n  weir predict flats@3 --file flats-requests/20270105T093000Z-2-k3f8a2xq.parquet",
		Args:    cobra.RangeArgs(1, 2),
		RunE:    opts.run,
	}
	cmd.Flags().DurationVar(&opts.since, "since", 0, "download only requests newer than this, such as 24h")
	return cmd
}

type deploymentRequestsOptions struct{ since time.Duration }

func (opts *deploymentRequestsOptions) run(cmd *cobra.Command, args []string) error {
	request := &weirv1.ReadFileRequest{Deployment: args[0]}
	if opts.since > 0 {
		request.Since = timestamppb.New(time.Now().Add(-opts.since))
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		file, content, err := transfer.OpenDownload(ctx, client, request)
		if err != nil {
			return err
		}
		path := file.GetName()
		if len(args) > 1 {
			path = args[1]
		}
		added, err := transfer.Merge(file, content, path)
		if err != nil {
			return err
		}
		cmd.PrintErrf("New files: %d. Each replica writes its requests once a minute, so those of the last minute may be missing; "+
			"run this command again later to add them.\n", added)
		_, err = fmt.Fprintln(cmd.OutOrStdout(), path)
		return err
	})
}
