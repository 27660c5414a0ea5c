package cli

import (
	"context"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

func newRunLogsCommand() *cobra.Command {
	var opts runLogsOptions
	cmd := &cobra.Command{
		Use:   "logs [RUN]",
		Short: "Print the logs of a run",
		Long: `Print the output of all tasks of a run in chronological order.

With --search or --from-line, the output includes line numbers. A search is case-insensitive
unless the search text contains an uppercase letter.

` + runArgument,
		Example: `  weir run logs 12 -f
  weir run logs 12 --step train --tail 20
  weir run logs 12 --search keyerror
  weir run logs 12 --from-line 4810 --lines 40`,
		Args: cobra.MaximumNArgs(1),
		RunE: connected(opts.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.request.Step, "step", "", "show only the logs of this workflow step")
	flags.Uint32Var(&opts.request.Tail, "tail", 0, "show only the last `N` lines")
	flags.BoolVarP(&opts.request.Follow, "follow", "f", false, "stream new lines until the run finishes")
	flags.StringVar(&opts.search, "search", "", "show and count the lines that contain this `text`")
	flags.Uint64Var(&opts.line, "from-line", 0, "start at line `N`")
	flags.Uint32Var(&opts.request.Tail, "lines", 0, "with --from-line, show at most `N` lines")
	cmd.MarkFlagsMutuallyExclusive("tail", "lines")
	return cmd
}

type runLogsOptions struct {
	request weirv1.ReadLogsRequest
	line    uint64
	search  string
}

func (opts *runLogsOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	opts.request.Run = runOrLast(args)
	out, most := cmd.OutOrStdout(), uint64(opts.request.GetTail())
	switch {
	case opts.search != "" && opts.line > 0, (opts.search != "" || opts.line > 0) && opts.request.GetFollow():
		return usageError("--search, --from-line and --follow are mutually exclusive")
	case opts.search != "":
		return searchLog(ctx, client, &opts.request, opts.search, out)
	case opts.line > 0:
		return printLines(ctx, client, &opts.request, opts.line, most, out)
	}
	stream, err := client.ReadLogs(ctx, &opts.request)
	if err != nil {
		return err
	}
	for silent := true; ; silent = false {
		response, err := stream.Recv()
		if err == io.EOF {
			if silent {
				return explainSilence(ctx, client, &opts.request, cmd.ErrOrStderr())
			}
			return nil
		}
		if err != nil {
			return err
		}
		for _, line := range response.GetLines() {
			fmt.Fprintf(out, "%s  %s  %s\n", line.GetTime().AsTime().Local().Format("15:04:05.000"), nameOfTask(line), line.GetText())
		}
	}
}

// printLines prints the log from a line on, with the numbers of lines. most is 0 for all.
func printLines(ctx context.Context, client weirv1.ControlClient, part *weirv1.ReadLogsRequest, line, most uint64, w io.Writer) error {
	request := &weirv1.ReadLogLinesRequest{Run: part.GetRun(), Step: part.GetStep(), Line: line, Limit: 2000}
	for printed := uint64(0); most == 0 || printed < most; {
		if most > 0 {
			request.Limit = uint32(min(most-printed, 2000))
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
		fmt.Fprintf(w, "%6d  %s  %s  %s\n", line.GetNumber(), line.GetTime().AsTime().Local().Format("15:04:05.000"), nameOfTask(line), line.GetText())
	}
}

// searchLog prints the lines that have a text.
func searchLog(ctx context.Context, client weirv1.ControlClient, part *weirv1.ReadLogsRequest, text string, w io.Writer) error {
	response, err := client.SearchLog(ctx, &weirv1.SearchLogRequest{Run: part.GetRun(), Step: part.GetStep(), Text: text, Lines: 2000})
	if err != nil {
		return err
	}
	printNumbered(w, response.GetLines())
	more := ""
	if shown := len(response.GetLines()); uint64(shown) < response.GetTotal() {
		more = fmt.Sprintf("; showing the first %d", shown)
	}
	_, err = fmt.Fprintf(w, "%s matching %q%s\n", humanize.Amount(int(response.GetTotal()), "line"), text, more)
	return err
}

// explainSilence says why a run, or a step of it, has no logs.
func explainSilence(ctx context.Context, client weirv1.ControlClient, request *weirv1.ReadLogsRequest, w io.Writer) error {
	response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: request.GetRun()})
	if err != nil {
		return err
	}
	run, worked := response.GetRun(), false
	for _, step := range run.GetSteps() {
		if request.GetStep() != "" && request.GetStep() != step.GetName() {
			continue
		}
		if number, name, ok := strings.Cut(step.GetReusedFrom(), "/"); ok {
			fmt.Fprintf(w, "%s was cached from an earlier run; see 'weir run logs %s --step %s'\n", step.GetName(), number, name)
		}
		worked = worked || step.GetReusedFrom() == "" && step.GetStartedAt() != nil
	}
	switch {
	case worked && run.GetEndedAt() != nil:
		fmt.Fprintln(w, "no logs: the tasks wrote no output, or the logs have expired")
	case worked:
		fmt.Fprintln(w, "no logs yet: the tasks have not written any output")
	case run.GetEndedAt() == nil:
		fmt.Fprintln(w, "no logs yet: no task has started")
	}
	return nil
}

// nameOfTask says whose a line is, in the log of a run.
func nameOfTask(line interface {
	GetRun() uint64
	GetTaskId() string
},
) string {
	if line.GetRun() == 0 {
		return shortTask(line.GetTaskId())
	}
	return fmt.Sprintf("run %d %s", line.GetRun(), shortTask(line.GetTaskId()))
}

// shortTask leaves the run out of a task's id: "train/ps/0" with its incarnation where it is not the first.
func shortTask(id string) string {
	parts := strings.Split(id, "/")
	if len(parts) != 6 {
		return id
	}
	name := path.Join(parts[1], parts[3], parts[4])
	if parts[5] != "1" {
		name += "#" + parts[5]
	}
	return name
}

func lastLines(ctx context.Context, client weirv1.ControlClient, run, task string, n uint32) ([]*weirv1.LogLine, error) {
	stream, err := client.ReadLogs(ctx, &weirv1.ReadLogsRequest{Run: run, TaskId: task, Tail: n})
	if err != nil {
		return nil, err
	}
	var lines []*weirv1.LogLine
	for {
		response, err := stream.Recv()
		if err == io.EOF {
			return lines, nil
		}
		if err != nil {
			return nil, err
		}
		lines = append(lines, response.GetLines()...)
	}
}
