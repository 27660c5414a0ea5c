package explain

import (
	"encoding/json"
	"fmt"
	"math/bits"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
)

// rejectedRecord matches the error for a record on which a module's prepare fails, and captures the file or the record.
var rejectedRecord = regexp.MustCompile(`^(.+?): .+?: prepare failed: `)

// adviseFailed suggests next actions for a failed run, the most promising first.
func (f Facts) adviseFailed(c *weirv1.Cause) []*weirv1.Advice {
	var list []*weirv1.Advice
	step := proc.FindStep(f.Failed, c.Step)
	retry := f.retry("Retry", nil)
	if workflow.IsJob(f.Run) {
		return f.adviseJob(c, step, retry)
	}
	if f.Run.GetStartError() != "" {
		return []*weirv1.Advice{{Kind: "command", Text: "Fix the cause, then trigger the schedule", Command: TriggerCommand(f.Run)}}
	}
	if step.GetApproval() != nil {
		retry.Text = "Request the approval again"
		return []*weirv1.Advice{retry}
	}
	if c.Task.GetExit().GetGpuFailure() != nil {
		return []*weirv1.Advice{
			{Kind: "command", Text: "Check the node's GPUs; if they pass, the code may cause the error", Command: "weir drill gpus " + c.Task.GetNode()},
			retry,
		}
	}
	if f.Failed.GetFailure().GetTask().GetExit().GetLostCheckpoint() && f.Run.GetParent() == "" { // Any reuse would read it again.
		command := fmt.Sprintf("weir submit --from-run %d --fresh", f.Run.GetNumber())
		return []*weirv1.Advice{{Kind: "command", Text: "Train again, because a checkpoint is lost", Command: command}, retry}
	}
	if isStall(c.Task) {
		return f.adviseStalled(c, retry)
	}
	if hasNoScore(step.GetChildren()) { // A retry would keep every trial, and fail in the same way.
		list = append(list, &weirv1.Advice{
			Kind: "command", Text: "List the trials and their scores", Command: fmt.Sprintf("weir run items %d --step %s", f.Failed.GetNumber(), c.Step),
		})
		if f.Run.GetParent() == "" {
			list = append(list, &weirv1.Advice{
				Kind: "submit", Text: "Fix the code or the search space and resubmit",
				Command: fmt.Sprintf("weir submit FILE --from-run %d", f.Run.GetNumber()),
			})
		}
		return list
	}
	if fork.IsRejected(f.Run, step) {
		return f.adviseRejectedFork(c)
	}
	list = f.adviseMoved() // Any other retry would keep the old versions.
	switch c.Kind {
	case kindMemory:
		setting := "resources.memory"
		if c.Task.GetRole() == weirv1.Role_ROLE_PS {
			setting = "resources.servers.memory"
		}
		if size := nextMemoryLimit(c.LimitBytes); size > 0 {
			list = append(list, f.retryWith(c, setting, Size(size), "Retry with "+formatSize(size)))
		}
	case kindTimeout:
		newTimeout := 2 * time.Duration(step.GetTimeoutMs()) * time.Millisecond
		list = append(list, f.retryWith(c, "timeout", newTimeout.String(), "Retry with a timeout of "+humanize.Duration(newTimeout)))
	case kindNonFinite:
		list = append(list, f.adviseNonFinite(c, step)...)
	case kindSignal, kindNode:
		list = append(list, retry)
	case kindData:
		if name := f.inputOf(c.Message); name != "" {
			list = append(list, &weirv1.Advice{
				Kind: "retry", Text: "Retry with a different " + name, Command: fmt.Sprintf("weir run retry %d -p %s=FILE", f.Run.GetNumber(), name),
			})
		}
	}
	if f.Run.GetParent() == "" {
		subject := "the workflow"
		if file, _, ok := strings.Cut(c.Place, ":"); ok && isUserFile(file) {
			subject = file
			if c.Kind == kindData { // The error may just as well be in a setting or a formula.
				subject += " or the workflow,"
			}
		}
		if found := rejectedRecord.FindStringSubmatch(c.Message); found != nil {
			subject = "or remove " + found[1] + ", or handle it in prepare,"
		}
		if c.Kind == kindExit || c.Kind == kindData || c.Kind == kindStart || c.Kind == kindOther {
			forks, resubmissions := f.adviseScriptFork(step), f.adviseResubmit("Fix "+subject)
			if len(forks) > 0 {
				resubmissions[0].Text += ", to train from scratch"
			}
			list = slices.Concat(list, forks, resubmissions)
		}
	}
	if workflow.TraitsOf(step.GetOperator()).Validates && (c.Kind == kindData || c.Kind == kindExit) && f.Failed == f.Run {
		list = append(list, f.adviseNewData(step)...)
	}
	if (c.Kind == kindExit && !c.Task.GetExit().GetPermanent()) || c.Kind == kindOther {
		list = append(list, retry)
	}
	if line := f.errorLineNumber(); line > 0 {
		command := fmt.Sprintf("weir run logs %d --from-line %d", f.Run.GetNumber(), max(line, 11)-10)
		list = append(list, &weirv1.Advice{Kind: "log", Text: "Open the log at the error", Command: command, Step: f.Run.GetFailure().GetStep(), Line: line})
	} else if c.Task != nil {
		command := fmt.Sprintf("weir run logs %d --step %s", f.Run.GetNumber(), f.Run.GetFailure().GetStep())
		list = append(list, &weirv1.Advice{Kind: "log", Text: "Open the log", Command: command, Step: f.Run.GetFailure().GetStep()})
	}
	if _, runsCode := workflow.CodeOf(step); runsCode && c.Kind == kindExit && step.GetJob() == nil {
		list = append(list, &weirv1.Advice{
			Kind: "command", Text: "Debug the step on this machine", Command: fmt.Sprintf("weir run debug %d %s", f.Failed.GetNumber(), c.Step),
		})
	}
	if c.Run > 0 {
		list = append(list, &weirv1.Advice{Kind: "run", Text: fmt.Sprintf("Open run %d", c.Run), Command: fmt.Sprintf("weir run show %d", c.Run), Run: c.Run})
	}
	if f.Earlier != nil {
		list = append(list, f.compare("which succeeded"))
	}
	return list
}

// adviseJob is adviseFailed for a Slurm batch job, which has a script instead of settings.
func (f Facts) adviseJob(c *weirv1.Cause, step *weirv1.Step, retry *weirv1.Advice) (list []*weirv1.Advice) {
	number, spec := f.Run.GetNumber(), f.Run.Steps[0].Job
	resubmit := func(text, option string) {
		program := map[bool]string{true: "sbatch %s SCRIPT", false: "srun %s COMMAND"}[spec.Kind == weirv1.JobKind_JOB_KIND_BATCH]
		list = append(list, &weirv1.Advice{Kind: "command", Text: text, Command: fmt.Sprintf(program, option)})
	}
	switch size := nextMemoryLimit(c.LimitBytes); {
	case f.Run.Job.Array != nil:
		retry.Text = "Retry the unsuccessful tasks"
		return []*weirv1.Advice{{Kind: "command", Text: "List the array tasks", Command: fmt.Sprintf("sacct -X -j %d", number)}, retry}
	case c.Kind == kindMemory && size > 0:
		resubmit("Resubmit with "+formatSize(size), "--mem="+slurm.FormatSize(size))
	case c.Kind == kindTimeout:
		newTimeout := 2 * time.Duration(step.GetTimeoutMs()) * time.Millisecond
		resubmit("Resubmit with a time limit of "+humanize.Duration(newTimeout), "--time="+slurm.FormatDuration(newTimeout))
	case spec.Kind == weirv1.JobKind_JOB_KIND_BATCH && (spec.Requeue == nil || *spec.Requeue):
		list = append(list, retry)
	}
	return append(list, &weirv1.Advice{Kind: "log", Text: "Open the log", Command: fmt.Sprintf("weir run logs %d", number), Step: workflow.JobStepName})
}

func (f Facts) compare(what string) *weirv1.Advice {
	return &weirv1.Advice{
		Kind: "compare", Text: fmt.Sprintf("Compare with run %d, %s", f.Earlier.GetNumber(), what), Run: f.Earlier.GetNumber(),
		Command: fmt.Sprintf("weir run compare %d %d", f.Earlier.GetNumber(), f.Run.GetNumber()),
	}
}

func (f Facts) errorLineNumber() uint64 {
	if f.ErrorLine < 0 || f.ErrorLine >= len(f.Lines) {
		return 0
	}
	return f.Lines[f.ErrorLine].GetNumber()
}

// retry returns the advice to retry the run with the given settings overridden.
func (f Facts) retry(text string, settings map[string]any) *weirv1.Advice {
	advice := &weirv1.Advice{Kind: "retry", Text: text, Command: fmt.Sprintf("weir run retry %d", f.Run.GetNumber())}
	body := "{}"
	if len(settings) > 0 {
		content, err := json.Marshal(map[string]any{"settings": settings})
		if err != nil {
			panic("cause: " + err.Error()) // Numbers and strings always marshal.
		}
		body = string(content)
	}
	for name, value := range settings {
		advice.Command += fmt.Sprintf(" --set %s=%v", name, value)
	}
	advice.Request = &weirv1.AdvisedRequest{Method: "POST", Path: fmt.Sprintf("/api/v1/runs/%d/retry", f.Run.GetNumber()), Body: body}
	return advice
}

// retryWith returns the advice to retry with one setting of the failed step changed.
func (f Facts) retryWith(c *weirv1.Cause, setting string, value any, text string) *weirv1.Advice {
	return f.retry(text, map[string]any{strings.Join(append(f.Path, c.Step), "/") + "." + setting: value})
}

// nextMemoryLimit returns the smallest power of two that is at least twice limit, or 0 if limit is 0.
func nextMemoryLimit(limit uint64) uint64 {
	if limit == 0 {
		return 0
	}
	return 1 << bits.Len64(2*limit-1)
}

func rateOf(step *weirv1.Step) (rate float64, ok bool) {
	var config struct{ Optimizer struct{ Rate float64 } }
	return config.Optimizer.Rate, json.Unmarshal([]byte(step.GetConfig()), &config) == nil && config.Optimizer.Rate > 0
}

// inputOf returns the name of the input whose file is named at the start of message, or "".
func (f Facts) inputOf(message string) string {
	for name, value := range f.Run.GetInputs() {
		var path string
		if json.Unmarshal([]byte(value), &path) == nil && strings.Contains(path, "/") && strings.HasPrefix(message, filepath.Base(path)+":") {
			return name
		}
	}
	return ""
}

// blockingRun matches the runs that a wait reason names as holding the missing resources.
var blockingRun = regexp.MustCompile(`\brun (\d+)\b`)

func (f Facts) adviseActive(waits []*weirv1.Wait) []*weirv1.Advice {
	list := f.adviseApprovals()
	mentioned := map[uint64]bool{f.Run.GetNumber(): true}
	for _, wait := range waits {
		for _, found := range blockingRun.FindAllStringSubmatch(wait.Reason, -1) {
			if number, err := strconv.ParseUint(found[1], 10, 64); err == nil && !mentioned[number] {
				mentioned[number] = true
				list = append(list, &weirv1.Advice{
					Kind: "run", Text: fmt.Sprintf("Open run %d, which blocks this run", number), Command: fmt.Sprintf("weir run show %d", number), Run: number,
				})
			}
		}
	}
	if slices.ContainsFunc(f.Run.GetSteps(), waitsForNodes) && len(waits) > 0 {
		list = append(list, &weirv1.Advice{Kind: "queue", Text: "Show the queue position", Command: fmt.Sprintf("weir queue why %d", f.Run.GetNumber())})
	}
	return append(list, &weirv1.Advice{
		Kind: "cancel", Text: "Cancel", Command: fmt.Sprintf("weir run cancel %d", f.Run.GetNumber()),
		Request: &weirv1.AdvisedRequest{Method: "POST", Path: fmt.Sprintf("/api/v1/runs/%d/cancel", f.Run.GetNumber()), Body: "{}"},
	})
}

func waitsForNodes(step *weirv1.Step) bool {
	return step.State == weirv1.StepState_STEP_STATE_QUEUED && step.Reason != "" && len(step.Groups) > 0
}

func (f Facts) adviseSucceeded(o *weirv1.Outcome) []*weirv1.Advice {
	var list []*weirv1.Advice
	for _, model := range o.Models {
		name := fmt.Sprintf("%s@%d", model.Model, model.Version)
		if len(model.Deployments) > 0 {
			list = append(list, &weirv1.Advice{
				Kind: "predict", Text: "Get a prediction from " + name, Command: "weir predict " + model.Deployments[0] + " --file FILE",
			})
			continue
		}
		list = append(list, &weirv1.Advice{
			Kind: "deploy", Text: "Deploy " + name, Command: "weir deploy " + name,
			Request: &weirv1.AdvisedRequest{Method: "POST", Path: "/api/v1/deployments", Body: fmt.Sprintf(`{"deployments": [{"model": %q}]}`, name)},
		})
	}
	if f.Earlier != nil {
		list = append(list, f.compare("the previous successful run"))
	}
	return list
}

// leakKills is how many out-of-memory kills in a row, with progress between them, indicate a leak.
const leakKills = 3

// Leak diagnoses a training step whose worker keeps running out of memory, although each new process trains for a while.
// Such a job continues indefinitely, because progress resets its restart budget, but loses time with every restart. A
// worker that needs too much memory from the start makes no progress, and fails the step instead. The result is empty if
// there is no such pattern.
func Leak(run *weirv1.Run, step *weirv1.Step) string {
	for _, task := range step.GetTasks() {
		if task.GetRole() != weirv1.Role_ROLE_WORKER {
			continue
		}
		if versions := lastOOMKills(run, path.Dir(task.GetId())); len(versions) >= leakKills {
			steps := (versions[len(versions)-1] - versions[0]) / uint64(len(versions)-1)
			return fmt.Sprintf("%s ran out of memory %d times, about every %s training steps, so its memory probably grows with each step; "+
				"look for tensors that the model keeps between steps, such as in a list, a cache or a loss summed without "+
				"detach() or item(); raising resources.memory only delays the next restart",
				ProcessName(task.Role, task.Index), len(versions), humanize.Count(steps))
		}
	}
	return ""
}

// lastOOMKills returns the versions at which the latest processes of a slot ran out of memory, as far back as they
// strictly increase. A slot is a task id without its incarnation. Losses with other causes are skipped.
func lastOOMKills(run *weirv1.Run, slot string) (versions []uint64) {
	for _, event := range slices.Backward(run.GetEvents()) {
		if event.GetKind() != weirv1.EventKind_EVENT_KIND_TASK_LOST || !event.GetExit().GetOutOfMemory() || path.Dir(event.GetTaskId()) != slot {
			continue
		}
		if n := len(versions); n > 0 && event.GetVersion() >= versions[n-1] {
			break
		}
		versions = append(versions, event.GetVersion())
	}
	slices.Reverse(versions)
	return versions
}

// leakWarning returns the first warning that Leak finds among the run's steps, worded as the continuation of a sentence.
func (f Facts) leakWarning() string {
	for _, step := range f.Run.GetSteps() {
		if leak := Leak(f.Run, step); leak != "" {
			return ". In " + step.GetName() + ", " + leak
		}
	}
	return ""
}

// TriggerCommand returns the command that starts the schedule of a run again, for the same logical time.
func TriggerCommand(run *weirv1.Run) string {
	command := "weir schedule trigger " + run.GetSchedule()
	if at := run.GetLogicalTime().GetTime(); at != "" {
		command += " --time " + at
	}
	return command
}
