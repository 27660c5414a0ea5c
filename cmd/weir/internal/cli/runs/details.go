package runs

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/software"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
)

// maxShownFiles is the maximum number of logged files that 'weir run show' lists.
const maxShownFiles = 20

// printLogged prints the metrics, datasets and files that were logged to a run through the MLflow API.
func printLogged(w io.Writer, run *weirv1.Run, files []*weirv1.LoggedFile, total uint64) {
	logged := run.GetLogged()
	if len(logged.GetMetrics()) > 0 {
		fmt.Fprintln(w, "\nmetrics")
		rows := [][]string{}
		for _, name := range slices.Sorted(maps.Keys(logged.Metrics)) {
			m := logged.Metrics[name]
			row := []string{"  " + output.OneLine(name), summary.FormatMetric(m.GetValue())}
			if m.GetStep() != 0 {
				row = append(row, fmt.Sprintf("at step %d", m.GetStep()))
			}
			rows = append(rows, row)
		}
		// Write errors are ignored: this output is informational.
		_ = output.Table(w, rows)
	}
	for _, d := range logged.GetData() {
		fmt.Fprintf(w, "data      %s  digest %s\n", output.OneLine(d.GetName()), d.GetDigest())
	}
	if len(files) == 0 {
		return
	}
	fmt.Fprintf(w, "\nfiles     (download with 'weir run fetch %d PATH')\n", run.GetNumber())
	rows := [][]string{}
	for _, f := range files[:min(len(files), maxShownFiles)] {
		rows = append(rows, []string{"  " + output.OneLine(f.GetPath()), humanize.Bytes(f.GetBytes())})
	}
	_ = output.Table(w, rows)
	if omitted := int(total) - len(rows); omitted > 0 {
		fmt.Fprintf(w, "  and %d more\n", omitted)
	}
}

// printNested prints how many runs are nested in an MLflow run, and how to list them.
func printNested(ctx context.Context, client weirv1.ControlClient, w io.Writer, run *weirv1.Run) error {
	if !run.GetLogged().GetAlone() {
		return nil
	}
	nested := filter.Filter{Conditions: []filter.Condition{filter.HasPrefix(filter.Parent, run.GetId()+"/")}}
	list, err := client.ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Filter: nested.String(), Limit: 1})
	if err != nil || list.GetTotal() == 0 {
		return err
	}
	fmt.Fprintf(w, "\nruns      %d nested; 'weir run ls --of %[2]d' lists them, 'weir run compare %[2]d' ranks them\n", list.GetTotal(), run.GetNumber())
	return nil
}

// fewPackages is the largest number of packages that is listed without --packages.
const fewPackages = 8

// printSoftware shows the interpreters and packages of a run, once for all steps that share them.
func printSoftware(w io.Writer, run *weirv1.Run, allPackages bool) {
	printLocks(w, run)
	var distinct []*weirv1.Software
	steps := make(map[string][]string) // by digest
	for _, step := range run.GetSteps() {
		s := step.GetSoftware()
		if s.GetPython() == "" {
			continue
		}
		if steps[s.GetDigest()] == nil {
			distinct = append(distinct, s)
		}
		steps[s.GetDigest()] = append(steps[s.GetDigest()], step.GetName())
	}
	for _, s := range distinct {
		fmt.Fprintf(w, "python    %s (%s) with %s, in %s\n", output.OneLine(s.GetPython()), output.OneLine(s.GetExecutable()),
			humanize.Amount(int(s.GetPackageCount()), "package"), strings.Join(steps[s.GetDigest()], ", "))
		if !allPackages && len(s.GetPackages()) > fewPackages {
			fmt.Fprintf(w, "          'weir run show %d --packages' lists their versions\n", run.GetNumber())
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(s.GetPackages())) {
			fmt.Fprintf(w, "          %s %s\n", output.OneLine(name), output.OneLine(s.GetPackages()[name]))
		}
	}
}

// printLocks shows the locks of a run's Python environments, and what they do not cover.
func printLocks(w io.Writer, run *weirv1.Run) {
	var distinct []*weirv1.Step
	steps := make(map[string][]string) // by the name of the environment
	for _, step := range run.GetSteps() {
		if name := step.GetPython().GetName(); name != "" {
			if steps[name] == nil {
				distinct = append(distinct, step)
			}
			steps[name] = append(steps[name], step.GetName())
		}
	}
	for _, step := range distinct {
		e := step.GetPython()
		fmt.Fprintf(w, "lock      %.12s from %s, in %s\n", workflow.LockOf(run, step).GetDigest(), output.OneLine(workflow.DescribePython(e)),
			strings.Join(steps[e.GetName()], ", "))
		if len(e.GetPreinstalled()) > 0 {
			fmt.Fprintf(w, "          not locked: %s, and the node's other packages\n", strings.Join(e.GetPreinstalled(), ", "))
		}
	}
}

// softwareWarning returns why the software of a step is not fully known, or "".
func softwareWarning(step *weirv1.Step) string {
	s := step.GetSoftware()
	var editable []string
	for _, name := range slices.Sorted(maps.Keys(s.GetPackages())) {
		if strings.HasSuffix(s.GetPackages()[name], software.Editable) {
			editable = append(editable, name)
		}
	}
	switch {
	case s.GetProblem() != "":
		return "the step cache does not apply: " + s.GetProblem()
	case s.GetMixed():
		return "the tasks had different software installed, so the result is not cached; only the first task's software is shown"
	case step.GetReusedFrom() != "" && len(editable) > 0:
		return fmt.Sprintf("the result is cached, and the cache does not detect changes in editable packages (%s); "+
			"submit with --fresh if you changed them outside the uploaded code",
			strings.Join(editable, ", "))
	}
	return ""
}

// maxUsageProcesses is the most processes that GetRunUsage returns.
const maxUsageProcesses = 1000

// printUsage prints the CPU usage and peak memory of each step, to help users size their resource requests. Roles whose
// processes exited before their memory was sampled are omitted. measured adds the replaced processes and the totals, and may
// be nil.
func printUsage(w io.Writer, run *weirv1.Run, measured *weirv1.GetRunUsageResponse) {
	type usage struct {
		cpu                  float64 // total seconds for all processes
		cores, reservedCores float64 // the mean usage and the request of the processes that have exited
		peak, requested      uint64  // bytes for the largest process
	}
	rows := [][]string{}
	for _, step := range run.GetSteps() {
		byRole := make(map[weirv1.Role]usage)
		for _, task := range step.GetTasks() {
			u := byRole[task.GetRole()]
			u.cpu += task.GetExit().GetCpuSeconds()
			if seconds := Elapsed(task.GetStartedAt(), task.GetEndedAt(), time.Time{}).Seconds(); seconds > 0 {
				u.cores += task.GetExit().GetCpuSeconds() / seconds
				u.reservedCores += float64(task.GetResources().GetCpuMillis()) / 1000
			}
			u.peak = max(u.peak, task.GetExit().GetPeakMemoryBytes())
			u.requested = max(u.requested, task.GetResources().GetMemoryBytes())
			byRole[task.GetRole()] = u
		}
		var processes, replaced int
		for _, p := range measured.GetProcesses() {
			id, err := taskid.Parse(p.GetTaskId())
			if err != nil || p.GetStep() != step.GetName() {
				continue
			}
			processes++
			if !slices.ContainsFunc(step.GetTasks(), func(t *weirv1.Task) bool { return t.GetId() == p.GetTaskId() }) {
				u := byRole[id.Role]
				u.cpu, u.peak = u.cpu+p.GetCpuSeconds(), max(u.peak, p.GetPeakMemoryBytes())
				u.requested = max(u.requested, p.GetReserved().GetMemoryBytes())
				byRole[id.Role] = u
				replaced++
			}
		}
		for _, role := range []weirv1.Role{weirv1.Role_ROLE_WORKER, weirv1.Role_ROLE_PS, weirv1.Role_ROLE_COMMAND} {
			if u := byRole[role]; u.peak > 0 && u.reservedCores > 0 { // A process of the role has exited.
				rows = append(rows, []string{
					"  " + step.GetName(), output.Enum(role), output.Duration(time.Duration(u.cpu*float64(time.Second))) + " CPU time",
					fmt.Sprintf("peak memory %s of %s", humanize.Bytes(u.peak), humanize.Bytes(u.requested)),
					fmt.Sprintf("mean %.2f of %.3g cores", u.cores, u.reservedCores),
				})
			}
		}
		for _, total := range measured.GetSteps() {
			if total.GetStep() != step.GetName() || processes < 2 {
				continue
			}
			count := fmt.Sprint(processes, " processes")
			if replaced > 0 {
				count += fmt.Sprintf(", %d replaced", replaced)
			}
			rows = append(rows, []string{"  " + step.GetName(), "total", count, "peak memory " + humanize.Bytes(total.GetPeakMemoryBytes()), ""})
		}
	}
	if len(rows) > 0 {
		fmt.Fprintln(w, "\nresource usage")
		_ = output.Table(w, rows)
	}
}

// printSlices prints the metrics of an evaluation per data slice, if there are any. Metrics that no slice has are
// omitted.
func printSlices(w io.Writer, step *weirv1.Step) {
	var dataSlices []map[string]any
	if json.Unmarshal([]byte(step.GetOutputs()["slices"]), &dataSlices) != nil || len(dataSlices) == 0 {
		return
	}
	columns := slices.DeleteFunc([]string{
		"slice", "value", "records", "accuracy", "log_loss", "auc", "group_auc", "calibration", "pinball_loss", "poisson_deviance", "tweedie_deviance", "rmse",
		"loss", "perplexity",
	}, func(column string) bool {
		return !slices.ContainsFunc(dataSlices, func(slice map[string]any) bool { return slice[column] != nil })
	})
	rows := [][]string{strings.Split(strings.ToUpper(strings.ReplaceAll(strings.Join(columns, " "), "_", "-")), " ")}
	for _, slice := range dataSlices {
		row := make([]string, len(columns))
		for i, column := range columns {
			switch value := slice[column].(type) {
			case string:
				row[i] = value
			case float64:
				row[i] = fmt.Sprintf("%.4f", value)
				if column == "records" {
					row[i] = fmt.Sprintf("%.0f", value)
				}
			}
		}
		rows = append(rows, row)
	}
	fmt.Fprintf(w, "\nslices of %s\n", step.GetName())
	_ = output.Table(w, rows)
}

// PrintExplanation prints the outcome of a finished run. For a failure, it adds the root cause, the relevant log lines
// and suggested next steps.
func PrintExplanation(ctx context.Context, client weirv1.ControlClient, w io.Writer, run *weirv1.Run) error {
	explanation, err := client.ExplainRun(ctx, &weirv1.ExplainRunRequest{Run: run.GetId()})
	if err != nil {
		return err
	}
	if run.GetEndedAt() == nil {
		return nil // The step lines already show the status.
	}
	fmt.Fprintf(w, "\n%s\n", explanation.GetSentence())
	if explanation.GetCause() == nil {
		if explanation.GetState() == weirv1.RunState_RUN_STATE_CANCELLED && len(explanation.GetAdvice()) > 1 {
			// there is advice besides how to resume the run
			return printAdvice(w, explanation)
		}
		return nil
	}
	fmt.Fprintln(w, "  "+describeCause(explanation.GetCause()))
	if lines := explanation.GetCause().GetLines(); len(lines) > 0 {
		fmt.Fprintln(w)
		for i, line := range lines {
			mark := " "
			if int32(i) == explanation.GetCause().GetGuilty() {
				mark = ">"
			}
			fmt.Fprintf(w, "%s %6d  %s\n", mark, line.GetNumber(), lastUpdate(excerptLine(explanation, i)))
		}
	}
	return printAdvice(w, explanation)
}

// lastUpdate returns what a terminal would show of a line that a progress bar has rewritten.
func lastUpdate(line string) string {
	line = strings.TrimRight(line, "\r")
	return line[strings.LastIndexByte(line, '\r')+1:]
}

func printAdvice(w io.Writer, explanation *weirv1.ExplainRunResponse) error {
	fmt.Fprintln(w, "\nnext steps")
	const maxAligned = 72 // A longer command would push the texts of all others off the screen.
	width := 0
	for _, advice := range explanation.GetAdvice() {
		if n := utf8.RuneCountInString(advice.GetCommand()); n <= maxAligned {
			width = max(width, n)
		}
	}
	for _, advice := range explanation.GetAdvice() {
		if err := output.Printf(w, "  %-*s  %s\n", width, advice.GetCommand(), advice.GetText()); err != nil {
			return err
		}
	}
	return nil
}

// describeCause formats where and when a failure occurred, and how the process exited.
func describeCause(c *weirv1.Cause) string {
	words := []string{"step " + c.GetStep()}
	if c.GetStep() == "" {
		words[0] = "no step"
	}
	if c.GetRun() > 0 {
		words[0] += fmt.Sprintf(" of run %d", c.GetRun())
	}
	if c.GetMaxAttempts() > 1 {
		words = append(words, fmt.Sprintf("attempt %d of %d", c.GetAttempt(), c.GetMaxAttempts()))
	}
	if task := c.GetTask(); task != nil {
		words = append(words, c.GetProcess()+" on "+task.GetNode(), describeExit(task.GetExit()))
	}
	if c.GetTime() != nil {
		words = append(words, c.GetTime().AsTime().Local().Format("15:04:05"))
	}
	return strings.Join(words, ", ")
}

func describeExit(exit *weirv1.Exit) string {
	switch {
	case exit.GetOutOfMemory():
		return "out of memory"
	case exit.GetSignal() != "":
		return exit.GetSignal()
	case exit.GetCode() == 0 && wording.Stalled.In(exit.GetMessage()): // The failure was recorded before the kill.
		return "stalled"
	case exit.GetCode() == 0 && exit.GetWithNode(): // The code is unknown, or does not mean success.
		return "interrupted"
	}
	return fmt.Sprintf("exit code %d", exit.GetCode())
}
