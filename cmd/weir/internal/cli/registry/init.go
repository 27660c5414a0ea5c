package registry

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow/proposal"
)

// NewInitCommand returns the command 'weir init'.
func NewInitCommand() *cobra.Command {
	var opts initOptions
	cmd := &cobra.Command{
		Use:   "init DIR",
		Short: "Generate a workflow for a data file",
		Long: `Read a data file, such as a CSV file with a header, and generate a workflow that trains a
model on it. The workflow is written to DIR/workflow.yaml, with comments that explain each
choice. The model is a classifier, or a regression model if the label column has many
distinct numeric values. A table of only users, items and times gets a retrieval model,
unless you set --label. Without --data, the data file in DIR is used.

To choose the model, the command compares several on this machine: a constant, a
linear model, gradient-boosted trees and a neural network. It uses records outside the
test set, or a sample of them if the table is large, and prints the leaderboard. It scores
models on later records if the table is in order of time, and on new entities if a column
such as patient_id repeats.

If you are logged in to a cluster with a role that cannot deploy, the deploy step is
commented out, and the command prints how to deploy the model.

The command reads all records; 'weir data inspect' shows the statistics that it collects.
For very large data, --records reads only the first records and skips the comparison, but
you may then have to adjust the workflow for values that appear only later in the data.`,
		Example: `  weir init churn --data churn.csv --label churned
  weir init churn --data churn.csv --model trees
  weir init clicks --data 'days/*.parquet' --records 100000
  weir init digits --data digits.csv --class net:Net  # train your own PyTorch module`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts.standing = askStanding(cmd.Context(), cmdline.Team(cmd))
			return writeWorkflow(cmd.Context(), args[0], opts, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	cmd.Flags().StringVar(&opts.data, "data", "", "data file, directory or glob; see 'weir data --help' for formats")
	cmd.Flags().StringVar(&opts.class, "class", "", "PyTorch module to train, such as net:Net for the class Net in DIR/net.py")
	cmd.Flags().StringVar(&opts.label, "label", "",
		"column to predict (default: the column named label, target, class, y or click, or else the last non-timestamp column)")
	cmd.Flags().StringVar(&opts.model, "model", "", "kind of model to try: linear, trees or network (default: all, keeping the best)")
	cmd.Flags().BoolVar(&opts.noComparison, "no-trial", false, "skip the model comparison, and choose a linear model or a network from the shape of the data")
	opts.addFlags(cmd)
	return cmd
}

// initOptions holds the flags of 'weir init'.
type initOptions struct {
	data, label string
	// class is the user's PyTorch module; if it is empty, a built-in model is chosen for the data.
	class string
	// model restricts the comparison to one kind of model.
	model        string
	noComparison bool
	standing     standing
	readOptions
}

func writeWorkflow(ctx context.Context, directory string, opts initOptions, out, progress io.Writer) error {
	target := filepath.Join(directory, "workflow.yaml")
	if _, err := os.Stat(target); err == nil {
		return exitcode.Usagef("%s already exists; delete it or choose another directory", target)
	}
	if err := opts.checkModel(); err != nil {
		return err
	}
	data := opts.data
	if data == "" {
		found, err := source.Find(ctx, directory)
		if err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
		if len(found) != 1 {
			return exitcode.Usagef("%s contains %s; choose one with --data", directory, humanize.Amount(len(found), "data file"))
		}
		data = found[0]
	}
	_, profile, err := inspectFiles(ctx, []string{data}, opts.readOptions, progress)
	if bucket.IsAccessError(err) {
		return exitcode.Usagef("%s: this machine has no access to the bucket, and 'weir init' reads the data locally; "+
			"set %s, or run 'weir init' on a local sample and then 'weir submit %s -p data=URL', "+
			"which reads the bucket with the team's or the cluster's credentials", data, bucket.AccessVariables(data), target)
	}
	if err := cmp.Or(opts.checkFirstLine(ctx, data, profile), err); err != nil {
		return err
	}
	options := proposal.Options{Label: opts.label, Class: opts.class, AllowsRetrieval: opts.class == "" && opts.model == ""}
	p, err := options.New(data, profile)
	if err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	p.Read = opts.read
	if err := opts.chooseModel(ctx, p, profile, progress); err != nil {
		return err
	}
	absDir, err := filepath.Abs(directory)
	if err != nil {
		return err
	}
	if !bucket.IsURL(data) {
		if p.Data, err = relativePath(absDir, data); err != nil {
			return err
		}
	}
	name := proposal.NameOf(filepath.Base(absDir))
	text, err := p.WorkflowFor(proposal.Overrides{Name: name, Class: opts.class, CannotDeploy: opts.standing.lacks(rbac.Operator)})
	if err != nil && opts.class != "" {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	if err != nil {
		return fmt.Errorf("the generated workflow for %s is invalid, which is a bug in 'weir init': %w", data, err)
	}
	if err := os.MkdirAll(directory, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(target, []byte(text), 0o644); err != nil {
		return err
	}
	printProposal(p, out, target, profile)
	return output.Printf(out, "\nNext:\n%s", opts.standing.nextSteps(target, name))
}

// checkFirstLine refuses a file whose first line is a record, unless a flag states what that line is. profile is nil if
// the file could not be read with a header, as when its first line repeats a value.
func (o initOptions) checkFirstLine(ctx context.Context, data string, profile *dataloader.Profile) error {
	if o.header != nil || o.noHeader || o.read.SkipRows != nil {
		return nil
	}
	if profile == nil {
		const sampleRecords = 10_000
		probe := readOptions{records: sampleRecords, noHeader: true, read: o.read}
		_, profile, _ = inspectFiles(ctx, []string{data}, probe, io.Discard) // The caller reports the first error.
	}
	if profile == nil || !profile.StartsWithRecord() {
		return nil
	}
	return exitcode.Usagef("%s: the first line is a record, not a header; %s; if it is a header, add --skip-rows 0",
		data, proposal.HeaderAdvice(profile, o.label))
}

// printProposal summarizes the generated workflow and prints its warnings.
func printProposal(p *proposal.Proposal, out io.Writer, target string, profile *dataloader.Profile) {
	kind := fmt.Sprintf("%d classes", p.Classes)
	if p.Deviation > 0 {
		kind = "regression"
	}
	task := fmt.Sprintf("predicts %s (%s) from %s and %s", p.Label, kind,
		humanize.Amount(p.Features, "numeric column"), humanize.Amount(len(p.Categories), "categorical column"))
	if r := p.Retrieval; r != nil {
		task = fmt.Sprintf("recommends values of %s to each %s (retrieval)", r.Item, r.User)
	}
	fmt.Fprintf(out, "wrote %s: %s, based on %s\n", target, task, describeRecordCount(profile))
	if p.Leaderboard != nil {
		fmt.Fprintf(out, "%s\n", strings.Join(p.Leaderboard.Lines(), "\n"))
	}
	if p.Order != "" {
		fmt.Fprintf(out, "the test set has the latest records by %s, so its metrics describe a forecast\n", p.Order)
	}
	for _, warning := range p.ColumnWarnings(nil) {
		fmt.Fprintln(out, warning)
	}
	if p.BadRecords > 0 {
		fmt.Fprintf(out, "the workflow skips up to %s that cannot be parsed; the first is %s\n", humanize.Amount(p.BadRecords, "record"), p.Bad[0])
	}
	if len(profile.Empty) > 0 {
		fmt.Fprintln(out, describeEmptyFiles(profile))
	}
	for _, warning := range p.Warnings {
		fmt.Fprintln(out, warning)
	}
	if text := proposal.HeaderWarning(profile); text != "" {
		fmt.Fprintln(out, text)
	}
}

func relativePath(directory, file string) (string, error) {
	absolute, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	return filepath.Rel(directory, absolute)
}
