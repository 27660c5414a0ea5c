package runs

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/training/inspection"
	"github.com/weir-ml/weir/workflow"
)

// divergence is the result of compare --diverge.
type divergence struct {
	inspection.Divergence
	Differences []difference `json:"differences"`
}

// difference is a setting, an input or a part of the platform, with its value in each run.
type difference struct {
	Name   string   `json:"name"`
	Values []string `json:"values"`
}

// diverge finds where the training jobs of two runs begin to differ. step may be empty if each run has only one training
// step.
func diverge(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, names []string, step string, format output.Format) error {
	if len(names) != 2 {
		return exitcode.Usagef("--diverge compares two runs, got %d", len(names))
	}
	if err := format.Validate(); err != nil {
		return err
	}
	var runs [2]*weirv1.Run
	var jobs [2]*weirv1.Step
	for i, name := range names {
		response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: name})
		if err != nil {
			return err
		}
		runs[i] = response.GetRun()
		if jobs[i], err = trainingStep(runs[i], step); err != nil {
			return err
		}
	}
	request := &weirv1.CompareRunsRequest{Runs: []string{runs[0].GetId(), runs[1].GetId()}}
	if jobs[0].GetReproducible() || jobs[1].GetReproducible() {
		request.Journals = []string{jobs[0].GetName(), jobs[1].GetName()}
	}
	comparison, err := client.CompareRuns(ctx, request)
	if err != nil {
		return err
	}
	result := divergence{Differences: differences(comparison, runs, jobs)}
	if journals := comparison.GetJournals(); journals != nil {
		for _, run := range runs {
			printNotExact(cmd.ErrOrStderr(), run)
		}
		result.Divergence = inspection.Divergence{Step: journals.Step, Verdict: journals.Verdict, Tensors: []string{}}
		return format.Write(cmd.OutOrStdout(), result, func(w io.Writer) error { return result.print(w, runs) })
	}
	var series [2]inspection.Series
	var completed [2]uint64
	for i, run := range runs {
		if series[i], completed[i], err = readSeries(ctx, client, run, jobs[i]); err != nil {
			return err
		}
	}
	var failure error
	result.Divergence, failure = inspection.Diverge(series, min(completed[0], completed[1]), func(at uint64) (pair [2]inspection.Inspection, err error) {
		for i, run := range runs {
			replay, err := startInspection(ctx, cmd, client, run, jobs[i].GetName(), at)
			if err == nil {
				pair[i], err = awaitInspection(ctx, cmd, client, replay)
			}
			if err != nil {
				return pair, err
			}
		}
		return pair, nil
	})
	if failure != nil { // The comparison of metrics and settings is still useful.
		result.Verdict = "The runs could not be replayed, so the step and the tensors at which they part are unknown."
		result.Tensors = []string{}
	}
	if err := format.Write(cmd.OutOrStdout(), result, func(w io.Writer) error { return result.print(w, runs) }); err != nil {
		return err
	}
	return failure
}

// trainingStep returns the training step with the given name, or the only one.
func trainingStep(run *weirv1.Run, name string) (*weirv1.Step, error) {
	steps := slices.DeleteFunc(slices.Clone(run.GetSteps()), func(s *weirv1.Step) bool {
		trains := workflow.TraitsOf(s.GetOperator()).Trains || s.GetReproducible()
		return !trains || s.GetChildren() != nil || (name != "" && s.GetName() != name)
	})
	switch {
	case len(steps) > 1:
		return nil, exitcode.Usagef("run %d trains several models; select one with --step, such as --step %s", run.GetNumber(), steps[0].GetName())
	case len(steps) == 0:
		return nil, exitcode.Usagef("run %d has no %s; compare it without --diverge", run.GetNumber(), strings.TrimSpace("train or replicate step "+name))
	}
	return steps[0], nil
}

// readSeries returns the metrics of a training job, and the number of steps that it has completed.
func readSeries(ctx context.Context, client weirv1.ControlClient, run *weirv1.Run, job *weirv1.Step) (inspection.Series, uint64, error) {
	series := make(inspection.Series)
	request := &weirv1.ListPointsRequest{Run: run.GetId(), Step: job.GetName()}
	for more := true; more; {
		response, err := client.ListPoints(ctx, request)
		if err != nil {
			return nil, 0, err
		}
		for _, point := range response.GetPoints() {
			series[point.GetStep()], request.After = point.GetValues(), point.GetStep()
		}
		more = response.GetMore()
	}
	var versions uint64
	_ = runview.DecodeOutput(job, "versions", &versions) // Only a finished job has it.
	return series, max(request.After, versions, max(failedAt(run, job.GetName()), 1)-1), nil
}

// differences lists the settings, the data and the parts of the platform that differ.
func differences(comparison *weirv1.CompareRunsResponse, runs [2]*weirv1.Run, jobs [2]*weirv1.Step) []difference {
	list := []difference{}
	for _, s := range slices.Concat(comparison.GetSettings(), comparison.GetData()) {
		list = append(list, difference{s.GetName(), s.GetValues()})
	}
	var platforms [2]map[string]string
	for i, job := range jobs {
		platforms[i] = map[string]string{
			"edition": strconv.Itoa(int(runs[i].GetEdition())), "numerics": runs[i].GetNumerics(),
			"image": job.GetImage(), "python": job.GetSoftware().GetPython(),
		}
		for _, code := range runs[i].GetCode() {
			if job.GetReproducible() { // The settings of a script do not describe what it computes.
				platforms[i]["code"] += output.ShortDigest(code.GetContent().GetDigest())
			}
		}
		for name, version := range job.GetSoftware().GetPackages() {
			platforms[i]["package "+name] = version
		}
	}
	all := maps.Clone(platforms[0])
	maps.Copy(all, platforms[1])
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if a, b := platforms[0][name], platforms[1][name]; a != b && !slices.ContainsFunc(list, func(d difference) bool { return d.Name == name }) {
			list = append(list, difference{name, []string{a, b}})
		}
	}
	return list
}

func (d divergence) print(w io.Writer, runs [2]*weirv1.Run) error {
	fmt.Fprintln(w, d.Verdict)
	if d.MetricStep > 0 {
		fmt.Fprintf(w, "First step with another loss or gradient norm: %d\n", d.MetricStep)
	}
	if len(d.Tensors) > 0 {
		fmt.Fprintf(w, "Tensors that differ first: %s\n", output.JoinFirst(d.Tensors))
	}
	if len(d.Differences) == 0 {
		return output.Println(w, "The runs have the same settings, data and platform.")
	}
	rows := [][]string{{"DIFFERENCE", fmt.Sprintf("RUN %d", runs[0].GetNumber()), fmt.Sprintf("RUN %d", runs[1].GetNumber())}}
	for _, difference := range d.Differences {
		row := []string{output.OneLine(difference.Name)}
		for _, value := range difference.Values {
			row = append(row, comparisonCell(value))
		}
		rows = append(rows, row)
	}
	fmt.Fprintln(w)
	return output.Table(w, rows)
}
