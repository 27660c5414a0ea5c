package explain

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Degraded explains why a running training job has fewer copies of some partitions than desired, so that losing a
// server would roll it back to a checkpoint. It returns "" if the job is fully replicated.
func Degraded(step *weirv1.Step) string {
	a := step.GetAssignment()
	if step.GetState() != weirv1.StepState_STEP_STATE_RUNNING {
		return ""
	}
	underReplicated, joining, minCopies := 0, 0, int(a.GetCopiesWanted())
	for _, copies := range a.GetCopies() {
		if n := len(copies.GetListed()); n < int(a.CopiesWanted) {
			underReplicated++
			minCopies = min(minCopies, n)
		}
		if copies.Joining != nil {
			joining++
		}
	}
	if underReplicated == 0 {
		return replicationRisk(step)
	}
	var reasons []string
	for _, task := range step.GetTasks() {
		if task.GetRole() != weirv1.Role_ROLE_PS || task.GetLeaving() {
			continue
		}
		name := ProcessName(task.Role, task.Index)
		switch {
		case task.State != weirv1.TaskState_TASK_STATE_RUNNING:
			reasons = append(reasons, name+" is waiting for a node")
		case task.LateSince != nil:
			reasons = append(reasons, name+" is not responding")
		case task.Full:
			reasons = append(reasons, name+" has no memory for more copies")
		}
	}
	if len(reasons) == 0 && joining > 0 {
		reasons = append(reasons, fmt.Sprintf("%d are being copied", joining))
	}
	text := fmt.Sprintf("degraded: %d of %d partitions have %d instead of %d copies", underReplicated, len(a.Copies), minCopies, a.CopiesWanted)
	if len(reasons) > 0 {
		text += ", because " + strings.Join(reasons, " and ")
	}
	return text
}

// replicationRisk explains why a job that has all the copies it can place is still less safe than configured: it has
// too few servers, or they all share one node. Otherwise it returns "".
func replicationRisk(step *weirv1.Step) string {
	var config struct{ Copies uint32 }
	_ = json.Unmarshal([]byte(step.GetConfig()), &config) // A missing config requests no copies.
	a := step.GetAssignment()
	if len(a.GetCopies()) == 0 {
		return ""
	}
	if config.Copies > a.GetCopiesWanted() {
		return fmt.Sprintf("degraded: partitions have %d instead of %d copies, because each copy needs a separate "+
			"parameter server; restore them with 'weir run scale --servers %[2]d'",
			a.GetCopiesWanted(), config.Copies)
	}
	var nodes []string
	for _, task := range step.GetTasks() {
		if task.GetRole() == weirv1.Role_ROLE_PS && task.GetState() == weirv1.TaskState_TASK_STATE_RUNNING && !slices.Contains(nodes, task.GetNode()) {
			nodes = append(nodes, task.GetNode())
		}
	}
	isElsewhere := func(task *weirv1.Task) bool {
		return task.GetState() == weirv1.TaskState_TASK_STATE_RUNNING && task.GetNode() != nodes[0]
	}
	if config.Copies == 0 && len(a.GetServers()) > 1 && len(nodes) == 1 && slices.ContainsFunc(step.GetTasks(), isElsewhere) {
		return "all parameter servers are on " + nodes[0] + ", so partitions have no backup; losing a server rolls the job back to a checkpoint"
	}
	if a.GetCopiesWanted() > 1 && len(nodes) == 1 {
		return "all copies are on " + nodes[0] + ": they survive a parameter server failure, but not the loss of that node"
	}
	return ""
}
