package state

import (
	"cmp"
	"fmt"
	"net/netip"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// An exchange replaces the current version of a deployment in two entries. The first sets Deployment.Next, and
// processes load the new version while the current one keeps serving. The second reports that enough processes have
// loaded it, or why they cannot. Clients see no change before the second entry.

// deploymentFor returns the named deployment, and creates it for team if needed. A new deployment serves nothing until
// its first exchange completes.
func (c change) deploymentFor(name, team string) *weirv1.Deployment {
	deployment := c.deployment(name)
	if deployment == nil {
		deployment = &weirv1.Deployment{Name: name, Team: team, CreatedAt: c.timestamp()}
		if c.IsolatesDeployments() { // The name may have belonged to another team, whose code knows its tokens.
			deployment.Generation = c.newGeneration()
		}
		c.addDeployment(deployment)
	}
	return deployment
}

// startExchange starts to replace the version and settings of a deployment, and supersedes any pending exchange. It
// completes when enough processes have loaded the version. If next names a step, that step must be running, and the
// caller must be inside update for its run.
func (c change) startExchange(d *weirv1.Deployment, next *weirv1.Exchange) error {
	mostReplicas := max(next.GetReplicas(), next.GetMostReplicas())
	if next.GetVersion().GetVersion() == 0 || mostReplicas > deploy.MaxReplicas || next.LeastReplicas > next.MostReplicas {
		return fmt.Errorf("%w: deployment %s needs a registered version and a number of replicas", rules.ErrInvalid, d.Name)
	}
	if next.MostReplicas > 0 {
		next.Replicas = min(max(d.Replicas, next.LeastReplicas), next.MostReplicas)
	}
	if err := deploy.SettleShards(d, next); err != nil {
		return err
	}
	next.StartedAt = c.timestamp()
	c.chooseGeneration(d, next)
	c.choosePool(d, next)
	for i, version := range d.ReadyVersions { // The same number may refer to another model's version.
		if version == next.Version.Version && !proto.Equal(deploy.CurrentVersion(d), next.Version) {
			d.ReadyVersions[i] = 0
		}
	}
	superseded := d.Next
	if superseded != nil && !deploy.SameVersion(superseded.Version, next.Version) {
		c.concludeDeploy(d, superseded.Version, deploy.NoteFailed, c.phrase(wording.Superseded, next.Version.Version))
	}
	d.Next, d.Problem, d.UpdatedAt = next, "", c.timestamp()
	deploy.SetReplicas(d, d.Tasks)
	if err := c.failSuperseded(d, superseded); err != nil {
		return err
	}
	if !deploy.IsReady(d) {
		return nil
	}
	run, step := c.waitingStep(next)
	concluded := c.swapVersion(d)
	if step != nil {
		c.succeedDeploy(run, step, d, next.Version)
	}
	return c.finishWaitingStep(d, concluded, concluded.GetWaiting(), "", run)
}

// failSuperseded fails the step that waits for a superseded exchange.
func (c change) failSuperseded(d *weirv1.Deployment, superseded *weirv1.Exchange) error {
	run, step := c.waitingStep(superseded)
	if step == nil {
		return nil
	}
	message := fmt.Sprintf("another version is deployed to %s meanwhile", d.Name)
	if run, next := c.waitingStep(d.Next); next != nil {
		message = fmt.Sprintf("step %s of run %d deploys to %s too", next.Name, run.Number, d.Name)
	}
	if run.Id == d.Next.RunId { // The caller is already inside update for this run.
		c.failDeploy(run, step, message)
		return nil
	}
	return c.update(run, func() error { c.failDeploy(run, step, message); return nil })
}

// waitingStep returns the running step that waits for an exchange, or nil.
func (m *Machine) waitingStep(next *weirv1.Exchange) (*weirv1.Run, *weirv1.Step) {
	if next.GetStep() == "" {
		return nil, nil
	}
	run := m.run(next.RunId)
	if step := proc.FindStep(run, next.Step); step != nil && step.State == weirv1.StepState_STEP_STATE_RUNNING {
		return run, step
	}
	return nil, nil
}

// swapVersion makes the pending version current. It returns the rollout that this concludes, or nil.
func (c change) swapVersion(d *weirv1.Deployment) *weirv1.Trial {
	next, previous, settings := d.Next, deploy.CurrentVersion(d), deploy.SettingsOf(d)
	d.Next = nil
	d.Model, d.Version, d.Prefix, d.Digest = next.Version.Model, next.Version.Version, next.Version.Prefix, next.Version.Digest
	d.Runtime = next.Version.Runtime
	d.Point = next.Version.Point
	d.RunId = next.RunId
	d.UpdatedAt = c.timestamp()
	d.Layout, d.Shards = proto.CloneOf(next.Version.Layout), next.Shards
	d.Image = next.Version.Image
	d.Generation = cmp.Or(next.Generation, d.Generation)
	d.PredatesIsolation = false
	d.Replicas = next.Replicas
	d.LeastReplicas = next.LeastReplicas
	d.MostReplicas = next.MostReplicas
	if next.Isolated {
		d.Pool, d.Resources, d.Where = "", deploy.OwnResources(d, next), deploy.OwnSelector(d, next)
	}
	deploy.SetReplicas(d, d.Tasks)
	if previous != nil && c.Has(rules.KeptSettings) {
		c.recordSwap(d, settings)
	}
	return c.afterSwap(d, previous, next.Back)
}

// applyServed applies what the leader has learned from the serving processes.
func (c change) applyServed(served *weirv1.Servings) error {
	if err := c.applyLoadResults(served.GetOutcomes()); err != nil || !c.Has(rules.DeploymentIsolation) {
		return err
	}
	for _, id := range served.GetSuccessors() {
		c.finishHandover(id)
	}
	for _, name := range served.GetUserCode() {
		if err := c.confine(name); err != nil {
			return err
		}
	}
	return nil
}

// applyLoadResults applies the leader's reports on versions that processes were loading. It ignores versions that are
// no longer pending.
func (c change) applyLoadResults(outcomes []*weirv1.Serving) error {
	for _, outcome := range outcomes {
		d := c.deployment(outcome.GetDeployment())
		switch {
		case d == nil:
		case deploy.MatchesOutcome(d.Next.GetVersion(), outcome) && outcome.Generation == d.Next.Generation:
			if err := c.endExchange(d, outcome.Error); err != nil {
				return err
			}
		case deploy.MatchesOutcome(d.Trial.GetNext(), outcome):
			c.nextCandidateLoaded(d, outcome.Error)
		case deploy.MatchesOutcome(d.Trial.GetVersion(), outcome):
			if err := c.candidateLoaded(d, outcome.Error); err != nil {
				return err
			}
		}
	}
	return nil
}

// endExchange completes the pending exchange of a deployment, or aborts it if problem is not empty.
func (c change) endExchange(d *weirv1.Deployment, problem string) error {
	run, step := c.waitingStep(d.Next)
	if step == nil {
		if problem != "" {
			c.abortExchange(d, problem)
			return nil
		}
		decided := c.swapVersion(d)
		return c.finishWaitingStep(d, decided, decided.GetWaiting(), "", nil)
	}
	return c.update(run, func() error {
		if problem != "" {
			c.failDeploy(run, step, problem) // settleExchange aborts the exchange.
			return nil
		}
		version := d.Next.Version
		decided := c.swapVersion(d)
		c.succeedDeploy(run, step, d, version)
		return c.finishWaitingStep(d, decided, decided.GetWaiting(), "", run)
	})
}

// abortExchange drops the pending version and records the problem. A deployment that a step created and that has never
// served is removed.
func (c change) abortExchange(d *weirv1.Deployment, problem string) {
	byStep := d.Next.GetStep() != ""
	c.concludeDeploy(d, d.Next.GetVersion(), deploy.NoteFailed, problem)
	d.Next, d.Problem, d.UpdatedAt = nil, problem, c.timestamp()
	deploy.SetReplicas(d, d.Tasks)
	if byStep && d.Version == 0 {
		c.removeDeployment(d.Name)
	}
}

// settleExchange aborts the exchange that a deploy step was waiting for when the step ended.
func (c change) settleExchange(run *weirv1.Run, step *weirv1.Step) {
	config, err := deploy.ConfigOf(step)
	if err != nil {
		return
	}
	if d := c.deployment(config.Name); d.GetNext() != nil && d.Next.RunId == run.Id && d.Next.Step == step.Name {
		c.abortExchange(d, cmp.Or(step.Reason, c.plain(c.phrase.Step(step))))
	}
}

// succeedDeploy sets the outputs of a deploy step, and finishes it or makes it wait for the gateways. The caller must
// be inside update for the run.
func (c change) succeedDeploy(run *weirv1.Run, step *weirv1.Step, d *weirv1.Deployment, version *weirv1.ServedVersion) {
	outputs := map[string]string{
		"name":     strconv.Quote(d.Name),
		"endpoint": strconv.Quote(c.endpointURL(d)),
		"version":  strconv.FormatUint(version.Version, 10),
	}
	deploy.ReportSettings(outputs, run, step, d)
	if c.Has(rules.GatewayWait) {
		step.Outputs = outputs
		step.Reason = "the gateways have not switched yet"
		return
	}
	if workflow.SucceedStep(run, step.Name, outputs, c.now) == nil {
		workflow.Proceed(run, c.now)
	}
}

// endpointURL returns the base URL at which clients reach a deployment.
func (m *Machine) endpointURL(d *weirv1.Deployment) string {
	if url := m.ServeURL(); url != "" && m.Has(rules.ServeURL) {
		return url
	}
	address := m.endpoint(d)
	return m.schemeOf(address) + address
}

// endpoint returns a host:port for a deployment. It prefers the gateway of a node that runs one of its processes, then
// any gateway, then the first process.
func (m *Machine) endpoint(d *weirv1.Deployment) string {
	tasks := d.Tasks
	if d.Pool != "" {
		tasks = m.PoolByName(d.Pool).GetTasks()
	}
	for _, task := range tasks {
		if gateway := m.Node(task.Node).GetGateway(); gateway != "" && proc.IsLive(task) {
			return gateway
		}
	}
	for _, node := range m.state.Nodes {
		if node.Gateway != "" && node.Connected {
			return node.Gateway
		}
	}
	if len(tasks) > 0 {
		return tasks[0].Address
	}
	return ""
}

// GatewayURL returns the base URL at which clients reach the gateway with this host:port.
func (m *Machine) GatewayURL(address string) string {
	return cmp.Or(m.ServeURL(), m.schemeOf(address)+address)
}

// schemeOf returns the URL scheme for an address: HTTPS in a TLS-only cluster, except on loopback.
func (m *Machine) schemeOf(address string) string {
	addrPort, err := netip.ParseAddrPort(address)
	if m.state.Access.GetTlsOnly() && (err != nil || !addrPort.Addr().IsLoopback()) {
		return "https://"
	}
	return "http://"
}

// adoptExchanges migrates the deploy steps that are in progress when rules.Pools takes effect. Each deployment reverts to
// its previous record, and the step's change becomes a pending exchange.
func (c change) adoptExchanges() {
	for _, deployment := range c.state.Deployments {
		step := c.deployingStep(deployment)
		if step == nil {
			continue
		}
		d := c.deployment(deployment.Name)
		next := &weirv1.Exchange{
			Version: deploy.CurrentVersion(d), Replicas: d.Replicas, Resources: d.Resources,
			Isolated: true, RunId: d.RunId, Step: step.Name, StartedAt: step.StartedAt,
		}
		tasks, ready := d.Tasks, d.ReadyVersions
		previous := c.previous(d.Name)
		if previous == nil {
			previous = &weirv1.Deployment{Name: d.Name, CreatedAt: d.CreatedAt, UpdatedAt: d.UpdatedAt}
		}
		proto.Reset(d)
		proto.Merge(d, previous)
		d.Tasks, d.ReadyVersions, d.Next = tasks, ready, next
	}
	c.state.PreviousDeployments = nil
}
