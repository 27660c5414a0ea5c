// Package runs implements the commands that start and follow runs: submit, validate, run and schedule.
//
// Start with NewSubmitCommand and NewRunCommand. Follow streams the state of a run to a Watcher, which redraws it on a
// terminal or prints it line by line.
package runs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/workflow"
)

// NewRunCommand returns the command 'weir run'.
func NewRunCommand() *cobra.Command {
	return cmdline.NewGroup("run", "Inspect and manage runs: status, logs, metrics, cancel, retry",
		newRunListCommand(), newRunCompareCommand(), newRunShowCommand(), newRunReportCommand(), newRunWatchCommand(), newRunLogsCommand(),
		newRunMetricsCommand(), newRunTensorBoardCommand(), newRunFetchCommand(),
		newRunDebugCommand(), newRunTagCommand(), newRunNoteCommand(), newRunRemoveCommand(),
		newRunApprovalsCommand(), newRunApproveCommand(), newRunRejectCommand(),
		newRunCancelCommand(), newRunRetryCommand(), newRunReproduceCommand(), newRunForkCommand(), newRunScaleCommand(),
		newRunRecordsCommand(), newRunItemsCommand(), newRunProfileCommand(), newRunSegmentsCommand(), newRunEndCommand())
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

` + cmdline.RunHelp,
		Example: `  weir run watch
  weir run watch 12 -v`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			return watchToEnd(ctx, cmd, client, cmdline.RunOrLast(args))
		}),
	}
}

func newRunCancelCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cancel RUN...",
		Short: "Cancel runs and stop their tasks",
		Long: `Cancel runs and stop their tasks. Steps with 'when: always', such as cleanup steps, still
execute; cancel again to stop them too.

Cancelling a failed run of a chain of warm starts drops its records, so that the next run
no longer stops for them.`,
		Example: `  weir run cancel 12
  weir run cancel last`,
		Args: cobra.MinimumNArgs(1),
		RunE: cmdline.Connected(cancelRuns),
	}
}

func cancelRuns(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	var failed []error // One mistyped name must not prevent canceling the other runs.
	for _, name := range args {
		response, err := client.CancelRun(ctx, &weirv1.CancelRunRequest{RequestId: cmdline.NewRequestID(), Run: name})
		if err != nil {
			failed = append(failed, exitcode.FromRPC(err))
			continue
		}
		run := response.GetRun()
		text := "run %d is %s\n"
		if run.GetEndedAt() == nil {
			text = "run %d is still %s because it has steps that always run; cancel it again to stop them too\n"
		} else if run.GetState() == weirv1.RunState_RUN_STATE_FAILED && len(run.GetTurns()) > 0 {
			text = "run %d has already %s; later runs continue without its records\n"
		} else if state := run.GetState(); state == weirv1.RunState_RUN_STATE_SUCCEEDED || state == weirv1.RunState_RUN_STATE_FAILED {
			text = "run %d has already %s\n"
		}
		fmt.Fprintf(cmd.OutOrStdout(), text, run.GetNumber(), output.Enum(run.GetState()))
	}
	return errors.Join(failed...)
}

func newRunRetryCommand() *cobra.Command {
	var opts retryOptions
	cmd := &cobra.Command{
		Use:   "retry [RUN]",
		Short: "Resume a failed or cancelled run",
		Long: `Resume a failed or cancelled run. Steps that succeeded keep their outputs, and all other
steps run again. A training job resumes from its last checkpoint, and a loop reruns only the
items that did not succeed. In a successful run, the items that max_failures tolerated run again.

Use -p to change an input of the run, or --set to change a setting in the workflow.
Steps that use the changed value run again even if they succeeded. A retry keeps the versions
of datasets and models, unless a name such as clicks@latest is given again. It uses the code
and workflow that were submitted with the run. After editing either, use
'weir submit FILE --from-run RUN'.

A training job keeps its steps if a change does not affect them, such as more epochs or
'non_finite: skip'. A script starts over if its arguments or environment change. The command
first lists the training steps that it discards and the files that it replaces, with the command
that would keep them. On a terminal, it then asks for a confirmation. Until a step has succeeded
again, 'weir run fetch' returns its earlier outputs.

` + cmdline.RunHelp,
		Example: `  weir run retry 12 --watch
  weir run retry 12 -p epochs=20  # change an input
  weir run retry 12 -p data=clicks@latest  # read the newest version
  weir run retry 12 --without 14h.csv  # retrain a stream without a bad file
  weir run retry 12 --set train.resources.memory=8GiB
  weir run retry 12 --step evaluate  # also rerun evaluate and the steps that depend on it`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	cmd.Flags().StringArrayVar(&opts.without, "without", nil,
		"remove a `SEGMENT` of a stream from the model, by number, file name or glob; the run may be active (repeatable)")
	cmd.Flags().StringVar(&opts.step, "step", "", "rerun this step even if it succeeded, and all steps that depend on it")
	cmd.Flags().BoolVarP(&opts.watch, "watch", "w", false, "show progress until the run finishes, and exit with its status")
	cmd.Flags().BoolVarP(&opts.yes, "yes", "y", false, "do not ask before discarding training steps or replacing files")
	cmdline.AddParameterFlag(cmd, &opts.parameters)
	cmd.Flags().StringArrayVar(&opts.settings, "set", nil,
		"override a setting, as `STEP.SETTING=VALUE`, or PARENT/STEP.SETTING=VALUE for a nested step (repeatable)")
	return cmd
}

type retryOptions struct {
	step       string
	watch, yes bool
	parameters []string
	settings   []string
	without    []string
}

func (opts *retryOptions) run(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, args []string) error {
	request := &weirv1.RetryRunRequest{RequestId: cmdline.NewRequestID(), Run: cmdline.RunOrLast(args), Step: opts.step}
	settings, err := parseSettings(opts.settings)
	if err != nil {
		return err
	}
	overrides := client.Overrides{Parameters: opts.parameters, Settings: settings}
	if err := moveFilesToParameters(ctx, control, request.Run, &overrides); err != nil {
		return err
	}
	request.Settings = overrides.Settings
	if request.Inputs, request.Files, err = parseInputOverrides(ctx, control, request.Run, overrides.Parameters, cmd.ErrOrStderr()); err != nil {
		return err
	}
	files := &client.Submission{Request: &weirv1.SubmitRunRequest{Files: request.Files}}
	if err := files.Store(ctx, control, transfer.UploadProgress()); err != nil {
		return err
	}
	if err := prepareRewind(ctx, control, request, opts.without); err != nil {
		return err
	}
	response, err := opts.retry(ctx, cmd, control, request)
	if err != nil {
		return err
	}
	run := response.GetRun()
	printRetryNotes(ctx, cmd.ErrOrStderr(), control, run)
	if opts.watch {
		return watchToEnd(ctx, cmd, control, run.GetId())
	}
	return output.Printf(cmd.OutOrStdout(), "run %d is %s again\n", run.GetNumber(), output.Enum(run.GetState()))
}

// retry prints which training steps a retry would discard, and then sends the request. On a terminal, it asks for
// confirmation before discarding steps.
func (opts *retryOptions) retry(
	ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, request *weirv1.RetryRunRequest,
) (*weirv1.RetryRunResponse, error) {
	if len(request.Inputs)+len(request.Settings) == 0 && (request.Step == "" || len(request.Without) > 0) {
		return control.RetryRun(ctx, request)
	}
	dryRun := proto.CloneOf(request)
	dryRun.DryRun = true
	response, err := control.RetryRun(ctx, dryRun)
	if err != nil {
		return nil, err
	}
	stderr := cmd.ErrOrStderr()
	output.Warnings(stderr, response.GetWarnings())
	if len(response.GetWarnings()) > 0 && !opts.yes && output.IsTerminal(cmd.InOrStdin()) && output.IsTerminal(stderr) {
		fmt.Fprint(stderr, "Retry anyway? [y/N] ")
		answer, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n') // EOF counts as "no".
		if !strings.HasPrefix(strings.ToLower(answer), "y") {
			return nil, exitcode.Wrap(exitcode.Failed, errors.New("the run was not retried"))
		}
	}
	return control.RetryRun(ctx, request)
}

// printRetryNotes prints a note if the retry uses the submitted code instead of edited code, and a warning if it does not
// update a parent run's results.
func printRetryNotes(ctx context.Context, w io.Writer, control weirv1.ControlClient, run *weirv1.Run) {
	if note := explain.SubmittedCode(run); note != "" {
		fmt.Fprintf(w, "note: %s\n", note)
	}
	load := func(id string) *weirv1.Run {
		response, _ := control.GetRun(ctx, &weirv1.GetRunRequest{Run: id}) // The retry has started regardless.
		return response.GetRun()
	}
	if warning := explain.StaleParent(run, load); warning != "" {
		fmt.Fprintf(w, "warning: %s\n", warning)
	}
}

func newRunScaleCommand() *cobra.Command {
	opts := scaleOptions{request: new(weirv1.ScaleRunRequest)}
	cmd := &cobra.Command{
		Use:   "scale [RUN]",
		Short: "Change the number of workers or servers of a running training job",
		Long: `Add or remove workers and parameter servers while a training job runs. The result stays
bit-for-bit identical. Training continues until the new processes have joined, and repeats
at most one training step. A server that is being removed stops once its partitions (shards
of the parameters) have moved to the remaining servers.

A job that runs as one process moves to separate workers and servers. A number that is not
given then becomes the default of the workflow.

A range such as 2..8 enables autoscaling (elastic training): the job keeps the minimum
number of workers, grows into idle capacity, and shrinks when other work needs that capacity.
A single number turns autoscaling off.

` + cmdline.RunHelp,
		Example: `  weir run scale 12 --workers 4
  weir run scale 12 --workers 2..8
  weir run scale --workers 1 --servers 1`,
		Args: cobra.MaximumNArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.workers, "workers", "",
		"`number` of workers, or a range such as 2..8; cannot exceed the job's 'replicas' setting (the fixed number of logical data-parallel ranks)")
	cmd.Flags().Uint32Var(&opts.request.Servers, "servers", 0,
		"number of parameter servers; cannot exceed the job's 'partitions' setting (the number of parameter shards)")
	cmd.Flags().StringVar(&opts.request.Step, "step", "", "workflow step to scale; required if the run has several training jobs")
	return cmd
}

type scaleOptions struct {
	request *weirv1.ScaleRunRequest
	workers string
}

func (opts *scaleOptions) run(cmd *cobra.Command, args []string) error {
	if opts.workers != "" && opts.workers != "0" {
		workers, err := workflow.ParseWorkers(opts.workers)
		if err != nil {
			return fmt.Errorf("--workers must be %w, got %q", err, opts.workers)
		}
		opts.request.Workers = uint32(workers.Least)
		if workers.Most > workers.Least {
			opts.request.MostWorkers = uint32(workers.Most)
		}
	}
	if opts.request.GetWorkers() == 0 && opts.request.GetServers() == 0 {
		return errors.New("nothing to scale; pass --workers N, --servers N or both")
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		opts.request.RequestId, opts.request.Run = cmdline.NewRequestID(), cmdline.RunOrLast(args)
		response, err := client.ScaleRun(ctx, opts.request)
		if err != nil {
			return err
		}
		return output.Printf(cmd.OutOrStdout(), "scaling run %d; 'weir run show %[1]d' shows the current workers and servers\n", response.GetRun().GetNumber())
	})
}

func newRunRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rm RUN...",
		Short: "Delete finished runs with their logs, checkpoints, metrics and files",
		Long: `Delete finished runs and their child runs. This cannot be undone, and run numbers are never
reused. A run cannot be deleted while a model version, a deployment, a schedule or an
active run depends on it. The command then deletes the other runs, reports each run that
remains, and exits with 1.

Logs, checkpoints and metrics are deleted within two minutes. Runs can share input and
output files. Such a file is deleted once nothing references it and three days have
passed since its last use. The deleted runs stop counting toward the team's storage
quota immediately. To delete only the checkpoints of a run, use 'weir checkpoint rm'.`,
		Example: `  weir run rm 12 13 14`,
		Args:    cobra.MinimumNArgs(1),
		RunE:    cmdline.Connected(removeRuns),
	}
}

func removeRuns(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	// Resolve all names first: a typo then removes nothing, and "last" does not move on to another run.
	var runs []*weirv1.Run
	for _, name := range args {
		response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: name})
		if err != nil {
			return err
		}
		runs = append(runs, response.GetRun())
	}
	removed := make(map[uint64]bool)
	failures := make(map[uint64]error)
	for _, run := range runs {
		if removed[run.GetNumber()] {
			continue
		}
		numbers, err := removeRun(ctx, cmd.OutOrStdout(), client, run.GetNumber())
		for _, number := range numbers {
			removed[number] = true
			delete(failures, number) // A child run is refused alone, but is removed with its parent.
		}
		if err == nil {
			continue
		}
		if code := status.Code(err); code != codes.FailedPrecondition && code != codes.PermissionDenied {
			failures[run.GetNumber()] = err
			break // The problem is not specific to this run, and determines the exit code.
		}
		failures[run.GetNumber()] = exitcode.FromRPC(err)
	}
	var errs []error
	for _, number := range slices.Sorted(maps.Keys(failures)) {
		errs = append(errs, failures[number])
	}
	return errors.Join(errs...)
}

// removeRun removes a run and its child runs, and returns their numbers.
func removeRun(ctx context.Context, out io.Writer, client weirv1.ControlClient, number uint64) ([]uint64, error) {
	// Refer to the run by number: the audit log records the name as given, and users search it by run number.
	name := strconv.FormatUint(number, 10)
	response, err := client.RemoveRun(ctx, &weirv1.RemoveRunRequest{RequestId: cmdline.NewRequestID(), Run: name})
	if err != nil {
		return nil, err
	}
	children := ""
	if count := len(response.GetNumbers()) - 1; count > 0 {
		children = " and " + humanize.Amount(count, "child run")
	}
	fmt.Fprintf(out, "removed run %s%s\n", name, children)
	return append(response.GetNumbers(), number), nil // The response to a retried request has no numbers.
}

// fetchLargeOutputs replaces references to outputs that were too large for the GetRun response with their values. An
// output that cannot be read stays a reference, with a warning.
func fetchLargeOutputs(ctx context.Context, client weirv1.ControlClient, run *weirv1.Run, stderr io.Writer) {
	fetch := func(prefix string, outputs map[string]string) {
		for name, value := range outputs {
			if !workflow.IsStored(value) {
				continue
			}
			var content []byte
			stream, err := client.ReadFile(ctx, &weirv1.ReadFileRequest{Run: run.GetId(), Output: prefix + name})
			if err == nil {
				content, err = io.ReadAll(transfer.NewStreamReader(stream.Recv, (*weirv1.ReadFileResponse).GetContent))
			}
			if err != nil {
				fmt.Fprintf(stderr, "warning: output %s%s is shown as a reference, because its value cannot be read: %v\n", prefix, name, err)
				continue
			}
			outputs[name] = string(content)
		}
	}
	for _, step := range run.GetSteps() {
		fetch(step.GetName()+".", step.GetOutputs())
	}
	fetch("", run.GetOutputs())
}

func newRunTagCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "tag RUN NAME=VALUE...",
		Short: "Set or remove tags on a run",
		Long:  `Set tags on a run. 'weir run ls' can filter by tag. An empty value removes a tag.`,
		Example: `  weir run tag 12 team=ads sweep=rates
  weir run tag 12 sweep=  # remove a tag
  weir run ls "tags.team = 'ads'"`,
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			tags, err := parseTags(args[1:])
			if err != nil {
				return err
			}
			return labelRun(cmd, &weirv1.LabelRunRequest{Run: args[0], Tags: tags})
		},
	}
}

func newRunNoteCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "note RUN TEXT",
		Short:   "Add or replace a run's note",
		Long:    `Add a note to a run, replacing any existing note. An empty TEXT removes the note.`,
		Example: `  weir run note 12 "first run with the new data"`,
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			note := strings.Join(args[1:], " ")
			return labelRun(cmd, &weirv1.LabelRunRequest{Run: args[0], Note: &note})
		},
	}
}

func labelRun(cmd *cobra.Command, request *weirv1.LabelRunRequest) error {
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		request.RequestId = cmdline.NewRequestID()
		response, err := client.LabelRun(ctx, request)
		if err != nil {
			return err
		}
		printLabels(cmd.OutOrStdout(), response.GetRun().GetTags(), response.GetRun().GetNote())
		return nil
	})
}

// printLabels prints a run's tags and note, if it has any.
func printLabels(w io.Writer, tags map[string]string, note string) {
	if text := formatTags(tags); text != "" {
		fmt.Fprintf(w, "tags      %s\n", text)
	}
	if note != "" {
		fmt.Fprintf(w, "note      %s\n", output.OneLine(note))
	}
}

func parseTags(values []string) (map[string]string, error) {
	tags := make(map[string]string)
	for _, text := range values {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return nil, exitcode.Usagef("tag %q: invalid format; use name=value", text)
		}
		tags[name] = value
	}
	return tags, nil
}

func formatTags(tags map[string]string) string {
	values := make([]string, 0, len(tags))
	for _, name := range slices.Sorted(maps.Keys(tags)) {
		if strings.HasPrefix(name, "mlflow.") { // system tags that the MLflow client sets
			continue
		}
		values = append(values, output.Excerpt(name+"="+tags[name]))
	}
	return strings.Join(values, " ")
}
