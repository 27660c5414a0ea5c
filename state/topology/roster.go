package topology

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/training"
)

// Roster lists the processes of a training job that can be assigned work now.
type Roster struct {
	Workers, Servers []*weirv1.Task
	// Complete is set if every slot except the spares has a joined, responsive process. Processes without a slot can
	// then leave.
	Complete bool
	// ServerPending is set if a server is placed but has not joined yet.
	ServerPending bool
}

// RosterOf returns the joined, responsive processes of a training job.
func RosterOf(step *weirv1.Step) Roster {
	current, elastic := Roster{Complete: proc.IsComplete(step)}, proc.IsElastic(step)
	for _, task := range step.Tasks {
		id, err := taskid.Parse(task.Id)
		if err != nil || !proc.IsLive(task) || (!proc.HoldsSlot(step, task, id) && !proc.IsNeeded(step, task, id)) {
			continue
		}
		switch {
		case elastic && task.Role == weirv1.Role_ROLE_WORKER && (task.CpuClass == "" || proc.IsLate(task)): // Active workers are counted below.
		case task.CpuClass == "":
			current.Complete = false
			current.ServerPending = current.ServerPending || task.Role == weirv1.Role_ROLE_PS
		case proc.IsLate(task):
			current.Complete = false
		case task.Role == weirv1.Role_ROLE_PS:
			current.Servers = append(current.Servers, task)
		default:
			current.Workers = append(current.Workers, task)
			if IsServer(step, task) {
				current.Servers = append(current.Servers, task)
			}
		}
	}
	placed := slices.DeleteFunc(slices.Clone(current.Workers), func(t *weirv1.Task) bool { return proc.IsDeparting(step, t) })
	current.Complete = current.Complete && len(placed) >= int(proc.GroupOf(step, weirv1.Role_ROLE_WORKER).GetCount())
	if current.Complete {
		current.Workers = placed
	}
	return current
}

// ServersOf returns the servers of a roster as the input of package training.
func ServersOf(step *weirv1.Step, procs Roster) []training.Server {
	servers := make([]training.Server, len(procs.Servers))
	for i, task := range procs.Servers {
		isReplaced := proc.IsDeparting(step, task) || (task.Hosting != nil && step.Hosting == nil)
		servers[i] = training.Server{Task: task.Id, Node: task.Node, Zone: task.Zone, Leaving: procs.Complete && isReplaced, Full: task.Full}
	}
	return servers
}

// NodesOf returns the distinct nodes of some tasks.
func NodesOf(tasks []*weirv1.Task) []string {
	nodes := make([]string, len(tasks))
	for i, task := range tasks {
		nodes[i] = task.Node
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// HasLostPartition reports whether some partition has no copy on any of servers.
func HasLostPartition(current []training.Copies, servers []training.Server) bool {
	return slices.ContainsFunc(current, func(copies training.Copies) bool {
		return !slices.ContainsFunc(copies.Listed, func(task string) bool {
			return slices.ContainsFunc(servers, func(s training.Server) bool { return s.Task == task })
		})
	})
}

// LeaveToSuccessors cancels each new copy in next that would go to a server that already holds partitions. This leaves
// those copies for the replacement servers.
func LeaveToSuccessors(next, current []training.Copies) {
	busy := make(map[string]bool)
	for _, copies := range current {
		for _, task := range copies.Listed {
			busy[task] = true
		}
	}
	for i := range next {
		if joining := next[i].Joining; joining != current[i].Joining && busy[joining] {
			next[i].Joining = ""
		}
	}
}

// WriteServers adds servers and copies to an assignment. A departing server is listed only while it holds copies.
func WriteServers(next *weirv1.Assignment, servers []*weirv1.Task, copies []training.Copies, isStaying func(task string) bool) {
	for _, task := range servers {
		if isStaying(task.Id) || slices.ContainsFunc(copies, func(c training.Copies) bool { return c.Has(task.Id) }) {
			next.Servers = append(next.Servers, MemberOf(task))
		}
	}
	writeCopies(next, copies)
}

// writeCopies sets the copies of an assignment whose servers are already listed, and the partitions of which each
// server is the primary.
func writeCopies(next *weirv1.Assignment, copies []training.Copies) {
	serverIndex := make(map[string]uint32)
	for i, server := range next.Servers {
		serverIndex[server.TaskId], server.Indices = uint32(i), nil
	}
	next.Copies = nil
	for p, c := range copies {
		listed := &weirv1.Copies{Fence: fenceOf(c.Fence), Inherited: fenceOf(c.Inherited), Promoted: fenceOf(c.Promoted)}
		for _, task := range c.Listed {
			listed.Listed = append(listed.Listed, serverIndex[task])
		}
		if c.Joining != "" {
			listed.Joining = new(serverIndex[c.Joining])
		}
		next.Copies = append(next.Copies, listed)
		primary := next.Servers[listed.Listed[0]]
		primary.Indices = append(primary.Indices, uint32(p))
	}
}

// fenceOf converts a fence to its message, or to nil if it is zero.
func fenceOf(f wire.Fence) *weirv1.Fence {
	if f == (wire.Fence{}) {
		return nil
	}
	return &weirv1.Fence{Incarnation: f.Incarnation, Index: f.Index}
}

// MemberOf returns the entry of a task in an assignment, without its work.
func MemberOf(task *weirv1.Task) *weirv1.Member {
	return &weirv1.Member{TaskId: task.Id, Address: task.Address, Certificate: task.Certificate}
}

// AdoptSingly gives each unit that no worker owns to the worker that has the fewest.
func AdoptSingly(numUnits uint32, owned [][]uint32) {
	taken := make([]bool, numUnits)
	for _, unit := range slices.Concat(owned...) {
		taken[unit] = true
	}
	for unit := range numUnits {
		if taken[unit] {
			continue
		}
		least := 0
		for i := range owned {
			if len(owned[i]) < len(owned[least]) {
				least = i
			}
		}
		owned[least] = append(owned[least], unit)
	}
	for _, units := range owned {
		slices.Sort(units)
	}
}

// RemoveReplaced removes a task that has handed its slot over to a replacement.
func RemoveReplaced(o proc.Ref) {
	if o.Step != nil && o.Task.Leaving {
		o.Step.Tasks = slices.DeleteFunc(o.Step.Tasks, func(t *weirv1.Task) bool { return t == o.Task })
	}
}
