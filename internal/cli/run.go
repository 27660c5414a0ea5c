package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/cli/progress"
	"github.com/weir-ml/weir/internal/explain"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

const runArgument = "RUN is a run number, an ID or an ID prefix. The default is the last run that you submitted."

func newRunCommand() *cobra.Command {
	return newGroupCommand("run", "Inspect and manage runs: status, logs, metrics, cancel, retry",
		newRunListCommand(), newRunCompareCommand(), newRunShowCommand(), newRunWatchCommand(), newRunLogsCommand(), newRunMetricsCommand(), newRunTensorBoardCommand(), newRunFetchCommand(), newRunTagCommand(), newRunNoteCommand(), newRunRemoveCommand(),
		newRunCancelCommand(), newRunRetryCommand(), newRunReproduceCommand(), newRunScaleCommand())
}

func newRunShowCommand() *cobra.Command {
	var opts runShowOptions
	cmd := &cobra.Command{
		Use:   "show [RUN]",
		Short: "Show the status and results of a run",
		Long: `Show the state of a run and its steps, followed by the result or the cause of the failure,
any warnings, and the outputs. Resource usage, inputs, IDs and input digests come last.

Metrics are rounded. Use -v for exact values and debugging details. In scripts, use -o json.

` + runArgument,
		Example: `  weir run show
  weir run show 12 -v
  weir run show 12 -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: connected(opts.run),
	}
	cmd.Flags().BoolVar(&opts.packages, "packages", false, "list the versions of all Python packages that the steps used")
	addOutputFlag(cmd, &opts.format)
	return cmd
}

type runShowOptions struct {
	format   outputFormat
	packages bool
}

func (opts *runShowOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: runOrLast(args)})
	if err != nil {
		return err
	}
	run := response.GetRun()
	if opts.format == "json" || opts.format == "yaml" {
		fetchLargeOutputs(ctx, client, run, cmd.ErrOrStderr())
	}
	return opts.format.write(cmd.OutOrStdout(), run, func(w io.Writer) error {
		for _, line := range describeRun(run, response.GetProgress(), time.Now()) {
			fmt.Fprintln(w, line)
		}
		explainErr := printExplanation(ctx, client, w, run) // The rest is useful without it.
		printWarnings(w, run)
		printChildren(w, run)
		printOutputs(w, run, isVerbose(cmd))
		printLogged(w, run, response.GetFiles(), response.GetTotalFiles())
		if err := printNested(ctx, client, w, run); err != nil {
			return err
		}
		printLedgers(w, run)
		printUsage(w, run)
		printRecord(w, run, isVerbose(cmd))
		printSoftware(w, run, opts.packages)
		return explainErr
	})
}

// printLedgers says where the time of trainings went, once there is something to say.
func printLedgers(w io.Writer, run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		if text := step.GetLedger().GetSummary(); text != "" {
			fmt.Fprintf(w, "\n%s: %s\n", step.GetName(), text)
		}
	}
}

// span is how long something took that may not have begun or ended.
func span(begin, end *timestamppb.Timestamp, now time.Time) time.Duration {
	if begin == nil {
		return 0
	}
	if end != nil {
		now = end.AsTime()
	}
	return now.Sub(begin.AsTime())
}

// runOrLast names the run that a command means.
func runOrLast(args []string) string {
	if len(args) == 0 {
		return "last"
	}
	return args[0]
}

// printRecord shows what the result depends on, and nothing else.
func printRecord(w io.Writer, run *weirv1.Run, verbose bool) {
	fmt.Fprintln(w)
	if run.GetUser() != "" {
		fmt.Fprintf(w, "user      %s\n", run.GetUser())
	}
	if priority := workflow.PriorityName(run.GetPriority()); priority != "normal" {
		fmt.Fprintf(w, "priority  %s\n", priority)
	}
	printLabels(w, run.GetTags(), run.GetNote())
	fmt.Fprintf(w, "id        %s\n", run.GetId())
	if workflow.IsJob(run) {
		fmt.Fprintf(w, "job       'scontrol show job %d' shows the requested resources\n", run.GetNumber())
	} else if !run.GetLogged().GetAlone() {
		fmt.Fprintf(w, "spec      sha256 %s\nseed      %d\nnumerics  %s\n", run.GetSpecSha256(), run.GetSeed(), run.GetNumerics())
	}
	for _, name := range slices.Sorted(maps.Keys(run.GetInputs())) {
		fmt.Fprintf(w, "input     %s = %s\n", oneLine(name), glimpse(cmp.Or(nameOf(run, run.GetInputs()[name]), summary.Text(run.GetInputs()[name]))))
	}
	printOrigin(w, run)
	if parent, step, ok := strings.Cut(run.GetParent(), "/"); ok && run.GetLogged().GetAlone() {
		fmt.Fprintf(w, "parent    %s\n", parent)
	} else if ok {
		fmt.Fprintf(w, "parent    %s, step %s\n", parent, strings.Split(step, "/")[0])
	}
	for _, file := range run.GetFiles() {
		fmt.Fprintf(w, "file      %s  sha256 %s\n", file.GetPath(), file.GetSha256())
	}
	for _, step := range run.GetSteps() {
		if a := step.GetAssignment(); len(a.GetWorkers()) > 0 {
			copies := ""
			fewest := int(a.GetCopiesWanted())
			for _, c := range a.GetCopies() {
				fewest = min(fewest, len(c.GetListed()))
			}
			if fewest > 1 {
				copies = fmt.Sprintf(" with %d copies of each", fewest)
			}
			fence := ""
			if verbose {
				fence = fmt.Sprintf(", fence %d", a.GetFence().GetIndex())
			}
			fmt.Fprintf(w, "%-9s %s on %s, %s on %s%s%s\n", step.GetName(),
				humanize.Amount(int(a.GetReplicas()), "replica"), humanize.Amount(len(a.GetWorkers()), "worker"),
				humanize.Amount(int(a.GetPartitions()), "partition"), humanize.Amount(len(a.GetServers()), "server"), copies, fence)
		}
	}
}

// printWarnings prints the warnings and notes of all steps as one paragraph.
func printWarnings(w io.Writer, run *weirv1.Run) {
	var text strings.Builder
	for _, step := range run.GetSteps() {
		for _, warning := range []string{explain.Degraded(step), explain.Leak(run, step), softwareWarning(step)} {
			if warning != "" {
				fmt.Fprintf(&text, "warning   %s: %s\n", step.GetName(), oneLine(warning))
			}
		}
	}
	if printNotes(&text, run); text.Len() > 0 {
		fmt.Fprint(w, "\n", &text)
	}
}

// fileOutput describes an output that is a file or folder; it is empty for others.
func fileOutput(value string) string {
	var file cas.File
	if json.Unmarshal([]byte(value), &file) != nil || file.Name == "" {
		return ""
	}
	name := file.Name
	if file.Folder {
		name += "/"
	}
	return fmt.Sprintf("%s (%s, sha256 %s)", name, humanize.Bytes(uint64(file.Bytes)), short(file.Digest))
}

// printOutputs shows the small outputs of every step; data sets and models are for machines (-o json).
func printOutputs(w io.Writer, run *weirv1.Run, exact bool) {
	display := func(value string) string {
		if !exact {
			value = progress.Round(value)
		}
		return strings.Trim(value, `"`)
	}
	rows := [][]string{}
	for _, step := range run.GetSteps() {
		names := make([]string, 0, len(step.GetOutputs()))
		for name, value := range step.GetOutputs() {
			if fileOutput(value) != "" || !strings.HasPrefix(value, "{") && !strings.HasPrefix(value, "[") {
				names = append(names, name)
			}
		}
		sort.Strings(names)
		for _, name := range names {
			rows = append(rows, []string{"  " + step.GetName() + "." + name, cmp.Or(fileOutput(step.GetOutputs()[name]), display(step.GetOutputs()[name]))})
		}
	}
	if len(rows) > 0 {
		fmt.Fprintln(w, "\noutputs")
		// The writer's error comes back from the last print of the caller.
		_ = table(w, rows)
	}
	if len(run.GetOutputs()) > 0 {
		fmt.Fprintln(w, "\nworkflow outputs")
		handed := [][]string{}
		for _, name := range slices.Sorted(maps.Keys(run.GetOutputs())) {
			value := run.GetOutputs()[name]
			if strings.HasPrefix(value, "{") || strings.HasPrefix(value, "[") {
				value = "(use -o json to see the value)"
			}
			handed = append(handed, []string{"  " + name, display(value)})
		}
		_ = table(w, handed) // as above
	}
	for _, step := range run.GetSteps() {
		printSlices(w, step)
	}
}

// printNotes shows what steps say although they succeeded.
func printNotes(w io.Writer, run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		var notes []string
		if json.Unmarshal([]byte(step.GetOutputs()["notes"]), &notes) != nil {
			continue // There are none, or a command has an output of this name that is something else.
		}
		for _, note := range notes {
			fmt.Fprintf(w, "note: %s: %s\n", step.GetName(), note)
		}
	}
}

func newRunWatchCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "watch [RUN]",
		Short: "Show the progress of a run until it finishes",
		Long: `Show the progress of a run until it finishes: the state of each step, the loss, throughput
and ETA of training jobs, faults and recoveries, and why steps are waiting. On a terminal
the display updates in place. With -v, every scheduler event is printed instead.

The exit code is 0 if the run succeeded, 1 if it failed, and 3 if it was cancelled.
Ctrl-C stops watching but does not cancel the run.

` + runArgument,
		Example: `  weir run watch
  weir run watch 12 -v`,
		Args: cobra.MaximumNArgs(1),
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			return watchToEnd(ctx, cmd, client, runOrLast(args))
		}),
	}
}

// watchToEnd follows a run, explains a failure, and returns the error that carries the run's exit code.
func watchToEnd(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, run string) error {
	out := cmd.OutOrStdout()
	last, err := watchRun(ctx, cmd, client, run)
	if err != nil {
		return err
	}
	printNotes(out, last)
	if err := printExplanation(ctx, client, out, last); err != nil {
		return err
	}
	return runExit(last)
}

func newRunCancelCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cancel RUN...",
		Short: "Cancel runs and stop their tasks",
		Long: `Cancel runs and stop their tasks. Steps with 'when: always', such as cleanup steps, still
execute; cancel again to stop them too.`,
		Example: `  weir run cancel 12
  weir run cancel last`,
		Args: cobra.MinimumNArgs(1),
		RunE: connected(runRunCancel),
	}
}

func runRunCancel(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	var failed []error // one that is misspelt keeps no other from ending
	for _, name := range args {
		response, err := client.CancelRun(ctx, &weirv1.CancelRunRequest{RequestId: newRequestID(), Run: name})
		if err != nil {
			failed = append(failed, rpcError(err))
			continue
		}
		run := response.GetRun()
		text := "run %d is %s\n"
		if run.GetEndedAt() == nil {
			text = "run %d is still %s because it has steps that always run; cancel it again to stop them too\n"
		}
		fmt.Fprintf(cmd.OutOrStdout(), text, run.GetNumber(), word(run.GetState()))
	}
	return errors.Join(failed...)
}

// newRequestID names a request, so that a repeated one has one effect.
func newRequestID() string { return rand.Text() }

// stepNamed returns a step of the run, or nil.
func stepNamed(run *weirv1.Run, name string) *weirv1.Step {
	i := slices.IndexFunc(run.GetSteps(), func(s *weirv1.Step) bool { return s.GetName() == name })
	if i < 0 {
		return nil
	}
	return run.GetSteps()[i]
}
