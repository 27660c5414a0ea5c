package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
)

// A handover replaces a healthy serving process without a gap, however long its models take to load (RT9). The process is
// marked as leaving, and its slot gets a successor. Gateways keep using the leaving process until the leader reports that
// the successor has loaded the models.

// handOverIfStopping hands over the serving processes that are about to exit with the agent of a node.
func (c change) handOverIfStopping(node *weirv1.Node) {
	if c.Has(rules.DeploymentIsolation) && node.StoppingSince != nil && node.Labels[edition.StopsServingLabel] != "" {
		c.startHandovers(node.Name)
	}
}

// startHandovers marks the serving processes of a node as leaving.
func (c change) startHandovers(node string) {
	_, servers := c.currentIndex().ownersOn(node)
	var ids []string
	for _, o := range servers {
		for _, task := range o.usageByNode[node].tasks {
			ids = append(ids, task.Id)
		}
	}
	for _, id := range ids {
		if o, err := c.FindTask(id); err == nil && proc.IsLive(o.Task) {
			o.Task.Leaving = true
		}
	}
}

// finishHandover drops the predecessors of a serving task, which stops their processes.
func (c change) finishHandover(successor string) {
	o, err := c.FindTask(successor)
	if err != nil || o.Deployment == nil || !proc.IsLive(o.Task) {
		return
	}
	isReplaced := func(task *weirv1.Task) bool { return deploy.Precedes(task, o.Task) }
	deploy.SetReplicas(o.Deployment, slices.DeleteFunc(slices.Clone(o.Deployment.Tasks), isReplaced))
}

// abandonHandover handles the loss of a leaving task. The task's successor gets the slot immediately. If there is no
// successor yet, the task is replaced like any lost task.
func abandonHandover(lost proc.Ref) {
	lost.Task.Leaving = false
	tasks := slices.Clone(lost.Deployment.Tasks)
	if slices.ContainsFunc(tasks, func(task *weirv1.Task) bool { return deploy.Precedes(lost.Task, task) }) {
		deploy.SetReplicas(lost.Deployment, slices.DeleteFunc(tasks, func(task *weirv1.Task) bool { return task == lost.Task }))
	}
}
