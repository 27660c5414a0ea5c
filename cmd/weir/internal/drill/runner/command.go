package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/devcluster"
	"github.com/weir-ml/weir/cmd/weir/internal/drill"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/runview"
)

// drillCommand runs a command without faults, and then as often as it takes to inject all faults of the plan.
func (r *runner) drillCommand(ctx context.Context) (*drill.Result, error) {
	undisturbed := func() (drill.CommandRun, error) {
		fmt.Fprintln(r.Log, "running the command without faults")
		job, err := r.runCommand(ctx, nil, 0)
		return job.observed, err
	}
	baseline, err := undisturbed()
	if err != nil {
		return nil, err
	}
	if baseline.Failure != "" {
		return nil, exitcode.Usagef("run %d: the command failed even without faults: %s", baseline.Number, baseline.Failure)
	}
	fmt.Fprintf(r.Log, "  %s, %s, %s\n", humanize.Plural(baseline.Processes, "process", "processes"),
		humanize.Amount(len(baseline.Checkpoints), "checkpoint"), humanize.Amount(len(baseline.Outputs), "output"))
	result := &drill.Result{Clean: baseline.Digest(), Command: true, CleanOutputs: baseline.Outputs}
	if violation := drill.JudgeBaseline(baseline); violation != "" {
		result.AddCommandRun(baseline, violation)
		return result, nil
	}
	for seed, start := r.Seed, time.Now(); seed == r.Seed || time.Since(start) < r.Duration; seed++ {
		faults, skipped := r.Plan.DrawForCommand(seed, baseline, r.cluster != nil)
		if seed == r.Seed {
			result.Skipped = skipped
		}
		if len(faults) == 0 {
			break
		}
		for len(faults) > 0 {
			fmt.Fprintf(r.Log, "run %d with faults (%d remaining)\n", len(result.Observed)+1, len(faults))
			job, err := r.runCommand(ctx, faults, 2*baseline.Duration+stallTimeout)
			if err != nil {
				return result, err
			}
			violation, err := drill.JudgeCommand(job.observed, baseline, undisturbed)
			result.AddCommandRun(job.observed, violation)
			if err != nil || violation != "" {
				return result, err
			}
			missed := job.missed(faults)
			for _, f := range faults {
				if !slices.Contains(missed, f) {
					result.Fired = append(result.Fired, f.Fault)
				}
			}
			if len(missed) == len(faults) { // The later faults may have been blocked by the first.
				result.Skipped = append(result.Skipped, faults[0].String()+": the command finished first")
				missed = missed[1:]
			}
			faults = missed
		}
	}
	return result, nil
}

// commandJob is the state of one run of a command under observation.
type commandJob struct {
	*runner
	run      *weirv1.Run
	step     *weirv1.Step
	observed drill.CommandRun
	pending  []drill.CommandFault

	victims []string  // tasks that the last fault kills
	endsAt  time.Time // when the last fault ends
	// recoveredAt is the number of checkpoints when all processes were running again after the last fault, or -1 until
	// then. dueAt is when to inject the next fault, or zero while its checkpoint is outstanding.
	recoveredAt int
	dueAt       time.Time
	// progressedAt is the time of the last checkpoint or fault, or the last time at which the step was not running.
	progressedAt time.Time
}

// commandTick is how often a run of a command is checked for a fault that is due.
const commandTick = 10 * time.Millisecond

// runCommand runs the command to completion, injecting each fault once the command has recovered from the previous one.
// If timeout is not 0, it abandons a run that goes that long without a checkpoint.
func (r *runner) runCommand(ctx context.Context, faults []drill.CommandFault, timeout time.Duration) (*commandJob, error) {
	job := &commandJob{runner: r, pending: faults, recoveredAt: -1, progressedAt: time.Now()}
	run, name, err := r.submit(ctx, nil)
	if err != nil {
		return job, err
	}
	job.run, job.step = run, runview.Step(run, name)
	start := time.Now()
	err = r.follow(ctx, run, commandTick, func(update *weirv1.WatchRunResponse) (bool, error) {
		if update != nil {
			job.run, job.step = update.GetRun(), runview.Step(update.GetRun(), name)
		}
		for saved := job.step.GetCheckpoint(); uint64(len(job.observed.Checkpoints)) < saved.GetVersion(); job.progressedAt = time.Now() {
			job.observed.Checkpoints = append(job.observed.Checkpoints, time.Now())
		}
		if job.step.GetStartedAt() == nil {
			job.progressedAt = time.Now()
		}
		return timeout == 0 || time.Since(job.progressedAt) < timeout, job.injectNext(ctx)
	})
	if err != nil {
		return job, err
	}
	job.observed.Number, job.observed.Duration, job.observed.Processes = run.GetNumber(), time.Since(start), len(job.step.GetTasks())
	job.observed.UsesGPUs = proc.UsesGPUs(job.step)
	job.recordOutcome(timeout)
	if err := r.awaitFaultsEnd(ctx, start); err != nil {
		return job, err
	}
	return job, job.readHits(ctx, start)
}

// isDue reports whether the command has stored a checkpoint since it recovered from the last fault, and the moment of
// the next fault has come.
func (job *commandJob) isDue() bool {
	isUnready := func(task *weirv1.Task) bool {
		return task.GetState() != weirv1.TaskState_TASK_STATE_RUNNING || slices.Contains(job.victims, task.GetId())
	}
	if tasks := job.step.GetTasks(); len(tasks) == 0 || slices.ContainsFunc(tasks, isUnready) || time.Now().Before(job.endsAt) {
		return false
	}
	saved, next := len(job.observed.Checkpoints), job.pending[0]
	if isRank := next.Role == fault.Command || next.Host; isRank && next.Index >= len(job.step.GetTasks()) {
		return false // The plan has made the gang elastic, and it has shrunk.
	}
	if job.recoveredAt < 0 {
		job.recoveredAt = saved
	}
	if job.dueAt.IsZero() && uint64(saved) >= next.Version && (saved > job.recoveredAt || job.endsAt.IsZero()) {
		job.dueAt = time.Now().Add(next.Delay)
	}
	return !job.dueAt.IsZero() && !time.Now().Before(job.dueAt)
}

// injectNext sends the next fault if it is due.
func (job *commandJob) injectNext(ctx context.Context) error {
	if len(job.pending) == 0 || !job.isDue() {
		return nil
	}
	f, tasks := job.pending[0].Fault, job.step.GetTasks()
	job.pending = job.pending[1:]
	job.victims = nil
	job.recoveredAt = -1
	job.dueAt = time.Time{}
	job.endsAt = time.Now().Add(max(f.For, job.Plan.Interval()))
	job.progressedAt = job.endsAt
	node := devcluster.AgentName(f.Index)
	if f.Host {
		node = tasks[f.Index].GetNode()
	}
	for _, task := range tasks {
		if f.Kind.IsFatal() && (f.Role == fault.Command || task.GetNode() == node) {
			job.victims = append(job.victims, task.GetId())
		}
	}
	target := fmt.Sprintf("rank %d", f.Index)
	if f.Role == fault.Agent {
		target = "the agent of " + node
	}
	fmt.Fprintf(job.Log, "  after checkpoint %d: %s %s\n", len(job.observed.Checkpoints), f.Kind, target)
	if f.Role == fault.Agent {
		return job.cluster.send(node, f.Fault)
	}
	planned := faultProto(f, tasks[f.Index].GetIncarnation())
	planned.Role, planned.Step = weirv1.Role_ROLE_COMMAND, job.step.GetName()
	_, err := job.client.PlanFaults(ctx, &weirv1.PlanFaultsRequest{Run: job.run.GetId(), Faults: []*weirv1.Fault{planned}})
	if status.Code(err) == codes.FailedPrecondition { // The command has just finished, so the fault counts as missed.
		return nil
	}
	return err
}

// recordOutcome records the failure or the outputs of the command.
func (job *commandJob) recordOutcome(timeout time.Duration) {
	if job.run.GetEndedAt() == nil {
		job.observed.Failure = fmt.Sprintf("it neither finished nor stored a checkpoint for %v", timeout.Round(time.Second))
		return
	}
	if job.step.GetState() != weirv1.StepState_STEP_STATE_SUCCEEDED {
		job.observed.Failure = cmp.Or(job.run.GetFailure().GetMessage(), job.step.GetReason(), "it was canceled")
		return
	}
	job.observed.Outputs = make(map[string]string)
	for name, value := range job.step.GetOutputs() {
		var file cas.File
		if json.Unmarshal([]byte(value), &file) == nil && file.Name != "" && file.Digest != "" {
			value = "a file with digest " + file.Digest
		}
		if name != "notes" && !slices.Contains(job.Plan.IgnoreOutputs, name) {
			job.observed.Outputs[name] = value
		}
	}
}

// readHits records the faults that fired, as the agents logged them.
func (job *commandJob) readHits(ctx context.Context, since time.Time) error {
	lines, err := job.fetchLogs(ctx, job.run, job.step.GetName())
	if err != nil {
		return err
	}
	o := &job.observed
	for _, line := range lines {
		if event, ok := fault.ParseEvent(line.GetText()); ok {
			role, index := parseTaskID(line.GetTaskId())
			o.Hits = append(o.Hits, drill.Hit{Fault: drill.Fault{Role: role, Index: index, Fault: event.Fault}, At: event.At, Task: line.GetTaskId()})
		}
	}
	if job.cluster != nil {
		o.Hits = append(o.Hits, job.cluster.hits(since)...)
	}
	slices.SortStableFunc(o.Hits, func(a, b drill.Hit) int { return a.At.Compare(b.At) })
	for i, hit := range o.Hits { // Record the actual version, so that users can reproduce the fault.
		saved, _ := slices.BinarySearchFunc(o.Checkpoints, hit.At, time.Time.Compare)
		o.Hits[i].Fault.Version = uint64(saved)
	}
	return nil
}

// missed returns the faults that did not fire.
func (job *commandJob) missed(faults []drill.CommandFault) []drill.CommandFault {
	faults = slices.Clone(faults)
	for _, hit := range job.observed.Hits {
		matches := func(f drill.CommandFault) bool { return f.Point == hit.Fault.Point && f.Kind == hit.Fault.Kind }
		if i := slices.IndexFunc(faults, matches); i >= 0 {
			faults = slices.Delete(faults, i, i+1)
		}
	}
	return faults
}
