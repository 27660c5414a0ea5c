package state_test

import (
	"fmt"
	"path"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/training"
	"google.golang.org/protobuf/proto"
)

// invariantChecker checks each state transition of a history against rules that are independent of the implementation.
type invariantChecker struct {
	runs    map[string]*weirv1.Run // before the entry
	desired map[string]bool        // tasks that were desired before the entry
	// These counters show whether the histories exercised the checks.
	successes, assignments, preemptions int
}

// In any history and under any format, a step succeeds only once and only on the report of a desired task, no node is
// overcommitted, and every assignment is complete.
func TestRandomHistoriesKeepInvariants(t *testing.T) {
	w := new(invariantChecker)
	for seed := range uint64(3 * state.Format) {
		work := newWorkload(100 + seed)
		work.format = uint32(1 + seed%state.Format)
		if seed >= 2*state.Format {
			work.format = state.Format
		}
		work.copies = true // Earlier formats ignore this.
		w.recordState(work, nil)
		for i := range 200 {
			entry := work.next()
			before := proto.CloneOf(entry)
			result := work.apply(entry)
			if err := w.check(work, before, result.Err); err != nil {
				t.Fatalf("seed %d, entry %d, %v: %v", seed, i, before, err)
			}
		}
		work.settle(t)
		for _, run := range stateview.Runs(work.Machine, 100) {
			if run.EndedAt == nil {
				t.Errorf("seed %d: run %s never finishes: %v", seed, run.Id, run.Steps)
			}
		}
	}
	if w.successes < 50 || w.assignments < 50 || w.preemptions < 10 {
		t.Errorf("the histories had only %d successes, %d assignments and %d preemptions", w.successes, w.assignments, w.preemptions)
	}
}

func (w *invariantChecker) recordState(l *workload, runs []*weirv1.Run) {
	w.runs, w.desired = make(map[string]*weirv1.Run), make(map[string]bool)
	for _, run := range runs {
		w.runs[run.Id] = run
	}
	for _, spec := range stateview.Desired(l.Machine) {
		w.desired[spec.TaskId] = true
	}
}

// check compares the state with the one before entry.
func (w *invariantChecker) check(l *workload, entry *weirv1.Entry, applyErr error) error {
	runs := stateview.Runs(l.Machine, 1000)
	defer w.recordState(l, runs)
	if err := checkNodes(l, runs); err != nil {
		return err
	}
	if err := checkDemands(l); err != nil {
		return err
	}
	for _, run := range runs {
		before := w.runs[run.Id]
		if before == nil || entry.GetRetry().GetRunId() == run.Id {
			continue
		}
		if applyErr != nil && !proto.Equal(before, run) {
			return fmt.Errorf("a rejected entry changed run %s", run.Id)
		}
		for _, step := range run.Steps {
			i := slices.IndexFunc(before.Steps, func(s *weirv1.Step) bool { return s.Name == step.Name })
			if i < 0 {
				return fmt.Errorf("step %s is new", step.Name)
			}
			if err := w.checkStep(entry, before.Steps[i], step); err != nil {
				return fmt.Errorf("run %s, step %s: %w", run.Id, step.Name, err)
			}
		}
	}
	return nil
}

// stepTransitions lists the step states that may follow each state, possibly through several transitions in one entry.
var stepTransitions = map[weirv1.StepState]string{
	weirv1.StepState_STEP_STATE_WAITING:   "WQRSKFC",
	weirv1.StepState_STEP_STATE_QUEUED:    "QRSFC",
	weirv1.StepState_STEP_STATE_RUNNING:   "QRSFC",
	weirv1.StepState_STEP_STATE_SUCCEEDED: "S", weirv1.StepState_STEP_STATE_SKIPPED: "K",
	weirv1.StepState_STEP_STATE_FAILED: "F", weirv1.StepState_STEP_STATE_CANCELLED: "C",
}

var stateLetters = map[weirv1.StepState]string{
	weirv1.StepState_STEP_STATE_WAITING: "W", weirv1.StepState_STEP_STATE_QUEUED: "Q", weirv1.StepState_STEP_STATE_RUNNING: "R",
	weirv1.StepState_STEP_STATE_SUCCEEDED: "S", weirv1.StepState_STEP_STATE_SKIPPED: "K", weirv1.StepState_STEP_STATE_FAILED: "F",
	weirv1.StepState_STEP_STATE_CANCELLED: "C",
}

func (w *invariantChecker) checkStep(entry *weirv1.Entry, before, after *weirv1.Step) error {
	if letter := stateLetters[after.State]; letter == "" || !slices.Contains([]byte(stepTransitions[before.State]), letter[0]) {
		return fmt.Errorf("%v became %v", before.State, after.State)
	}
	succeeded := weirv1.StepState_STEP_STATE_SUCCEEDED
	if after.State != succeeded && len(after.Outputs) > 0 {
		return fmt.Errorf("step is %v but has outputs: %v", after.State, after.Outputs)
	}
	if after.Attempt < before.Attempt || after.Attempt > after.MaxAttempts {
		return fmt.Errorf("attempt %d after %d, of %d", after.Attempt, before.Attempt, after.MaxAttempts)
	}
	if after.State == succeeded && before.State != succeeded && after.Operator != "deploy" {
		if err := w.checkSuccess(entry, before); err != nil {
			return err
		}
	}
	if after.Preemptions != before.Preemptions {
		w.preemptions++
		return checkPreemption(before, after)
	}
	if entry.GetPreempt() != nil && (after.Attempt != before.Attempt || after.Restarts != before.Restarts || after.State != before.State) {
		return fmt.Errorf("a preemption that did not requeue the step changed it to %v", after)
	}
	if after.Assignment != nil && !proto.Equal(before.Assignment, after.Assignment) {
		w.assignments++
		return checkAssignment(entry, before.Assignment, after)
	}
	return nil
}

// checkPreemption checks that a preempted step was preemptible, and is requeued in the same attempt with no assigned or
// desired process.
func checkPreemption(before, after *weirv1.Step) error {
	if before.Operator == "command" && !before.GetPreemptible() {
		return fmt.Errorf("a non-preemptible step was preempted")
	}
	if after.State != weirv1.StepState_STEP_STATE_QUEUED || after.Attempt != before.Attempt || after.Preemptions != before.Preemptions+1 ||
		after.Yield != nil || len(after.Assignment.GetWorkers()) > 0 || after.Assignment.GetLineage() < before.Assignment.GetLineage() {
		return fmt.Errorf("invalid step after a preemption: %v", after)
	}
	for _, task := range after.Tasks {
		if task.EndedAt == nil && !task.Preempted {
			return fmt.Errorf("task %s of a preempted step is still desired", task.Id)
		}
	}
	return nil
}

// checkSuccess checks that a step succeeded on the report of a task that was desired at that time (I8).
func (w *invariantChecker) checkSuccess(entry *weirv1.Entry, before *weirv1.Step) error {
	w.successes++
	id := entry.GetDelivery().GetTaskId()
	if status := entry.GetTaskStatus(); status != nil {
		id = status.TaskId
	}
	task, err := taskid.Parse(id)
	if err != nil || !w.desired[id] || task.Step != before.Name || task.Attempt != before.Attempt {
		return fmt.Errorf("succeeded in attempt %d on the report of task %q", before.Attempt, id)
	}
	return nil
}

// checkDemands checks that waiting gangs have unique keys, and that a starting or stalled step requests only one gang.
func checkDemands(l *workload) error {
	gangs, _ := l.Waiting(l.now)
	keys, kinds := make(map[string]bool), make(map[string]schedule.Kind)
	for _, gang := range gangs {
		kind, known := kinds[gang.SpreadGroup]
		conflicts := kind != gang.Kind || kind == schedule.Start || kind == schedule.Stalled
		if keys[gang.Key] || (known && !stateview.IsServing(gang.Key) && gang.SpreadGroup != "" && conflicts) {
			return fmt.Errorf("%s waits beside another gang of its step: %v", gang.Key, gangs)
		}
		keys[gang.Key], kinds[gang.SpreadGroup] = true, gang.Kind
	}
	return nil
}

// checkNodes checks that the live tasks of steps do not exceed the capacity of any node.
func checkNodes(l *workload, runs []*weirv1.Run) error {
	used := make(map[string]*weirv1.Resources)
	for _, run := range runs {
		for _, step := range run.Steps {
			for _, task := range step.Tasks {
				if task.State == weirv1.TaskState_TASK_STATE_ENDED || task.State == weirv1.TaskState_TASK_STATE_LOST || step.Operator == "deploy" {
					continue
				}
				sum := used[task.Node]
				if sum == nil {
					sum = new(weirv1.Resources)
					used[task.Node] = sum
				}
				sum.CpuMillis += task.Resources.GetCpuMillis()
				sum.MemoryBytes += task.Resources.GetMemoryBytes()
			}
		}
	}
	for _, node := range l.Nodes() {
		if u := used[node.Name]; u.GetCpuMillis() > node.Capacity.CpuMillis || u.GetMemoryBytes() > node.Capacity.MemoryBytes {
			return fmt.Errorf("processes of steps have %v of node %s, which offers %v", u, node.Name, node.Capacity)
		}
	}
	return nil
}

// checkAssignment checks that each replica and partition is assigned to exactly one listed task, and that fences only
// increase.
func checkAssignment(entry *weirv1.Entry, before *weirv1.Assignment, step *weirv1.Step) error {
	a := step.Assignment
	if before != nil && (!training.FenceOf(before.Fence).Less(training.FenceOf(a.Fence)) || a.Lineage < before.Lineage) {
		return fmt.Errorf("assignment %v of lineage %d after %v of lineage %d", a.Fence, a.Lineage, before.Fence, before.Lineage)
	}
	for _, side := range []struct {
		members []*weirv1.Member
		parts   uint32
	}{{a.Workers, a.Replicas}, {a.Servers, a.Partitions}} {
		var assigned []uint32
		for _, member := range side.members {
			assigned = append(assigned, member.Indices...)
			task := slices.IndexFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Id == member.TaskId })
			// A placement that evicts several processes leaves the assignment from before the last server's eviction.
			replaced := slices.ContainsFunc(entry.GetPlacements().GetPlacements(), func(p *weirv1.Placement) bool {
				return path.Dir(p.TaskId) == path.Dir(member.TaskId)
			})
			if (task < 0 && !replaced) || (task >= 0 && step.Tasks[task].Address != member.Address) {
				return fmt.Errorf("the assignment lists the unknown task %s", member.TaskId)
			}
		}
		slices.Sort(assigned)
		for i := range side.parts {
			if len(assigned) != int(side.parts) || assigned[i] != i {
				return fmt.Errorf("assigned indexes %v, want all of %d", assigned, side.parts)
			}
		}
	}
	return checkCopies(entry, before, a)
}

// checkCopies checks that each partition has a primary, that its copies are on different servers, and that its fence
// changes exactly when its copies do (B7). Within a lineage, a copy must join before it is listed, and at least one
// listed copy must remain.
func checkCopies(entry *weirv1.Entry, before, after *weirv1.Assignment) error {
	if len(after.Copies) == 0 {
		return nil
	}
	old, now := training.GangOf(before), training.GangOf(after)
	for p := range now.Partitions {
		copies := &now.Partitions[p]
		if len(copies.Listed) == 0 || slices.Contains(copies.Listed, copies.Joining) {
			return fmt.Errorf("partition %d has copies %v", p, copies)
		}
		listed := slices.Clone(copies.Listed)
		slices.Sort(listed)
		if len(slices.Compact(listed)) < len(copies.Listed) || slices.Contains(listed, "") {
			return fmt.Errorf("partition %d has copies %v", p, copies)
		}
		if before == nil || before.Lineage != after.Lineage || !old.Replicated {
			if copies.Fence != training.FenceOf(after.Fence) {
				return fmt.Errorf("partition %d begins with fence %v in lineage %d, which has %v", p, copies.Fence, after.Lineage, after.Fence)
			}
			continue
		}
		oldCopies := &old.Partitions[p]
		changed := !oldCopies.Same(copies) || (entry.GetCopy() != nil && int(entry.GetCopy().Partition) == p)
		want := oldCopies.Fence
		if changed {
			want = wire.Fence{Incarnation: after.Fence.Incarnation, Index: after.Fence.Index}
		}
		if copies.Fence != want {
			return fmt.Errorf("partition %d has fence %v and copies %v, after %v with %v", p, copies.Fence, copies, oldCopies.Fence, oldCopies)
		}
		for _, task := range copies.Listed {
			if !oldCopies.Has(task) {
				return fmt.Errorf("partition %d lists %s, which had no copy: %v after %v", p, task, copies, oldCopies)
			}
		}
		inherited := copies.Primary() == oldCopies.Joining && copies.Inherited == oldCopies.Fence // rule B9
		if !inherited && !slices.ContainsFunc(copies.Listed, func(task string) bool {
			return slices.Contains(oldCopies.Listed, task) || (task == oldCopies.Joining && task == entry.GetCopy().GetTaskId()) // This completes the move of a single copy.
		}) {
			return fmt.Errorf("partition %d keeps none of its copies: %v after %v", p, copies, oldCopies)
		}
	}
	return nil
}
