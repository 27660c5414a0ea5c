package registry

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/proposal"
)

func newInspectCommand() *cobra.Command {
	var opts inspectOptions
	cmd := &cobra.Command{
		Use:   "inspect FILE...",
		Short: "Show column statistics and suggest a train/test split step",
		Long: `Show the type and statistics of each column, and suggest a 'split' step, the workflow step
that divides the data into a training set and a test set. To generate a complete workflow,
use 'weir init'.

FILE is a file, directory or glob, either local or in a bucket, or a dataset registered
in the cluster. The command reads all records once and uses little memory regardless of
the data size. For very large data, use --records to read only the first records.`,
		Example: `  weir data inspect flights.parquet --label delay
  weir data inspect flights@latest
  weir data inspect 's3://bucket/days/*.csv.gz' -o json`,
		Args: cobra.MinimumNArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.label, "label", "",
		"column to predict (default: the column named label, target, class, y or click, or else the last non-timestamp column)")
	opts.read.addFlags(cmd)
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type inspectOptions struct {
	label  string
	read   readOptions
	format output.Format
}

func (opts *inspectOptions) run(cmd *cobra.Command, args []string) error {
	data := args[0]
	if isStoredData(args) {
		return inspectStored(cmd.Context(), data, opts.label, opts.format, cmd.OutOrStdout())
	}
	if len(args) > 1 { // The shell has expanded a glob.
		data = source.CommonDirectory(args)
	}
	files, profile, err := inspectFiles(cmd.Context(), args, opts.read, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	i := inspection{Files: files, Profile: profile}
	i.proposal, i.problem = proposal.New(data, profile, opts.label)
	if i.problem == nil {
		i.proposal.Read = opts.read.read
		i.Split = i.proposal.Settings()
	} else if opts.label != "" {
		return exitcode.Wrap(exitcode.Usage, i.problem)
	}
	return opts.format.Write(cmd.OutOrStdout(), i, i.print)
}

// readOptions holds the flags that control how data files are read. records limits the number of records, with 0 for
// all, and header names the columns of files without a header row.
type readOptions struct {
	records  int
	header   []string
	noHeader bool
	read     dataloader.ReadOptions
}

func (o *readOptions) addFlags(cmd *cobra.Command) {
	cmd.Flags().IntVar(&o.records, "records", 0, "read only the first `N` records (default: all)")
	cmd.Flags().BoolVar(&o.noHeader, "no-header", false, "read CSV files without a header row, and name the columns column1, column2 and so on")
	cmdline.AddReadFlags(cmd, &o.header, &o.read)
}

// inspectFiles computes the column statistics of the files that match the given names. It prints warnings to out, and
// progress if out is a terminal.
func inspectFiles(ctx context.Context, names []string, opts readOptions, out io.Writer) (files []string, profile *dataloader.Profile, err error) {
	if opts.records < 0 {
		return nil, nil, exitcode.Usagef("--records must be at least 0, got %d", opts.records)
	}
	if opts.noHeader && opts.header != nil {
		return nil, nil, exitcode.Usagef("--header and --no-header are mutually exclusive")
	}
	if opts.noHeader {
		opts.header = []string{}
	}
	inputs := source.New(nil, nil)
	table, err := inputs.Table(ctx, edition.Newest, dataloader.Preparation{ReadOptions: opts.read, Header: opts.header}, names...)
	if err != nil {
		return nil, nil, exitcode.Wrap(exitcode.Usage, cmdline.WithReadFlags(err))
	}
	for _, f := range table.Files {
		files = append(files, f.Path)
	}
	for _, note := range table.Notes {
		fmt.Fprintf(out, "warning: %s\n", cmdline.AsReadFlags(note))
	}
	progress := &transfer.ReadProgress{Out: out, Source: inputs.Open, Files: len(files)}
	profile, err = dataloader.Look{Records: opts.records, Header: opts.header}.InspectFiles(ctx, progress.Open, table.Files, table.Notes)
	progress.Clear()
	if err != nil {
		return nil, nil, exitcode.Wrap(exitcode.Usage, cmdline.WithReadFlags(err))
	}
	for _, note := range profile.Notes[len(table.Notes):] {
		fmt.Fprintf(out, "warning: %s\n", cmdline.AsReadFlags(note))
	}
	for i, problem := range profile.Errors {
		profile.Errors[i] = cmdline.AsReadFlags(problem)
	}
	return files, profile, nil
}

// describeRecordCount formats the number of records that a profile covers.
func describeRecordCount(p *dataloader.Profile) string {
	if p.Partial {
		return "the first " + humanize.Amount(p.Records, "record")
	}
	return humanize.Amount(p.Records, "record")
}

// describeEmptyFiles formats a note about the empty files that were skipped.
func describeEmptyFiles(p *dataloader.Profile) string {
	return fmt.Sprintf("skipped %s with no content, such as %s", humanize.Amount(len(p.Empty), "file"), p.Empty[0])
}

// inspection is what 'weir data inspect' prints.
type inspection struct {
	Files []string `json:"files"`
	*dataloader.Profile
	// Split holds the suggested settings of a split step, if there are any.
	Split map[string]any `json:"split,omitempty"`

	proposal *proposal.Proposal
	problem  error // why there is no proposal
}

// maxListedColumns keeps the output readable for wide tables, such as images with a column per pixel.
const maxListedColumns = 40

// printColumns prints the statistics of n columns, up to maxListedColumns, with row supplying the cells.
func printColumns(w io.Writer, n int, row func(i int) []string) error {
	rows := [][]string{{"COLUMN", "TYPE", "MISSING", "DISTINCT", "MIN", "MEAN", "MAX", "STDDEV", "MOST FREQUENT"}}
	for i := range min(n, maxListedColumns) {
		rows = append(rows, row(i))
	}
	if err := output.Table(w, rows); err != nil || n <= maxListedColumns {
		return err
	}
	return output.Printf(w, "… and %s; use -o json to see all columns\n", humanize.Plural(n-maxListedColumns, "more", "more"))
}

func (i inspection) print(w io.Writer) error {
	name := i.Files[0]
	if len(i.Files) > 1 {
		name = humanize.Amount(len(i.Files), "file")
	}
	fmt.Fprintf(w, "%s (%s): %s with %s\n\n", name, i.Format, describeRecordCount(i.Profile), humanize.Amount(len(i.Columns), "column"))
	if err := printColumns(w, len(i.Columns), func(j int) []string { return columnRow(i.Columns[j], i.Records) }); err != nil {
		return err
	}
	if i.Unreadable > 0 {
		fmt.Fprintf(w, "\n%s cannot be parsed:\n", humanize.Amount(i.Unreadable, "record"))
		for _, text := range i.Errors {
			fmt.Fprintf(w, "  %s\n", text)
		}
	}
	if len(i.Empty) > 0 {
		fmt.Fprintf(w, "\n%s\n", describeEmptyFiles(i.Profile))
	}
	i.printUnexpectedValues(w)
	i.printSpellings(w)
	if text := proposal.HeaderWarning(i.Profile); text != "" {
		fmt.Fprintf(w, "\n%s\n", text)
	}
	if i.problem != nil {
		return output.Printf(w, "\nCannot suggest a split step: %v\n", i.problem)
	}
	for _, warning := range i.proposal.Warnings {
		fmt.Fprintf(w, "\n%s\n", warning)
	}
	fmt.Fprint(w, "\nSuggested split step:\n\n")
	_, err := io.WriteString(w, i.proposal.Split())
	return err
}

// printUnexpectedValues prints, for each column, the first value that does not match its type.
func (i inspection) printUnexpectedValues(w io.Writer) {
	heading := "\nunexpected values:\n"
	for _, c := range i.Columns[:min(len(i.Columns), maxListedColumns)] {
		if c.Odd > 0 {
			fmt.Fprintf(w, "%s  %s\n", heading, cmdline.AsReadFlags(proposal.OddValues(c, i.Records)))
			heading = ""
		}
	}
}

// printSpellings prints each column's spelling variants, and whether they count as the same value.
func (i inspection) printSpellings(w io.Writer) {
	heading := "\nspelling variants:\n"
	for _, c := range i.Columns[:min(len(i.Columns), maxListedColumns)] {
		for _, text := range proposal.Spellings(c) {
			fmt.Fprintf(w, "%s  %s: %s\n", heading, output.OneLine(c.Name), text)
			heading = ""
		}
	}
}

func columnRow(c dataloader.Column, records int) []string {
	distinct := strconv.Itoa(c.Distinct)
	if c.Estimated {
		distinct = "≈ " + humanize.ThreeDigits(float64(c.Distinct))
	}
	row := []string{output.OneLine(c.Name), c.Type, strconv.Itoa(c.Missing), distinct, "", "", "", ""}
	switch c.Type {
	case "":
		row[1] = "-"
	case dataloader.TypeStructure:
		row[2], row[3] = "", ""
	}
	if n := c.Numbers; n != nil {
		row = append(row[:4], shortNumber(n.Min), shortNumber(n.Mean), shortNumber(n.Max), shortNumber(n.Deviation))
	}
	var frequent []string
	for _, value := range c.Frequent[:min(len(c.Frequent), 3)] {
		if share := 100 * float64(value.Records) / float64(records); share >= 5 { // Rarer values are not informative.
			frequent = append(frequent, fmt.Sprintf("%s (%.0f%%)", output.OneLine(value.Value), share))
		}
	}
	return append(row, strings.Join(frequent, ", "))
}

// shortNumber formats integers and numbers of at least 1000 without decimals, and others with four significant digits.
func shortNumber(x float64) string {
	if size := math.Abs(x); (x == math.Trunc(x) || size >= 1000) && size < 1e15 {
		return strconv.FormatFloat(x, 'f', 0, 64)
	}
	return strconv.FormatFloat(x, 'g', 4, 64)
}

// isStoredData reports whether args name a registered dataset, such as clicks@3. A local file of that name takes
// precedence.
func isStoredData(args []string) bool {
	if _, isName := workflow.ParseName(args[0]); !isName || len(args) > 1 {
		return false
	}
	_, err := os.Stat(args[0])
	return err != nil
}

// inspectStored prints the statistics of a registered dataset, which the cluster computes.
func inspectStored(ctx context.Context, data, label string, format output.Format, out io.Writer) error {
	return login.WithCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.InspectData(ctx, &weirv1.InspectDataRequest{Data: data, Label: label})
		if err != nil {
			return err
		}
		return format.Write(out, response, func(w io.Writer) error { return printStored(w, response) })
	})
}

func printStored(w io.Writer, r *weirv1.InspectDataResponse) error {
	fmt.Fprintf(w, "%s (%s): %s\n\n", r.GetData(), r.GetFormat(), r.GetSummary())
	columns := r.GetColumns()
	if err := printColumns(w, len(columns), func(i int) []string { return columnRow(columnOf(columns[i]), int(r.GetRecords())) }); err != nil {
		return err
	}
	heading := "\nnotes:\n"
	for _, c := range columns {
		for _, remark := range c.GetRemarks() {
			fmt.Fprintf(w, "%s  %s: %s\n", heading, output.OneLine(c.GetName()), remark)
			heading = ""
		}
	}
	for _, note := range r.GetNotes() {
		fmt.Fprintf(w, "\n%s\n", note)
	}
	if r.GetProblem() != "" {
		return output.Printf(w, "\nCannot suggest a workflow: %s\n", r.GetProblem())
	}
	return output.Printf(w, "\nTo save a starter workflow that predicts %s:\n  weir data inspect %s -o json | jq -r .workflow > workflow.yaml\n",
		r.GetLabel(), shell.Quote(r.GetData()))
}

// columnOf converts a column of the API's response for columnRow.
func columnOf(c *weirv1.DataColumn) dataloader.Column {
	column := dataloader.Column{Name: c.GetName(), Type: c.GetType(), Missing: int(c.GetMissing()), Distinct: int(c.GetDistinct()), Estimated: c.GetEstimated()}
	if c.Mean != nil {
		column.Numbers = &dataloader.Numbers{Min: c.GetMin(), Mean: c.GetMean(), Max: c.GetMax(), Deviation: c.GetDeviation()}
	}
	for _, value := range c.GetFrequent() {
		column.Frequent = append(column.Frequent, dataloader.ValueCount{Value: value.GetValue(), Records: int(value.GetRecords())})
	}
	return column
}
