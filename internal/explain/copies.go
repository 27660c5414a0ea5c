package explain

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Degraded says why a training that goes on has fewer copies of some partitions than it shall have, so that the loss of a server would take it
// back to a checkpoint. It is empty if all is well.
func Degraded(step *weirv1.Step) string {
	a := step.GetAssignment()
	if step.GetState() != weirv1.StepState_STEP_STATE_RUNNING {
		return ""
	}
	lacking, joining, fewest := 0, 0, int(a.GetCopiesWanted())
	for _, copies := range a.GetCopies() {
		if n := len(copies.GetListed()); n < int(a.CopiesWanted) {
			lacking++
			fewest = min(fewest, n)
		}
		if copies.Joining != nil {
			joining++
		}
	}
	if lacking == 0 {
		return exposed(step)
	}
	var reasons []string
	for _, task := range step.GetTasks() {
		if task.GetRole() != weirv1.Role_ROLE_PS || task.GetLeaving() {
			continue
		}
		switch name := Process(task.Role, task.Index); {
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
	text := fmt.Sprintf("degraded: %d of %d partitions have %d instead of %d copies", lacking, len(a.Copies), fewest, a.CopiesWanted)
	if len(reasons) > 0 {
		text += ", because " + strings.Join(reasons, " and ")
	}
	return text
}

// exposed says what a training with all possible copies lacks of those that its settings ask for: servers, or a second node for them.
func exposed(step *weirv1.Step) string {
	var config struct{ Copies uint32 }
	_ = json.Unmarshal([]byte(step.GetConfig()), &config) // Without settings it asks for none.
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
	if a.GetCopiesWanted() > 1 && len(nodes) == 1 {
		return "all copies are on " + nodes[0] + ": they survive a parameter server failure, but not the loss of that node"
	}
	return ""
}
