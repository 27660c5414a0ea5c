package state

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
)

// Waiting returns the gangs that need nodes: the gangs of deployments first, then the gangs of runs by number. nextExpiry
// is when the next backoff expires, or zero if no gang is in backoff.
func (m *Machine) Waiting(now time.Time) (gangs []schedule.Gang, nextExpiry time.Time) {
	x := m.currentIndex()
	inBackoff := gangplan.BackoffChecker(now, &nextExpiry)
	for _, o := range x.servers {
		gangs = append(gangs, m.waitingReplicas(o.deployment, inBackoff)...)
	}
	for _, o := range x.unfinished {
		gangs = append(gangs, m.waitingSteps(o, inBackoff)...)
	}
	return gangs, nextExpiry
}

// waitingSteps returns the gangs of a run that wait only for nodes, not for a backoff or for other processes to exit.
func (m *Machine) waitingSteps(o *owner, inBackoff func(until time.Time) bool) (gangs []schedule.Gang) {
	for _, g := range o.gangs {
		if (g.NotBefore.IsZero() || !inBackoff(g.NotBefore)) && len(g.Gang.Tasks) > 0 && m.allExited(o.run, g.Predecessors) {
			gangs = append(gangs, g.Gang)
		}
	}
	return gangs
}

// place assigns processes to nodes. The plan was computed from an older state, so it is validated again (rule QU8 in
// state/schedule/DESIGN.md). If any placement is stale, none is applied.
func (c change) place(placements []*weirv1.Placement) error {
	waiting, occupied := c.placeableSlots(placements)
	free := make(map[string]schedule.Resources)
	planned := make(map[string]schedule.Resources)
	isQuarantined := c.quarantineChecker()
	for _, p := range placements {
		if node := c.Node(p.GetNode()); !proc.IsEvacuating(node) && !isQuarantined(node) {
			free[node.Name] = c.freeResources(node)
		}
	}
	gangs, err := c.wholeGangs(placements)
	if err != nil {
		return err
	}
	for _, p := range placements {
		slot, ok := waiting[p.GetTaskId()]
		if !ok {
			return fmt.Errorf("%w: %s is not waiting for a node", rules.ErrStale, p.GetTaskId())
		}
		delete(waiting, p.TaskId)
		planned[p.TaskId] = slot.Resources
		if !schedule.Matches(c.Node(p.Node), slot.Selector) || !schedule.Matches(c.Node(p.Node), slot.Where) {
			return fmt.Errorf("%w: node %q lacks the labels that %s requires", rules.ErrStale, p.Node, p.TaskId)
		}
		if c.Has(rules.Queue) {
			slot.Resources = slot.Resources.Plus(schedule.FromProto(p.Rest))
		}
		remaining, schedulable := free[p.Node]
		if !schedulable || !remaining.Covers(slot.Resources) {
			return fmt.Errorf("%w: %s does not fit node %q", rules.ErrStale, p.TaskId, p.Node)
		}
		free[p.Node] = remaining.Minus(slot.Resources)
	}
	for _, p := range placements {
		if occupied[p.TaskId] && c.hasSlotFor(p.TaskId) { // An earlier eviction may have ended the step or deployment.
			if err := c.evictPredecessor(p.TaskId); err != nil {
				return err
			}
		}
	}
	c.sortJobNodes(placements)
	for _, p := range placements {
		if (len(occupied) == 0 || c.hasSlotFor(p.TaskId)) && c.matchesPlan(p.TaskId, planned[p.TaskId]) {
			c.addTask(p)
		}
	}
	for _, g := range gangs {
		if gangplan.IsElasticCommand(g.Step) {
			c.settleSize(g.Run, g.Step, g.PreviousSize)
		}
	}
	return nil
}

// matchesPlan reports whether a serving process is still desired with the planned resources. Evicting its
// predecessor may have aborted a pending version change (see startExchange), which changes the desired resources. It is
// true for all other processes.
func (c change) matchesPlan(taskID string, planned schedule.Resources) bool {
	id, err := taskid.Parse(taskID)
	if err != nil || !id.Serves() || !c.Has(rules.Pools) {
		return true
	}
	g := deploy.GenerationOf(c.deploymentOf(id), taskID)
	return id.Index < g.Size && schedule.FromProto(g.Resources) == planned
}

// wholeGangs returns the command gangs of a plan in plan order, or an error if the plan places only part of a gang.
func (c change) wholeGangs(plan []*weirv1.Placement) (gangs []*gangplan.PlannedGang, err error) {
	byStep := make(map[*weirv1.Step]*gangplan.PlannedGang)
	for _, p := range plan {
		id, err := taskid.Parse(p.GetTaskId())
		if err != nil || id.Serves() {
			continue
		}
		run := c.run(id.Run)
		step := proc.FindStep(run, id.Step)
		if step.GetGang() == nil {
			continue
		}
		if byStep[step] == nil {
			byStep[step] = &gangplan.PlannedGang{Run: run, Step: step, PreviousSize: len(step.Tasks)}
			gangs = append(gangs, byStep[step])
		}
		g := byStep[step]
		g.Size, g.End = g.Size+1, max(g.End, id.Index+1)
	}
	for _, g := range gangs {
		if needed := max(g.Step.Groups[0].Count, g.End); g.Size < needed {
			return nil, fmt.Errorf("%w: only %d of %d processes of %s have a node, and the gang must be scheduled together",
				rules.ErrStale, g.Size, needed, g.Step.Name)
		}
	}
	return gangs, nil
}

// placeableSlots returns the slots that the owners in a plan can fill, keyed by the id of the new task. occupied marks
// the slots whose current process must be evicted first.
func (c change) placeableSlots(plan []*weirv1.Placement) (waiting map[string]gangplan.OpenSlot, occupied map[string]bool) {
	waiting = make(map[string]gangplan.OpenSlot)
	occupied = make(map[string]bool)
	known := make(map[*owner]bool)
	var nextCheck time.Time
	for _, p := range plan {
		o := c.ownerOf(p.GetTaskId())
		if o == nil || known[o] {
			continue
		}
		known[o] = true
		inBackoff := gangplan.BackoffChecker(c.now, &nextCheck)
		gangs := c.waitingSteps(o, inBackoff)
		if o.deployment != nil {
			gangs = c.waitingReplicas(o.deployment, inBackoff)
		}
		for _, gang := range gangs {
			for _, slot := range slices.Concat(gang.Tasks, gang.Optional) {
				if gang.Saved.IsZero() {
					waiting[slot.TaskID] = gangplan.OpenSlot{Task: slot, Selector: gang.Where}
				}
			}
		}
		if !c.Has(rules.NodesReturn) {
			continue
		}
		moving := c.evacuationsOf(o, c.now, func(string) bool { return false }, func(time.Time) {}) // Only the leader knows which tasks have sessions.
		for _, gang := range append(moving, c.spreadGangs(o, c.now, func(time.Time) {})...) {
			for _, slot := range gang.Tasks {
				waiting[slot.TaskID], occupied[slot.TaskID] = gangplan.OpenSlot{Task: slot, Selector: gang.Where}, true
			}
		}
	}
	return waiting, occupied
}

// ownerOf returns the run, deployment or pool that owns a task, or nil.
func (m *Machine) ownerOf(taskID string) *owner {
	x := m.currentIndex()
	id, err := taskid.Parse(taskID)
	if err != nil {
		return nil
	}
	switch id.Run {
	case taskid.DeploymentOwner:
		return x.deployments[id.Step]
	case taskid.PoolOwner:
		return x.pools[id.Step]
	}
	return x.runs[id.Run]
}

// hasSlotFor reports whether the step or deployment of a task id still has a slot for it.
func (m *Machine) hasSlotFor(taskID string) bool {
	id, err := taskid.Parse(taskID)
	if err != nil {
		return false
	}
	if id.Serves() {
		return m.deploymentOf(id) != nil
	}
	step := proc.FindStep(m.run(id.Run), id.Step)
	return step != nil && proc.IsActive(step) && proc.IsCurrentSlot(step, id)
}

// addTask creates the task for a placement, and carries over the counters of the slot's previous task.
func (c change) addTask(p *weirv1.Placement) {
	id, err := taskid.Parse(p.TaskId)
	if err != nil {
		panic(fmt.Sprintf("state: place %q, which waited: %v", p.TaskId, err))
	}
	task := &weirv1.Task{
		Id: p.TaskId, Role: id.Role, Index: id.Index, Incarnation: id.Incarnation, Node: p.Node,
		State: weirv1.TaskState_TASK_STATE_PLACED, PlacedAt: c.timestamp(),
	}
	if id.Serves() {
		c.addReplica(c.deploymentOf(id), task)
		return
	}
	run := c.run(id.Run)
	step := proc.FindStep(run, id.Step)
	for _, group := range step.Groups {
		if group.Role == id.Role {
			task.Resources, task.Hosting = group.Resources, step.Hosting
			if group.Spread != "" {
				task.Zone = schedule.Zone(c.Node(p.Node), group.Spread)
			}
		}
	}
	if c.Has(rules.Queue) {
		task.BackfilledFor = p.BackfilledFor
		task.Overdue = p.Overdue
		task.Guaranteed = p.Guaranteed
		if p.Rest != nil {
			task.Resources = schedule.FromProto(task.Resources).Plus(schedule.FromProto(p.Rest)).Proto()
		}
	}
	c.planResumption(run, step)
	first, end := proc.SlotRange(step.Tasks, id)
	if id.Index == 0 && first < end && step.Tasks[first].StartedAt != nil {
		c.noteRestart(run, step)
	}
	slot := []*weirv1.Task{task}
	for _, other := range step.Tasks[first:end] {
		if len(step.Assignment.GetCopies()) > 0 {
			task.FailedStarts = other.FailedStarts
		}
		if !proc.IsOfAttempt(other, id.Attempt) {
			continue
		}
		task.RejectedBy, task.Requeues = other.RejectedBy, other.Requeues
		task.Preemptions = other.Preemptions
		if other.Preempted {
			task.Preemptions++
		}
		if other.Leaving && proc.IsLive(other) {
			slot = slices.Insert(slot, len(slot)-1, other)
		}
	}
	proc.SortTasks(slot)
	if len(step.Tasks) > 0 && !proc.IsOfAttempt(step.Tasks[0], id.Attempt) { // All tasks of a step are of the same attempt.
		first, end = 0, len(step.Tasks)
	}
	step.Tasks = slices.Replace(step.Tasks, first, end, slot...)
	gangplan.StartRound(step, id)
	if workflow.IsJob(run) {
		run.Job.Report = nil // The new first node numbers its reports from 1.
	}
	c.touch(run)
}

// A process that is asked to stop may need time to save its work. The next attempt of its step, cleanup steps and the
// next run of a schedule therefore wait until it has exited.

// allExited reports whether the given steps of run have no live processes. For a child run, the same must hold for the
// predecessors of its parent step.
func (m *Machine) allExited(run *weirv1.Run, steps []string) bool {
	if slices.ContainsFunc(steps, func(name string) bool { return m.isStepAlive(proc.FindStep(run, name)) }) {
		return false
	}
	if run.GetParent() == "" {
		return true
	}
	parent, step, _ := m.childSlot(run.Parent)
	return parent == nil || m.allExited(parent, proc.Predecessors(step))
}

// IsRunAlive reports whether a run is unfinished or still has a process. That includes child runs, which may execute
// cleanup steps after the parent is canceled.
func (m *Machine) IsRunAlive(run *weirv1.Run) bool {
	return run != nil && (!workflow.RunEnded(run.State) || slices.ContainsFunc(run.Steps, m.isStepAlive))
}

func (m *Machine) isStepAlive(step *weirv1.Step) bool {
	return slices.ContainsFunc(step.GetTasks(), proc.IsLive) ||
		slices.ContainsFunc(step.GetChildren().GetList(), func(child *weirv1.Child) bool { return m.IsRunAlive(m.run(child.RunId)) })
}
