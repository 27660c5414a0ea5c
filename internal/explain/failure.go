package explain

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/humanize"
)

// The kinds of causes, see weirv1.Cause.
const (
	memory  = "memory"
	exited  = "exit"
	signal  = "signal"
	late    = "time"
	node    = "node"
	data    = "data"
	numbers = "numbers"
	start   = "start"
	other   = "other"
)

// fallTogether is how close to each other processes end of which one has torn down the others.
const fallTogether = 3 * time.Second

// Blamed returns the process that made a run fail; nil if none did. Where several ended one after the other, it is the one that had a reason
// of its own, and otherwise the first.
func Blamed(run *weirv1.Run) *weirv1.Task {
	last := run.GetFailure().GetTask()
	if last == nil {
		return nil
	}
	id, err := state.ParseTaskID(last.GetId())
	if err != nil {
		return last
	}
	blamed, weight := last, weigh(last.GetExit())
	end := last.GetEndedAt().AsTime()
	for _, event := range slices.Backward(run.GetEvents()) {
		lost, err := state.ParseTaskID(event.GetTaskId())
		if event.GetKind() != weirv1.EventKind_EVENT_KIND_TASK_LOST || err != nil || lost.Step != id.Step || lost.Attempt != id.Attempt {
			continue
		}
		at := event.GetTime().AsTime()
		if at.After(end) || event.GetExit().GetRejected() || event.GetExit().GetNodeFault() { // These were requeued.
			continue
		}
		if end.Sub(at) > fallTogether {
			break
		}
		end = at
		if w := weigh(event.GetExit()); w >= weight && event.GetTaskId() != last.GetId() {
			blamed, weight = taskOf(run, lost, event), w
		}
	}
	return blamed
}

// Speaker returns the process whose log tells most about why a run failed: the one to blame, or one of those that were ended with their step.
func Speaker(run *weirv1.Run) *weirv1.Task {
	if blamed := Blamed(run); blamed != nil {
		return blamed
	}
	if tasks := stepNamed(run, run.GetFailure().GetStep()).GetTasks(); len(tasks) > 0 {
		return tasks[0]
	}
	return nil
}

// weigh says how surely the reason for which a process ended is its own. One that has lost another one says so at its end, too.
func weigh(exit *weirv1.Exit) int {
	switch {
	case exit.GetOutOfMemory():
		return 3
	case exit.GetPermanent():
		return 2
	case exit.GetWithNode(), exit.GetSignal() != "":
		return 1
	}
	return 0
}

// taskOf returns a process of which an event tells. If another one has taken its place since, the event is all that is known.
func taskOf(run *weirv1.Run, id state.TaskID, event *weirv1.Event) *weirv1.Task {
	task := &weirv1.Task{
		Id: event.GetTaskId(), Role: id.Role, Index: id.Index, Incarnation: id.Incarnation, Pid: event.GetPid(), Exit: event.GetExit(), EndedAt: event.GetTime(),
		State: weirv1.TaskState_TASK_STATE_LOST,
	}
	step := stepNamed(run, id.Step)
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
	if _, rest, ok := strings.Cut(event.GetMessage(), " on "); ok {
		task.Node, _, _ = strings.Cut(rest, " ")
	}
	return task
}

// cause collects the facts about a failure.
func (f Facts) cause() *weirv1.Cause {
	run := f.Failed
	failure, task := run.GetFailure(), Blamed(run)
	step := stepNamed(run, failure.GetStep())
	c := &weirv1.Cause{
		Kind: other, Step: failure.GetStep(), Attempt: failure.GetAttempt(), MaxAttempts: step.GetMaxAttempts(), Message: failure.GetMessage(),
		Time: step.GetEndedAt(), Lines: f.Lines, Guilty: int32(f.Guilty), Place: f.Place,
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
	if children := stepNamed(f.Run, f.Run.GetFailure().GetStep()).GetChildren(); children.GetLoop() {
		for _, child := range children.GetList() {
			c.AllRuns++
			if child.GetState() == weirv1.RunState_RUN_STATE_FAILED {
				c.FailedRuns++
			}
		}
	}
	if step.GetTimeoutMs() > 0 && strings.Contains(c.Message, "longer than its timeout") {
		c.Kind = late
	}
	if task == nil {
		return c
	}
	exit := task.GetExit()
	c.Task, c.Process, c.Message = task, Process(task.GetRole(), task.GetIndex()), f.said(step, task)
	if task.GetEndedAt() != nil {
		c.Time = task.GetEndedAt()
	}
	c.Kind = kindOf(exit, c.Message)
	if c.Kind == memory {
		c.UsedBytes, c.LimitBytes = exit.GetPeakMemoryBytes(), task.GetResources().GetMemoryBytes()
	}
	return c
}

// said returns what a process tells of its end.
func (f Facts) said(step *weirv1.Step, task *weirv1.Task) string {
	message := task.GetExit().GetMessage()
	if task.GetRole() == weirv1.Role_ROLE_COMMAND && task.GetExit().GetCode() != 0 && !task.GetExit().GetPermanent() && !task.GetExit().GetWithNode() && f.Guilty >= 0 && f.Guilty < len(f.Lines) {
		message = strings.TrimSpace(f.Lines[f.Guilty].GetText())
	}
	return strings.TrimPrefix(message, step.GetOperator()+": ")
}

// atLine matches messages that name a line of a file, or a column.
var atLine = regexp.MustCompile(`^\S+:\d+: |\bcolumn\b`)

func kindOf(exit *weirv1.Exit, message string) string {
	switch {
	case exit.GetOutOfMemory():
		return memory
	case exit.GetWithNode():
		return node
	case exit.GetSignal() != "":
		return signal
	case exit.GetCode() == 127:
		return start
	case strings.Contains(message, "not finite"):
		return numbers
	case exit.GetPermanent() && atLine.MatchString(message):
		return data
	}
	return exited
}

var ordinals = []string{"", "first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth"}

// try names a try of a step that had several.
func try(attempt uint32) string {
	switch {
	case attempt < 2:
		return ""
	case int(attempt) < len(ordinals):
		return ", " + ordinals[attempt] + " attempt"
	}
	return fmt.Sprintf(", attempt %d", attempt)
}

// tellFailure says in one sentence why a run failed, and which of its steps that is about.
func (f Facts) tellFailure(c *weirv1.Cause) (step, sentence string) {
	step = f.Run.GetFailure().GetStep()
	how := f.tellCause(c)
	switch {
	case step == "" && f.Run.GetStartError() != "":
		return "", "The run could not start: " + f.Run.GetStartError()
	case step == "":
		return "", capital(how) + try(c.Attempt)
	case f.Failed == f.Run:
		return step, step + how + try(c.Attempt)
	case c.AllRuns > 1:
		where := fmt.Sprintf("run %d", c.Run)
		if child := Child(f.Run); child.GetEach() != "" {
			where += " with " + describeEach(child)
		}
		return step, fmt.Sprintf("%s failed in %d of %d runs, first in %s: %s%s", step, c.FailedRuns, c.AllRuns, where, strings.TrimPrefix(c.Step+how, step+" failed: "), try(c.Attempt))
	}
	return step, fmt.Sprintf("%s failed in child run %d: %s%s%s", step, c.Run, c.Step, how, try(c.Attempt))
}

// crashes are signals that a program gets for a mistake of its own.
var crashes = []string{"SIGSEGV", "SIGBUS", "SIGABRT", "SIGILL", "SIGFPE", "SIGTRAP"}

// tellCause goes on behind the name of a step.
func (f Facts) tellCause(c *weirv1.Cause) string {
	if c.Task == nil {
		return " failed: " + c.Message
	}
	who := "the command"
	if c.Task.GetRole() != weirv1.Role_ROLE_COMMAND {
		who = c.Process
	}
	if c.Task.GetNode() != "" {
		who += " on " + c.Task.GetNode()
	}
	switch c.Kind {
	case memory:
		if c.UsedBytes*10 >= c.LimitBytes*9 && c.LimitBytes > 0 {
			return fmt.Sprintf(" failed: %s ran out of memory (%s)", who, usage(c.UsedBytes, c.LimitBytes))
		}
		return fmt.Sprintf(" failed: %s exceeded its memory limit of %s", who, spaced(c.LimitBytes))
	case signal:
		if slices.Contains(crashes, c.Task.GetExit().GetSignal()) {
			return fmt.Sprintf(" failed: %s crashed with %s", who, c.Task.GetExit().GetSignal())
		}
		return fmt.Sprintf(" failed: %s was killed by %s, which Weir did not send", who, c.Task.GetExit().GetSignal())
	case node:
		return fmt.Sprintf(" failed: %s %s", who, c.Message)
	}
	if c.Message == "" {
		return fmt.Sprintf(" failed: %s exited with code %d and no error message", f.command(c, who), c.Task.GetExit().GetCode())
	}
	if c.Place != "" && !strings.Contains(c.Message, c.Place) {
		return fmt.Sprintf(" failed: %s (%s)", c.Message, c.Place)
	}
	return " failed: " + c.Message
}

func spaced(size uint64) string {
	value, unit := humanize.BinaryUnit(size)
	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0") + " " + unit
}

// command returns the line that was run, or who ran it.
func (f Facts) command(c *weirv1.Cause, who string) string {
	var config struct{ Command []string }
	if json.Unmarshal([]byte(stepNamed(f.Failed, c.Step).GetConfig()), &config) != nil || len(config.Command) == 0 {
		return who
	}
	line := []rune(strings.Join(config.Command, " "))
	if len(line) > 60 {
		line = append(line[:59], '…')
	}
	return "'" + strings.ReplaceAll(string(line), "\n", " ") + "'"
}
