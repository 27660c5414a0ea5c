package runs

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
)

func newRunReproduceCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "reproduce [RUN]",
		Short: "Repeat a run and check that the results are identical",
		Long: `Check that a run is reproducible: run the same workflow with the same inputs again, and
compare the model digests and metrics. All steps run again except 'export' and 'deploy'
steps. The exit code is 1 if any result differs. For metrics that commands report or log
with MLflow, the last values are compared, except for timings such as 'train_runtime'.
A search with 'sampler: tpe' or 'prune' replays the trials of the original run.

Output files are compared too: the tensors in files of PyTorch, safetensors and NumPy by value,
and other files by their bytes. Differing tensors of a script with 'reproducible: true', or of
a custom loop, fail the check. Other files that differ, such as logs with times, are only listed.

Without --team, the new run belongs to the original run's team, provided that you have
permission to submit to that team. If the workflow deploys, you still need the role operator.

` + cmdline.RunHelp,
		Example: `  weir run reproduce 12`,
		Args:    cobra.MaximumNArgs(1),
		RunE:    cmdline.Connected(reproduceRun),
	}
}

func reproduceRun(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	original, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: cmdline.RunOrLast(args)})
	if err != nil {
		return err
	}
	if ctx, err = withTeamOfRun(ctx, cmd, client, original.GetRun().GetId()); err != nil {
		return err
	}
	response, err := client.SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: cmdline.NewRequestID(), Like: original.GetRun().GetId(), Anew: true})
	if err != nil {
		return err
	}
	output.Warnings(cmd.ErrOrStderr(), append(response.GetWarnings(), inexactReproduction(original.GetRun())...))
	out := cmd.OutOrStdout()
	if err := printSubmitted(out, response.GetRun(), true); err != nil {
		return err
	}
	reproduced, err := watchRun(ctx, cmd, client, response.GetRun().GetId())
	if err != nil {
		return err
	}
	if reproduced.GetState() != weirv1.RunState_RUN_STATE_SUCCEEDED {
		if err := PrintExplanation(ctx, client, out, reproduced); err != nil {
			return err
		}
		return runExit(reproduced)
	}
	results, err := recordedResults(ctx, client, "", original.GetRun().GetId(), reproduced.GetId())
	if err != nil {
		return err
	}
	return printResults(out, original.GetRun().GetNumber(), reproduced.GetNumber(), append(outputResults(original.GetRun(), reproduced), results...))
}

// inexactReproduction returns the warning for a run whose edition this release does not reproduce.
func inexactReproduction(run *weirv1.Run) []string {
	if edition.Edition(run.GetEdition()) >= edition.Released {
		return nil
	}
	return []string{fmt.Sprintf("the reproduction is not exact: run %d is from an earlier release, whose arithmetic this one may not repeat",
		run.GetNumber())}
}

// result is a value of the original run and of its reproduction, formatted for display.
type result struct {
	name, first, second string
	differs             bool
	// exemption, if not empty, is the reason why the values are not compared.
	exemption string
	// verdict, if not empty, replaces "same" or "DIFFERENT".
	verdict string
}

// printResults prints results side by side, and returns an error if any differ.
func printResults(w io.Writer, original, reproduced uint64, results []result) error {
	rows := [][]string{{"", fmt.Sprintf("RUN %d", original), fmt.Sprintf("RUN %d", reproduced), ""}}
	compared, differences := 0, 0
	for _, r := range results {
		verdict := "not compared: " + r.exemption
		if r.exemption == "" {
			compared++
			verdict = "same"
			if r.differs {
				verdict = "DIFFERENT"
				differences++
			}
		}
		rows = append(rows, []string{output.OneLine(r.name), output.OrDash(r.first), output.OrDash(r.second), cmp.Or(r.verdict, verdict)})
	}
	if len(results) > 0 {
		if err := output.Table(w, rows); err != nil {
			return err
		}
	}
	switch {
	case compared == 0:
		return output.Println(w, "warning: the runs have no digests, outputs or metrics to compare; record results with weir.output or weir.report")
	case differences > 0:
		return exitcode.Wrap(exitcode.Failed, fmt.Errorf("%s", humanize.Plural(differences, "result differs", "results differ")))
	}
	return nil
}

// outputResults pairs the outputs of the steps that ran again.
func outputResults(original, reproduced *weirv1.Run) (results []result) {
	short := func(value string) string { return output.ShortDigest(output.ShortJSON(value)) }
	for _, step := range reproduced.GetSteps() {
		first := comparableOutputs(runview.Step(original, step.GetName()))
		second := comparableOutputs(step)
		for _, name := range slices.Sorted(maps.Keys(second)) {
			if step.GetReusedFrom() == "" && first[name] != "" {
				results = append(results, result{
					name: step.GetName() + "." + name, first: short(first[name]), second: short(second[name]), differs: first[name] != second[name],
				})
			}
		}
	}
	return results
}

// comparableOutputs returns the outputs of a step and its child runs that must be reproducible: numbers and strings,
// but not file references.
func comparableOutputs(step *weirv1.Step) map[string]string {
	values := make(map[string]string)
	for name, value := range step.GetOutputs() {
		if isScalar(value) {
			values[name] = value
		}
	}
	if loops.IsLarge(step.GetChildren()) {
		return values // See largeLoopResults.
	}
	for i, child := range step.GetChildren().GetList() {
		for name, value := range child.GetOutputs() {
			if isScalar(value) {
				values[fmt.Sprintf("%d.%s", i, name)] = value
			}
		}
	}
	return values
}

// recordedResults pairs the output files of two runs and of their child runs, and the last values of the metrics that their
// commands have logged. The metrics of training jobs are left out, because their digests cover them.
func recordedResults(ctx context.Context, client weirv1.ControlClient, prefix, originalID, reproducedID string) ([]result, error) {
	var runs [2]*weirv1.Run
	var logged [2]map[string]float64
	for i, id := range []string{originalID, reproducedID} {
		response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: id})
		if err != nil {
			return nil, err
		}
		runs[i], logged[i] = response.GetRun(), make(map[string]float64)
		for name, metric := range runs[i].GetLogged().GetMetrics() {
			logged[i][name] = metric.GetValue()
		}
	}
	// A reused step logs nothing to MLflow, and the run that has its metrics may have been deleted.
	isPartial := slices.ContainsFunc(runs[0].GetSteps(), func(step *weirv1.Step) bool {
		return step.GetReusedFrom() != "" && workflow.TraitsOf(step.GetOperator()).RunsCommand
	})
	results := pairMetrics(prefix, logged, isPartial)
	for _, step := range runs[1].GetSteps() {
		if step.GetReusedFrom() != "" {
			continue
		}
		before := runview.Step(runs[0], step.GetName())
		name := prefix + step.GetName()
		files, err := fileResults(ctx, client, prefix, runs, step)
		if err != nil {
			return nil, err
		}
		results = append(results, files...)
		if traits := workflow.TraitsOf(step.GetOperator()); before != nil && traits.RunsCommand && !traits.CustomLoop {
			reported, err := reportedResults(ctx, client, name+".", runs, step.GetName())
			if err != nil {
				return nil, err
			}
			results = append(results, reported...)
		}
		if loops.IsLarge(step.GetChildren()) && before != nil {
			items, err := largeLoopResults(ctx, client, name, step.GetName(), runs)
			if err != nil {
				return nil, err
			}
			results = append(results, items...)
			continue
		}
		first := before.GetChildren().GetList()
		second := step.GetChildren().GetList()
		for i := range min(len(first), len(second)) {
			if first[i].GetState() != weirv1.RunState_RUN_STATE_SUCCEEDED || second[i].GetState() != weirv1.RunState_RUN_STATE_SUCCEEDED {
				continue // A trial that was stopped early has no final values.
			}
			nested, err := recordedResults(ctx, client, fmt.Sprintf("%s.%d.", name, i), first[i].GetRunId(), second[i].GetRunId())
			if status.Code(err) == codes.NotFound {
				nested = []result{{name: fmt.Sprintf("%s.%d", name, i), exemption: "the child run was deleted"}}
			} else if err != nil {
				return nil, err
			}
			results = append(results, nested...)
		}
	}
	return results, nil
}

// reportedResults pairs the last values of the metrics that a command has reported in two runs.
func reportedResults(ctx context.Context, client weirv1.ControlClient, prefix string, runs [2]*weirv1.Run, name string) (_ []result, err error) {
	var values [2]map[string]float64
	original := runview.Step(runs[0], name)
	for i, run := range runs {
		if values[i], err = lastValues(ctx, client, run.GetId(), name); err != nil {
			return nil, err
		}
		for metric, value := range runview.Step(run, name).GetMetrics() { // A curve has only the first value of its last step.
			if _, hasCurve := values[i][metric]; hasCurve {
				values[i][metric] = value
			}
		}
	}
	return pairMetrics(prefix, values, original.GetReusedFrom() != ""), nil
}

// lastValues returns the last value of each metric that a step has reported.
func lastValues(ctx context.Context, client weirv1.ControlClient, run, step string) (map[string]float64, error) {
	values := make(map[string]float64)
	for request := (&weirv1.ListPointsRequest{Run: run, Step: step, Outline: true}); ; {
		response, err := client.ListPoints(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, point := range response.GetPoints() {
			maps.Copy(values, point.GetValues())
			request.After = point.GetStep()
		}
		if !response.GetMore() {
			return values, nil
		}
	}
}

// machineMetric matches the names of timings and of MLflow's system metrics, which no run reproduces.
var machineMetric = regexp.MustCompile(`(?i)^system/|(^|[^a-z])((run|wall)?time|duration|elapsed|eta|latency|throughput|seconds?|secs?|ms|per_s)($|[^a-z])`)

// pairMetrics pairs the metrics of two runs by name. A metric that only one run has counts as a difference, unless the
// original's metrics are partial.
func pairMetrics(prefix string, metrics [2]map[string]float64, isPartial bool) (results []result) {
	format := func(values map[string]float64, name string) string {
		if value, ok := values[name]; ok {
			return strconv.FormatFloat(value, 'g', -1, 64) // It is exact, and makes NaN equal to itself.
		}
		return ""
	}
	all := maps.Clone(metrics[0])
	maps.Copy(all, metrics[1])
	for _, name := range slices.Sorted(maps.Keys(all)) {
		r := result{name: prefix + name, first: format(metrics[0], name), second: format(metrics[1], name)}
		r.differs = r.first != r.second
		if machineMetric.MatchString(name) {
			r.exemption = "depends on the machine"
		} else if isPartial && r.first == "" {
			r.exemption = "the original reused a step"
		}
		results = append(results, r)
	}
	return results
}
