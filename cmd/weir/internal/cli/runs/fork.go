package runs

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/runview"
)

func newRunForkCommand() *cobra.Command {
	opts := forkOptions{request: new(weirv1.ForkRequest)}
	cmd := &cobra.Command{
		Use:   "fork [RUN] [--at STEP] [-- ARGUMENT...]",
		Short: "Continue a training job from any of its steps, in a new run",
		Long: `Start a new run that keeps the training steps of RUN up to STEP, and continues with other
settings or without some steps or records. RUN may be running, failed or finished. The fork
restores the newest checkpoint up to STEP and replays the rest exactly, with the optimizer's
state and the position in the schedule and the data.

A fork can change the learning rates of optimizer and table.optimizer, the schedule, clip_norm,
non_finite, epochs, stop_after, how the job is run, and the steps after training, and it can
raise patience. It refuses a change that would alter the past, or that no step would follow.
Without --publish, it runs no export, deploy or alias step, writes to no bucket, and triggers
no other run.

The fork of a script with 'reproducible: true' can skip steps and scale the learning rate. It
can also take new code with --code, and new arguments with -p, --set or after --, to fix a bug
or to train longer. They apply from the checkpoint before STEP on. The fork stops if they alter
the trained weights of the replayed steps, the optimizer or its schedule; --accept-changes
continues from the checkpoint with the new behavior instead.

A refit of the forked job never trains on the skipped records, or on those of the skipped steps.
To skip a record that only the refit has, fork the refit itself with --step.

` + cmdline.RunHelp,
		Example: `  weir run fork 12 --at 102 --skip-records 1337 --watch
  weir run fork 12 --at 4000 --skip-steps 4001..4200
  weir run fork 12 --at 4000 --set train.optimizer.learning_rate=0.001
  weir run fork 13 --at 4000 --scale-learning-rate 0.1  # a script
  weir run fork 13 --code . --watch                     # after fixing a bug in it
  weir run fork 13 -- --epochs 5
  weir run fork 12 --at 5000 --set train.epochs=20 --publish`,
		Args: func(cmd *cobra.Command, args []string) error {
			runs, _ := splitAtDash(cmd, args)
			return cobra.MaximumNArgs(1)(cmd, runs)
		},
		RunE: cmdline.Connected(opts.run),
	}
	flags := cmd.Flags()
	flags.Uint64Var(&opts.request.At, "at", 0, "the last training `STEP` to keep (default for a script: its last step; otherwise required)")
	flags.StringVar(&opts.code, "code", "", "upload a script's code again from `DIR`: the directory of the submitted file, or the repository")
	flags.BoolVar(&opts.request.AcceptChanges, "accept-changes", false, "let a script's new code or arguments train differently from the checkpoint on")
	flags.StringVar(&opts.request.Step, "step", "", "the workflow step to fork, if it is a refit or the run trains several models")
	flags.StringSliceVar(&opts.steps, "skip-steps", nil, "leave out the records of these `STEPS` of RUN, such as 103 or 103..110 (repeatable)")
	flags.StringSliceVar(&opts.records, "skip-records", nil, "leave out these `RECORDS`, by their numbers in 'weir run records' (repeatable)")
	flags.Float64Var(&opts.request.ScaleLearningRate, "scale-learning-rate", 0, "multiply the learning rates of a script by `FACTOR` after STEP")
	flags.StringArrayVar(&opts.settings, "set", nil, "override a setting, as `STEP.SETTING=VALUE` (repeatable)")
	cmdline.AddParameterFlag(cmd, &opts.parameters)
	flags.BoolVar(&opts.request.Publish, "publish", false, "also run the steps that export, deploy, move an alias or write to a bucket")
	flags.BoolVarP(&opts.watch, "watch", "w", false, "show progress until the run finishes, and exit with its status")
	return cmd
}

type forkOptions struct {
	request                              *weirv1.ForkRequest
	steps, records, settings, parameters []string
	code                                 string
	watch                                bool
}

// splitAtDash returns the arguments before and after "--".
func splitAtDash(cmd *cobra.Command, args []string) (before, after []string) {
	if i := cmd.ArgsLenAtDash(); i >= 0 {
		return args[:i], args[i:]
	}
	return args, nil
}

// parse returns the request that the flags describe.
func (opts *forkOptions) parse(cmd *cobra.Command) (*weirv1.SubmitRunRequest, error) {
	if !cmd.Flags().Changed("at") {
		opts.request.AtEnd = true
	}
	if cmd.Flags().Changed("scale-learning-rate") && opts.request.ScaleLearningRate <= 0 {
		return nil, exitcode.Usagef("--scale-learning-rate must be above 0; to leave out updates, use --skip-steps")
	}
	for _, text := range opts.steps {
		steps, err := fork.ParseSteps(text)
		if err != nil {
			return nil, exitcode.Usagef("--skip-steps: %v", err)
		}
		opts.request.SkipSteps = append(opts.request.SkipSteps, steps)
	}
	for _, text := range opts.records {
		record, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, exitcode.Usagef("--skip-records: %q is not the number of a record; see 'weir run records'", text)
		}
		opts.request.SkipRecords = append(opts.request.SkipRecords, record)
	}
	settings, err := parseSettings(opts.settings)
	return &weirv1.SubmitRunRequest{RequestId: cmdline.NewRequestID(), Fork: opts.request, Settings: settings}, err
}

func (opts *forkOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	args, opts.request.Arguments = splitAtDash(cmd, args)
	request, err := opts.parse(cmd)
	if err != nil {
		return err
	}
	parent, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: cmdline.RunOrLast(args)})
	if err != nil {
		return err
	}
	if err := opts.checkParent(parent.GetRun()); err != nil {
		return err
	}
	request.Fork.Run = parent.GetRun().GetId()
	if request.Inputs, request.Files, err = parseInputOverrides(ctx, client, request.Fork.Run, opts.parameters, cmd.ErrOrStderr()); err != nil {
		return err
	}
	if ctx, err = withTeamOfRun(ctx, cmd, client, request.Fork.Run); err != nil {
		return err
	}
	if request.Code, err = opts.uploadCode(ctx, cmd, client, parent.GetRun()); err != nil {
		return err
	}
	response, err := client.SubmitRun(ctx, request)
	if err != nil {
		return err
	}
	output.Warnings(cmd.ErrOrStderr(), response.GetWarnings())
	run := response.GetRun()
	if omitted := omittedSteps(completeAncestor(ctx, client, parent.GetRun()), run); len(omitted) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "note: without --publish, the fork omits %s; 'weir submit --from-run %d' publishes its model later\n",
			strings.Join(omitted, ", "), run.GetNumber())
	}
	if err := output.Printf(cmd.OutOrStdout(), "run %d %s\n", run.GetNumber(), explain.Fork(run.GetFork())); err != nil || !opts.watch {
		return err
	}
	return watchToEnd(ctx, cmd, client, run.GetId())
}

// checkParent refuses the options that the parent cannot have.
func (opts *forkOptions) checkParent(parent *weirv1.Run) error {
	switch {
	case slices.ContainsFunc(parent.GetSteps(), (*weirv1.Step).GetReproducible):
	case opts.code != "" || len(opts.request.Arguments) > 0 || opts.request.AcceptChanges:
		return exitcode.Usagef("run %d cannot continue with new code or arguments, because it has no reproducible script; "+
			"use 'weir submit FILE --from-run %[1]d'", parent.GetNumber())
	case opts.request.AtEnd:
		return exitcode.Usagef("--at is missing; give the last training step to keep, such as --at 100")
	}
	return nil
}

// uploadCode uploads the directory of --code, if there is one.
func (opts *forkOptions) uploadCode(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, parent *weirv1.Run) ([]*weirv1.CodeFolder, error) {
	if opts.code == "" {
		return nil, nil
	}
	submission, err := client.PrepareCode(ctx, opts.code, parent)
	if err != nil {
		return nil, exitcode.Wrap(exitcode.Usage, err)
	}
	output.Warnings(cmd.ErrOrStderr(), submission.Warnings())
	err = submission.Store(ctx, control, transfer.UploadProgress())
	return submission.Request.Code, err
}

// omittedSteps returns the names of a parent's steps that its fork lacks.
func omittedSteps(parent, branch *weirv1.Run) (names []string) {
	for _, step := range parent.GetSteps() {
		if runview.Step(branch, step.GetName()) == nil {
			names = append(names, step.GetName())
		}
	}
	return names
}

// completeAncestor returns the nearest of a run and its ancestors that has all steps of the workflow. If an ancestor cannot be read, as
// after its deletion, it returns the last one that could.
func completeAncestor(ctx context.Context, client weirv1.ControlClient, run *weirv1.Run) *weirv1.Run {
	for run.GetFork() != nil && !run.GetFork().GetPublishes() {
		parent, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: strconv.FormatUint(run.GetFork().GetNumber(), 10)})
		if err != nil {
			break
		}
		run = parent.GetRun()
	}
	return run
}
