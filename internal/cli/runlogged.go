package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs/filter"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/internal/humanize"
)

// shownFiles is how many files of a run a person wants to see at once.
const shownFiles = 20

// printLogged shows what programs have logged to a run.
func printLogged(w io.Writer, run *weirv1.Run, files []*weirv1.LoggedFile, total uint64) {
	logged := run.GetLogged()
	if len(logged.GetMetrics()) > 0 {
		fmt.Fprintln(w, "\nmetrics")
		rows := [][]string{}
		for _, name := range slices.Sorted(maps.Keys(logged.Metrics)) {
			m := logged.Metrics[name]
			row := []string{"  " + oneLine(name), summary.Digits(m.GetValue())}
			if m.GetStep() != 0 {
				row = append(row, fmt.Sprintf("at step %d", m.GetStep()))
			}
			rows = append(rows, row)
		}
		// The writer's error comes back from the last print of the caller, here and below.
		_ = table(w, rows)
	}
	for _, d := range logged.GetData() {
		fmt.Fprintf(w, "data      %s  digest %s\n", oneLine(d.GetName()), d.GetDigest())
	}
	if len(files) == 0 {
		return
	}
	fmt.Fprintf(w, "\nfiles     (download with 'weir run fetch %d PATH')\n", run.GetNumber())
	rows := [][]string{}
	for _, f := range files[:min(len(files), shownFiles)] {
		rows = append(rows, []string{"  " + oneLine(f.GetPath()), humanize.Bytes(f.GetBytes())})
	}
	_ = table(w, rows)
	if more := int(total) - len(rows); more > 0 {
		fmt.Fprintf(w, "  and %d more\n", more)
	}
}

// printNested says how many runs a program has nested in one, and how to see them.
func printNested(ctx context.Context, client weirv1.ControlClient, w io.Writer, run *weirv1.Run) error {
	if !run.GetLogged().GetAlone() {
		return nil
	}
	within := filter.Filter{Conditions: []filter.Condition{filter.Begins(filter.Parent, run.GetId()+"/")}}
	list, err := client.ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Filter: within.String(), Limit: 1})
	if err != nil || list.GetTotal() == 0 {
		return err
	}
	fmt.Fprintf(w, "\nruns      %d nested; 'weir run ls --of %[2]d' lists them, 'weir run compare %[2]d' ranks them\n", list.GetTotal(), run.GetNumber())
	return nil
}
