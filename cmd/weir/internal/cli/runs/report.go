package runs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/reporttext"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/workflow"
)

// storedReport is an evaluation report and its origin.
type storedReport struct {
	evaluation.Report
	origin *weirv1.GetReportResponse
}

func getReport(ctx context.Context, control weirv1.ControlClient, request *weirv1.GetReportRequest) (*storedReport, error) {
	response, err := control.GetReport(ctx, request)
	if err != nil {
		return nil, err
	}
	r := &storedReport{origin: response}
	if err := json.Unmarshal([]byte(response.GetReport()), &r.Report); err != nil || r.Format != evaluation.Format {
		return nil, fmt.Errorf("the report of %s is not in format %d; upgrade this command", r.step(), evaluation.Format)
	}
	return r, nil
}

func (r *storedReport) step() string {
	return fmt.Sprintf("run %d, step %s", r.origin.GetRun(), r.origin.GetStep())
}

func (r *storedReport) version() string {
	return fmt.Sprintf("%s@%d", r.origin.GetModel(), r.origin.GetVersion())
}

// noteRefit prints a note to w if the report describes a model other than the requested version.
func (r *storedReport) noteRefit(w io.Writer) {
	if of := r.origin.GetRefitOf(); of != "" {
		fmt.Fprintf(w, "note: %s was refitted on all records; this is the report of model %.12s, which has the same settings "+
			"and was not trained on the test set\n", r.version(), of)
	}
}

// content returns the stored JSON, which may have fields that this release does not know.
func (r *storedReport) content() json.RawMessage { return json.RawMessage(r.origin.GetReport()) }

// printReport prints one report in full.
func printReport(ctx context.Context, control weirv1.ControlClient, request *weirv1.GetReportRequest, format output.Format, cmd *cobra.Command) error {
	r, err := getReport(ctx, control, request)
	if err != nil {
		return err
	}
	r.noteRefit(cmd.ErrOrStderr())
	return format.Write(cmd.OutOrStdout(), r.content(), func(w io.Writer) error {
		title := r.step()
		if r.origin.GetModel() != "" {
			title = fmt.Sprintf("%s (%s)", r.version(), title)
		}
		return output.Printf(w, "%s", reporttext.Full(title, &r.Report))
	})
}

// printReportSummaries prints the main parts of the report of each evaluate step.
func printReportSummaries(ctx context.Context, control weirv1.ControlClient, w io.Writer, run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		if summary.EvaluatedModel(step) == "" {
			continue
		}
		r, err := getReport(ctx, control, &weirv1.GetReportRequest{Run: run.GetId(), Step: step.GetName()})
		if err != nil { // The rest of the output is useful without this report.
			fmt.Fprintf(w, "\ncannot read the report of %s: %v\n", step.GetName(), exitcode.FromRPC(err))
			continue
		}
		fmt.Fprintf(w, "\n%s\nFor the full report: weir run report %d --step %s\n",
			reporttext.Summary(step.GetName(), &r.Report), run.GetNumber(), step.GetName())
	}
}

func newRunReportCommand() *cobra.Command {
	var format output.Format
	var step string
	cmd := &cobra.Command{
		Use:   "report [RUN]",
		Short: "Show the evaluation report of a run",
		Long: `Show the report of an evaluate step: its metrics beside those of a constant prediction, the
confusion matrix and the curves or the residuals, slices, the importance of the columns, and
the worst errors. docs/guides/evaluation.md describes the fields of -o json.

` + cmdline.RunHelp,
		Example: `  weir run report
  weir run report 12 --step evaluate -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, args []string) error {
			return printReport(ctx, control, &weirv1.GetReportRequest{Run: cmdline.RunOrLast(args), Step: step}, format, cmd)
		}),
	}
	cmd.Flags().StringVar(&step, "step", "", "evaluate step (default: the one that finished last)")
	output.AddFlag(cmd, &format)
	return cmd
}

// NewEvaluationCommands returns the subcommands of 'weir model' that start or read evaluation runs.
func NewEvaluationCommands() []*cobra.Command {
	return []*cobra.Command{newModelEvaluateCommand(), newModelReportCommand(), newModelCompareCommand()}
}

func newModelReportCommand() *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use:   "report MODEL[@VERSION]",
		Short: "Show the evaluation report of a model version",
		Long: `Show the most recent evaluation of a model version (default: the latest version), whether it
ran before or after the version was registered. To create one, use 'weir model evaluate'. A refitted
version without one shows the evaluation of the model that it repeats.`,
		Example: `  weir model report churn
  weir model report churn@champion -o json`,
		Args: cobra.ExactArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, args []string) error {
			return printReport(ctx, control, &weirv1.GetReportRequest{Model: args[0]}, format, cmd)
		}),
	}
	output.AddFlag(cmd, &format)
	return cmd
}

func newModelCompareCommand() *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use:   "compare MODEL[@VERSION] MODEL[@VERSION]",
		Short: "Show the evaluation reports of two model versions side by side",
		Long: `Show the most recent evaluations of two model versions side by side. If they differ in their
records, weight, group or positive class, it warns; evaluate both alike with 'weir model evaluate'.
-o json prints a list of the two reports.

To test whether a difference is statistically significant, use a compare step.`,
		Example: `  weir model compare churn@champion churn@4`,
		Args:    cobra.ExactArgs(2),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, args []string) error {
			a, err := getReport(ctx, control, &weirv1.GetReportRequest{Model: args[0]})
			if err != nil {
				return err
			}
			b, err := getReport(ctx, control, &weirv1.GetReportRequest{Model: args[1]})
			if err != nil {
				return err
			}
			a.noteRefit(cmd.ErrOrStderr())
			b.noteRefit(cmd.ErrOrStderr())
			if mismatch := reporttext.Mismatch(a.version(), b.version(), &a.Report, &b.Report); mismatch != "" {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning:", mismatch)
			}
			return format.Write(cmd.OutOrStdout(), []any{a.content(), b.content()}, func(w io.Writer) error {
				return output.Printf(w, "%s", reporttext.SideBySide(a.version(), b.version(), &a.Report, &b.Report))
			})
		}),
	}
	output.AddFlag(cmd, &format)
	return cmd
}

func newModelEvaluateCommand() *cobra.Command {
	var opts evaluateOptions
	cmd := &cobra.Command{
		Use:   "evaluate MODEL[@VERSION] --data TABLE",
		Short: "Evaluate a model version on a table",
		Long: `Start a run with one evaluate step, wait for it, and show its report, which becomes the report
of the version (default: the latest). TABLE is a file, a directory, a URL or a registered dataset.
It must have the model's columns and its label. An imported model must have been pushed with --label.
Files without a header row or a known extension are read like the model's training files.`,
		Example: `  weir model evaluate churn@3 --data march.csv
  weir model evaluate fraud@2 --data march.csv --positive fraud --weight amount --group customer
  weir model evaluate churn@champion --data customers@latest --slice region --slice 'bin(age, 10)'`,
		Args: cobra.ExactArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	cmd.Flags().StringVar(&opts.data, "data", "", "`table` to evaluate on (required)")
	cmd.Flags().StringArrayVar(&opts.slices, "slice", nil, "`column` or categorical feature by which to break down the metrics (repeatable)")
	cmd.Flags().StringVar(&opts.positive, "positive", "", "positive `class` of a binary classifier (default: the class of its threshold, or else the model's)")
	cmd.Flags().StringVar(&opts.weight, "weight", "", "`column` or formula that gives each record's weight (default: as in training by Weir)")
	cmd.Flags().StringVar(&opts.group, "group", "", "`column` that identifies related records (default: as in training by Weir)")
	cmd.Flags().BoolVar(&opts.importance, "importance", false, "compute permutation importance; true or false (default: only if it is cheap)")
	cmdline.AddReadFlags(cmd, &opts.header, &opts.read)
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type evaluateOptions struct {
	data       string
	positive   string
	weight     string
	group      string
	slices     []string
	importance bool
	header     []string
	read       dataloader.ReadOptions
	format     output.Format
}

// prepare returns the submission of a workflow with one evaluate step.
func (opts *evaluateOptions) prepare(cmd *cobra.Command, version string) (*client.Submission, error) {
	if !strings.Contains(version, "@") {
		version += "@" + workflow.Latest
	}
	if name, ok := workflow.ParseName(version); !ok || name.OrNone {
		return nil, exitcode.Usagef("invalid model %q; expected a name such as churn, churn@3 or churn@champion", version)
	}
	if opts.data == "" {
		return nil, exitcode.Usagef("--data is not set; pass a table with the model's columns and its label")
	}
	settings := map[string]any{"model": version, "data": "${inputs.data}"}
	for name, value := range map[string]string{"positive": opts.positive, "weight": opts.weight, "group": opts.group} {
		if value != "" {
			settings[name] = value
		}
	}
	if err := opts.read.Validate(); err != nil {
		return nil, exitcode.Wrap(exitcode.Usage, err)
	}
	if opts.read != (dataloader.ReadOptions{}) {
		settings["read"] = opts.read
	}
	if opts.header != nil {
		settings["header"] = opts.header
	}
	if opts.slices != nil {
		settings["slices"] = opts.slices
	}
	if cmd.Flags().Changed("importance") {
		settings["importance"] = opts.importance
	}
	with, err := json.Marshal(settings)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "weir-evaluate-*")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // best effort
	const file = "evaluate.yaml"
	spec := fmt.Appendf(nil, "apiVersion: weir/v1\nkind: Workflow\nname: evaluate\ninputs:\n"+
		"  data: {type: file}\nsteps:\n  evaluate:\n    operator: evaluate\n    with: %s\n", with)
	if err := os.WriteFile(filepath.Join(dir, file), spec, 0o600); err != nil {
		return nil, err
	}
	submission, err := cmdline.PrepareWorkflow(cmd.Context(), filepath.Join(dir, file), []string{"data=" + opts.data})
	if err != nil {
		return nil, err
	}
	submission.Request.SpecName = file
	return submission, nil
}

func (opts *evaluateOptions) run(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, args []string) error {
	if err := opts.format.Validate(); err != nil {
		return err
	}
	submission, err := opts.prepare(cmd, args[0])
	if err != nil {
		return err
	}
	status := cmd.ErrOrStderr() // Standard output has only the report.
	output.Warnings(status, submission.Warnings())
	if err := submission.Store(ctx, control, transfer.UploadProgress()); err != nil {
		return err
	}
	response, err := control.SubmitRun(ctx, submission.Request)
	if err != nil {
		return err
	}
	output.Warnings(status, response.GetWarnings())
	if err := printSubmitted(status, response.GetRun(), true); err != nil {
		return err
	}
	run, err := Follow(ctx, control, response.GetRun().GetId(), NewWatcher(status, cmdline.IsVerbose(cmd)))
	if err != nil {
		return err
	}
	if exit := runExit(run); exit != nil {
		return cmp.Or(PrintExplanation(ctx, control, status, run), exit)
	}
	return printReport(ctx, control, &weirv1.GetReportRequest{Run: run.GetId()}, opts.format, cmd)
}
