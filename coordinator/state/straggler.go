package state

import (
	"encoding/json"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/profile"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// The timing of a training job stays out of the log. Only the leader's decisions about stragglers enter it (TM6).

// changeStraggler marks a process as a straggler or clears the mark, and reassigns the replicas.
func (c change) changeStraggler(change *weirv1.StragglerChange) error {
	o, err := c.findTask(change.GetTaskId())
	if err != nil {
		return err
	}
	if !o.isCurrent() || o.step == nil || !isAssignedTraining(o.step) || !isMember(o.step.Assignment, o.task.Id) {
		return fmt.Errorf("%w: task %s is not an active member of a training job", ErrStale, change.TaskId)
	}
	message := c.phrase(wording.Reported, change.Reason)
	if s := change.Straggler; s != nil && s.ReplicaLimit != nil {
		message += c.phrase(wording.Relieved, *s.ReplicaLimit)
	} else if s == nil && hasReplicaLimit(o.task) {
		message += c.phrase(wording.Recovered)
	}
	o.task.Straggler = change.Straggler
	return c.update(o.run, func() error {
		c.emit(o.run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_STRAGGLER, Step: o.step.Name, TaskId: o.task.Id, Pid: o.task.Pid, Message: message})
		return c.assign(o.run, o.step)
	})
}

func hasReplicaLimit(task *weirv1.Task) bool {
	return task.Straggler != nil && task.Straggler.ReplicaLimit != nil
}

// relieveStragglers moves the replicas that exceed the limits of workers to the others.
func relieveStragglers(workers []*weirv1.Task, owned [][]uint32) {
	limits := make(map[int]int)
	for i, task := range workers {
		if hasReplicaLimit(task) {
			limits[i] = int(*task.Straggler.ReplicaLimit)
		}
	}
	training.LimitReplicas(owned, limits)
}

// movingStragglers returns the workers of a steady job that should leave their nodes.
func movingStragglers(step *weirv1.Step) crowding {
	c := crowding{step: step.Name}
	for _, task := range step.Tasks {
		if id, err := ParseTaskID(task.Id); err == nil && task.Straggler.GetMoves() && isLive(task) && !isDeparting(step, task) && isSteady(step) {
			id.Incarnation++
			c.surplus = append(c.surplus, schedule.Task{TaskID: id.String(), Role: task.Role, Resources: schedule.FromProto(task.Resources)})
			c.fullNodes = append(c.fullNodes, task.Node)
		}
	}
	return c
}

// ProfileJob returns the settings of a training step that its profile depends on.
func ProfileJob(step *weirv1.Step) profile.Job {
	var config struct {
		topology
		CheckpointEvery int `json:"checkpoint_every"`
		Rebalance       *bool
		Command         []string
		Model           struct{ Trees json.RawMessage }
	}
	_ = json.Unmarshal([]byte(step.Config), &config) // The step was queued with valid settings.
	return profile.Job{
		Replicas: int(config.Replicas), Partitions: int(config.Partitions), Copies: int(step.Assignment.GetCopiesWanted()), CheckpointEvery: config.CheckpointEvery,
		IsStream: step.Stream != nil, IsScript: config.Command != nil, HasTrees: config.Model.Trees != nil,
		IsAsync:         config.Mode == workflow.ModeAsync || config.Mode == workflow.ModeSSP,
		IsModelParallel: config.Parallel.Shards > 1, KeepsReplicas: config.Rebalance != nil && !*config.Rebalance,
	}
}

// ProfileMembers returns the settings and the assigned processes of a running training job. ok is false otherwise.
func (m *Machine) ProfileMembers(trainingID string) (job profile.Job, members []profile.Member, ok bool) {
	_, step, err := m.findTraining(trainingID)
	if err != nil || !isAssignedTraining(step) {
		return job, nil, false
	}
	tasks := make(map[string]*weirv1.Task, len(step.Tasks))
	for _, task := range step.Tasks {
		tasks[task.Id] = task
	}
	for _, assigned := range slices.Concat(step.Assignment.Workers, step.Assignment.Servers) {
		if task := tasks[assigned.TaskId]; task != nil {
			member := profile.Member{TaskID: task.Id, Node: task.Node, Straggler: proto.CloneOf(task.Straggler)}
			if member.IsServer, member.Index = task.Role == weirv1.Role_ROLE_PS, task.Index; !member.IsServer {
				member.Replicas = len(assigned.Indices)
			}
			members = append(members, member)
		}
	}
	return ProfileJob(step), members, true
}
