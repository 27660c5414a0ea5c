package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

func newRunScaleCommand() *cobra.Command {
	request := new(weirv1.ScaleRunRequest)
	var workers string
	cmd := &cobra.Command{
		Use:   "scale [RUN]",
		Short: "Give a training more or fewer processes while it goes on",
		Long: `Gives a training more or fewer processes while it goes on. The result stays the same in
every bit. Training continues as it is until new processes have joined, and repeats at most
one training step. Servers that are no longer wanted end when others have their partitions.

With a range of workers the training keeps the least number, grows into idle room, and gives
that back when other work needs it. A plain number ends that.

` + runArgument,
		Example: `  weir run scale 12 --workers 4
  weir run scale 12 --workers 2..8
  weir run scale --workers 1 --servers 1`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if workers != "" && workers != "0" {
				wanted, err := workflow.ParseWorkers(workers)
				if err != nil {
					return fmt.Errorf("--workers must be %w, got %q", err, workers)
				}
				if request.Workers = uint32(wanted.Least); wanted.Most > wanted.Least {
					request.MostWorkers = uint32(wanted.Most)
				}
			}
			if request.GetWorkers() == 0 && request.GetServers() == 0 {
				return errors.New("say how many processes there shall be: --workers N, --servers N, or both")
			}
			return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
				request.RequestId, request.Run = newRequestID(), runOrLast(args)
				response, err := client.ScaleRun(ctx, request)
				if err != nil {
					return err
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "run %d is scaled; 'weir run show %[1]d' tells when it has the processes\n", response.GetRun().GetNumber())
				return err
			})
		},
	}
	cmd.Flags().StringVar(&workers, "workers", "", "`number` of workers, or a range such as 2..8; at most one for each replica")
	cmd.Flags().Uint32Var(&request.Servers, "servers", 0, "number of parameter servers, at most one for each partition")
	cmd.Flags().StringVar(&request.Step, "step", "", "the training, if the run has several")
	return cmd
}
