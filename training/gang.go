// Package training defines what servers, workers and coordinators share about a training job: its decoded settings
// (Spec), the placement of partition copies (Gang), and the frame types. What a server and a worker do with a frame is
// decided by the packages server and worker below it. None of them has a goroutine, a lock, a clock or a socket.
//
// training/DESIGN.md defines the rules that comments cite, such as rules C2 and P3.
package training

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// Peer is a connection, as its shell numbers it from 1 on; whoever connects again is a new peer.
type Peer uint64

// Copies of a partition, as the log has them.
type Copies struct {
	// Fence is that of the entry that changed them last (B7).
	Fence wire.Fence
	// Listed are the tasks that have a copy. The first is the primary, with which workers speak.
	Listed []string
	// Joining is a task that follows the primary until it has everything; empty if there is none.
	Joining string
	// Inherited is set if the primary was still joining when the last listed copy was lost: the fence at that time (B9).
	Inherited wire.Fence
	// Promoted is the fence since which the primary is the same. Whoever has missed assignments sees by it that another one was in between.
	Promoted wire.Fence
}

// Primary returns the task with which workers speak; empty if all copies are lost.
func (c *Copies) Primary() string {
	if len(c.Listed) == 0 {
		return ""
	}
	return c.Listed[0]
}

// Moved reports whether the partition has had another primary since it had some earlier copies, also if it is back where it was.
func (c *Copies) Moved(since *Copies) bool {
	return c.Primary() != since.Primary() || c.Promoted != since.Promoted && !planted.Is(planted.MissesMoves)
}

// Has reports whether a task has a copy, or is getting one.
func (c *Copies) Has(task string) bool { return c.Joining == task || slices.Contains(c.Listed, task) }

// Gang is an assignment, as those who take part in the training see it.
type Gang struct {
	*weirv1.Assignment
	// Partitions has the copies of each.
	Partitions []Copies
	// Followed says that partitions have copies that follow each other, so that a change of one concerns no other. In the gangs of earlier
	// releases each change of the servers is a new lineage, and all partitions have the fence of the assignment.
	Followed bool
}

// GangOf reads an assignment.
func GangOf(a *weirv1.Assignment) *Gang {
	g := &Gang{Assignment: a, Partitions: make([]Copies, a.GetPartitions()), Followed: len(a.GetCopies()) > 0}
	if !g.Followed {
		for _, server := range a.GetServers() {
			for _, p := range server.GetIndices() {
				if int(p) < len(g.Partitions) {
					g.Partitions[p] = Copies{Fence: FenceOf(a.GetFence()), Listed: []string{server.GetTaskId()}}
				}
			}
		}
		return g
	}
	name := func(place uint32) string {
		if int(place) >= len(a.GetServers()) {
			return ""
		}
		return a.GetServers()[place].GetTaskId()
	}
	for i, copies := range a.GetCopies()[:min(len(a.GetCopies()), len(g.Partitions))] {
		g.Partitions[i].Fence, g.Partitions[i].Inherited = FenceOf(copies.GetFence()), FenceOf(copies.GetInherited())
		g.Partitions[i].Promoted = FenceOf(copies.GetPromoted())
		for _, place := range copies.GetListed() {
			g.Partitions[i].Listed = append(g.Partitions[i].Listed, name(place))
		}
		if copies.Joining != nil {
			g.Partitions[i].Joining = name(copies.GetJoining())
		}
	}
	return g
}

// Moved reports whether some partition has moved since an earlier assignment. What only a primary holds may be lost then:
// contributions to the step in hand, and a version that is frozen for a checkpoint.
func (g *Gang) Moved(since *Gang) bool {
	for p := range min(len(g.Partitions), len(since.Partitions)) {
		if g.Partitions[p].Moved(&since.Partitions[p]) {
			return true
		}
	}
	return false
}

// FenceOf reads a fence.
func FenceOf(f *weirv1.Fence) wire.Fence {
	return wire.Fence{Incarnation: f.GetIncarnation(), Index: f.GetIndex()}
}

// Newer reports whether assignment a replaces b. Either may be nil.
func Newer(a, b *weirv1.Assignment) bool {
	return a != nil && (b == nil || FenceOf(b.GetFence()).Less(FenceOf(a.GetFence())))
}

// TaskIndex returns the place of a task among those of its role: the last number but one in its id. It is called for every
// version, so it allocates nothing.
func TaskIndex(taskID string) (uint32, error) {
	rest := taskID[:max(strings.LastIndexByte(taskID, '/'), 0)]
	index, err := strconv.ParseUint(rest[strings.LastIndexByte(rest, '/')+1:], 10, 32)
	if err != nil {
		return 0, fmt.Errorf("invalid task ID %q: expected a numeric index at the end", taskID)
	}
	return uint32(index), nil
}
