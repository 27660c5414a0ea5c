// Package training defines what servers, workers and coordinators share about a training job: the placement of
// partition copies (Gang), the division of replicas, and the frame types. The subpackages server and worker implement
// the two sides of the protocol. None of the three packages uses a goroutine, a lock, a clock or a socket.
//
// training/DESIGN.md defines the rules that comments cite, such as rules C2 and P3.
package training

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// Peer identifies a connection. IDs start at 1, and a client that reconnects gets a new one.
type Peer uint64

// Copies is the copy list of a partition, as recorded in the Raft log.
type Copies struct {
	// Fence identifies the entry that last changed the list (B7).
	Fence wire.Fence
	// Listed names the tasks that store a copy. The first is the primary, which serves the workers.
	Listed []string
	// Joining is a task that is catching up with the primary, or empty.
	Joining string
	// Inherited is set if the primary was still joining when the last listed copy was lost. It is the fence in force at
	// that time (B9).
	Inherited wire.Fence
	// Promoted is the fence at which the primary last changed. It lets a process that missed assignments detect that
	// the partition moved away and back.
	Promoted wire.Fence
}

// Primary returns the task that serves the workers, or "" if all copies are lost.
func (c *Copies) Primary() string {
	if len(c.Listed) == 0 {
		return ""
	}
	return c.Listed[0]
}

// Moved reports whether the primary has changed since an earlier copy list, even if it has changed back.
func (c *Copies) Moved(previous *Copies) bool {
	return c.Primary() != previous.Primary() || c.Promoted != previous.Promoted
}

// Has reports whether a task is listed or joining.
func (c *Copies) Has(task string) bool { return c.Joining == task || slices.Contains(c.Listed, task) }

// Gang is a decoded assignment, as the workers and servers of a training job use it.
type Gang struct {
	*weirv1.Assignment
	// Partitions has the copy list of each partition.
	Partitions []Copies
	// Replicated reports that partitions have independent copy lists, so a change to one affects no other. In gangs of
	// releases without replication, every change of servers starts a new lineage, and all partitions share the fence of
	// the assignment.
	Replicated bool
}

// WorkerIndices returns the index of each replica's worker, in a job without model parallelism.
func (g *Gang) WorkerIndices() []uint32 {
	indices := make([]uint32, g.GetReplicas())
	for _, m := range g.GetWorkers() {
		index, _ := TaskIndex(m.GetTaskId()) // The coordinators have made the ID.
		for _, replica := range m.GetIndices() {
			indices[replica] = index
		}
	}
	return indices
}

// LocalBackup returns the server with a backup of a partition on the node of a worker (B11). It returns nil if there is
// none, or if the primary is on that node too.
func (g *Gang) LocalBackup(worker string, partition int) *weirv1.Member {
	node := memberOf(g.GetWorkers(), worker).GetNode()
	for i, task := range g.Partitions[partition].Listed {
		if server := memberOf(g.GetServers(), task); node != "" && server.GetNode() == node {
			if i == 0 {
				return nil
			}
			return server
		}
	}
	return nil
}

// Server returns the server with a task ID, or nil.
func (g *Gang) Server(task string) *weirv1.Member { return memberOf(g.GetServers(), task) }

func memberOf(members []*weirv1.Member, task string) *weirv1.Member {
	for _, m := range members {
		if m.GetTaskId() == task {
			return m
		}
	}
	return nil
}

// GangOf decodes an assignment.
func GangOf(a *weirv1.Assignment) *Gang {
	g := &Gang{Assignment: a, Partitions: make([]Copies, a.GetPartitions()), Replicated: len(a.GetCopies()) > 0}
	if !g.Replicated {
		for _, server := range a.GetServers() {
			for _, p := range server.GetIndices() {
				if int(p) < len(g.Partitions) {
					g.Partitions[p] = Copies{Fence: FenceOf(a.GetFence()), Listed: []string{server.GetTaskId()}}
				}
			}
		}
		return g
	}
	name := func(index uint32) string {
		if int(index) >= len(a.GetServers()) {
			return ""
		}
		return a.GetServers()[index].GetTaskId()
	}
	for i, copies := range a.GetCopies()[:min(len(a.GetCopies()), len(g.Partitions))] {
		g.Partitions[i].Fence = FenceOf(copies.GetFence())
		g.Partitions[i].Inherited = FenceOf(copies.GetInherited())
		g.Partitions[i].Promoted = FenceOf(copies.GetPromoted())
		for _, index := range copies.GetListed() {
			g.Partitions[i].Listed = append(g.Partitions[i].Listed, name(index))
		}
		if copies.Joining != nil {
			g.Partitions[i].Joining = name(copies.GetJoining())
		}
	}
	return g
}

// Moved reports whether any partition has moved since an earlier assignment. State that only a primary holds may then
// be lost: contributions to the current step, and a version frozen for a checkpoint.
func (g *Gang) Moved(previous *Gang) bool {
	for p := range min(len(g.Partitions), len(previous.Partitions)) {
		if g.Partitions[p].Moved(&previous.Partitions[p]) {
			return true
		}
	}
	return false
}

// FenceOf converts a fence from its protobuf form.
func FenceOf(f *weirv1.Fence) wire.Fence {
	return wire.Fence{Incarnation: f.GetIncarnation(), Index: f.GetIndex()}
}

// Newer reports whether assignment a replaces b. Either may be nil.
func Newer(a, b *weirv1.Assignment) bool {
	return a != nil && (b == nil || FenceOf(b.GetFence()).Less(FenceOf(a.GetFence())))
}

// TaskIndex returns the index of a task within its role, which is the second-to-last element of its ID. It is called
// for every version and does not allocate.
func TaskIndex(taskID string) (uint32, error) {
	rest := taskID[:max(strings.LastIndexByte(taskID, '/'), 0)]
	index, err := strconv.ParseUint(rest[strings.LastIndexByte(rest, '/')+1:], 10, 32)
	if err != nil {
		return 0, fmt.Errorf("invalid task ID %q: expected a numeric index at the end", taskID)
	}
	return uint32(index), nil
}

// IsHosted reports whether one task is the only worker and the only server of an assignment (HP1).
func IsHosted(a *weirv1.Assignment) bool {
	workers, servers := a.GetWorkers(), a.GetServers()
	return len(workers) == 1 && len(servers) == 1 && workers[0].GetTaskId() == servers[0].GetTaskId()
}
