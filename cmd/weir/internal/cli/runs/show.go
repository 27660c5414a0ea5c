package runs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/progress"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/code"
	"github.com/weir-ml/weir/workflow/loops"
)

func newRunShowCommand() *cobra.Command {
	var opts showOptions
	cmd := &cobra.Command{
		Use:   "show [RUN]",
		Short: "Show the status and results of a run",
		Long: `Show the state of a run and its steps, followed by the result or the cause of the failure,
any warnings, the outputs and evaluation reports. Resource usage, inputs, IDs and input
digests come last.

Metrics are rounded. Use -v for exact values and debugging details. In scripts, use -o json.

` + cmdline.RunHelp,
		Example: `  weir run show
  weir run show 12 -v
  weir run show 12 -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	cmd.Flags().BoolVar(&opts.packages, "packages", false, "list the versions of all Python packages that the steps used")
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type showOptions struct {
	format   output.Format
	packages bool
}

func (opts *showOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: cmdline.RunOrLast(args)})
	if err != nil {
		return err
	}
	run := response.GetRun()
	if opts.format == "json" || opts.format == "yaml" {
		fetchLargeOutputs(ctx, client, run, cmd.ErrOrStderr())
	}
	return opts.format.Write(cmd.OutOrStdout(), run, func(w io.Writer) error {
		var explanation strings.Builder
		shown := run
		explainErr := PrintExplanation(ctx, client, &explanation, run) // The rest of the output is useful even if this fails.
		if explainErr == nil && !cmdline.IsVerbose(cmd) {
			shown = withoutError(run)
		}
		for _, line := range DescribeRun(shown, response.GetProgress(), time.Now()) {
			fmt.Fprintln(w, line)
		}
		fmt.Fprint(w, &explanation)
		printPendingApprovals(w, run)
		printWarnings(w, run)
		printChildren(w, run)
		printHyperparameters(w, run, cmdline.IsVerbose(cmd))
		printOutputs(w, run, cmdline.IsVerbose(cmd))
		printReportSummaries(ctx, client, w, run)
		printLogged(w, run, response.GetFiles(), response.GetTotalFiles())
		if err := printNested(ctx, client, w, run); err != nil {
			return err
		}
		printGoodput(w, run)
		printReplays(w, run)
		// Ignore errors: the rest of the output is useful without the usage.
		measured, _ := client.GetRunUsage(ctx, &weirv1.GetRunUsageRequest{Run: run.GetId(), Limit: maxUsageProcesses})
		printUsage(w, run, measured)
		printProvenance(w, run, cmdline.IsVerbose(cmd))
		printSoftware(w, run, opts.packages)
		return explainErr
	})
}

// printGoodput prints the breakdown of each training job's time, if it is available.
func printGoodput(w io.Writer, run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		if text := step.GetLedger().GetSummary(); text != "" {
			fmt.Fprintf(w, "\n%s: %s\n", step.GetName(), text)
		}
		if v := step.GetVerdict(); v != nil {
			fmt.Fprintf(w, "  %s\n  details  weir run profile %d --step %s\n", v.GetText(), run.GetNumber(), step.GetName())
		}
	}
}

// printReplays prints, for each training job, how many of its repeated steps were verified.
func printReplays(w io.Writer, run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		if text := explain.VerifiedSteps(step); text != "" {
			fmt.Fprintf(w, "\n%s: %s\n", step.GetName(), text)
		}
		if len(step.GetVerdicts()) > 0 {
			fmt.Fprintln(w)
		}
		for _, verdict := range step.GetVerdicts() {
			fmt.Fprintf(w, "%s, %s: %s\n", step.GetName(), explain.StartOf(verdict), output.OneLine(verdict.GetMessage()))
		}
	}
}

// Elapsed returns the time from start to end. It returns 0 if start is nil, and measures up to now if end is nil.
func Elapsed(start, end *timestamppb.Timestamp, now time.Time) time.Duration {
	if start == nil {
		return 0
	}
	if end != nil {
		now = end.AsTime()
	}
	return now.Sub(start.AsTime())
}

// printProvenance prints a run's origin and the inputs that determine its result.
func printProvenance(w io.Writer, run *weirv1.Run, verbose bool) {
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
	if commit := code.Commit(run); commit != "" {
		fmt.Fprintf(w, "commit    %s\n", output.OneLine(commit))
	}
	for _, name := range slices.Sorted(maps.Keys(run.GetInputs())) {
		value := run.GetInputs()[name]
		fmt.Fprintf(w, "input     %s = %s\n", output.OneLine(name), output.Excerpt(cmp.Or(datasetName(run, value), summary.Text(value))))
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
		if a := step.GetAssignment(); training.IsHosted(a) {
			fmt.Fprintf(w, "%-9s %s and %s in one process\n", step.GetName(),
				humanize.Amount(int(a.GetReplicas()), "replica"), humanize.Amount(int(a.GetPartitions()), "partition"))
		} else if len(a.GetWorkers()) > 0 {
			copies := ""
			minCopies := int(a.GetCopiesWanted())
			for _, c := range a.GetCopies() {
				minCopies = min(minCopies, len(c.GetListed()))
			}
			if minCopies > 1 {
				copies = fmt.Sprintf(" with %d copies of each", minCopies)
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
		warnings := []string{explain.Degraded(step), explain.Leak(run, step), softwareWarning(step), explain.Spikes(run, step), explain.ReplayWarning(step)}
		returned := notesOf(step)
		for _, warning := range append(warnings, step.GetNotes()...) {
			if warning != "" && !slices.Contains(returned, warning) {
				fmt.Fprintf(&text, "warning   %s: %s\n", step.GetName(), output.OneLine(warning))
			}
		}
	}
	printNotes(&text, run)
	if !slices.ContainsFunc(run.GetSteps(), func(step *weirv1.Step) bool { return step.GetNotExact() != nil }) {
		printNotExact(&text, run)
	}
	if text.Len() > 0 {
		fmt.Fprint(w, "\n", &text)
	}
}

// fileOutput formats an output that is a file or directory. It returns "" for other outputs.
func fileOutput(value string) string {
	var file cas.File
	if json.Unmarshal([]byte(value), &file) != nil || file.Name == "" {
		return ""
	}
	name := file.Name
	if file.Folder {
		name += "/"
	}
	return fmt.Sprintf("%s (%s, sha256 %s)", name, humanize.Bytes(uint64(file.Bytes)), output.ShortDigest(file.Digest))
}

// printHyperparameters prints what scripts have recorded. Unless all is set, it omits the defaults of libraries, and cuts a long list.
func printHyperparameters(w io.Writer, run *weirv1.Run, all bool) {
	const maxRows = 20
	var rows [][]string
	omitted := 0
	for _, step := range run.GetSteps() {
		recorded := step.GetHyperparameters()
		for _, name := range slices.Sorted(maps.Keys(recorded.GetValues())) {
			if !all && (len(rows) == maxRows || slices.Contains(recorded.Defaults, name)) {
				omitted++
				continue
			}
			rows = append(rows, []string{"  " + step.GetName() + "." + output.OneLine(name), output.Excerpt(summary.Text(recorded.Values[name]))})
		}
	}
	if len(rows)+omitted == 0 {
		return
	}
	fmt.Fprintln(w, "\nhyperparameters")
	_ = output.Table(w, rows) // The caller reports the error of w.
	if omitted > 0 {
		fmt.Fprintf(w, "  … and %d more; use --verbose to list all\n", omitted)
	}
}

// printOutputs prints the scalar and file outputs and the last metrics of every step, and the workflow's outputs. Structured values,
// such as datasets and models, are available with -o json.
func printOutputs(w io.Writer, run *weirv1.Run, exact bool) {
	display := func(value string) string {
		if !exact {
			value = progress.Round(value)
		}
		return strings.Trim(value, `"`)
	}
	rows := [][]string{}
	for _, step := range run.GetSteps() {
		for _, name := range slices.Sorted(maps.Keys(step.GetOutputs())) {
			value := step.GetOutputs()[name]
			if file := fileOutput(value); file != "" || value == "" || isScalar(value) {
				rows = append(rows, []string{"  " + step.GetName() + "." + name, cmp.Or(file, display(value))})
			}
		}
		for _, name := range slices.Sorted(maps.Keys(step.GetMetrics())) {
			if step.Outputs[name] == "" && run.GetLogged().GetMetrics()[name] == nil { // Those have their own rows.
				value := display(fmt.Sprint(step.Metrics[name])) + describeMetric(step.MetricSummaries[name])
				rows = append(rows, []string{"  " + step.GetName() + "." + output.OneLine(name), value})
			}
		}
		for _, name := range slices.Sorted(maps.Keys(step.GetEarlierOutputs())) {
			if file := fileOutput(step.GetEarlierOutputs()[name]); file != "" {
				rows = append(rows, []string{"  " + step.GetName() + "." + name, file + ", from before the retry"})
			}
		}
	}
	if len(rows) > 0 {
		fmt.Fprintln(w, "\noutputs")
		_ = output.Table(w, rows)
	}
	if len(run.GetOutputs()) > 0 {
		fmt.Fprintln(w, "\nworkflow outputs")
		workflowRows := [][]string{}
		for _, name := range slices.Sorted(maps.Keys(run.GetOutputs())) {
			value := run.GetOutputs()[name]
			if strings.HasPrefix(value, "{") || strings.HasPrefix(value, "[") {
				value = "(use -o json to see the value)"
			}
			workflowRows = append(workflowRows, []string{"  " + name, display(value)})
		}
		_ = output.Table(w, workflowRows)
	}
	for _, step := range run.GetSteps() {
		printSlices(w, step)
	}
}

// describeMetric returns what follows the value of a command's metric, if that is more than the last value of one curve.
func describeMetric(summary *weirv1.MetricSummary) string {
	switch {
	case len(summary.GetSeries()) > 0:
		return ", a mix of " + output.OneLine(strings.Join(summary.Series, " and "))
	case summary.GetOrigin() == weirv1.MetricOrigin_METRIC_ORIGIN_SAVED_MODEL:
		return ", of the saved model"
	case summary.GetOrigin() == weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS:
		return ", not logged with the saved weights"
	}
	return ""
}

// printNotes prints the warnings that steps return in their "notes" output.
func printNotes(w io.Writer, run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		for _, note := range notesOf(step) {
			fmt.Fprintf(w, "note: %s: %s\n", step.GetName(), note)
		}
	}
}

// notesOf returns the "notes" output of a step.
func notesOf(step *weirv1.Step) (notes []string) {
	if json.Unmarshal([]byte(step.GetOutputs()["notes"]), &notes) != nil {
		return nil // The output is absent, or is a command's unrelated output of the same name.
	}
	return notes
}

// watchToEnd follows a run, explains a failure, and returns the error that carries the run's exit code.
func watchToEnd(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, run string) error {
	out := cmd.OutOrStdout()
	last, err := watchRun(ctx, cmd, client, run)
	if err != nil {
		return err
	}
	printNotes(out, last)
	printNotExact(out, last)
	if err := PrintExplanation(ctx, client, out, last); err != nil {
		return err
	}
	return cmp.Or(runExit(last), checkFaultsFired(ctx, client, last))
}

// printChildren lists the child runs of each loop in iteration order, and marks the best one.
func printChildren(w io.Writer, run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		children := step.GetChildren()
		if loops.IsStored(children) {
			printLargeLoop(w, run, step)
			continue
		}
		if !children.GetLoop() || len(children.GetList()) == 0 {
			continue
		}
		fmt.Fprintf(w, "\n%s: %s\n", step.GetName(), humanize.Amount(len(children.GetList()), "child run"))
		best := workflow.BestChild(children)
		names := []string{}
		for _, name := range children.GetWanted() {
			if slices.ContainsFunc(children.GetList(), func(c *weirv1.Child) bool { return isScalar(c.GetOutputs()[name]) }) {
				names = append(names, name)
			}
		}
		rows := [][]string{append([]string{"  RUN", "STATE", "EACH"}, names...)}
		for i, child := range children.GetList() {
			mark := "  "
			if i == best || (best >= 0 && child.GetCandidate() > 0 && child.GetCandidate() == children.List[best].GetCandidate()) {
				mark = "* "
			}
			number := "-"
			if child.GetNumber() > 0 {
				number = strconv.FormatUint(child.GetNumber(), 10)
			}
			row := []string{mark + number, stateOf(child.GetState(), child.GetPruned()), describeEach(child.GetEach())}
			for _, name := range names {
				row = append(row, roundNumber(output.ShortJSON(child.GetOutputs()[name])))
			}
			if child.GetReason() != "" {
				row = append(row, output.OneLine(child.GetReason()))
			}
			rows = append(rows, row)
		}
		_ = output.Table(w, rows)
		printFolds(w, step)
	}
}

// printOrigin prints the schedule that started a run, and the versions to which its registry names resolved.
func printOrigin(w io.Writer, run *weirv1.Run) {
	printLogicalTime(w, run)
	if fork := run.GetFork(); fork != nil {
		fmt.Fprintf(w, "fork      of step %s of run %d, after training step %d\n", fork.GetStep(), fork.GetNumber(), fork.GetAt())
		for _, line := range explain.CodeHistory(run) {
			fmt.Fprintf(w, "          %s\n", line)
		}
	}
	if run.GetSchedule() != "" {
		cause := cmp.Or(run.GetCause(), "the clock at "+run.GetFiredAt().AsTime().Local().Format("Mon 2 Jan 15:04"))
		fmt.Fprintf(w, "schedule  %s, started by %s\n", run.GetSchedule(), cause)
	}
	for _, use := range run.GetNames() {
		resolved := "no version yet"
		if use.GetVersion() > 0 {
			resolved = fmt.Sprintf("version %d", use.GetVersion())
		}
		fmt.Fprintf(w, "name      %s %s: %s\n", use.GetKind(), use.GetWritten(), resolved)
	}
}

// datasetName returns the NAME@VERSION of the dataset that an input value was resolved from, or "".
func datasetName(run *weirv1.Run, value string) string {
	for _, use := range run.GetNames() {
		if use.GetValue() == value && strings.HasPrefix(value, "{") {
			return fmt.Sprintf("%s@%d", use.GetName(), use.GetVersion())
		}
	}
	return ""
}
