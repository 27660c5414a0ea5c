package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
)

// A command stalls when all its processes are idle. Most ranks of a healthy gang are idle for as long as it runs, so
// their stacks are requested only when the last one is idle too. Any activity withdraws the request. The stall is
// declared when all agents have responded, so one that is frozen or partitioned cannot cause a restart (I12).

const (
	// defaultStall is how long a gang without the setting "stall" is idle before that is reported.
	defaultStall = 10 * time.Minute
	// maxStepNotes limits Step.notes.
	maxStepNotes = 8
	// A note describes at most maxStackGroups stacks, each with at most maxListedRanks ranks.
	maxStackGroups, maxListedRanks = 3, 4
)

// stallCheck returns the stall detection for the processes of a step, or nil if they get none.
func (m *Machine) stallCheck(step *weirv1.Step) *weirv1.StallCheck {
	if !m.Has(RuleStall) || step.Job != nil || step.Gang == nil && step.StallMs == 0 {
		return nil
	}
	return &weirv1.StallCheck{AfterMs: cmp.Or(step.StallMs, uint64(defaultStall.Milliseconds())), Restarts: step.StallMs > 0}
}

// reportsNewIdleness reports whether a running task has become idle or active, or responds to its open request.
func (m *Machine) reportsNewIdleness(o taskRef, idle *weirv1.Idle) bool {
	if o.step == nil || m.stallCheck(o.step) == nil || !o.isCurrent() {
		return false
	}
	request := o.task.StackRequest
	return (idle == nil) != (o.task.Idle == nil) || request != 0 && idle.GetRequest() == request && o.task.Idle.GetRequest() != request
}

// recordIdleness applies TaskStatus.idle of a running task.
func (c change) recordIdleness(o taskRef, idle *weirv1.Idle) error {
	if !c.reportsNewIdleness(o, idle) {
		return nil
	}
	return c.update(o.run, func() error {
		switch {
		case idle == nil:
			if o.task.StackRequest == 0 && o.task.Idle.Request != 0 {
				c.addStepNote(o.run, o.step, weirv1.EventKind_EVENT_KIND_STALLED, "is active again")
			}
			o.task.Idle = nil
			setStackRequest(o.step, 0)
		case o.task.Idle == nil:
			o.task.Idle = new(weirv1.Idle)
			c.requestStacks(o.step)
		default:
			o.task.Idle = idle
			return c.declareStall(o.run, o.step)
		}
		return nil
	})
}

// requestStacks opens a new request if all processes of a command that have not exited are idle.
func (c change) requestStacks(step *weirv1.Step) {
	if !slices.ContainsFunc(step.Tasks, func(task *weirv1.Task) bool { return isLive(task) && task.Idle == nil }) {
		setStackRequest(step, c.index)
	}
}

// setStackRequest replaces the request for the stacks of a command, and discards the responses to the previous one.
func setStackRequest(step *weirv1.Step, number uint64) {
	for _, task := range step.Tasks {
		if task.Idle != nil {
			task.Idle = new(weirv1.Idle)
		}
		if task.StackRequest = 0; isLive(task) {
			task.StackRequest = number
		}
	}
}

// StackRequests returns a request for each desired task on a node that has stall detection. Its number is 0 unless the
// task's stacks are needed.
func (m *Machine) StackRequests(node string, now time.Time) (requests []*weirv1.StackRequest) {
	runs, _ := m.currentIndex().ownersOn(node)
	for _, owner := range runs {
		for _, task := range owner.usageByNode[node].tasks {
			if task.Role != weirv1.Role_ROLE_COMMAND {
				continue
			}
			o, err := m.findTask(task.Id)
			if err != nil || !o.isCurrent() || m.stallCheck(o.step) == nil {
				continue
			}
			request := &weirv1.StackRequest{TaskId: task.Id, Number: task.StackRequest}
			for _, peer := range o.step.Tasks {
				// An exit is activity: a silent rank may outlive the one that logs.
				if request.Number != 0 && peer.EndedAt != nil {
					due := peer.EndedAt.AsTime().Add(milliseconds(m.stallCheck(o.step).AfterMs))
					request.DelayMs = max(request.DelayMs, uint64(max(due.Sub(now).Milliseconds(), 0)))
				}
			}
			requests = append(requests, request)
		}
	}
	return requests
}

// declareStall notes a stall once all processes have responded. With the setting "stall", it counts as the loss of the
// most suspicious process. All processes keep their resources until their agents have killed them.
func (c change) declareStall(run *weirv1.Run, step *weirv1.Step) error {
	live := slices.DeleteFunc(slices.Clone(step.Tasks), func(task *weirv1.Task) bool { return !isLive(task) })
	if slices.ContainsFunc(live, func(task *weirv1.Task) bool { return task.Idle.GetRequest() != task.StackRequest }) {
		return nil
	}
	groups := groupStacks(live)
	for _, task := range live {
		task.StackRequest, task.Idle = 0, &weirv1.Idle{Request: task.StackRequest}
	}
	stalled := wording.Plain(wording.Stalled, "no metric, log line or checkpoint for "+formatStall(milliseconds(c.stallCheck(step).AfterMs)))
	note := stalled + "; " + describeStacks(groups)
	if exited := len(step.Tasks) - len(live); exited > 0 {
		note += fmt.Sprintf("; %d of %d processes have already exited", exited, len(step.Tasks))
	}
	if step.StallMs == 0 {
		c.addStepNote(run, step, weirv1.EventKind_EVENT_KIND_STALLED, note+"; to restart a stalled command, set 'stall'")
		return nil
	}
	c.addStepNote(run, step, weirv1.EventKind_EVENT_KIND_STALLED, note)
	o, err := c.findTask(groups[0].task.Id)
	if err != nil {
		return err
	}
	o.task.Exit = &weirv1.Exit{Message: stalled}
	event := c.lostEvent(o)
	event.Step = step.Name
	err = c.applyRestartPolicy(o, event)
	o.task.Preempted = step.Gang == nil // Without rounds, only this ends a running process and frees its slot.
	c.abortRound(step, o.id)
	return err
}

// formatStall formats a duration without trailing zero units: 10m instead of 10m0s.
func formatStall(d time.Duration) string {
	return strings.Replace(strings.Replace(d.String(), "m0s", "m", 1), "h0m", "h", 1)
}

// addStepNote records a fact about a step both as an event and among its notes.
func (c change) addStepNote(run *weirv1.Run, step *weirv1.Step, kind weirv1.EventKind, note string) {
	step.Notes = keepLast(append(step.Notes, note), maxStepNotes)
	c.emit(run, &weirv1.Event{Kind: kind, Step: step.Name, Message: c.phrase(wording.StepNote, step.Name, note)})
}

// stackGroup is a set of ranks that are blocked in the same place. stack and task belong to the first of them.
type stackGroup struct {
	stack *weirv1.RankStack
	task  *weirv1.Task
	ranks []uint32
}

// suspicion orders groups by how likely they are to block the others: stopped ranks, then ranks that are not in a
// collective operation, and among equals the smaller group.
func suspicion(a, b stackGroup) int {
	class := func(s *weirv1.RankStack) int {
		switch {
		case s.GetStopped():
			return 0
		case !s.GetInCollective():
			return 1
		}
		return 2
	}
	return cmp.Or(cmp.Compare(class(a.stack), class(b.stack)), cmp.Compare(len(a.ranks), len(b.ranks)))
}

// groupStacks groups the ranks of idle tasks by stack, the most suspicious first.
func groupStacks(tasks []*weirv1.Task) (groups []stackGroup) {
	indexes := make(map[string]int)
	for _, task := range tasks {
		stacks := task.Idle.GetStacks()
		if len(stacks) == 0 {
			stacks = []*weirv1.RankStack{{Rank: task.Index}}
		}
		for _, stack := range stacks {
			key := fmt.Sprint(stack.GetStopped(), stack.GetFrames(), stack.GetState())
			if _, known := indexes[key]; !known {
				indexes[key], groups = len(groups), append(groups, stackGroup{stack: stack, task: task})
			}
			g := &groups[indexes[key]]
			g.ranks = append(g.ranks, stack.GetRank())
		}
	}
	slices.SortStableFunc(groups, suspicion)
	return groups
}

// describeStacks describes sorted groups. It singles out the first only if it is more suspicious than all others.
func describeStacks(groups []stackGroup) string {
	var parts []string
	for i, g := range groups[:min(len(groups), maxStackGroups)] {
		subject, verb, differs := fmt.Sprintf("rank %d on %s", g.ranks[0], g.task.Node), "is", "differs"
		if len(g.ranks) > 1 {
			subject, verb, differs = "ranks "+listRanks(g.ranks), "are", "differ"
		}
		if i == 0 && len(groups) > 1 && !g.stack.GetStopped() && suspicion(g, groups[1]) < 0 {
			subject += " " + differs + " from the others and"
		}
		if g.stack.GetStopped() {
			verb += " stopped"
		}
		switch {
		case g.stack.GetFrames() != "":
			verb += " in " + g.stack.GetFrames()
		case g.stack.GetState() != "":
			verb += " without a Python stack (" + g.stack.GetState() + ")"
		default:
			verb += " without a known stack"
		}
		parts = append(parts, subject+" "+verb)
	}
	if len(groups) > maxStackGroups {
		parts = append(parts, "the log has the other stacks")
	}
	return strings.Join(parts, "; ")
}

func listRanks(ranks []uint32) string {
	var names []string
	for _, rank := range slices.Sorted(slices.Values(ranks))[:min(len(ranks), maxListedRanks)] {
		names = append(names, strconv.FormatUint(uint64(rank), 10))
	}
	if len(ranks) > maxListedRanks {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), len(ranks)-maxListedRanks)
	}
	return strings.Join(names, ", ")
}
