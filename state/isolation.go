package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
)

// In a container, the code of a model runs as the same user as its serving process, and can use all of that process's
// credentials. A cluster with nodes that run pods or refuse user code therefore isolates deployments: user code runs only
// in processes that serve a single deployment, and whose credentials grant access to nothing else. The rules are DI1 to
// DI5 in serve/DESIGN.md.

// gatewayLinger is how long a gateway may still forward requests after its node has disconnected.
const gatewayLinger = time.Minute

// IsolatesDeployments reports whether the isolation of deployments is in effect.
func (m *Machine) IsolatesDeployments() bool { return m.state.Access.GetIsolatesDeployments() }

// AwaitsIsolation reports whether the cluster needs the isolation of deployments, but has not begun it.
func (m *Machine) AwaitsIsolation() bool {
	return !m.IsolatesDeployments() && slices.ContainsFunc(m.state.Nodes, needsIsolation)
}

func runsPods(node *weirv1.Node) bool { return node.GetEngine() == "kubernetes" }

func needsIsolation(node *weirv1.Node) bool { return runsPods(node) || schedule.RefusesUserCode(node) }

// RefusesUserCode reports whether a process of a pool or deployment must not run user code, because it would get access
// to the data of other teams.
func (m *Machine) RefusesUserCode(d *weirv1.Deployment, task *weirv1.Task) bool {
	node := m.Node(task.Node)
	return m.IsolatesDeployments() && (schedule.RefusesUserCode(node) || (runsPods(node) && deploy.IsPool(d)))
}

// beginIsolation puts the isolation into effect if the cluster needs it, and all gateways and engines support it (DI5).
func (c change) beginIsolation() {
	isOutdated := func(node *weirv1.Node) bool {
		isActive := node.Connected || c.now.Sub(proc.DisconnectedAt(node)) < gatewayLinger
		return isActive && (node.Gateway != "" || runsPods(node)) && !edition.Edition(node.Edition).Has(rules.IsolationEdition)
	}
	if !c.Has(rules.DeploymentIsolation) || !c.AwaitsIsolation() || slices.ContainsFunc(c.state.Nodes, isOutdated) {
		return
	}
	c.editAccess().IsolateDeployments()
	for _, d := range c.state.Deployments {
		c.deployment(d.Name).PredatesIsolation = d.Version != 0
	}
	for _, node := range c.state.Nodes {
		if runsPods(node) { // The store proxies of its pods serve the models of all teams.
			c.startHandovers(node.Name)
		}
	}
}

// closeUnisolated keeps user code off a joining node that cannot isolate the cluster's teams, until its operator decides. A node
// that has been running user code continues, and 'weir doctor' asks for the decision.
func (c change) closeUnisolated(node *weirv1.Node) {
	if !c.Has(rules.Chains) || !schedule.LacksIsolation(node) || node.Labels[schedule.UserCodeLabel] != "" {
		return
	}
	existing := c.Node(node.Name)
	isClosed := existing.GetLabels()[schedule.UserCodeLabel] == schedule.UserCodeUndecided
	if access.SeveralTeams(c.state.Access) && (existing == nil || isClosed) {
		node.Labels[schedule.UserCodeLabel] = schedule.UserCodeUndecided
	}
}

// newGeneration returns a number that no serving process has had, so that earlier tokens and secrets do not apply.
func (c change) newGeneration() uint32 {
	c.state.Access.LastGeneration = max(c.state.Access.LastGeneration, 1) + 1
	return c.state.Access.LastGeneration
}

// settleImage validates the image of a deploy request. A request that specifies no image gets the deployment's image.
func (c change) settleImage(req *deployRequest) error {
	if !c.Has(rules.DeploymentIsolation) {
		req.config.Image = "" // The leader has refused it.
		return nil
	}
	d := c.deployment(req.name())
	pending := d.GetNext().GetVersion()
	// Only a deployment that follows an alias or a job gives a reason.
	isAutomatic := req.user == "" && req.reason != ""
	if isAutomatic || d.GetVersion() == 0 { // Otherwise the deploy abandons a pending image, which may be mistyped.
		req.config.Image = cmp.Or(req.config.Image, pending.GetImage())
	}
	req.config.Image = cmp.Or(req.config.Image, d.GetImage())
	startsRollout := req.config.Tried() && d.GetVersion() != 0
	switch {
	case startsRollout && pending != nil && pending.Image != d.Image:
		return fmt.Errorf("%w: deployment %s is changing its image; start the rollout when that has finished", rules.ErrInvalid, d.Name)
	case req.config.Image == d.GetImage():
		return nil
	case !slices.ContainsFunc(c.state.Nodes, runsPods):
		return fmt.Errorf("%w: image: the cluster has no Kubernetes engine; add one, or remove the setting", rules.ErrInvalid)
	case !c.IsolatesDeployments():
		return fmt.Errorf("%w: image: some agents run an earlier release that does not support it; upgrade them all", rules.ErrInvalid)
	case startsRollout:
		return fmt.Errorf("%w: image: a rollout uses the current processes, so it cannot change the image; "+
			"first deploy %s@%d with the new image", rules.ErrInvalid, d.Model, d.Version)
	}
	return nil
}

// chooseGeneration gives an exchange new processes if the deployment's current ones cannot load its version. It must be
// called before the exchange replaces d.Next.
func (c change) chooseGeneration(d *weirv1.Deployment, next *weirv1.Exchange) {
	if !c.IsolatesDeployments() {
		return
	}
	if next.Version.Image != "" || route.RuntimeIsProgram(next.Version.Runtime) {
		d.UserCode = true
	}
	mustMove := (d.UserCode && d.Pool != "") || c.hasMisplacedProcess(d)
	switch {
	case next.Version.Image == d.Image && !mustMove:
	case d.Next.GetGeneration() != 0 && d.Next.Version.Image == next.Version.Image:
		next.Generation = d.Next.Generation // Those processes are already starting.
	default:
		next.Generation = c.newGeneration()
	}
}

// hasMisplacedProcess reports whether a deployment has user code and one of its dedicated processes refuses to run user
// code.
func (m *Machine) hasMisplacedProcess(d *weirv1.Deployment) bool {
	return d.UserCode && slices.ContainsFunc(d.Tasks, func(task *weirv1.Task) bool { return proc.IsLive(task) && m.RefusesUserCode(d, task) })
}

// confine records that a deployment has user code, and moves the deployment to suitable processes. If a version is
// pending, it is loaded in those processes. Otherwise the current version is deployed again, and the candidate of any
// rollout moves with it.
func (c change) confine(name string) error {
	d := c.deployment(name)
	if d == nil || d.UserCode || !c.IsolatesDeployments() {
		return nil
	}
	d.UserCode = true
	switch {
	case d.Pool == "" && !c.hasMisplacedProcess(d):
	case d.Next != nil:
		d.Next.Isolated, d.Next.Generation = true, c.newGeneration()
		deploy.SetReplicas(d, d.Tasks)
	case d.Version != 0:
		c.addNote(d, &weirv1.DeploymentNote{What: deploy.NoteDeploying, Text: "moves to separate processes for user code", Model: d.Model, Version: d.Version})
		return c.startExchange(d, &weirv1.Exchange{
			Version: deploy.CurrentVersion(d), Replicas: d.Replicas, LeastReplicas: d.LeastReplicas, MostReplicas: d.MostReplicas, RunId: d.RunId,
		})
	}
	return nil
}

// UnconfinedDeployments returns the deployments that predate isolation and whose code may still reach the data of other
// teams. That includes deployments without replicas, because no process reports whether they have user code.
func (m *Machine) UnconfinedDeployments() (names []string) {
	isOldPod := func(task *weirv1.Task) bool { return task.Leaving && runsPods(m.Node(task.Node)) }
	for _, d := range m.VisibleDeployments() {
		mayShare := d.Pool != "" && (d.UserCode || d.Replicas == 0)
		if slices.ContainsFunc(d.Tasks, isOldPod) || (d.PredatesIsolation && (mayShare || m.hasMisplacedProcess(d))) {
			names = append(names, d.Name)
		}
	}
	return names
}

// ScopeOfReplica returns the objects that a serving process may read, without key prefixes. It is nil unless the process
// belongs to one deployment, and the cluster isolates deployments.
func (m *Machine) ScopeOfReplica(taskID string) *weirv1.TaskScope {
	o, err := m.FindTask(taskID)
	if err != nil || o.Deployment == nil || deploy.IsPool(o.Deployment) || !m.IsolatesDeployments() {
		return nil
	}
	scope := m.Scope(&weirv1.Run{Team: o.Deployment.Team})
	scope.OnlyTeam = false // The process may still be running when the cluster gets its second team.
	return scope
}
