package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
)

func newRunRetryCommand() *cobra.Command {
	var opts runRetryOptions
	cmd := &cobra.Command{
		Use:     "retry [RUN]",
		Aliases: []string{"resume"},
		Short:   "Resume a failed or cancelled run",
		Long: `Resume a failed or cancelled run. Steps that succeeded keep their outputs, and all other
steps run again. A training job resumes from its last checkpoint.

Use -p to change an input of the run, or --set to change a setting in the workflow.
Steps that use the changed value run again even if they succeeded. For larger changes, edit
the workflow and use 'weir submit FILE --from-run RUN'.

` + runArgument,
		Example: `  weir run retry 12 --watch
  weir run retry 12 -p epochs=20  # change an input
  weir run retry 12 --set train.resources.memory=8GiB
  weir run retry 12 --step evaluate  # also rerun evaluate and the steps that depend on it`,
		Args: cobra.MaximumNArgs(1),
		RunE: connected(opts.run),
	}
	cmd.Flags().StringVar(&opts.step, "step", "", "rerun this step even if it succeeded, and all steps that depend on it")
	cmd.Flags().BoolVarP(&opts.watch, "watch", "w", false, "show progress until the run finishes, and exit with its status")
	addParameterFlag(cmd, &opts.parameters)
	cmd.Flags().StringArrayVar(&opts.settings, "set", nil, "override a setting, as `STEP.SETTING=VALUE`, or PARENT/STEP.SETTING=VALUE for a nested step (repeatable)")
	return cmd
}

type runRetryOptions struct {
	step       string
	watch      bool
	parameters []string
	settings   []string
}

func (opts *runRetryOptions) run(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, args []string) error {
	request := &weirv1.RetryRunRequest{RequestId: newRequestID(), Run: runOrLast(args), Step: opts.step}
	var err error
	if request.Inputs, request.Files, err = otherInputs(ctx, control, request.Run, opts.parameters, cmd.ErrOrStderr()); err != nil {
		return err
	}
	if request.Settings, err = parseSettings(opts.settings); err != nil {
		return err
	}
	files := &client.Submission{Request: &weirv1.SubmitRunRequest{Files: request.Files}}
	if err := files.Store(ctx, control, tellUpload()); err != nil {
		return err
	}
	response, err := control.RetryRun(ctx, request)
	if err != nil {
		return err
	}
	run := response.GetRun()
	if opts.watch {
		return watchToEnd(ctx, cmd, control, run.GetId())
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "run %d is %s again\n", run.GetNumber(), word(run.GetState()))
	return err
}
