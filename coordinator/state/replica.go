package state

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
)

const (
	// maxDeployLosses is how many replicas may be lost before a deploy fails.
	maxDeployLosses = 3
	// A replica that is lost before it serves is replaced with exponential backoff between these limits.
	minReplicaBackoff = time.Second
	maxReplicaBackoff = time.Minute
	// maxPoolBackoff is the maximum backoff for a process that had joined and can serve many models.
	maxPoolBackoff = 2 * time.Second
	// steadyTime is how long a pool's process must live to count as a successful start. The state cannot use loaded
	// models as the criterion, because only the leader knows them.
	steadyTime = 10 * time.Second
)

// setReplicas sets the tasks of a deployment and keeps ReadyVersions aligned with them. Tasks beyond the desired number
// are dropped, which stops their processes.
func setReplicas(deployment *weirv1.Deployment, tasks []*weirv1.Task) {
	ready := make(map[string]uint64)
	for i, task := range deployment.Tasks {
		ready[task.Id] = deployment.ReadyVersions[i]
	}
	deployment.Tasks = slices.DeleteFunc(slices.Clone(tasks), func(t *weirv1.Task) bool { return t.Index >= desiredProcesses(deployment) })
	sortTasks(deployment.Tasks)
	deployment.ReadyVersions = make([]uint64, len(deployment.Tasks))
	for i, task := range deployment.Tasks {
		deployment.ReadyVersions[i] = ready[task.Id]
	}
}

// waitingReplicas returns the empty slots of a deployment or pool. Each is a separate gang, because one replica is
// useful without the others.
func (m *Machine) waitingReplicas(deployment *weirv1.Deployment, inBackoff func(until time.Time) bool) []schedule.Gang {
	byIndex := make(map[uint32]*weirv1.Task)
	for _, task := range deployment.Tasks {
		byIndex[task.Index] = task
	}
	var gangs []schedule.Gang
	locations := liveLocations(deployment.Tasks)
	for index := range desiredProcesses(deployment) {
		last := byIndex[index]
		if last != nil && (isLive(last) || inBackoff(replacementTime(last))) {
			continue
		}
		id := firstReplica(deployment)
		id.Index, id.Incarnation = index, last.GetIncarnation()+1
		gangs = append(gangs, m.replicaGang(deployment, locations, schedule.Task{
			TaskID: id.String(), Role: id.Role, Resources: schedule.FromProto(processResources(deployment)),
		}, index))
	}
	return gangs
}

// firstReplica returns the id of the first process of a deployment or a pool.
func firstReplica(deployment *weirv1.Deployment) TaskID {
	id := TaskID{Run: deploymentOwner, Step: deployment.Name, Attempt: 1, Role: weirv1.Role_ROLE_SERVE, Incarnation: 1}
	if isPool(deployment) {
		id.Run, id.Step = poolOwner, deployment.Pool
	}
	return id
}

// replicaGang returns the scheduler gang for one replica. taken lists where the deployment's other replicas run. Only
// nodes that support the model's edition qualify.
func (m *Machine) replicaGang(deployment *weirv1.Deployment, taken []schedule.Location, slot schedule.Task, index uint32) schedule.Gang {
	id := firstReplica(deployment)
	groupKey := id.Run + "/" + id.Step
	spreadGroup := groupKey
	if shards := desiredShards(deployment); shards > 0 { // It is the copies of one shard that must not fail together.
		spreadGroup, taken = fmt.Sprintf("%s/shard %d", groupKey, index%shards), liveLocations(copiesOf(deployment.Tasks, index, shards))
	}
	return schedule.Gang{
		Key: fmt.Sprintf("%s/%d", groupKey, index), SpreadGroup: spreadGroup, Tasks: []schedule.Task{slot}, Peers: taken, Edition: m.editionOf(deployment),
		Where: ownSelector(deployment, deployment.Next), Team: m.teamOfServer(deployment),
	}
}

// replacementTime returns when a lost replica may be replaced. There is no backoff if it had served, because that
// proves that the model loads.
func replacementTime(lost *weirv1.Task) time.Time {
	endedAt := lost.EndedAt.AsTime()
	if lost.FailedStarts == 0 {
		return endedAt
	}
	failed, maxBackoff := lost.FailedStarts, maxReplicaBackoff
	if lost.Frames { // Many models wait for the process, and at most one of them is at fault.
		failed, maxBackoff = failed-1, maxPoolBackoff
	}
	if failed == 0 {
		return endedAt
	}
	backoff := minReplicaBackoff
	for n := failed; n > 1 && backoff < maxBackoff; n-- {
		backoff *= 2
	}
	return endedAt.Add(min(backoff, maxBackoff))
}

// addReplica puts a new task into its slot, and carries over the counters of the slot's previous task.
func (c change) addReplica(deployment *weirv1.Deployment, task *weirv1.Task) {
	task.Resources = processResources(deployment)
	others := slices.DeleteFunc(slices.Clone(deployment.Tasks), func(t *weirv1.Task) bool {
		if t.Index != task.Index {
			return false
		}
		task.FailedStarts = t.FailedStarts
		if t.StartedAt == nil { // A deployment has no attempts, so a successful start ends the count.
			task.RejectedBy, task.Requeues = t.RejectedBy, t.Requeues
		}
		return true
	})
	setReplicas(deployment, append(others, task))
}

// recordServing records which version a replica serves, and finishes the deploy step that waits for it. Under
// RulePools, only replicas without the frame protocol report this way; see applyLoadResults for the others.
func (c change) recordServing(o taskRef, status *weirv1.ServingStatus) error {
	deployment, version := o.deployment, status.GetVersion()
	if c.Has(RulePools) {
		return c.recordReadyVersion(o, status)
	}
	if version == deployment.Version && !digestMatches(deployment, status) {
		version = 0
	}
	deployment.ReadyVersions[slices.Index(deployment.Tasks, o.task)] = version
	if status.GetVersion() != 0 {
		o.task.FailedStarts = 0
	}
	step := c.deployingStep(deployment)
	if step == nil {
		return nil
	}
	run := c.run(deployment.RunId)
	return c.update(run, func() error {
		if status.GetError() != "" {
			c.failDeploy(run, step, fmt.Sprintf("%s on %s: %s", describeSlot(o.id), o.task.Node, status.Error))
			return nil
		}
		c.finishDeploy(run, step, deployment)
		return nil
	})
}

// recordReadyVersion implements recordServing under RulePools.
func (c change) recordReadyVersion(o taskRef, status *weirv1.ServingStatus) error {
	d, desired := o.deployment, DesiredVersion(o.deployment)
	version := status.GetVersion()
	if version == desired.GetVersion() && desired.GetDigest() != "" && status.GetDigest() != "" && status.Digest != desired.Digest {
		version = 0 // The number refers to another model.
	}
	d.ReadyVersions[slices.Index(d.Tasks, o.task)] = version
	if status.GetVersion() != 0 {
		o.task.FailedStarts = 0
	}
	if d.Next == nil {
		return nil
	}
	if status.GetError() != "" {
		return c.endExchange(d, fmt.Sprintf("%s on %s: %s", describeSlot(o.id), o.task.Node, status.Error))
	}
	if !isReady(d) {
		return nil
	}
	return c.endExchange(d, "")
}

// isReady reports whether enough processes have reported, through the log, that they serve the pending version.
func isReady(d *weirv1.Deployment) bool {
	ready := uint32(0)
	for i, task := range d.Tasks {
		if task.State == weirv1.TaskState_TASK_STATE_RUNNING && d.ReadyVersions[i] == d.Next.Version.Version {
			ready++
		}
	}
	return ready >= requiredLoads(d, d.Next)
}

// digestMatches reports whether a replica that reports the desired version number also has the desired model, rather
// than a previous model with the same number. Deployments and replicas of format 1 have no digest, and always match.
func digestMatches(deployment *weirv1.Deployment, status *weirv1.ServingStatus) bool {
	return deployment.Digest == "" || status.GetDigest() == "" || status.Digest == deployment.Digest
}

// loseReplica marks a replica as lost, which empties its slot. A deploy step fails after too many losses.
func (c change) loseReplica(o taskRef) error {
	deployment := o.deployment
	o.task.State = weirv1.TaskState_TASK_STATE_LOST
	i := slices.Index(deployment.Tasks, o.task)
	event := c.lostEvent(o)
	blameless := c.requeueTask(o, event) || c.isBlameless(o)
	switch steady := o.task.Frames && o.task.StartedAt != nil && c.now.Sub(o.task.StartedAt.AsTime()) >= steadyTime; {
	case steady:
		o.task.FailedStarts = 0
	case deployment.ReadyVersions[i] == 0 && !blameless:
		o.task.FailedStarts++
	}
	deployment.ReadyVersions[i] = 0
	if c.Has(RulePools) {
		return c.recordReplicaLoss(o, event, blameless)
	}
	step := c.deployingStep(deployment)
	if step == nil {
		event.Index, event.Time = c.index, c.timestamp()
		c.events = append(c.events, RunEvent{Event: event})
		return nil
	}
	run := c.run(deployment.RunId)
	return c.update(run, func() error {
		event.Step = step.Name
		c.emit(run, event)
		if blameless {
			return nil
		}
		if step.Restarts++; step.Restarts > maxDeployLosses || o.task.Exit.GetPermanent() {
			c.failDeploy(run, step, c.plain(event.Message))
		}
		return nil
	})
}

// recordReplicaLoss emits the event for a lost serving process, and aborts the pending exchange after too many losses.
func (c change) recordReplicaLoss(o taskRef, event *weirv1.Event, blameless bool) error {
	next := o.deployment.Next
	run, step := c.waitingStep(next)
	if step == nil {
		event.Index, event.Time = c.index, c.timestamp()
		c.events = append(c.events, RunEvent{Event: event})
	} else {
		event.Step = step.Name
		if err := c.update(run, func() error { c.emit(run, event); return nil }); err != nil {
			return err
		}
	}
	if next == nil || blameless {
		return nil
	}
	if next.Losses++; next.Losses > maxDeployLosses || o.task.Exit.GetPermanent() {
		return c.endExchange(o.deployment, c.plain(event.Message))
	}
	return nil
}
