package runs

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/runview"
)

func newRunLogsCommand() *cobra.Command {
	var opts logsOptions
	cmd := &cobra.Command{
		Use:   "logs [RUN]",
		Short: "Print the logs of a run",
		Long: `Print the output of all tasks of a run in chronological order.

With --search or --from-line, the output includes line numbers. A search is case-insensitive
unless the search text contains an uppercase letter.

` + cmdline.RunHelp,
		Example: `  weir run logs 12 -f
  weir run logs 12 --step train --tail 20
  weir run logs 12 --search keyerror
  weir run logs 12 --from-line 4810 --lines 40`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.request.Step, "step", "", "show only the logs of this workflow step")
	flags.Uint32Var(&opts.request.Tail, "tail", 0, "show only the last `N` lines")
	flags.BoolVarP(&opts.request.Follow, "follow", "f", false, "stream new lines until the run finishes")
	flags.StringVar(&opts.search, "search", "", "show and count the lines that contain this `text`")
	flags.Uint64Var(&opts.line, "from-line", 0, "start at line `N`")
	// Both --lines and --tail limit the number of lines, and they exclude each other, so they share a field.
	flags.Uint32Var(&opts.request.Tail, "lines", 0, "with --from-line, show at most `N` lines")
	cmd.MarkFlagsMutuallyExclusive("tail", "lines")
	return cmd
}

type logsOptions struct {
	request weirv1.ReadLogsRequest
	line    uint64
	search  string
}

func (opts *logsOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	opts.request.Run = cmdline.RunOrLast(args)
	out, limit := cmd.OutOrStdout(), uint64(opts.request.GetTail())
	noteOmittedLogs(ctx, cmd.ErrOrStderr(), client, &opts.request)
	searches, seeks, follows := opts.search != "", opts.line > 0, opts.request.GetFollow()
	switch {
	case searches && seeks, searches && follows, seeks && follows:
		return exitcode.Usagef("--search, --from-line and --follow are mutually exclusive")
	case searches:
		return searchLog(ctx, client, &opts.request, opts.search, out)
	case seeks:
		return printLines(ctx, client, &opts.request, opts.line, limit, out)
	}
	stream, err := client.ReadLogs(ctx, &opts.request)
	if err != nil {
		return err
	}
	for empty := true; ; empty = false {
		response, err := stream.Recv()
		if err == io.EOF {
			if empty {
				return explainEmptyLog(ctx, client, &opts.request, cmd.ErrOrStderr())
			}
			return nil
		}
		if err != nil {
			return err
		}
		for _, line := range response.GetLines() {
			fmt.Fprintf(out, "%s  %s  %s\n", line.GetTime().AsTime().Local().Format("15:04:05.000"), runview.TaskName(line), line.GetText())
		}
	}
}

// printLines prints numbered log lines, starting at line. limit is the maximum number of lines, or 0 for all.
func printLines(ctx context.Context, client weirv1.ControlClient, selection *weirv1.ReadLogsRequest, line, limit uint64, w io.Writer) error {
	request := &weirv1.ReadLogLinesRequest{Run: selection.GetRun(), Step: selection.GetStep(), Line: line, Limit: 2000}
	for printed := uint64(0); limit == 0 || printed < limit; {
		if limit > 0 {
			request.Limit = uint32(min(limit-printed, 2000))
		}
		response, err := client.ReadLogLines(ctx, request)
		if err != nil {
			return err
		}
		if len(response.GetLines()) == 0 {
			if printed == 0 {
				_, err = fmt.Fprintf(w, "the log has %s\n", humanize.Amount(int(response.GetTotal()), "line"))
			}
			return err
		}
		printNumbered(w, response.GetLines())
		printed += uint64(len(response.GetLines()))
		request.Line, request.From = 0, response.GetFrom()+uint64(len(response.GetLines()))
	}
	return nil
}

func printNumbered(w io.Writer, lines []*weirv1.NumberedLine) {
	for _, line := range lines {
		fmt.Fprintf(w, "%6d  %s  %s  %s\n", line.GetNumber(), line.GetTime().AsTime().Local().Format("15:04:05.000"), runview.TaskName(line), line.GetText())
	}
}

// searchLog prints the log lines that contain text, and their count.
func searchLog(ctx context.Context, client weirv1.ControlClient, selection *weirv1.ReadLogsRequest, text string, w io.Writer) error {
	response, err := client.SearchLog(ctx, &weirv1.SearchLogRequest{Run: selection.GetRun(), Step: selection.GetStep(), Text: text, Lines: 2000})
	if err != nil {
		return err
	}
	printNumbered(w, response.GetLines())
	suffix := ""
	if shown := len(response.GetLines()); uint64(shown) < response.GetTotal() {
		suffix = fmt.Sprintf("; showing the first %d", shown)
	}
	return output.Printf(w, "%s matching %q%s\n", humanize.Amount(int(response.GetTotal()), "line"), text, suffix)
}

// explainEmptyLog prints why a run or step has no logs.
func explainEmptyLog(ctx context.Context, client weirv1.ControlClient, request *weirv1.ReadLogsRequest, w io.Writer) error {
	response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: request.GetRun()})
	if err != nil {
		return err
	}
	run, started := response.GetRun(), false
	for _, step := range run.GetSteps() {
		if request.GetStep() != "" && request.GetStep() != step.GetName() {
			continue
		}
		if number, name, ok := strings.Cut(step.GetReusedFrom(), "/"); ok {
			fmt.Fprintf(w, "%s was cached from an earlier run; see 'weir run logs %s --step %s'\n", step.GetName(), number, name)
		}
		started = started || (step.GetReusedFrom() == "" && step.GetStartedAt() != nil)
	}
	switch {
	case started && run.GetEndedAt() != nil:
		fmt.Fprintln(w, "no logs: the tasks wrote no output, or the logs have expired")
	case started:
		fmt.Fprintln(w, "no logs yet: the tasks have not written any output")
	case run.GetEndedAt() == nil:
		fmt.Fprintln(w, "no logs yet: no task has started")
	}
	return nil
}
