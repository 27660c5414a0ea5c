package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

func newRunScaleCommand() *cobra.Command {
	opts := runScaleOptions{request: new(weirv1.ScaleRunRequest)}
	cmd := &cobra.Command{
		Use:   "scale [RUN]",
		Short: "Change the number of workers or servers of a running training job",
		Long: `Add or remove workers and parameter servers while a training job runs. The result stays
bit-for-bit identical. Training continues until the new processes have joined, and repeats
at most one training step. A server that is being removed stops once its partitions (shards
of the parameters) have moved to the remaining servers.

A range such as 2..8 enables autoscaling (elastic training): the job keeps the minimum
number of workers, grows into idle capacity, and shrinks when other work needs that capacity.
A single number turns autoscaling off.

` + runArgument,
		Example: `  weir run scale 12 --workers 4
  weir run scale 12 --workers 2..8
  weir run scale --workers 1 --servers 1`,
		Args: cobra.MaximumNArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.workers, "workers", "", "`number` of workers, or a range such as 2..8; cannot exceed the job's 'replicas' setting (the fixed number of logical data-parallel ranks)")
	cmd.Flags().Uint32Var(&opts.request.Servers, "servers", 0, "number of parameter servers; cannot exceed the job's 'partitions' setting (the number of parameter shards)")
	cmd.Flags().StringVar(&opts.request.Step, "step", "", "workflow step to scale; required if the run has several training jobs")
	return cmd
}

type runScaleOptions struct {
	request *weirv1.ScaleRunRequest
	workers string
}

func (opts *runScaleOptions) run(cmd *cobra.Command, args []string) error {
	if opts.workers != "" && opts.workers != "0" {
		wanted, err := workflow.ParseWorkers(opts.workers)
		if err != nil {
			return fmt.Errorf("--workers must be %w, got %q", err, opts.workers)
		}
		if opts.request.Workers = uint32(wanted.Least); wanted.Most > wanted.Least {
			opts.request.MostWorkers = uint32(wanted.Most)
		}
	}
	if opts.request.GetWorkers() == 0 && opts.request.GetServers() == 0 {
		return errors.New("nothing to scale; pass --workers N, --servers N or both")
	}
	return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		opts.request.RequestId, opts.request.Run = newRequestID(), runOrLast(args)
		response, err := client.ScaleRun(ctx, opts.request)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "scaling run %d; 'weir run show %[1]d' shows the current workers and servers\n", response.GetRun().GetNumber())
		return err
	})
}
