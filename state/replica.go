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
	"google.golang.org/protobuf/proto"
)

// waitingReplicas returns the slots of a deployment or pool that are empty, or whose process is leaving. Each is a separate
// gang, because one replica is useful without the others.
func (m *Machine) waitingReplicas(deployment *weirv1.Deployment, inBackoff func(until time.Time) bool) (gangs []schedule.Gang) {
	for _, g := range deploy.Generations(deployment) {
		tasks := g.Tasks(deployment)
		newest := make(map[uint32]*weirv1.Task)
		for _, task := range tasks {
			newest[task.Index] = task
		}
		locations := gangplan.LiveLocations(tasks)
		for index := range g.Size {
			last := newest[index]
			if last != nil && !last.Leaving && (proc.IsLive(last) || inBackoff(deploy.ReplacementTime(last))) {
				continue
			}
			id := deploy.FirstReplica(deployment, g)
			id.Index, id.Incarnation = index, last.GetIncarnation()+1
			slot := schedule.Task{TaskID: id.String(), Role: id.Role, Resources: schedule.FromProto(g.Resources)}
			gangs = append(gangs, m.replicaGang(deployment, g, locations, slot, index))
		}
	}
	return gangs
}

// replicaGang returns the scheduler gang for one replica. taken lists where the deployment's other replicas run. Only
// nodes that support the model's edition qualify.
func (m *Machine) replicaGang(deployment *weirv1.Deployment, g deploy.Generation, taken []schedule.Location, slot schedule.Task, index uint32) schedule.Gang {
	id := deploy.FirstReplica(deployment, g)
	groupKey := id.Run + "/" + id.Step
	key, spreadGroup := fmt.Sprintf("%s/%d", groupKey, index), groupKey
	if g.Number == deployment.Next.GetGeneration() { // The current generation may be waiting with the same index.
		key += "-next"
	}
	if g.Shards > 0 { // Only the copies of the same shard must not fail together.
		spreadGroup = fmt.Sprintf("%s/shard %d", groupKey, index%g.Shards)
		taken = gangplan.LiveLocations(deploy.CopiesOf(g.Tasks(deployment), index, g.Shards))
	}
	return schedule.Gang{
		Key: key, SpreadGroup: spreadGroup, Tasks: []schedule.Task{slot}, Peers: taken, Edition: m.editionOf(deployment),
		Where: g.Where, Team: m.teamOfServer(deployment),
	}
}

// addReplica puts a new task into its slot, and carries over the counters of the slot's previous task. A leaving task
// that has joined stays until the new one takes over.
func (c change) addReplica(deployment *weirv1.Deployment, task *weirv1.Task) {
	task.Resources = deploy.GenerationOf(deployment, task.Id).Resources
	others := slices.DeleteFunc(slices.Clone(deployment.Tasks), func(t *weirv1.Task) bool {
		if !deploy.Precedes(t, task) || (t.Leaving && t.Address != "") {
			return false
		}
		task.FailedStarts = t.FailedStarts
		if t.StartedAt == nil { // A deployment has no attempts, so a successful start ends the count.
			task.RejectedBy, task.Requeues = t.RejectedBy, t.Requeues
		}
		return true
	})
	deploy.SetReplicas(deployment, append(others, task))
}

// recordServing records which version a replica serves, and finishes the deploy step that waits for it. Under
// rules.Pools, only replicas without the frame protocol report this way; see applyLoadResults for the others.
func (c change) recordServing(o proc.Ref, status *weirv1.ServingStatus) error {
	deployment, version := o.Deployment, status.GetVersion()
	if c.Has(rules.Pools) {
		return c.recordReadyVersion(o, status)
	}
	if version == deployment.Version && !deploy.DigestMatches(deployment, status) {
		version = 0
	}
	deployment.ReadyVersions[slices.Index(deployment.Tasks, o.Task)] = version
	if status.GetVersion() != 0 {
		o.Task.FailedStarts = 0
	}
	step := c.deployingStep(deployment)
	if step == nil {
		return nil
	}
	run := c.run(deployment.RunId)
	return c.update(run, func() error {
		if status.GetError() != "" {
			c.failDeploy(run, step, fmt.Sprintf("%s on %s: %s", taskid.DescribeSlot(o.ID), o.Task.Node, status.Error))
			return nil
		}
		c.finishDeploy(run, step, deployment)
		return nil
	})
}

// recordReadyVersion implements recordServing under rules.Pools.
func (c change) recordReadyVersion(o proc.Ref, status *weirv1.ServingStatus) error {
	d, desired := o.Deployment, deploy.DesiredVersion(o.Deployment)
	version := status.GetVersion()
	if version == desired.GetVersion() && desired.GetDigest() != "" && status.GetDigest() != "" && status.Digest != desired.Digest {
		version = 0 // The number refers to another model.
	}
	d.ReadyVersions[slices.Index(d.Tasks, o.Task)] = version
	if status.GetVersion() != 0 {
		o.Task.FailedStarts = 0
	}
	if d.Next == nil {
		return nil
	}
	if status.GetError() != "" {
		return c.endExchange(d, fmt.Sprintf("%s on %s: %s", taskid.DescribeSlot(o.ID), o.Task.Node, status.Error))
	}
	if !deploy.IsReady(d) {
		return nil
	}
	return c.endExchange(d, "")
}

// recordLoss completes a loss of a replica or of one of its programs, and adds it to the replica's pool or deployment.
func (c change) recordLoss(o proc.Ref, loss *weirv1.ProcessLoss) {
	loss.Time, loss.TaskId, loss.Node = c.timestamp(), o.Task.Id, o.Task.Node
	o.Deployment.Losses = rules.KeepLast(append(o.Deployment.Losses, proto.CloneOf(loss)), deploy.MaxRecordedLosses)
}

// loseReplica marks a replica as lost, which empties its slot. A deploy step fails after too many losses.
func (c change) loseReplica(o proc.Ref) error {
	deployment := o.Deployment
	o.Task.State = weirv1.TaskState_TASK_STATE_LOST
	i := slices.Index(deployment.Tasks, o.Task)
	event := c.lostEvent(o)
	blameless := c.requeueTask(o, event) || c.isBlameless(o)
	switch steady := o.Task.Frames && o.Task.StartedAt != nil && c.now.Sub(o.Task.StartedAt.AsTime()) >= deploy.SteadyTime; {
	case steady:
		o.Task.FailedStarts = 0
	case deployment.ReadyVersions[i] == 0 && !blameless:
		o.Task.FailedStarts++
	}
	deployment.ReadyVersions[i] = 0
	if c.Has(rules.ServingLosses) && o.Task.StartedAt != nil && !o.Task.Leaving {
		c.recordLoss(o, &weirv1.ProcessLoss{Exit: event.Exit})
	}
	if o.Task.Leaving {
		abandonHandover(o)
	}
	if c.Has(rules.Pools) {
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
		step.Restarts++
		if step.Restarts > deploy.MaxLosses || o.Task.Exit.GetPermanent() {
			c.failDeploy(run, step, c.plain(event.Message))
		}
		return nil
	})
}

// recordReplicaLoss emits the event for a lost serving process, and aborts the pending exchange after too many losses.
func (c change) recordReplicaLoss(o proc.Ref, event *weirv1.Event, blameless bool) error {
	next := o.Deployment.Next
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
	if next.Generation != 0 && next.Generation != o.ID.Attempt {
		return nil // The process was not loading the pending version, which may be the repair.
	}
	next.Losses++
	if next.Losses > deploy.MaxLosses || o.Task.Exit.GetPermanent() {
		return c.endExchange(o.Deployment, c.plain(event.Message))
	}
	return nil
}
