package runs

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/intervals"
)

type backfillOptions struct {
	from, to                                string
	concurrency                             uint32
	rerun, outdated, dryRun, detach, cancel bool
	format                                  output.Format
}

func newBackfillCommand() *cobra.Command {
	var opts backfillOptions
	cmd := &cobra.Command{
		Use:   "backfill NAME",
		Short: "Run a schedule for a range of past times",
		Long: `Start one run for each scheduled time in a range, oldest first. In each run, ${run.time}
is the scheduled time, and the data interval ends at that time. The backfill also runs the
dropped triggers in the range, even if the schedule has no cron trigger.

--from and --to are dates or times in the schedule's zone, and both are included. Intervals
that have succeeded or are active are skipped, so repeating the command runs only the failed
and missing ones. A failed run does not stop the backfill.

--outdated runs only the intervals whose input files were replaced, added or removed after
their run read them. It needs no range.

The backfill runs on the cluster, beside the schedule's current runs and at a lower priority.
The command shows its progress, and exits with 0 if all runs succeeded, 1 if any did not, or
3 if the backfill was cancelled. Interrupting the command does not stop the backfill. Without
flags, the command shows the current or last backfill.`,
		Example: `  weir schedule backfill nightly --from 2026-03-01 --to 2026-03-07 --dry-run
  weir schedule backfill nightly --from 2026-03-01 --to 2026-03-07 --concurrency 4
  weir schedule backfill nightly --outdated
  weir schedule backfill nightly --cancel`,
		Args: cobra.ExactArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.from, "from", "", "first `date` or time, such as 2026-03-01 or 2026-03-01T03:00")
	flags.StringVar(&opts.to, "to", "", "last `date` or time (default: now)")
	flags.Uint32Var(&opts.concurrency, "concurrency", 1, "maximum number of concurrent runs, up to "+strconv.Itoa(intervals.MaxBackfillConcurrency))
	flags.BoolVar(&opts.rerun, "rerun", false, "also run the intervals that have succeeded or are active, and bypass the step cache")
	flags.BoolVar(&opts.outdated, "outdated", false, "run only the intervals whose input files have changed since their run")
	flags.BoolVar(&opts.dryRun, "dry-run", false, "list the intervals that would run, without starting them")
	flags.BoolVar(&opts.detach, "detach", false, "return without waiting for the runs")
	flags.BoolVar(&opts.cancel, "cancel", false, "stop the backfill and cancel its active runs")
	output.AddFlag(cmd, &opts.format)
	return cmd
}

func (opts *backfillOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	name, out := args[0], cmd.OutOrStdout()
	if err := opts.format.Validate(); err != nil {
		return err
	}
	starts := opts.from != "" || opts.to != "" || opts.rerun || opts.outdated || opts.dryRun || cmd.Flags().Changed("concurrency")
	switch {
	case starts && opts.cancel:
		return exitcode.Usagef("--cancel stops the whole backfill, so it takes no range or options")
	case opts.concurrency == 0:
		return exitcode.Usagef("--concurrency: must be at least 1")
	case opts.cancel:
		response, err := client.CancelBackfill(ctx, &weirv1.CancelBackfillRequest{RequestId: cmdline.NewRequestID(), Name: name})
		if err != nil {
			return err
		}
		return opts.format.Write(out, response.Backfill, func(w io.Writer) error {
			return output.Printf(w, "cancelled the backfill of %s: %s\n", name, describeBackfill(response.Backfill))
		})
	case !starts:
		return opts.follow(ctx, out, client, name, 0)
	}
	request := &weirv1.StartBackfillRequest{
		Name: name, From: opts.from, To: opts.to, Concurrency: opts.concurrency, Rerun: opts.rerun, Outdated: opts.outdated,
		RequestId: cmdline.NewRequestID(), DryRun: opts.dryRun,
	}
	response, err := client.StartBackfill(ctx, request)
	if err != nil {
		return err
	}
	output.Warnings(cmd.ErrOrStderr(), response.Warnings)
	if opts.dryRun {
		return opts.format.Write(out, response, func(w io.Writer) error { return printBackfillPlan(w, name, response) })
	}
	if response.Backfill.GetTotal() == 0 {
		return opts.format.Write(out, response.Backfill, func(w io.Writer) error { return output.Printf(w, "no interval is outdated\n") })
	}
	if opts.format == "text" {
		fmt.Fprintf(out, "backfilling %s of %s (%s), %d at a time\n  runs    weir schedule runs %[2]s\n"+
			"  watch   weir schedule backfill %[2]s\n  cancel  weir schedule backfill %[2]s --cancel\n",
			humanize.Amount(int(response.Backfill.GetTotal()), "interval"), name, response.Zone, opts.concurrency)
	}
	return opts.follow(ctx, out, client, name, response.Backfill.GetId())
}

func printBackfillPlan(w io.Writer, name string, plan *weirv1.StartBackfillResponse) error {
	b := plan.Backfill
	if b.Total == 0 {
		return output.Printf(w, "no interval is outdated\n")
	}
	reasons := make(map[string]string)
	for _, interval := range plan.Outdated {
		reasons[interval.LogicalTime.GetTime()] = interval.Outdated
	}
	rows := [][]string{{"TIME", "INTERVAL START", "INTERVAL END", "OUTDATED"}}
	for _, t := range plan.Planned {
		rows = append(rows, []string{t.Time, t.IntervalStart, t.IntervalEnd, output.OrDash(reasons[t.Time])})
	}
	if !slices.ContainsFunc(plan.Planned, func(t *weirv1.LogicalTime) bool { return reasons[t.Time] != "" }) {
		for i := range rows {
			rows[i] = rows[i][:len(rows[i])-1]
		}
	}
	if len(plan.Planned) > 0 {
		if err := output.Table(w, rows); err != nil {
			return err
		}
	}
	if more := int(b.Total-b.Skipped) - len(plan.Planned); more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
	skipped := "succeeded or are active"
	if b.Outdated {
		skipped = "are not outdated"
	}
	fmt.Fprintf(w, "would run %d of %s, and skip %d that %s\n", b.Total-b.Skipped, humanize.Amount(int(b.Total), "interval"), b.Skipped, skipped)
	rows = [][]string{{"SKIPPED", "OUTDATED"}}
	for _, interval := range plan.Outdated {
		if !b.Outdated && !b.Rerun && interval.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
			rows = append(rows, []string{interval.LogicalTime.GetTime(), interval.Outdated})
		}
	}
	if len(rows) == 1 {
		return nil
	}
	fmt.Fprintln(w)
	if err := output.Table(w, rows); err != nil {
		return err
	}
	return output.Printf(w, "%s\n", outdatedHint(name))
}

func outdatedHint(schedule string) string {
	return fmt.Sprintf("run the outdated intervals with 'weir schedule backfill %s --outdated'", schedule)
}

// backfillPollInterval is the time between two progress reports.
const backfillPollInterval = time.Second

// follow prints the progress of the backfill with this id until the backfill ends. An id of 0 selects the current
// backfill.
func (opts *backfillOptions) follow(ctx context.Context, out io.Writer, client weirv1.ControlClient, name string, id uint64) error {
	for printed := ""; ; {
		response, err := client.ListSchedules(ctx, &weirv1.ListSchedulesRequest{Name: name})
		if err != nil {
			return err
		}
		if len(response.Schedules) == 0 {
			return errNoSchedule(name)
		}
		b := response.Schedules[0].Backfill
		if b == nil {
			return exitcode.Usagef("schedule %s has no backfill; start one with --from", name)
		}
		if id != 0 && b.Id != id {
			return fmt.Errorf("the backfill has ended and another one has started; see 'weir schedule runs %s'", name)
		}
		if line := describeBackfill(b); line != printed && opts.format == "text" {
			fmt.Fprintln(out, line)
			printed = line
		}
		id = b.Id
		if b.EndedAt != nil || opts.detach {
			if err := opts.format.Write(out, b, func(io.Writer) error { return nil }); err != nil || opts.detach {
				return err
			}
			return backfillExit(name, b)
		}
		wait.Until(ctx, nil, time.Now().Add(backfillPollInterval))
		if ctx.Err() != nil {
			return exitcode.Wrap(exitcode.Canceled, fmt.Errorf("interrupted; the backfill continues unless you run 'weir schedule backfill %s --cancel'", name))
		}
	}
}

// describeBackfill formats the progress of a backfill as one line.
func describeBackfill(b *weirv1.Backfill) string {
	var parts []string
	add := func(n uint32, verb string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, verb))
		}
	}
	add(b.GetSucceeded(), "succeeded")
	add(b.GetFailed(), "failed")
	add(b.GetCancelled(), "cancelled")
	add(b.GetSkipped(), "skipped")
	add(uint32(len(b.GetActive())), "running")
	text := fmt.Sprintf("%d/%d done", b.GetSucceeded()+b.GetFailed()+b.GetCancelled()+b.GetSkipped(), b.GetTotal())
	if len(parts) > 0 {
		text += " (" + strings.Join(parts, ", ") + ")"
	}
	if b.GetWaitsFor() != "" {
		text += "; waiting for schedule " + b.WaitsFor + " to work off its triggers"
	}
	return text
}

// backfillExit returns the error with which the command exits after a backfill has ended.
func backfillExit(name string, b *weirv1.Backfill) error {
	switch {
	case b.Stopped == state.BackfillCancelled:
		return exitcode.Wrap(exitcode.Canceled, fmt.Errorf("the backfill of %s was cancelled", name))
	case b.Stopped != "":
		return exitcode.Wrap(exitcode.Failed, fmt.Errorf("the backfill of %s stopped: %s; start it again to run the remaining intervals",
			name, output.OneLine(b.Stopped)))
	case b.Failed+b.Cancelled > 0:
		return exitcode.Wrap(exitcode.Failed, fmt.Errorf("%s did not succeed; see 'weir schedule runs %s', and start the backfill again to repeat only those",
			humanize.Amount(int(b.Failed+b.Cancelled), "interval"), name))
	}
	return nil
}

func errNoSchedule(name string) error {
	return exitcode.Usagef("schedule %q not found; list schedules with 'weir schedule ls'", name)
}

func newScheduleRunsCommand() *cobra.Command {
	request := &weirv1.ListIntervalsRequest{CountOutdated: true}
	var cmd *cobra.Command
	cmd = cmdline.NewList("runs NAME", "List the runs of a schedule by interval, with the state of each step", cobra.ExactArgs(1),
		func(ctx context.Context, client weirv1.ControlClient, args []string) (output.List, error) {
			request.Name = args[0]
			response, err := client.ListIntervals(ctx, request)
			if response.GetNextTo() != "" {
				fmt.Fprintf(cmd.ErrOrStderr(), "showing the newest %d intervals; list earlier ones with --to %s\n", len(response.Intervals), response.NextTo)
			}
			output.Warnings(cmd.ErrOrStderr(), response.GetWarnings())
			elsewhere := int(response.GetOutdatedElsewhere())
			if elsewhere > 0 {
				fmt.Fprintf(cmd.ErrOrStderr(), "not shown: %s; list all with 'weir schedule backfill %s --outdated --dry-run'\n",
					humanize.Amount(elsewhere, "outdated interval"), request.Name)
			}
			if elsewhere > 0 || slices.ContainsFunc(response.GetIntervals(), isOutdated) {
				fmt.Fprintln(cmd.ErrOrStderr(), outdatedHint(request.Name))
			}
			return listIntervals(response), err
		})
	cmd.Long = `List the logical times of a schedule, newest first, including dropped triggers and
scheduled times that have no run. Times from before the schedule was added are listed only
with --from. If a time has several runs, the row shows an active one, or else the one that
ended last. An interval is outdated if its input files were replaced, added or removed after
that run read them.`
	cmd.Example = "  weir schedule runs nightly\n  weir schedule runs nightly --from 2026-03-01 --to 2026-03-31 -o wide"
	cmd.Flags().StringVar(&request.From, "from", "", "first `date` or time, in the schedule's zone")
	cmd.Flags().StringVar(&request.To, "to", "", "last `date` or time")
	cmd.Flags().Uint32Var(&request.Limit, "limit", 100, "maximum number of intervals, up to 1000")
	return cmd
}

func isOutdated(interval *weirv1.Interval) bool { return interval.Outdated != "" }

func listIntervals(response *weirv1.ListIntervalsResponse) output.List {
	l := output.List{Value: output.Messages(response.GetIntervals()), EmptyMessage: "no intervals yet", Header: []string{"TIME", "RUN", "STATE"}}
	for _, step := range response.GetSteps() {
		l.Header = append(l.Header, strings.ToUpper(step))
	}
	anyOutdated := slices.ContainsFunc(response.GetIntervals(), isOutdated)
	if anyOutdated {
		l.Header = append(l.Header, "OUTDATED")
	}
	l.DefaultColumns = len(l.Header)
	l.Header = append(l.Header, "INTERVAL START", "INTERVAL END", "RUNS", "FAILURE")
	for _, interval := range response.GetIntervals() {
		t := interval.GetLogicalTime()
		row := []string{t.GetTime(), "-", "no run"}
		switch {
		case interval.Runs > 0:
			row[1], row[2] = strconv.FormatUint(interval.RunNumber, 10), output.Enum(interval.State)
		case interval.Queued:
			row[2] = "queued"
		case interval.Dropped != 0:
			row[2] = "dropped (" + output.Enum(interval.Dropped) + ")"
		}
		for _, step := range response.Steps {
			if state, ok := interval.Steps[step]; ok {
				row = append(row, output.Enum(state))
			} else {
				row = append(row, "-")
			}
		}
		if anyOutdated {
			row = append(row, output.OrDash(interval.Outdated))
		}
		l.Rows = append(l.Rows, append(row, t.GetIntervalStart(), t.GetIntervalEnd(),
			strconv.Itoa(int(interval.Runs)), output.OrDash(output.Excerpt(interval.Failure))))
	}
	return l
}

// printLogicalTime prints the logical time and the deadline of a run.
func printLogicalTime(w io.Writer, run *weirv1.Run) {
	if t := run.GetLogicalTime(); t.GetIntervalStart() != t.GetIntervalEnd() {
		fmt.Fprintf(w, "time      %s, for the interval %s to %s\n", t.Time, t.IntervalStart, t.IntervalEnd)
	} else if t != nil {
		fmt.Fprintf(w, "time      %s\n", t.Time)
	}
	if run.GetDeadlineAt() != nil {
		missed := ""
		if run.DeadlineMissed {
			missed = ", missed"
		}
		fmt.Fprintf(w, "deadline  %s%s\n", run.DeadlineAt.AsTime().Local().Format("Mon 2 Jan 15:04:05"), missed)
	}
}
