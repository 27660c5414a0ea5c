package state_test

import (
	"fmt"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"google.golang.org/protobuf/proto"
)

// witness looks at the state after every entry of a history and knows what may follow what, from rules of its own.
type witness struct {
	runs    map[string]*weirv1.Run // as they were
	desired map[string]bool        // tasks that were wanted
	// successes and assignments say whether the histories had anything to look at.
	successes, assignments, preemptions int
}

// Whatever a busy cluster goes through, under the rules of any format: steps succeed once and by the word of a process that has a place,
// nothing gets more than its node has, and who carries what is said completely.
func TestAnyHistoryIsLegal(t *testing.T) {
	w := new(witness)
	for seed := range uint64(3 * state.Format) {
		life := newLife(100 + seed)
		if life.format = uint32(1 + seed%state.Format); seed >= 2*state.Format {
			life.format = state.Format
		}
		life.copies = true // which earlier formats do not look at
		w.remember(life, nil)
		for i := range 200 {
			entry := life.next()
			before := proto.CloneOf(entry)
			result := life.apply(entry)
			if err := w.check(life, before, result.Err); err != nil {
				t.Fatalf("seed %d, entry %d, %v: %v", seed, i, before, err)
			}
		}
		life.settle(t)
		for _, run := range life.Runs(100) {
			if run.EndedAt == nil {
				t.Errorf("seed %d: run %s never ends: %v", seed, run.Id, run.Steps)
			}
		}
	}
	if w.successes < 50 || w.assignments < 50 || w.preemptions < 10 {
		t.Errorf("the histories had %d successes, %d assignments and %d preemptions: too few to say anything", w.successes, w.assignments, w.preemptions)
	}
}

func (w *witness) remember(l *life, runs []*weirv1.Run) {
	w.runs, w.desired = make(map[string]*weirv1.Run), make(map[string]bool)
	for _, run := range runs {
		w.runs[run.Id] = run
	}
	for _, spec := range l.Desired() {
		w.desired[spec.TaskId] = true
	}
}

// check compares the state with the one before an entry.
func (w *witness) check(l *life, entry *weirv1.Entry, refused error) error {
	runs := l.Runs(1000)
	defer w.remember(l, runs)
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
		if refused != nil && !proto.Equal(before, run) {
			return fmt.Errorf("it was refused, and run %s has changed", run.Id)
		}
		for _, step := range run.Steps {
			i := slices.IndexFunc(before.Steps, func(s *weirv1.Step) bool { return s.Name == step.Name })
			if i < 0 {
				return fmt.Errorf("step %s came from nowhere", step.Name)
			}
			if err := w.checkStep(entry, before.Steps[i], step); err != nil {
				return fmt.Errorf("run %s, step %s: %w", run.Id, step.Name, err)
			}
		}
	}
	return nil
}

// reachable says which states of a step may follow one, also by several edges in one entry.
var reachable = map[weirv1.StepState]string{
	weirv1.StepState_STEP_STATE_WAITING:   "WQRSKFC",
	weirv1.StepState_STEP_STATE_QUEUED:    "QRSFC",
	weirv1.StepState_STEP_STATE_RUNNING:   "QRSFC",
	weirv1.StepState_STEP_STATE_SUCCEEDED: "S", weirv1.StepState_STEP_STATE_SKIPPED: "K",
	weirv1.StepState_STEP_STATE_FAILED: "F", weirv1.StepState_STEP_STATE_CANCELLED: "C",
}

var letters = map[weirv1.StepState]string{
	weirv1.StepState_STEP_STATE_WAITING: "W", weirv1.StepState_STEP_STATE_QUEUED: "Q", weirv1.StepState_STEP_STATE_RUNNING: "R",
	weirv1.StepState_STEP_STATE_SUCCEEDED: "S", weirv1.StepState_STEP_STATE_SKIPPED: "K", weirv1.StepState_STEP_STATE_FAILED: "F",
	weirv1.StepState_STEP_STATE_CANCELLED: "C",
}

func (w *witness) checkStep(entry *weirv1.Entry, before, after *weirv1.Step) error {
	if letter := letters[after.State]; letter == "" || !slices.Contains([]byte(reachable[before.State]), letter[0]) {
		return fmt.Errorf("%v became %v", before.State, after.State)
	}
	succeeded := weirv1.StepState_STEP_STATE_SUCCEEDED
	if after.State != succeeded && len(after.Outputs) > 0 {
		return fmt.Errorf("%v, and its outputs can be seen: %v", after.State, after.Outputs)
	}
	if after.Attempt < before.Attempt || after.Attempt > after.MaxAttempts {
		return fmt.Errorf("try %d after %d, of %d", after.Attempt, before.Attempt, after.MaxAttempts)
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
		return fmt.Errorf("a preemption that leaves it its room has made %v of it", after)
	}
	if after.Assignment != nil && !proto.Equal(before.Assignment, after.Assignment) {
		w.assignments++
		return checkAssignment(entry, before.Assignment, after)
	}
	return nil
}

// checkPreemption wants a step that may be preempted back in the queue: in the same try, with its checkpoint, and with no process that is wanted.
func checkPreemption(before, after *weirv1.Step) error {
	if before.Operator == "command" && !before.GetPreemptible() {
		return fmt.Errorf("it is preempted, and does not allow that")
	}
	if after.State != weirv1.StepState_STEP_STATE_QUEUED || after.Attempt != before.Attempt || after.Preemptions != before.Preemptions+1 ||
		after.Yield != nil || len(after.Assignment.GetWorkers()) > 0 || after.Assignment.GetLineage() < before.Assignment.GetLineage() {
		return fmt.Errorf("a preemption has made %v of it", after)
	}
	for _, task := range after.Tasks {
		if task.EndedAt == nil && !task.Preempted {
			return fmt.Errorf("it is preempted, and %s stays", task.Id)
		}
	}
	return nil
}

// checkSuccess wants the word of a process that had its place when it spoke (I8).
func (w *witness) checkSuccess(entry *weirv1.Entry, before *weirv1.Step) error {
	w.successes++
	id := entry.GetDelivery().GetTaskId()
	if status := entry.GetTaskStatus(); status != nil {
		id = status.TaskId
	}
	task, err := state.ParseTaskID(id)
	if err != nil || !w.desired[id] || task.Step != before.Name || task.Attempt != before.Attempt {
		return fmt.Errorf("it succeeded in try %d by the word of task %q", before.Attempt, id)
	}
	return nil
}

// checkDemands wants a key for each gang that waits, and no other wish of a step that cannot get on.
func checkDemands(l *life) error {
	gangs, _ := l.Waiting(l.now)
	keys, kinds := make(map[string]bool), make(map[string]schedule.Kind)
	for _, gang := range gangs {
		kind, known := kinds[gang.Kin]
		if keys[gang.Key] || known && !state.OfDeployment(gang.Key) && gang.Kin != "" && (kind != gang.Kind || kind == schedule.Start || kind == schedule.Stalled) {
			return fmt.Errorf("%s waits beside another gang of its step: %v", gang.Key, gangs)
		}
		keys[gang.Key], kinds[gang.Kin] = true, gang.Kind
	}
	return nil
}

// checkNodes adds up what all processes have that may still run.
func checkNodes(l *life, runs []*weirv1.Run) error {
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

// checkAssignment wants each replica and each partition with one process, which has a place, and fences that only grow.
func checkAssignment(entry *weirv1.Entry, before *weirv1.Assignment, step *weirv1.Step) error {
	a := step.Assignment
	if before != nil && (!training.FenceOf(before.Fence).Less(training.FenceOf(a.Fence)) || a.Lineage < before.Lineage) {
		return fmt.Errorf("assignment %v of lineage %d after %v of lineage %d", a.Fence, a.Lineage, before.Fence, before.Lineage)
	}
	for _, side := range []struct {
		members []*weirv1.Member
		parts   uint32
	}{{a.Workers, a.Replicas}, {a.Servers, a.Partitions}} {
		var topo []uint32
		for _, member := range side.members {
			topo = append(topo, member.Indices...)
			task := slices.IndexFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Id == member.TaskId })
			if task < 0 || step.Tasks[task].Address != member.Address {
				return fmt.Errorf("the assignment names %s, which has no place", member.TaskId)
			}
		}
		slices.Sort(topo)
		for i := range side.parts {
			if len(topo) != int(side.parts) || topo[i] != i {
				return fmt.Errorf("%v are carried of %d", topo, side.parts)
			}
		}
	}
	return checkCopies(entry, before, a)
}

// checkCopies wants a primary for each partition, copies on different servers, and a new fence exactly where copies changed (B7). Within a lineage
// no copy is listed that was not joining before, and one that was listed stays.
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
		if before == nil || before.Lineage != after.Lineage || !old.Followed {
			if copies.Fence != training.FenceOf(after.Fence) {
				return fmt.Errorf("partition %d begins with fence %v in lineage %d, which has %v", p, copies.Fence, after.Lineage, after.Fence)
			}
			continue
		}
		was := &old.Partitions[p]
		changed := !was.Same(copies) || entry.GetCopy() != nil && int(entry.GetCopy().Partition) == p
		want := was.Fence
		if changed {
			want = wire.Fence{Incarnation: after.Fence.Incarnation, Index: after.Fence.Index}
		}
		if copies.Fence != want {
			return fmt.Errorf("partition %d has fence %v and copies %v, after %v with %v", p, copies.Fence, copies, was.Fence, was)
		}
		for _, task := range copies.Listed {
			if !was.Has(task) {
				return fmt.Errorf("partition %d lists %s, which was not following: %v after %v", p, task, copies, was)
			}
		}
		inherited := copies.Primary() == was.Joining && copies.Inherited == was.Fence // rule B9
		if !inherited && !slices.ContainsFunc(copies.Listed, func(task string) bool {
			return slices.Contains(was.Listed, task) || task == was.Joining && task == entry.GetCopy().GetTaskId() // A move of the only copy ends so.
		}) {
			return fmt.Errorf("partition %d keeps none of its copies: %v after %v", p, copies, was)
		}
	}
	return nil
}
