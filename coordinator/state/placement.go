package state

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// Waiting returns the gangs that need nodes: those of deployments first, then those of runs by number. nextExpiry is
// when the next backoff expires, or zero if there is none.
func (m *Machine) Waiting(now time.Time) (gangs []schedule.Gang, nextExpiry time.Time) {
	x := m.currentIndex()
	inBackoff := backoffChecker(now, &nextExpiry)
	for _, o := range x.servers {
		gangs = append(gangs, m.waitingReplicas(o.deployment, inBackoff)...)
	}
	for _, o := range x.unfinished {
		gangs = append(gangs, m.waitingSteps(o, inBackoff)...)
	}
	return gangs, nextExpiry
}

// backoffChecker returns a function that reports whether until is still in the future. It stores the earliest such time
// in nextExpiry.
func backoffChecker(now time.Time, nextExpiry *time.Time) func(until time.Time) bool {
	return func(until time.Time) bool {
		if !until.After(now) {
			return false
		}
		if nextExpiry.IsZero() || until.Before(*nextExpiry) {
			*nextExpiry = until
		}
		return true
	}
}

// waitingGang is a gang of a step that needs nodes, now or after a backoff.
type waitingGang struct {
	notBefore time.Time // zero without a backoff
	gang      schedule.Gang
	// predecessors are the steps whose processes must exit first.
	predecessors []string
}

// waitingGangs returns the waiting gangs of a run's steps.
func waitingGangs(run *weirv1.Run) (gangs []waitingGang) {
	if staysOutOfQueue(run) {
		return nil
	}
	for _, step := range run.Steps {
		// The processes of a deploy step belong to its deployment.
		if isDeploy(step) || !isActive(step) {
			continue
		}
		g := waitingGang{predecessors: predecessors(step)}
		if step.NotBefore != nil {
			g.notBefore = step.NotBefore.AsTime()
		}
		stepGangs := gangsFor(run, step, run.Id+"/"+step.Name, demandsOf(step, waitingSlots(run, step)))
		if len(stepGangs) == 0 {
			stepGangs = growthGangs(run, step)
		} else if isElasticCommand(step) {
			stepGangs[0].Optional = commandSlots(run, step, nextRound(step), step.Groups[0].Count, step.Groups[0].Most)
		}
		if len(stepGangs) == 0 && !g.notBefore.IsZero() {
			gangs = append(gangs, g)
		}
		for _, g.gang = range stepGangs {
			gangs = append(gangs, g)
		}
	}
	return gangs
}

// waitingSteps returns the gangs of a run that wait only for nodes, not for a backoff or for other processes to exit.
func (m *Machine) waitingSteps(o *owner, inBackoff func(until time.Time) bool) (gangs []schedule.Gang) {
	for _, g := range o.gangs {
		if (g.notBefore.IsZero() || !inBackoff(g.notBefore)) && len(g.gang.Tasks) > 0 && m.allExited(o.run, g.predecessors) {
			gangs = append(gangs, g.gang)
		}
	}
	return gangs
}

// newGang returns a scheduler gang for the given slots of a step.
func newGang(run *weirv1.Run, step *weirv1.Step, slots []schedule.Task) schedule.Gang {
	return schedule.Gang{
		Key: run.Id + "/" + step.Name, Tasks: slots, Peers: liveLocations(step.Tasks), Numerics: run.Numerics, Edition: edition.Edition(run.Edition),
		Where: schedule.WhereOf(step), Team: teamName(run.Team), Avoid: avoidedNodes(step),
	}
}

// liveLocations returns the role and node of each live task.
func liveLocations(tasks []*weirv1.Task) []schedule.Location {
	var locations []schedule.Location
	for _, task := range tasks {
		if isLive(task) {
			locations = append(locations, schedule.Location{Role: task.Role, Node: task.Node})
		}
	}
	return locations
}

// waitingSlots returns the empty slots of a step. A new attempt, or a preempted step, gets none until all its previous
// processes have exited.
func waitingSlots(run *weirv1.Run, step *weirv1.Step) []schedule.Task {
	if step.Gang != nil {
		return waitingGangSlots(run, step)
	}
	type slotKey struct {
		role  weirv1.Role
		index uint32
	}
	occupied := make(map[slotKey]bool)
	last := make(map[slotKey]uint32)
	for _, task := range step.Tasks {
		id, err := ParseTaskID(task.Id)
		if err != nil {
			continue
		}
		if id.Attempt != step.Attempt {
			if isLive(task) {
				return nil
			}
			continue
		}
		if task.Preempted && isLive(task) && step.State == weirv1.StepState_STEP_STATE_QUEUED {
			return nil
		}
		slot := slotKey{task.Role, task.Index}
		last[slot] = max(last[slot], id.Incarnation)
		occupied[slot] = occupied[slot] || isLive(task) && !task.Leaving
	}
	var slots []schedule.Task
	for _, group := range step.Groups {
		for index := range numSlots(group) {
			slot := slotKey{group.Role, index}
			if occupied[slot] {
				continue
			}
			id := TaskID{
				Run: run.Id, Step: step.Name, Attempt: step.Attempt,
				Role: group.Role, Index: index, Incarnation: max(last[slot], step.SkippedIncarnations) + 1,
			}
			slots = append(slots, schedule.Task{
				TaskID: id.String(), Role: group.Role, Resources: schedule.FromProto(group.Resources),
			})
		}
	}
	return slots
}

// place assigns processes to nodes. The plan was computed from an older state, so it is validated again (rule QU8 in
// coordinator/schedule/DESIGN.md). If any placement is stale, none is applied.
func (c change) place(placements []*weirv1.Placement) error {
	waiting, occupied := c.placeableSlots(placements)
	free, planned := make(map[string]schedule.Resources), make(map[string]schedule.Resources)
	isQuarantined := c.quarantineChecker()
	for _, p := range placements {
		if node := c.node(p.GetNode()); !isEvacuating(node) && !isQuarantined(node) {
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
			return fmt.Errorf("%w: %s is not waiting for a node", ErrStale, p.GetTaskId())
		}
		delete(waiting, p.TaskId)
		planned[p.TaskId] = slot.Resources
		if !schedule.Matches(c.node(p.Node), slot.selector) {
			return fmt.Errorf("%w: node %q lacks the labels that %s requires", ErrStale, p.Node, p.TaskId)
		}
		if c.Has(RuleQueue) {
			slot.Resources = slot.Resources.Plus(schedule.FromProto(p.Rest))
		}
		remaining, schedulable := free[p.Node]
		if !schedulable || !remaining.Covers(slot.Resources) {
			return fmt.Errorf("%w: %s does not fit node %q", ErrStale, p.TaskId, p.Node)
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
		if isElasticCommand(g.step) {
			c.settleSize(g.run, g.step, g.previousSize)
		}
	}
	return nil
}

// matchesPlan reports whether a serving process is still desired with the planned resources. Evicting its
// predecessor may have aborted a pending version change (see startExchange), which changes the desired resources. It is
// true for all other processes.
func (c change) matchesPlan(taskID string, planned schedule.Resources) bool {
	id, err := ParseTaskID(taskID)
	if err != nil || !id.Serves() || !c.Has(RulePools) {
		return true
	}
	d := c.deploymentOf(id)
	return id.Index < desiredProcesses(d) && schedule.FromProto(processResources(d)) == planned
}

// openSlot is a slot that waits for a process, with its node selector.
type openSlot struct {
	schedule.Task
	selector []*weirv1.Where
}

// plannedGang is a command gang in a plan.
type plannedGang struct {
	run          *weirv1.Run
	step         *weirv1.Step
	previousSize int
	// size counts its placements, and end is one more than their highest rank.
	size, end uint32
}

// wholeGangs returns the command gangs of a plan in plan order, or an error if it places only part of one.
func (c change) wholeGangs(plan []*weirv1.Placement) (gangs []*plannedGang, err error) {
	byStep := make(map[*weirv1.Step]*plannedGang)
	for _, p := range plan {
		id, err := ParseTaskID(p.GetTaskId())
		if err != nil || id.Serves() {
			continue
		}
		run := c.run(id.Run)
		step := findStep(run, id.Step)
		if step.GetGang() == nil {
			continue
		}
		if byStep[step] == nil {
			byStep[step] = &plannedGang{run: run, step: step, previousSize: len(step.Tasks)}
			gangs = append(gangs, byStep[step])
		}
		g := byStep[step]
		g.size, g.end = g.size+1, max(g.end, id.Index+1)
	}
	for _, g := range gangs {
		if needed := max(g.step.Groups[0].Count, g.end); g.size < needed {
			return nil, fmt.Errorf("%w: only %d of %d processes of %s have a node, and the gang must be scheduled together", ErrStale, g.size, needed, g.step.Name)
		}
	}
	return gangs, nil
}

// placeableSlots returns the slots that the owners in a plan can fill, keyed by the id of the new task. occupied marks
// the slots whose current process must be evicted first.
func (c change) placeableSlots(plan []*weirv1.Placement) (waiting map[string]openSlot, occupied map[string]bool) {
	waiting, occupied = make(map[string]openSlot), make(map[string]bool)
	known := make(map[*owner]bool)
	var nextCheck time.Time
	for _, p := range plan {
		o := c.ownerOf(p.GetTaskId())
		if o == nil || known[o] {
			continue
		}
		known[o] = true
		inBackoff := backoffChecker(c.now, &nextCheck)
		gangs := c.waitingSteps(o, inBackoff)
		if o.deployment != nil {
			gangs = c.waitingReplicas(o.deployment, inBackoff)
		}
		for _, gang := range gangs {
			for _, slot := range slices.Concat(gang.Tasks, gang.Optional) {
				if gang.Saved.IsZero() {
					waiting[slot.TaskID] = openSlot{slot, gang.Where}
				}
			}
		}
		if !c.Has(RuleNodesReturn) {
			continue
		}
		moving := c.evacuationsOf(o, c.now, func(string) bool { return false }, func(time.Time) {}) // Only the leader knows which tasks have sessions.
		for _, gang := range append(moving, c.spreadGangs(o, c.now, func(time.Time) {})...) {
			for _, slot := range gang.Tasks {
				waiting[slot.TaskID], occupied[slot.TaskID] = openSlot{slot, gang.Where}, true
			}
		}
	}
	return waiting, occupied
}

// ownerOf returns the run, deployment or pool that owns a task, or nil.
func (m *Machine) ownerOf(taskID string) *owner {
	x := m.currentIndex()
	id, err := ParseTaskID(taskID)
	if err != nil {
		return nil
	}
	switch id.Run {
	case deploymentOwner:
		return x.deployments[id.Step]
	case poolOwner:
		return x.pools[id.Step]
	}
	return x.runs[id.Run]
}

// hasSlotFor reports whether the step or deployment of a task id still has a slot for it.
func (m *Machine) hasSlotFor(taskID string) bool {
	id, err := ParseTaskID(taskID)
	if err != nil {
		return false
	}
	if id.Serves() {
		return m.deploymentOf(id) != nil
	}
	step := findStep(m.run(id.Run), id.Step)
	return step != nil && isActive(step) && isCurrentSlot(step, id)
}

// addTask creates the task for a placement, and carries over the counters of the slot's previous task.
func (c change) addTask(p *weirv1.Placement) {
	id, err := ParseTaskID(p.TaskId)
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
	step := findStep(run, id.Step)
	for _, group := range step.Groups {
		if group.Role == id.Role {
			task.Resources = group.Resources
		}
	}
	if c.Has(RuleQueue) {
		if task.BackfilledFor, task.Overdue, task.Guaranteed = p.BackfilledFor, p.Overdue, p.Guaranteed; p.Rest != nil {
			task.Resources = schedule.FromProto(task.Resources).Plus(schedule.FromProto(p.Rest)).Proto()
		}
	}
	first, end := slotRange(step.Tasks, id)
	if id.Index == 0 && first < end && step.Tasks[first].StartedAt != nil {
		c.noteRestart(run, step)
	}
	slot := []*weirv1.Task{task}
	for _, other := range step.Tasks[first:end] {
		if len(step.Assignment.GetCopies()) > 0 {
			task.FailedStarts = other.FailedStarts
		}
		if !isOfAttempt(other, id.Attempt) {
			continue
		}
		task.RejectedBy, task.Requeues = other.RejectedBy, other.Requeues
		if task.Preemptions = other.Preemptions; other.Preempted {
			task.Preemptions++
		}
		if other.Leaving && isLive(other) {
			slot = slices.Insert(slot, len(slot)-1, other)
		}
	}
	sortTasks(slot)
	if len(step.Tasks) > 0 && !isOfAttempt(step.Tasks[0], id.Attempt) { // All tasks of a step are of the same attempt.
		first, end = 0, len(step.Tasks)
	}
	step.Tasks = slices.Replace(step.Tasks, first, end, slot...)
	startRound(step, id)
	if workflow.IsJob(run) {
		run.Job.Report = nil // The new first node numbers its reports from 1.
	}
	c.touch(run)
}

func isOfAttempt(task *weirv1.Task, attempt uint32) bool {
	id, err := ParseTaskID(task.Id)
	return err == nil && id.Attempt == attempt
}
