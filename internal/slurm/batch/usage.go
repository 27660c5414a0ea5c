//lint:file-ignore ST1005 Errors have Slurm's words, which scripts look for.

package batch

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// MaxTasksPerNode bounds those of a step on one node.
const MaxTasksPerNode = 512

// Usage says what the steps of a job have of its nodes. The caller serialises.
type Usage struct {
	layout *weirv1.JobLayout
	// perTask are the CPUs of a task whose step does not say.
	perTask uint32
	cpus    []uint32 // in use, by node
	gpus    [][]bool // in use, by node
}

// NewUsage returns that of a job without steps.
func NewUsage(spec *weirv1.JobSpec, layout *weirv1.JobLayout) *Usage {
	u := &Usage{layout: layout, perTask: max(spec.GetCpusPerTask(), 1), cpus: make([]uint32, len(layout.Nodes))}
	for range layout.Nodes {
		u.gpus = append(u.gpus, make([]bool, layout.GpusPerNode))
	}
	return u
}

// Grant is what a step has until it is given back.
type Grant struct {
	// Nodes are without addresses.
	Nodes []*weirv1.StepNode
	// CPUs of all its tasks.
	CPUs uint32
	// at are the positions of Nodes in the job, and kept the CPUs that no other step gets there.
	at      []int
	kept    []uint32
	overlap bool
}

// Take returns nodes for a step, or nil while other steps have them. An error says that the job will never have room for it.
func (u *Usage) Take(step *weirv1.StepRequest) (*Grant, error) {
	nodes, tasks, candidates, err := u.shape(step)
	if err != nil {
		return nil, err
	}
	// A step has the job's CPUs for each task, unless it has more tasks than that allows.
	idle, perTask := NewUsage(nil, u.layout), cmp.Or(step.GetCpusPerTask(), u.perTask)
	if step.GetCpusPerTask() == 0 && idle.spread(step, nodes, tasks, perTask, candidates) == nil {
		perTask = 1
	}
	grant := idle.spread(step, nodes, tasks, perTask, candidates)
	switch {
	case grant == nil && max(step.GetGpusPerNode(), step.GetGpusPerTask()) > u.layout.GpusPerNode:
		return nil, Rejection{Reason: BadGres}
	case grant == nil:
		return nil, Rejection{Reason: TooManyCPUs}
	case step.GetOverlap():
		grant.overlap = true
		return grant, nil
	}
	if grant = u.spread(step, nodes, tasks, perTask, candidates); grant != nil {
		u.mark(grant, true)
	}
	return grant, nil
}

// Give takes back what a step had.
func (u *Usage) Give(grant *Grant) {
	if !grant.overlap {
		u.mark(grant, false)
	}
}

func (u *Usage) mark(grant *Grant, used bool) {
	for i, at := range grant.at {
		if used {
			u.cpus[at] += grant.kept[i]
		} else {
			u.cpus[at] -= grant.kept[i]
		}
		for _, gpu := range grant.Nodes[i].Gpus {
			u.gpus[at][gpu] = used
		}
	}
}

// shape returns how many nodes and tasks a step has, and the positions of the nodes that it may have.
func (u *Usage) shape(step *weirv1.StepRequest) (nodes, tasks uint32, candidates []int, err error) {
	for _, name := range step.GetRequiredNodes() {
		if !slices.Contains(u.layout.Nodes, name) {
			return 0, 0, nil, Rejection{Detail: fmt.Sprintf("node %s is not allocated to the job", name), Reason: NotAvailable}
		}
	}
	for i, name := range u.layout.Nodes {
		if uint32(i) >= step.GetRelative() && !slices.Contains(step.GetExcludedNodes(), name) && (len(step.GetRequiredNodes()) == 0 || slices.Contains(step.RequiredNodes, name)) {
			candidates = append(candidates, i)
		}
	}
	if all := len(u.layout.Nodes); int(step.GetNodes()) > all {
		return 0, 0, nil, fmt.Errorf("Only allocated %d nodes asked for %d", all, step.Nodes)
	}
	if len(candidates) == 0 {
		return 0, 0, nil, Rejection{Reason: NotAvailable}
	}
	nodes = min(cmp.Or(step.GetNodes(), maxNodes), uint32(len(candidates)))
	tasks = cmp.Or(step.GetTasks(), nodes*min(max(step.GetTasksPerNode(), 1), MaxTasksPerNode+1))
	return min(nodes, tasks), tasks, candidates, nil
}

// room returns how many tasks of a step a node can take now.
func (u *Usage) room(step *weirv1.StepRequest, at int, perTask uint32) uint32 {
	room := uint32(MaxTasksPerNode)
	if !step.GetOvercommit() {
		room = min(room, (u.layout.Cpus[at]-u.cpus[at])/perTask)
	}
	free := uint32(len(u.freeGPUs(at)))
	if free < step.GetGpusPerNode() {
		return 0
	}
	if step.GetGpusPerTask() > 0 {
		room = min(room, free/step.GpusPerTask)
	}
	return room
}

func (u *Usage) freeGPUs(at int) (free []uint32) {
	for gpu, used := range u.gpus[at] {
		if !used {
			free = append(free, uint32(gpu))
		}
	}
	return free
}

// spread deals the tasks of a step to the nodes with most room, one after the other. It returns nil if they do not fit.
func (u *Usage) spread(step *weirv1.StepRequest, nodes, tasks, perTask uint32, candidates []int) *Grant {
	rooms := make(map[int]uint32, len(candidates))
	for _, at := range candidates {
		rooms[at] = u.room(step, at, perTask)
	}
	chosen := slices.Clone(candidates)
	if step.GetRelative() == 0 {
		slices.SortStableFunc(chosen, func(a, b int) int { return cmp.Compare(rooms[b], rooms[a]) })
	}
	chosen = chosen[:nodes]
	slices.Sort(chosen)
	grant := &Grant{at: chosen, CPUs: tasks * perTask}
	for _, at := range chosen {
		if rooms[at] == 0 {
			return nil
		}
		grant.Nodes = append(grant.Nodes, &weirv1.StepNode{Name: u.layout.Nodes[at]})
	}
	for rank := uint32(0); rank < tasks; {
		before := rank
		for i, node := range grant.Nodes {
			if rank < tasks && uint32(len(node.Ranks)) < rooms[chosen[i]] {
				node.Ranks, rank = append(node.Ranks, rank), rank+1
			}
		}
		if rank == before {
			return nil
		}
	}
	rank := uint32(0)
	for i, node := range grant.Nodes {
		for local := range node.Ranks {
			if !step.GetCyclic() {
				node.Ranks[local], rank = rank, rank+1
			}
		}
		own := uint32(len(node.Ranks))
		node.Gpus = u.freeGPUs(chosen[i])[:max(step.GetGpusPerNode(), own*step.GetGpusPerTask())]
		if grant.kept = append(grant.kept, own*perTask); step.GetOvercommit() {
			grant.kept[i] = 0
		}
	}
	return grant
}

// StepGPUs returns the GPUs that options ask for on each node of a step, and for each of its tasks.
func StepGPUs(spec *weirv1.JobSpec) (perNode, perTask uint32) {
	d, _ := devicesOf(spec) // Read has refused what it cannot read.
	return max(d.perNode, share(d.perJob, max(spec.GetNodes(), 1))), d.perTask
}
