package runs

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/progress"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
	"google.golang.org/protobuf/proto"
)

// watchRun follows a run until it has finished and returns its last state. If it has failed, the caller must call
// PrintExplanation, which shows the error.
func watchRun(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, run string) (*weirv1.Run, error) {
	out := cmd.OutOrStdout()
	view, stopLogs := NewWatcher(out, cmdline.IsVerbose(cmd)), func() {}
	if terminal, ok := view.(*terminalWatcher); ok {
		stopLogs = terminal.followLogs(ctx, client, run)
	}
	if !cmdline.IsVerbose(cmd) {
		view = explainedWatcher{view}
	}
	last, err := Follow(ctx, client, run, view)
	stopLogs()
	if ctx.Err() != nil && last != nil {
		fmt.Fprintf(out, "stopped watching; the run continues. To watch it again: weir run watch %d\n", last.GetNumber())
		return last, exitcode.Silent(exitcode.Canceled)
	}
	return last, err
}

// NewWatcher returns a view of every event if verbose is set. Otherwise it returns a view of the progress, which is
// redrawn in place on a terminal.
func NewWatcher(out io.Writer, verbose bool) Watcher {
	if verbose {
		return &eventWatcher{out: out}
	}
	if file, ok := out.(*os.File); ok && term.IsTerminal(int(file.Fd())) && os.Getenv("TERM") != "dumb" {
		return &terminalWatcher{out: file, meters: make(meters)}
	}
	return newProgressWatcher(out)
}

// redrawInterval is how often an unchanged run is shown again, so that elapsed times and wait reasons stay current.
const redrawInterval = 500 * time.Millisecond

// Follow passes every update of a run to view, and repeats the last one every redrawInterval, until the run finishes.
// It survives leader changes, and returns the last state that it received.
func Follow(ctx context.Context, client weirv1.ControlClient, run string, view Watcher) (*weirv1.Run, error) {
	login.StopExplaining(client) // The view shows the reason instead.
	watchCtx, stop := context.WithCancel(ctx)
	defer stop()
	updates := make(chan *weirv1.WatchRunResponse)
	done := make(chan error, 1)
	go func() { done <- runview.Watch(watchCtx, client, run, updates) }()
	ticks := time.Tick(redrawInterval)
	var last *weirv1.WatchRunResponse
	for {
		select {
		case last = <-updates:
		case err := <-done:
			return last.GetRun(), err
		case <-ticks:
		}
		if last != nil {
			view.Show(last.GetRun(), last.GetProgress(), login.LeaderlessReason(client))
		}
	}
}

// runExit returns the error that carries the exit code for a run's final state, or nil if it succeeded.
func runExit(run *weirv1.Run) error {
	switch run.GetState() {
	case weirv1.RunState_RUN_STATE_FAILED:
		return exitcode.Silent(exitcode.Failed)
	case weirv1.RunState_RUN_STATE_CANCELLED:
		return exitcode.Silent(exitcode.Canceled)
	default:
		return nil
	}
}

// Watcher displays a run. Show is called repeatedly with the same state while nothing changes. leaderless is the reason
// why the cluster has no leader, or empty if it has one.
type Watcher interface {
	Show(run *weirv1.Run, progress []*weirv1.Progress, leaderless string)
}

// silentWatcher shows nothing.
type silentWatcher struct{}

// Show implements Watcher.
func (silentWatcher) Show(*weirv1.Run, []*weirv1.Progress, string) {}

// terminalWatcher redraws the state of a run in place.
type terminalWatcher struct {
	out    *os.File
	lines  int
	meters meters
	// lastLog is the last line that a task wrote.
	lastLog atomic.Pointer[weirv1.LogLine]
}

// followLogs keeps lastLog up to date until stop is called. Errors are ignored, because the log line is optional.
func (w *terminalWatcher) followLogs(ctx context.Context, client weirv1.ControlClient, run string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		stream, err := client.ReadLogs(ctx, &weirv1.ReadLogsRequest{Run: run, Tail: 1, Follow: true})
		for err == nil {
			var response *weirv1.ReadLogsResponse
			response, err = stream.Recv()
			for _, line := range response.GetLines() {
				if !isRoutineLog(line.GetText()) {
					w.lastLog.Store(line)
				}
			}
		}
	}()
	return func() { cancel(); <-done }
}

// isRoutineLog reports whether a line is an informational log record of Weir's own workers and servers.
func isRoutineLog(line string) bool {
	return (strings.HasPrefix(line, "time=") && strings.Contains(line, " level=INFO ")) ||
		(strings.HasPrefix(line, `{"time":`) && strings.Contains(line, `"level":"INFO"`))
}

// Show implements Watcher.
func (w *terminalWatcher) Show(run *weirv1.Run, reports []*weirv1.Progress, leaderless string) {
	width := output.TerminalWidth(w.out)
	lines := drawRun(run, reports, w.meters, width, time.Now())
	if leaderless != "" {
		lines = append(lines, progress.Wrap("  ! ", leaderless, width)...)
	}
	if line := w.lastLog.Load(); line != nil && run.GetEndedAt() == nil {
		lines = append(lines, fmt.Sprintf("  %s: %s", runview.TaskName(line), output.OneLine(line.GetText())))
	}
	if _, height, err := term.GetSize(int(w.out.Fd())); err == nil && height > 2 && run.GetEndedAt() == nil {
		lines = fitHeight(lines, height-1)
	}
	var text strings.Builder
	if w.lines > 0 {
		fmt.Fprintf(&text, "\x1b[%dA", w.lines)
	}
	for _, line := range lines {
		fmt.Fprintf(&text, "\x1b[2K%s\n", humanize.Truncate(line, width)) // A wrapped line would break the count of lines to redraw.
	}
	text.WriteString("\x1b[J") // Erase what is left of a taller drawing.
	w.lines = len(lines)
	// A closed terminal cannot show an error either.
	_, _ = io.WriteString(w.out, text.String())
}

// maxNotices is how many of its latest notices a step shows on a terminal.
const maxNotices = 4

// drawRun is DescribeRun for a live display. Below each step it adds the latest notices and the reason why the step waits.
func drawRun(run *weirv1.Run, reports []*weirv1.Progress, m meters, width int, now time.Time) []string {
	notices := make(map[string][]progress.Notice)
	for _, n := range progress.Notices(run) {
		notices[n.Event.GetStep()] = append(notices[n.Event.GetStep()], n)
	}
	lines := []string{describeHeader(run, now)}
	for _, stall := range describeStalls(run, now) {
		lines = append(lines, progress.Wrap(stallMark, stall, width)...)
	}
	addNotices := func(indent string, list []progress.Notice) {
		for _, n := range list[max(len(list)-maxNotices, 0):] {
			mark := "! "
			if n.Recovery {
				mark = "↻ "
			}
			lines = append(lines, progress.Wrap(indent+mark, n.Text, width)...)
		}
	}
	addNotices("  ", notices[""])
	for _, step := range run.GetSteps() {
		const indent = "      "
		lines = append(lines, stepLine(run, step, describeStep(step, reports, m, "", now)))
		addNotices(indent, notices[step.GetName()])
		if leak := explain.Leak(run, step); leak != "" {
			lines = append(lines, progress.Wrap(indent+"! ", leak, width)...)
		}
		repeatsReason := func(n progress.Notice) bool { return n.Text == step.GetReason() }
		if reason := reasonOf(step); reason != "" && !slices.ContainsFunc(notices[step.GetName()], repeatsReason) {
			lines = append(lines, progress.Wrap(indent, reason, width)...)
		}
	}
	return lines
}

// fitHeight shortens a drawing that is taller than the terminal, because lines that scroll away cannot be redrawn. Steps
// that have succeeded or have not been queued are dropped first.
func fitHeight(lines []string, height int) []string {
	if len(lines) <= height {
		return lines
	}
	excess := len(lines) - height + 1
	var kept []string
	for _, line := range lines {
		if excess > 0 && (strings.HasPrefix(line, "  ✓") || strings.HasPrefix(line, "  ·")) {
			excess--
			continue
		}
		kept = append(kept, line)
	}
	return append(kept[:height-1], fmt.Sprintf("  … %d more lines", len(lines)-height+1))
}

var stepMarks = map[weirv1.StepState]string{
	weirv1.StepState_STEP_STATE_WAITING:   "·",
	weirv1.StepState_STEP_STATE_QUEUED:    "○",
	weirv1.StepState_STEP_STATE_RUNNING:   "▶",
	weirv1.StepState_STEP_STATE_SUCCEEDED: "✓",
	weirv1.StepState_STEP_STATE_FAILED:    "✗",
	weirv1.StepState_STEP_STATE_SKIPPED:   "–",
	weirv1.StepState_STEP_STATE_CANCELLED: "–",
}

const stallMark = "  ! "

// describeStalls returns a sentence for each stalled training job of a run.
func describeStalls(run *weirv1.Run, now time.Time) (stalls []string) {
	for _, step := range run.GetSteps() {
		if stall := explain.TrainingStall(step, now); stall != "" {
			stalls = append(stalls, step.GetName()+" has been "+stall)
		}
	}
	return stalls
}

// DescribeRun returns a status line for the run, followed by its stalls and a line for each step.
func DescribeRun(run *weirv1.Run, reports []*weirv1.Progress, now time.Time) []string {
	lines := []string{describeHeader(run, now)}
	for _, stall := range describeStalls(run, now) {
		lines = append(lines, stallMark+stall)
	}
	for _, step := range run.GetSteps() {
		text := describeStep(step, reports, make(meters), lastFailure(run, step), now)
		lines = append(lines, strings.TrimRight(stepLine(run, step, text+"  "+reasonOf(step)), " "))
	}
	return lines
}

func describeHeader(run *weirv1.Run, now time.Time) string {
	state := stateOf(run.GetState(), run.GetPruned() != "") + exactnessMark(run.GetNotExact())
	return fmt.Sprintf("%s  run %d  %s  %s", titleOf(summary.Of(run)), run.GetNumber(), state,
		output.Duration(Elapsed(run.GetStartedAt(), run.GetEndedAt(), now)))
}

// stepLine puts the state and name of a step before text, aligned with the other steps of the run.
func stepLine(run *weirv1.Run, step *weirv1.Step, text string) string {
	width := 0
	for _, other := range run.GetSteps() {
		width = max(width, len(other.GetName()))
	}
	return fmt.Sprintf("  %s %-*s  %s", stepMarks[step.GetState()], width, step.GetName(), text)
}

// reasonOf returns why a step waits, was skipped or failed, or "".
func reasonOf(step *weirv1.Step) string {
	if step.GetState() == weirv1.StepState_STEP_STATE_SUCCEEDED || step.GetTrainingStall() != nil { // A stall includes the reason.
		return ""
	}
	return step.GetReason()
}

// countReplaced returns the number of a step's processes that were replaced after a failure. Step.Restarts alone is not
// enough: it includes only restarts that count against the step's limit.
func countReplaced(step *weirv1.Step) int {
	n := 0
	for _, task := range step.GetTasks() {
		planned := step.GetSkippedIncarnations() + task.GetPreemptions()
		if slices.ContainsFunc(step.GetGroups(), (*weirv1.TaskGroup).GetMemoryGrows) { // A restart with more memory is not a failure.
			planned += task.GetRequeues()
		}
		restarts := int(task.GetIncarnation()) - 1 // The first incarnation is not a restart.
		n += max(restarts-int(planned), 0)
	}
	return max(n, int(step.GetRestarts()))
}

// lastFailure describes the most recent process failure of a running step, or returns "". Without it, a training job
// that keeps losing processes would merely look slow.
func lastFailure(run *weirv1.Run, step *weirv1.Step) string {
	if step.GetState() != weirv1.StepState_STEP_STATE_RUNNING {
		return ""
	}
	if explain.Leak(run, step) != "" {
		return "memory grows with each step; see 'weir run show'"
	}
	for _, event := range slices.Backward(run.GetEvents()) {
		if event.GetKind() == weirv1.EventKind_EVENT_KIND_TASK_LOST && event.GetStep() == step.GetName() {
			return event.GetMessage()
		}
	}
	return ""
}

// describeStep formats the status of a step. failure describes its most recent process failure, if any.
func describeStep(step *weirv1.Step, reports []*weirv1.Progress, m meters, failure string, now time.Time) string {
	var words []string
	if run, _, reused := strings.Cut(step.GetReusedFrom(), "/"); reused {
		words = append(words, "cached from run "+run)
	} else if step.GetStartedAt() == nil {
		words = append(words, output.Enum(step.GetState()))
	} else if p := reportOf(step, reports); p != nil && step.GetTrainingStall() != nil {
		p = proto.CloneOf(p)
		p.ExamplesPerSecond = 0 // The rate is from before the stall, so it and any ETA are stale.
		words = append(words, progress.Bar(p)+" "+progress.Training(p, "", 0))
	} else if p != nil {
		words = append(words, progress.Bar(p)+" "+progress.Running(step, p, m.eta(step, p, now)))
	} else {
		words = append(words, fmt.Sprintf("%5s", output.Duration(workflow.Worked(step, now))))
	}
	if result := progress.Result(step); result != "" {
		words = append(words, result)
	}
	if children := step.GetChildren(); loops.Count(children).Total > 0 && step.GetState() != weirv1.StepState_STEP_STATE_WAITING {
		words = append(words, describeChildren(children))
	}
	if c := step.GetCheckpoint(); c.GetFile() != "" && step.GetState() != weirv1.StepState_STEP_STATE_SUCCEEDED {
		text := "checkpoint "
		if saved := explain.ScriptCheckpoint(step); saved != "" {
			text = saved + ", "
		}
		words = append(words, text+output.Age(c.GetCommittedAt(), now))
	}
	if workers := elasticWorkers(step); workers != nil && step.GetState() == weirv1.StepState_STEP_STATE_RUNNING {
		size, unit := len(step.GetAssignment().GetWorkers()), "workers"
		if step.GetGang() != nil {
			size, unit = len(step.GetTasks()), "processes"
		}
		words = append(words, fmt.Sprintf("%d of %d..%d %s", size, workers.Count, workers.Most, unit))
	}
	if n := int(step.GetPreemptions()); n > 0 {
		words = append(words, humanize.Amount(n, "preemption"))
	}
	if n := countReplaced(step); n > 0 {
		text := humanize.Plural(n, "process", "processes") + " replaced"
		if failure != "" {
			text += ", last: " + failure
		}
		words = append(words, text)
	}
	return strings.Join(words, "  ")
}

// elasticWorkers returns the elastic group of a training job or command, or nil for other steps.
func elasticWorkers(step *weirv1.Step) *weirv1.TaskGroup {
	for _, group := range step.GetGroups() {
		if group.GetMost() > group.GetCount() {
			return group
		}
	}
	return nil
}
