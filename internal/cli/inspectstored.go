package cli

import (
	"context"
	"fmt"
	"io"
	"os"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/shell"
	"github.com/weir-ml/weir/workflow"
)

// isStoredData reports whether a command is about a data set of the cluster, such as clicks@3, and about no file of that name.
func isStoredData(args []string) bool {
	if _, isName := workflow.ParseName(args[0]); !isName || len(args) > 1 {
		return false
	}
	_, err := os.Stat(args[0])
	return err != nil
}

// inspectStored asks the cluster what a data set holds.
func inspectStored(ctx context.Context, data, label string, format outputFormat, out io.Writer) error {
	return withCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.InspectData(ctx, &weirv1.InspectDataRequest{Data: data, Label: label})
		if err != nil {
			return err
		}
		return format.write(out, response, func(w io.Writer) error { return printStored(w, response) })
	})
}

func printStored(w io.Writer, r *weirv1.InspectDataResponse) error {
	fmt.Fprintf(w, "%s (%s): %s\n\n", r.GetData(), r.GetFormat(), r.GetSummary())
	rows := [][]string{inspectionHead}
	columns := r.GetColumns()
	for _, c := range columns[:min(len(columns), maxListedColumns)] {
		rows = append(rows, columnRow(columnOf(c), int(r.GetRecords())))
	}
	if err := table(w, rows); err != nil {
		return err
	}
	if more := len(columns) - maxListedColumns; more > 0 {
		fmt.Fprintf(w, "… and %s; use -o json to see all columns\n", humanize.Plural(more, "more", "more"))
	}
	head := "\nnotes:\n"
	for _, c := range columns {
		for _, remark := range c.GetRemarks() {
			fmt.Fprintf(w, "%s  %s: %s\n", head, oneLine(c.GetName()), remark)
			head = ""
		}
	}
	for _, note := range r.GetNotes() {
		fmt.Fprintf(w, "\n%s\n", note)
	}
	if r.GetProblem() != "" {
		_, err := fmt.Fprintf(w, "\nCannot suggest a workflow: %s\n", r.GetProblem())
		return err
	}
	_, err := fmt.Fprintf(w, "\nTo save a starter workflow that predicts %s:\n  weir data inspect %s -o json | jq -r .workflow > workflow.yaml\n", r.GetLabel(), shell.Quote(r.GetData()))
	return err
}

// columnOf returns what a row of the table shows.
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
