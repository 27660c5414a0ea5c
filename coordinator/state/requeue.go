package state

import (
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/run/wording"
)

// A task that its node cannot start is requeued: it is placed again without using up an attempt or a restart.
//
// After a node fault the node is quarantined, so the task moves or waits for the repair. After a rejection by a healthy
// node, either the node or the spec may be at fault: a misspelled program looks like one that only this node lacks. The
// task then avoids the node, and the failure counts once no other node is left to try.

const (
	// maxRejections limits the nodes on which a task is tried, so that a mistake in a spec fails quickly on a large
	// cluster.
	maxRejections = 8
	// maxRequeues bounds the requeues of one slot, in case the task itself breaks the nodes on which it runs.
	maxRequeues = 32
)

// requeueTask reports whether a lost task is requeued. If so, it records that in the task and in the message of event.
func (c change) requeueTask(o taskRef, event *weirv1.Event) bool {
	task, exit := o.task, o.task.Exit
	if !c.Has(RuleNodeHealth) || !exit.GetNodeFault() && !exit.GetRejected() || task.Requeues >= maxRequeues || repeatsScript(o) {
		return false
	}
	if !exit.NodeFault {
		avoided, _ := rejections(o.peers())
		// The slots of a job are placed independently, so one may land on a node that has just rejected another.
		tried := task.RejectedBy
		if o.step.GetGang() != nil {
			tried = avoided
		}
		if slices.Contains(tried, task.Node) || len(tried)+1 >= maxRejections || !c.hasOtherNode(o, append(avoided, task.Node)) {
			if others := slices.DeleteFunc(slices.Clone(tried), func(node string) bool { return node == task.Node }); len(others) > 0 {
				event.Message += c.phrase(wording.RejectedToo, strings.Join(others, ", "))
			}
			return false
		}
		task.RejectedBy = append(slices.Clip(task.RejectedBy), task.Node)
	}
	task.Requeues++
	event.Message = c.phrase(wording.Rejected, RoleName(o.id.Role), o.id.Index, task.Node, exit.Message) + c.phrase(wording.Requeued)
	return true
}

// repeatsScript reports whether a requeue would rerun the script of a job that was submitted with --no-requeue.
func repeatsScript(o taskRef) bool {
	job := o.step.GetJob()
	return job != nil && job.Requeue != nil && !*job.Requeue &&
		slices.ContainsFunc(o.peers(), func(t *weirv1.Task) bool { return t.Index == 0 && t.StartedAt != nil })
}

// peers returns the tasks of the same deployment, or of the same attempt of the step, including this one.
func (o taskRef) peers() []*weirv1.Task {
	if o.deployment != nil {
		return o.deployment.Tasks
	}
	return currentTasks(o.step)
}

func currentTasks(step *weirv1.Step) []*weirv1.Task {
	return slices.DeleteFunc(slices.Clone(step.Tasks), func(task *weirv1.Task) bool {
		id, err := ParseTaskID(task.Id)
		return err != nil || id.Attempt != step.Attempt
	})
}

// rejections returns the sorted nodes that have rejected any of these tasks, and the error of one of them if it is
// still known.
func rejections(tasks []*weirv1.Task) (nodes []string, message string) {
	for _, task := range tasks {
		nodes = append(nodes, task.RejectedBy...)
		if task.Exit.GetRejected() {
			message = task.Exit.Message
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes), message
}

// hasOtherNode reports whether a schedulable node outside avoided matches the task's node selector. The scheduler
// decides whether the task fits there. If it does not, it returns to a node that rejected it, and fails there.
func (c change) hasOtherNode(o taskRef, avoided []string) bool {
	isQuarantined := c.quarantineChecker()
	return slices.ContainsFunc(c.state.Nodes, func(node *weirv1.Node) bool {
		if isEvacuating(node) || isQuarantined(node) || slices.Contains(avoided, node.Name) {
			return false
		}
		if o.deployment != nil {
			return schedule.Matches(node, ownSelector(o.deployment, o.deployment.Next))
		}
		return schedule.RunsSteps(node) && schedule.Matches(node, schedule.WhereOf(o.step))
	})
}

// requeuesOf returns how many incarnations of a task's slot were spent on requeues. A gang restarts as a whole.
func requeuesOf(o taskRef) (n uint32) {
	if o.step.GetGang() == nil {
		return o.task.Requeues
	}
	for _, task := range o.step.Tasks {
		n += task.Requeues
	}
	return n
}

// avoidRejections keeps a gang off the nodes that have rejected its tasks, if it can run without them. It reports
// whether there are such nodes, in which case the result depends on the node list that schedulable returns.
func (m *Machine) avoidRejections(gang *schedule.Gang, schedulable func() []schedule.Node) (rejected bool) {
	id, err := ParseTaskID(gang.Tasks[0].TaskID)
	if err != nil {
		return false
	}
	var tasks []*weirv1.Task
	if id.Serves() {
		tasks = m.deploymentOf(id).GetTasks()
	} else if step := findStep(m.run(id.Run), id.Step); step != nil {
		tasks = currentTasks(step)
	}
	nodes, message := rejections(tasks)
	if len(nodes) == 0 {
		return false
	}
	candidate := *gang
	candidate.Where = append(slices.Clip(gang.Where), schedule.NotOn(nodes))
	candidate.Note = strings.TrimSuffix(fmt.Sprintf("%s could not start it: %s", strings.Join(nodes, ", "), message), ": ")
	if schedule.CheckFeasible(schedulable(), candidate) == nil {
		*gang = candidate
	}
	return true
}
