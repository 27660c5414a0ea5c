package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// isTraining reports whether a step is a training job, with workers and parameter servers.
func isTraining(step *weirv1.Step) bool { return workflow.TraitsOf(step.Operator).Trains }

// isDeploy reports whether a step creates or updates a deployment.
func isDeploy(step *weirv1.Step) bool { return workflow.TraitsOf(step.Operator).Deploys }

// assign maps replicas to workers and partitions to servers, once all processes of a training job have joined and
// whenever they change. The fence is the index of the current entry, so it increases with every assignment.
func (c change) assign(run *weirv1.Run, step *weirv1.Step) error {
	if isTraining(step) && c.isReplicated(step) {
		return c.planAssignment(run, step, nil)
	}
	if !isTraining(step) || !isComplete(step) {
		return nil
	}
	var workers, servers []*weirv1.Member
	for _, task := range step.Tasks {
		if id, err := ParseTaskID(task.Id); err != nil || !isCurrentSlot(step, id) || task.Preempted || !isLive(task) {
			continue
		}
		if task.CpuClass == "" {
			return nil // The process is running but has not joined.
		}
		member := &weirv1.Member{TaskId: task.Id, Address: task.Address, Certificate: task.Certificate}
		if task.Role == weirv1.Role_ROLE_PS {
			servers = append(servers, member)
		} else {
			workers = append(workers, member)
		}
	}
	config, err := topologyOf(step)
	if err != nil {
		return err
	}
	divideRanges(config.numUnits(), workers)
	divideRanges(config.Partitions, servers)

	old := step.Assignment
	if sameMembers(old.GetWorkers(), workers) && sameMembers(old.GetServers(), servers) {
		return nil
	}
	next := &weirv1.Assignment{
		Training: run.Id + "/" + step.Name,
		Fence:    &weirv1.Fence{Incarnation: c.state.Incarnation, Index: c.index},
		Lineage:  old.GetLineage(), Restore: old.GetRestore(),
		Replicas: config.Replicas, Partitions: config.Partitions,
		Workers: workers, Servers: servers,
	}
	message := config.describe(c.phrase, next)
	if !sameMembers(old.GetServers(), servers) || len(old.GetCopies()) > 0 {
		// This is the first assignment, or the state of some partition is lost or on another server. All partitions
		// roll back to the checkpoint, the only version that they are known to share.
		next.Lineage++
		next.Restore = proto.CloneOf(step.Checkpoint)
		if old != nil {
			message += c.phrase(wording.Resumed, next.Restore.GetVersion())
		}
	}
	step.Assignment = next
	c.emit(run, &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_ASSIGNED, Step: step.Name, Fence: proto.CloneOf(next.Fence),
		Version: next.Restore.GetVersion(), Message: message,
	})
	return nil
}

// rollBack starts a new lineage with the same processes, in which all partitions restore the step's checkpoint.
func (c change) rollBack(run *weirv1.Run, step *weirv1.Step) error {
	if len(step.Assignment.Copies) > 0 {
		step.Assignment = proto.CloneOf(step.Assignment)
		for _, copies := range step.Assignment.Copies {
			copies.Listed, copies.Joining = nil, nil // Every copy is invalid.
		}
		return c.assign(run, step)
	}
	next := proto.CloneOf(step.Assignment)
	next.Fence = &weirv1.Fence{Incarnation: c.state.Incarnation, Index: c.index}
	next.Lineage++
	next.Restore = proto.CloneOf(step.Checkpoint)
	step.Assignment = next
	c.emit(run, &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_ASSIGNED, Step: step.Name, Fence: proto.CloneOf(next.Fence),
		Version: next.Restore.GetVersion(), Message: c.phrase(wording.RolledBack, next.Restore.GetVersion()),
	})
	return nil
}

// topology holds the settings of a training job that determine how its work is divided. They are part of the experiment
// and independent of the number of processes.
type topology struct {
	Replicas, Partitions uint32
	Parallel             struct{ Shards uint32 } `json:"model_parallel"`
	// Copies is the replication factor. If it is 0, training.DesiredCopies chooses one.
	Copies uint32
	Mode   string
}

// numUnits returns the number of units that are assigned to workers: replicas, or replica shards under model
// parallelism. Shard m of replica r has the index m·Replicas + r, so a worker with several units usually holds only one
// shard of the model.
func (c topology) numUnits() uint32 { return c.Replicas * max(c.Parallel.Shards, 1) }

// describe formats an assignment for an event message.
func (c topology) describe(phrase wording.Writer, a *weirv1.Assignment) string {
	if c.Parallel.Shards > 1 {
		return phrase(wording.AssignedShards, a.Replicas, c.Parallel.Shards, len(a.Workers), a.Partitions, len(a.Servers))
	}
	return phrase(wording.AssignedOnce, a.Replicas, len(a.Workers), a.Partitions, len(a.Servers))
}

// topologyOf parses and validates the topology in the settings of a training step.
func topologyOf(step *weirv1.Step) (topology, error) {
	var c topology
	if err := json.Unmarshal([]byte(step.Config), &c); err != nil {
		return topology{}, fmt.Errorf("%w: settings of step %s: %w", ErrInvalid, step.Name, err)
	}
	if c.Replicas > maxGang || c.Partitions > maxGang || c.Parallel.Shards > maxGang || uint64(c.Replicas)*uint64(c.Parallel.Shards) > maxGang {
		return topology{}, fmt.Errorf("%w: step %s has %d replicas and %d partitions", ErrInvalid, step.Name, c.Replicas, c.Partitions)
	}
	return c, nil
}

// divideRanges assigns each member a contiguous range of 0 to n−1. The ranges differ in length by at most one.
func divideRanges(n uint32, members []*weirv1.Member) {
	count := uint64(len(members))
	for i, member := range members {
		first, end := uint64(i)*uint64(n)/count, uint64(i+1)*uint64(n)/count
		for index := first; index < end; index++ {
			member.Indices = append(member.Indices, uint32(index))
		}
	}
}

func sameMembers(a, b []*weirv1.Member) bool {
	return slices.EqualFunc(a, b, func(x, y *weirv1.Member) bool { return x.TaskId == y.TaskId && x.Address == y.Address })
}

// sortTasks sorts tasks by role, index and incarnation.
func sortTasks(tasks []*weirv1.Task) {
	slices.SortFunc(tasks, func(a, b *weirv1.Task) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Incarnation, b.Incarnation))
	})
}

// slotRange returns the range of the sorted tasks of a step that have the role and index of id.
func slotRange(tasks []*weirv1.Task, id TaskID) (first, end int) {
	compare := func(t *weirv1.Task, id TaskID) int {
		return cmp.Or(cmp.Compare(t.Role, id.Role), cmp.Compare(t.Index, id.Index))
	}
	first, _ = slices.BinarySearchFunc(tasks, id, compare)
	end = first
	for end < len(tasks) && compare(tasks[end], id) == 0 {
		end++
	}
	return first, end
}
