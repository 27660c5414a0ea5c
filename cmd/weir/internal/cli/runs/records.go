package runs

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/training/inspection"
)

// listedRows is how many rows of a ranking are printed by default.
const listedRows = 10

type recordsOptions struct {
	at     uint64
	step   string
	all    bool
	format output.Format
}

func newRunRecordsCommand() *cobra.Command {
	var opts recordsOptions
	cmd := &cobra.Command{
		Use:   "records [RUN] [--at STEP]",
		Short: "Rank the records of a training step by loss, and its tensors by gradient norm",
		Long: `Find the records behind a loss spike, or behind a loss that is not finite. A new run restores
the newest checkpoint before STEP, replays the rest exactly, and computes each record of STEP.
It needs the resources of the training job, and the permission to submit it.

A record's number is its position in the training set, as 'weir run fork --skip-records' takes
it. A refit has its own numbers. The suggested fork begins before the record's first use.
A custom loop has a loss and a gradient norm only for each replica.

` + cmdline.RunHelp,
		Example: `  weir run records 12  # the step at which the job failed
  weir run records 12 --at 4001 --all`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	flags := cmd.Flags()
	flags.Uint64Var(&opts.at, "at", 0, "the training `STEP`, counted from 1 (default: the step at which the job failed)")
	flags.StringVar(&opts.step, "step", "", "the workflow step, if it is a refit or the run trains several models")
	flags.BoolVar(&opts.all, "all", false, "print all records and tensors instead of the first 10")
	output.AddFlag(cmd, &opts.format)
	return cmd
}

func (opts *recordsOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	if err := opts.format.Validate(); err != nil {
		return err
	}
	if cmd.Flags().Changed("at") && opts.at == 0 {
		return exitcode.Usagef("--at: training steps count from 1")
	}
	response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: cmdline.RunOrLast(args)})
	if fork := response.GetRun().GetFork(); fork.GetInspects() && len(args) == 0 { // The last run is an earlier inspection by this command.
		response, err = client.GetRun(ctx, &weirv1.GetRunRequest{Run: fork.GetRun()})
	}
	if err != nil {
		return err
	}
	run := response.GetRun()
	if opts.at == 0 {
		if opts.step == "" {
			opts.step = run.GetFailure().GetStep()
		}
		opts.at = failedAt(run, opts.step)
		if opts.at == 0 {
			return exitcode.Usagef("--at is missing, and run %d has not failed at a known training step; give one, such as --at 103", run.GetNumber())
		}
	}
	replay, err := startInspection(ctx, cmd, client, run, opts.step, opts.at)
	if err != nil {
		return err
	}
	in, err := awaitInspection(ctx, cmd, client, replay)
	if err != nil {
		return err
	}
	return opts.format.Write(cmd.OutOrStdout(), in, func(w io.Writer) error {
		if err := printInspection(w, in, opts.all); err != nil {
			return err
		}
		outliers := inspection.Outliers(in.Records)
		if len(outliers) == 0 {
			return nil
		}
		return output.Printf(w, "\nTo continue without %s:\n  weir run fork %d%s %s\n",
			inspection.Name(outliers), run.GetNumber(), explain.StepFlag(run, replay.GetFork().GetStep()), inspection.SkipFlags(in.Step, outliers))
	})
}

// failedAt returns the training step at which a step of a run has failed, or 0.
func failedAt(run *weirv1.Run, step string) uint64 {
	if run.GetFailure().GetStep() != step {
		return 0
	}
	at, _ := inspection.ParseFailure(run.GetFailure().GetMessage())
	return at
}

// startInspection submits the run that examines a training step, and reports how many steps it replays.
func startInspection(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, run *weirv1.Run, step string, at uint64) (*weirv1.Run, error) {
	return submitInspection(ctx, cmd, client, &weirv1.ForkRequest{Run: run.GetId(), Step: step, At: at - 1, Inspect: true})
}

func submitInspection(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, fork *weirv1.ForkRequest) (*weirv1.Run, error) {
	ctx, err := withTeamOfRun(ctx, cmd, client, fork.GetRun())
	if err != nil {
		return nil, err
	}
	response, err := client.SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: cmdline.NewRequestID(), Fork: fork})
	if err != nil {
		return nil, err
	}
	output.Warnings(cmd.ErrOrStderr(), response.GetWarnings())
	return response.GetRun(), output.Printf(cmd.ErrOrStderr(), "run %d %s\n", response.GetRun().GetNumber(), explain.Fork(response.GetRun().GetFork()))
}

// awaitInspection shows the progress of an inspection on stderr, and returns its result.
func awaitInspection(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, replay *weirv1.Run) (in inspection.Inspection, err error) {
	stderr := cmd.ErrOrStderr()
	last, err := Follow(ctx, client, replay.GetId(), NewWatcher(stderr, cmdline.IsVerbose(cmd)))
	if ctx.Err() != nil {
		fmt.Fprintf(stderr, "stopped watching; the replay continues. To cancel it: weir run cancel %d\n", replay.GetNumber())
		return in, exitcode.Silent(exitcode.Canceled)
	} else if err != nil {
		return in, err
	}
	printNotes(stderr, last)
	if last.GetState() != weirv1.RunState_RUN_STATE_SUCCEEDED {
		if err := PrintExplanation(ctx, client, stderr, last); err != nil {
			return in, err
		}
		return in, runExit(last)
	}
	step := runview.Step(last, last.GetFork().GetStep())
	fetchLargeOutputs(ctx, client, &weirv1.Run{Id: last.GetId(), Steps: []*weirv1.Step{step}}, stderr)
	if err = runview.DecodeOutput(step, inspection.Output, &in); err == nil && in.Step == 0 {
		err = fmt.Errorf("run %d: cannot read its output; try 'weir run fetch %[1]d %s.inspection'", last.GetNumber(), step.GetName())
	}
	return in, err
}

func printInspection(w io.Writer, in inspection.Inspection, all bool) error {
	if len(in.Replicas) == 0 {
		return output.Println(w, in.Verdict)
	}
	fmt.Fprintf(w, "Step %d: loss %s, gradient norm %s\n%s\n", in.Step, in.Loss, in.GradientNorm, in.Verdict)
	records := [][]string{{"RECORD", "POSITION", "REPLICA", "LOSS", "GRADIENT NORM"}}
	if len(in.Records) > 0 && in.Records[0].Index != nil {
		records[0] = []string{"DATASET INDEX", "REPLICA"}
	}
	for _, r := range in.Records {
		row := []string{strconv.Itoa(r.Record), output.OrDash(output.OneLine(r.Position())), strconv.Itoa(r.Replica), r.Loss.String(), r.GradientNorm.String()}
		if r.Index != nil {
			row = []string{fmt.Sprint(*r.Index), strconv.Itoa(r.Replica)}
		}
		records = append(records, row)
	}
	replicas := [][]string{{"REPLICA", "LOSS", "GRADIENT NORM"}}
	if !slices.ContainsFunc(in.Records, func(r inspection.Record) bool { return r.Loss != nil }) {
		for _, r := range in.Replicas {
			name := strconv.Itoa(r.Replica)
			if r.Batch > 0 {
				name += fmt.Sprintf(" (its batch %d)", r.Batch)
			}
			replicas = append(replicas, []string{name, r.Loss.String(), r.GradientNorm.String()})
		}
	}
	tensors := [][]string{{"TENSOR", "GRADIENT NORM"}}
	for _, t := range in.Tensors {
		if t.GradientNorm != nil {
			tensors = append(tensors, []string{output.OneLine(t.Name), t.GradientNorm.String()})
		}
	}
	for _, rows := range [][][]string{replicas, records, tensors} {
		if len(rows) == 1 {
			continue
		}
		omitted := 0
		if !all {
			omitted = max(len(rows)-1-listedRows, 0)
		}
		fmt.Fprintln(w)
		if err := output.Table(w, rows[:len(rows)-omitted]); err != nil {
			return err
		}
		if omitted > 0 {
			fmt.Fprintf(w, "… and %d more; use --all to see them\n", omitted)
		}
	}
	return nil
}
