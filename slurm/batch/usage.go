//lint:file-ignore ST1005 Errors use Slurm's wording, which scripts match.

package batch

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// MaxTasksPerNode limits the tasks of a job step on one node.
const MaxTasksPerNode = 512

// Usage tracks which of a job's CPUs and GPUs its steps are using. It is not safe for concurrent use.
type Usage struct {
	layout *weirv1.JobLayout
	// perTask is the default number of CPUs per task.
	perTask uint32
	cpus    []uint32 // in use, by node
	gpus    [][]bool // in use, by node
}

// NewUsage returns the usage of a job that has no steps yet.
func NewUsage(spec *weirv1.JobSpec, layout *weirv1.JobLayout) *Usage {
	u := &Usage{layout: layout, perTask: max(spec.GetCpusPerTask(), 1), cpus: make([]uint32, len(layout.Nodes))}
	for range layout.Nodes {
		u.gpus = append(u.gpus, make([]bool, layout.GpusPerNode))
	}
	return u
}

// Grant is the resources that a step holds until it releases them.
type Grant struct {
	// Nodes does not include addresses.
	Nodes []*weirv1.StepNode
	// CPUs is the total over all tasks.
	CPUs uint32
	// nodeIndexes holds the index in the job of each of Nodes, and reserved holds the step's exclusive CPUs there.
	nodeIndexes []int
	reserved    []uint32
	overlap     bool
}

// Acquire allocates resources for a step. It returns nil if other steps are using them, and an error if the step can
// never fit in the job.
func (u *Usage) Acquire(step *weirv1.StepRequest) (*Grant, error) {
	nodes, tasks, candidates, err := u.shape(step)
	if err != nil {
		return nil, err
	}
	// A step inherits the job's CPUs per task, unless it has too many tasks for that.
	idle := NewUsage(nil, u.layout)
	perTask := cmp.Or(step.GetCpusPerTask(), u.perTask)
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
	grant = u.spread(step, nodes, tasks, perTask, candidates)
	if grant != nil {
		u.mark(grant, true)
	}
	return grant, nil
}

// Release frees a step's resources.
func (u *Usage) Release(grant *Grant) {
	if !grant.overlap {
		u.mark(grant, false)
	}
}

func (u *Usage) mark(grant *Grant, used bool) {
	for i, nodeIndex := range grant.nodeIndexes {
		if used {
			u.cpus[nodeIndex] += grant.reserved[i]
		} else {
			u.cpus[nodeIndex] -= grant.reserved[i]
		}
		for _, gpu := range grant.Nodes[i].Gpus {
			u.gpus[nodeIndex][gpu] = used
		}
	}
}

// shape returns a step's numbers of nodes and tasks, and the indexes of its eligible nodes.
func (u *Usage) shape(step *weirv1.StepRequest) (nodes, tasks uint32, candidates []int, err error) {
	for _, name := range step.GetRequiredNodes() {
		if !slices.Contains(u.layout.Nodes, name) {
			return 0, 0, nil, Rejection{Detail: fmt.Sprintf("node %s is not allocated to the job", name), Reason: NotAvailable}
		}
	}
	for i, name := range u.layout.Nodes {
		isAllowed := len(step.GetRequiredNodes()) == 0 || slices.Contains(step.RequiredNodes, name)
		if isAllowed && uint32(i) >= step.GetRelative() && !slices.Contains(step.GetExcludedNodes(), name) {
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

// freeSlots returns how many tasks of a step currently fit on a node.
func (u *Usage) freeSlots(step *weirv1.StepRequest, nodeIndex int, perTask uint32) uint32 {
	slots := uint32(MaxTasksPerNode)
	if !step.GetOvercommit() {
		slots = min(slots, (u.layout.Cpus[nodeIndex]-u.cpus[nodeIndex])/perTask)
	}
	free := uint32(len(u.freeGPUs(nodeIndex)))
	if free < step.GetGpusPerNode() {
		return 0
	}
	if step.GetGpusPerTask() > 0 {
		slots = min(slots, free/step.GpusPerTask)
	}
	return slots
}

func (u *Usage) freeGPUs(nodeIndex int) (free []uint32) {
	for gpu, used := range u.gpus[nodeIndex] {
		if !used {
			free = append(free, uint32(gpu))
		}
	}
	return free
}

// spread assigns a step's tasks round-robin to the nodes with the most free slots. It returns nil if they do not fit.
func (u *Usage) spread(step *weirv1.StepRequest, nodes, tasks, perTask uint32, candidates []int) *Grant {
	slots := make(map[int]uint32, len(candidates))
	for _, nodeIndex := range candidates {
		slots[nodeIndex] = u.freeSlots(step, nodeIndex, perTask)
	}
	selected := slices.Clone(candidates)
	if step.GetRelative() == 0 {
		slices.SortStableFunc(selected, func(a, b int) int { return cmp.Compare(slots[b], slots[a]) })
	}
	selected = selected[:nodes]
	slices.Sort(selected)
	grant := &Grant{nodeIndexes: selected, CPUs: tasks * perTask}
	for _, nodeIndex := range selected {
		if slots[nodeIndex] == 0 {
			return nil
		}
		grant.Nodes = append(grant.Nodes, &weirv1.StepNode{Name: u.layout.Nodes[nodeIndex]})
	}
	for rank := uint32(0); rank < tasks; {
		prevRank := rank
		for i, node := range grant.Nodes {
			if rank < tasks && uint32(len(node.Ranks)) < slots[selected[i]] {
				node.Ranks, rank = append(node.Ranks, rank), rank+1
			}
		}
		if rank == prevRank {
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
		numTasks := uint32(len(node.Ranks))
		node.Gpus = u.freeGPUs(selected[i])[:max(step.GetGpusPerNode(), numTasks*step.GetGpusPerTask())]
		grant.reserved = append(grant.reserved, numTasks*perTask)
		if step.GetOvercommit() {
			grant.reserved[i] = 0
		}
	}
	return grant
}

// StepGPUs returns the GPUs that a step requests per node and per task.
func StepGPUs(spec *weirv1.JobSpec) (perNode, perTask uint32) {
	d, _ := devicesOf(spec) // Read has validated the spec.
	return max(d.perNode, ceilDiv(d.perJob, max(spec.GetNodes(), 1))), d.perTask
}
