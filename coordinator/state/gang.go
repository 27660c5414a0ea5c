package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// trains reports whether a step is a gang of workers and parameter servers.
func trains(step *weirv1.Step) bool { return workflow.TraitsOf(step.Operator).Trains }

// deploys reports whether a step creates or updates a deployment.
func deploys(step *weirv1.Step) bool { return workflow.TraitsOf(step.Operator).Deploys }

// assign says who carries what, once all processes of a training have joined and whenever that has changed. The fence is the index of the
// entry that did so.
func (c change) assign(run *weirv1.Run, step *weirv1.Step) error {
	if trains(step) && c.follows(step) {
		return c.arrange(run, step, nil)
	}
	if !trains(step) || !complete(step) {
		return nil
	}
	var workers, servers []*weirv1.Member
	for _, task := range step.Tasks {
		if id, err := ParseTaskID(task.Id); err != nil || !seated(step, id) || task.Preempted || !live(task) {
			continue
		}
		if task.CpuClass == "" {
			return nil // it runs, but has not joined
		}
		member := &weirv1.Member{TaskId: task.Id, Address: task.Address, Certificate: task.Certificate}
		if task.Role == weirv1.Role_ROLE_PS {
			servers = append(servers, member)
		} else {
			workers = append(workers, member)
		}
	}
	config, err := parts(step)
	if err != nil {
		return err
	}
	divide(config.leaves(), workers)
	divide(config.Partitions, servers)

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
	message := config.describe(next)
	if !sameMembers(old.GetServers(), servers) || len(old.GetCopies()) > 0 {
		// The state of at least one partition is gone, may lie on another server, or there was none yet: all go back to where they agree.
		next.Lineage++
		next.Restore = proto.CloneOf(step.Checkpoint)
		if old != nil {
			message += fmt.Sprintf(", from version %d", next.Restore.GetVersion())
		}
	}
	step.Assignment = next
	c.tell(run, &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_ASSIGNED, Step: step.Name, Fence: proto.CloneOf(next.Fence),
		Version: next.Restore.GetVersion(), Message: message,
	})
	return nil
}

// goBack gives the processes of a training what they have already, but lets all partitions begin anew with the checkpoint in use.
func (c change) goBack(run *weirv1.Run, step *weirv1.Step) error {
	if len(step.Assignment.Copies) > 0 {
		step.Assignment = proto.CloneOf(step.Assignment)
		for _, copies := range step.Assignment.Copies {
			copies.Listed, copies.Joining = nil, nil // none of them is worth anything
		}
		return c.assign(run, step)
	}
	next := proto.CloneOf(step.Assignment)
	next.Fence = &weirv1.Fence{Incarnation: c.state.Incarnation, Index: c.index}
	next.Lineage++
	next.Restore = proto.CloneOf(step.Checkpoint)
	step.Assignment = next
	c.tell(run, &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_ASSIGNED, Step: step.Name, Fence: proto.CloneOf(next.Fence),
		Version: next.Restore.GetVersion(), Message: fmt.Sprintf("all partitions again, from version %d", next.Restore.GetVersion()),
	})
	return nil
}

// carried is what the processes of a training share: its numbers belong to the experiment.
type carried struct {
	Replicas, Partitions uint32
	Parallel             struct{ Shards uint32 } `json:"model_parallel"`
	// Copies is what each partition shall have; 0 leaves it to training.CopiesWanted.
	Copies uint32
	Mode   string
}

// leaves is what workers carry: the replicas, or their shards if the model is divided. Shard m of replica r has the number
// m·Replicas + r, so that a worker with several of them usually holds a single part of the model.
func (c carried) leaves() uint32 { return c.Replicas * max(c.Parallel.Shards, 1) }

// describe says in words who carries how much.
func (c carried) describe(a *weirv1.Assignment) string {
	shards := ""
	if c.Parallel.Shards > 1 {
		shards = fmt.Sprintf(" of %d shards", c.Parallel.Shards)
	}
	return fmt.Sprintf("%d replicas%s on %d workers, %d partitions on %d servers",
		a.Replicas, shards, len(a.Workers), a.Partitions, len(a.Servers))
}

func parts(step *weirv1.Step) (carried, error) {
	var c carried
	if err := json.Unmarshal([]byte(step.Config), &c); err != nil {
		return carried{}, fmt.Errorf("%w: settings of step %s: %w", ErrInvalid, step.Name, err)
	}
	if c.Replicas > maxGang || c.Partitions > maxGang || c.Parallel.Shards > maxGang || uint64(c.Replicas)*uint64(c.Parallel.Shards) > maxGang {
		return carried{}, fmt.Errorf("%w: step %s has %d replicas and %d partitions", ErrInvalid, step.Name, c.Replicas, c.Partitions)
	}
	return c, nil
}

// divide gives each member a contiguous range of 0 to n−1; the ranges differ in length by at most one.
func divide(n uint32, members []*weirv1.Member) {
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

// sortTasks orders the places of a gang by role and index.
func sortTasks(tasks []*weirv1.Task) {
	slices.SortFunc(tasks, func(a, b *weirv1.Task) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Incarnation, b.Incarnation))
	})
}
