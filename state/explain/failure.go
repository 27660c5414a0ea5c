package explain

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow/loops"
	"github.com/weir-ml/weir/workflow/wording"
)

// The values of weirv1.Cause.Kind.
const (
	kindMemory    = "memory"
	kindExit      = "exit"
	kindSignal    = "signal"
	kindTimeout   = "time"
	kindNode      = "node"
	kindData      = "data"
	kindNonFinite = "numbers"
	kindStart     = "start"
	kindOther     = "other"
)

// cascadeWindow is the longest gap between two task exits that still counts as one failure causing the other.
const cascadeWindow = 3 * time.Second

// Blamed returns the task that caused a run to fail, or nil if none did. In a cascade of exits, it picks the task whose
// exit most clearly has its own cause, and the earliest among equals.
func Blamed(run *weirv1.Run) *weirv1.Task {
	last := run.GetFailure().GetTask()
	if last == nil {
		return nil
	}
	if isDivergedScript(run) { // Its processes have not failed.
		return nil
	}
	id, err := taskid.Parse(last.GetId())
	if err != nil {
		return last
	}
	blamed, weight := last, blameWeight(last.GetExit())
	end := last.GetEndedAt().AsTime()
	for _, event := range slices.Backward(run.GetEvents()) {
		lost, err := taskid.Parse(event.GetTaskId())
		if event.GetKind() != weirv1.EventKind_EVENT_KIND_TASK_LOST || err != nil || lost.Step != id.Step || lost.Attempt != id.Attempt {
			continue
		}
		at := event.GetTime().AsTime()
		if at.After(end) || event.GetExit().GetRejected() || event.GetExit().GetNodeFault() { // These were requeued, not failed.
			continue
		}
		if end.Sub(at) > cascadeWindow {
			break
		}
		end = at
		if w := blameWeight(event.GetExit()); w >= weight && event.GetTaskId() != last.GetId() {
			blamed, weight = taskOf(run, lost, event), w
		}
	}
	return blamed
}

// QuotedError returns the error message of a failed run if its explanation shows that message, and otherwise "". The
// explanation paraphrases kills and lost nodes, and quotes a child run's own error.
func QuotedError(run *weirv1.Run) string {
	step := proc.FindStep(run, run.GetFailure().GetStep())
	if run.GetState() != weirv1.RunState_RUN_STATE_FAILED || step.GetChildren() != nil {
		return ""
	}
	task := Blamed(run)
	if task == nil {
		return run.GetFailure().GetMessage()
	}
	exit := task.GetExit()
	if exit.GetOutOfMemory() || exit.GetWithNode() || exit.GetSignal() != "" {
		return ""
	}
	return exit.GetMessage()
}

// LogTask returns the task whose log best explains a run's failure: the blamed task, or else the first task of the
// failed step.
func LogTask(run *weirv1.Run) *weirv1.Task {
	if blamed := Blamed(run); blamed != nil {
		return blamed
	}
	if tasks := proc.FindStep(run, run.GetFailure().GetStep()).GetTasks(); len(tasks) > 0 {
		return tasks[0]
	}
	return nil
}

// blameWeight rates how likely an exit is to be a root cause. A plain error ranks lowest, because a task that loses a
// peer also exits with a plain error.
func blameWeight(exit *weirv1.Exit) int {
	switch {
	case exit.GetOutOfMemory(), exit.GetGpuFailure() != nil:
		return 3
	case exit.GetPermanent():
		return 2
	case exit.GetWithNode(), exit.GetSignal() != "":
		return 1
	}
	return 0
}

// taskOf returns the task that an event refers to. If the task has been replaced, it is reconstructed from the event.
func taskOf(run *weirv1.Run, id taskid.ID, event *weirv1.Event) *weirv1.Task {
	task := &weirv1.Task{
		Id: event.GetTaskId(), Role: id.Role, Index: id.Index, Incarnation: id.Incarnation,
		Pid: event.GetPid(), Exit: event.GetExit(), EndedAt: event.GetTime(),
		State: weirv1.TaskState_TASK_STATE_LOST,
	}
	step := proc.FindStep(run, id.Step)
	for _, other := range step.GetTasks() {
		if other.GetId() == task.Id {
			return proto.CloneOf(other)
		}
	}
	for _, group := range step.GetGroups() {
		if group.GetRole() == id.Role {
			task.Resources = group.GetResources()
		}
	}
	if process := wording.Process.Find(event.GetMessage()); process != nil {
		task.Node = process[2]
	}
	return task
}

// cause collects the facts about a failure.
func (f Facts) cause() *weirv1.Cause {
	run := f.Failed
	failure, task := run.GetFailure(), Blamed(run)
	step := proc.FindStep(run, failure.GetStep())
	c := &weirv1.Cause{
		Kind: kindOther, Step: failure.GetStep(), Attempt: failure.GetAttempt(), MaxAttempts: step.GetMaxAttempts(), Message: failure.GetMessage(),
		Time: step.GetEndedAt(), Lines: f.Lines, Guilty: int32(f.ErrorLine), Place: f.Location,
	}
	if c.Time == nil {
		c.Time = run.GetEndedAt()
	}
	if len(f.Lines) == 0 {
		c.Guilty = -1
	}
	if run != f.Run {
		c.RunId, c.Run = run.GetId(), run.GetNumber()
	}
	if children := proc.FindStep(f.Run, f.Run.GetFailure().GetStep()).GetChildren(); children.GetLoop() {
		counts := loops.Count(children)
		c.AllRuns, c.FailedRuns = uint32(counts.Total), uint32(counts.Failed)
	}
	if step.GetTimeoutMs() > 0 && wording.Timeout.In(c.Message) {
		c.Kind = kindTimeout
	}
	if task == nil {
		return c
	}
	exit := task.GetExit()
	c.Task, c.Process, c.Message = task, ProcessName(task.GetRole(), task.GetIndex()), f.exitMessage(step, task)
	c.Time = cmp.Or(task.GetEndedAt(), c.Time)
	c.Kind = kindOf(exit, c.Message)
	if isStall(task) {
		diagnoseStall(c, step)
	}
	if c.Kind == kindMemory {
		c.UsedBytes, c.LimitBytes = exit.GetPeakMemoryBytes(), task.GetResources().GetMemoryBytes()
	}
	return c
}

// exitMessage returns a task's error message. For a failed command, that is the error line of its log.
func (f Facts) exitMessage(step *weirv1.Step, task *weirv1.Task) string {
	exit := task.GetExit()
	message := exit.GetMessage()
	isOwnFailure := task.GetRole() == weirv1.Role_ROLE_COMMAND && exit.GetCode() != 0 && !exit.GetPermanent() && !exit.GetWithNode()
	if isOwnFailure && exit.GetGpuFailure() == nil && f.ErrorLine >= 0 && f.ErrorLine < len(f.Lines) {
		message = describeErrorLine(f.Lines[f.ErrorLine].GetText())
	}
	return strings.TrimPrefix(message, step.GetOperator()+": ")
}

// dataError matches messages that name a line of a file or a column.
var dataError = regexp.MustCompile(`^\S+:\d+: |\bcolumn\b`)

func kindOf(exit *weirv1.Exit, message string) string {
	switch {
	case exit.GetOutOfMemory():
		return kindMemory
	case exit.GetWithNode():
		return kindNode
	case exit.GetSignal() != "":
		return kindSignal
	case exit.GetCode() == 127:
		return kindStart
	case strings.Contains(message, "not finite"):
		return kindNonFinite
	case exit.GetPermanent() && dataError.MatchString(message):
		return kindData
	}
	return kindExit
}

var ordinals = []string{"", "first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth"}

// attemptSuffix names the attempt in a sentence, or returns "" for the first attempt.
func attemptSuffix(attempt uint32) string {
	switch {
	case attempt < 2:
		return ""
	case int(attempt) < len(ordinals):
		return ", " + ordinals[attempt] + " attempt"
	}
	return fmt.Sprintf(", attempt %d", attempt)
}

// restartsSuffix reports that the failed step has used all its restarts, or returns "" if more would not have helped.
func (f Facts) restartsSuffix(c *weirv1.Cause) string {
	step := proc.FindStep(f.Failed, c.Step)
	if c.Task == nil || c.Task.GetExit().GetPermanent() || step.GetMaxRestarts() == 0 || step.GetRestarts() < step.GetMaxRestarts() {
		return ""
	}
	return fmt.Sprintf("; no restarts are left (restarts: %d)", step.GetMaxRestarts())
}

// describeFailure returns the step that failed and a sentence that explains why.
func (f Facts) describeFailure(c *weirv1.Cause) (step, summary string) {
	step = f.Run.GetFailure().GetStep()
	cause := f.describeCause(c)
	switch {
	case step == "" && f.Run.GetStartError() != "":
		return "", "The run could not start: " + f.Run.GetStartError()
	case step == "":
		return "", capitalize(cause) + attemptSuffix(c.Attempt)
	case f.Failed == f.Run:
		return step, step + cause + attemptSuffix(c.Attempt)
	case c.AllRuns > 1:
		location := fmt.Sprintf("run %d", c.Run)
		if child := FailedChild(f.Run); child.GetEach() != "" {
			location += " with " + describeEach(child)
		}
		return step, fmt.Sprintf("%s failed in %d of %d runs, first in %s: %s%s",
			step, c.FailedRuns, c.AllRuns, location, strings.TrimPrefix(c.Step+cause, step+" failed: "), attemptSuffix(c.Attempt))
	}
	return step, fmt.Sprintf("%s failed in child run %d: %s%s%s", step, c.Run, c.Step, cause, attemptSuffix(c.Attempt))
}

// crashSignals are the signals that indicate a bug in the program that receives them.
var crashSignals = []string{"SIGSEGV", "SIGBUS", "SIGABRT", "SIGILL", "SIGFPE", "SIGTRAP"}

// describeCause returns the part of the sentence that follows the step's name.
func (f Facts) describeCause(c *weirv1.Cause) string {
	if c.Task == nil {
		return " failed: " + c.Message
	}
	subject := "the command"
	if c.Task.GetRole() != weirv1.Role_ROLE_COMMAND {
		subject = c.Process
	}
	if c.Task.GetNode() != "" {
		subject += " on " + c.Task.GetNode()
	}
	switch c.Kind {
	case kindMemory:
		if c.UsedBytes*10 >= c.LimitBytes*9 && c.LimitBytes > 0 {
			return fmt.Sprintf(" failed: %s ran out of memory (%s)", subject, formatUsage(c.UsedBytes, c.LimitBytes))
		}
		return fmt.Sprintf(" failed: %s exceeded its memory limit of %s", subject, formatSize(c.LimitBytes))
	case kindSignal:
		if slices.Contains(crashSignals, c.Task.GetExit().GetSignal()) {
			return fmt.Sprintf(" failed: %s crashed with %s", subject, c.Task.GetExit().GetSignal())
		}
		return fmt.Sprintf(" failed: %s was killed by %s, which Weir did not send", subject, c.Task.GetExit().GetSignal())
	case kindNode:
		if exit := c.Task.GetExit(); exit.GetCode() != 0 || exit.GetSignal() != "" { // The message is a reason, without a verb.
			return fmt.Sprintf(" failed: %s was lost: %s", subject, c.Message)
		}
		return fmt.Sprintf(" failed: %s %s", subject, c.Message)
	}
	if c.Message == "" {
		return fmt.Sprintf(" failed: %s exited with code %d and no error message", f.command(c, subject), c.Task.GetExit().GetCode())
	}
	if c.Place != "" && !strings.Contains(c.Message, c.Place) {
		return fmt.Sprintf(" failed: %s (%s)", c.Message, c.Place)
	}
	return " failed: " + c.Message
}

func formatSize(size uint64) string {
	value, unit := humanize.BinaryUnit(size)
	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0") + " " + unit
}

// command returns the failed step's command line, quoted and truncated. If the step has no command line, it returns the
// argument who.
func (f Facts) command(c *weirv1.Cause, who string) string {
	var config struct{ Command []string }
	if json.Unmarshal([]byte(proc.FindStep(f.Failed, c.Step).GetConfig()), &config) != nil || len(config.Command) == 0 {
		return who
	}
	line := humanize.Truncate(strings.Join(config.Command, " "), 60)
	return "'" + strings.ReplaceAll(line, "\n", " ") + "'"
}
