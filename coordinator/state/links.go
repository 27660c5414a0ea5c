package state

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/transport/linkfail"
	"github.com/weir-ml/weir/training"
)

// The leader decides to set a process aside based on a state that may be stale when the entry is applied: another
// server may have been set aside, or may have lost its copy. The checks in this file run when the entry is applied, so
// no order of proposals can drop the last copy of a healthy server (rule L7).

// maySetAside returns an error if an entry that sets a process aside is stale.
func (c change) maySetAside(o taskRef, late *weirv1.TaskLate) error {
	if !c.Has(RuleLinks) {
		return nil
	}
	if lastCopies(o.step)[o.task.Id] && (!late.LastCopy || late.Peer != "") && !planted.Is(planted.EvictsLastCopy) {
		return fmt.Errorf("%w: task %s holds the last copy of a partition", ErrStale, o.task.Id)
	}
	if late.Peer == "" {
		return nil
	}
	procs := rosterOf(o.step)
	others := slices.DeleteFunc(slices.Concat(procs.workers, procs.servers), func(t *weirv1.Task) bool { return t == o.task })
	if !slices.ContainsFunc(others, func(t *weirv1.Task) bool { return t.Id == late.Peer }) && !planted.Is(planted.BothEnds) {
		return fmt.Errorf("%w: task %s, at the other end of the link, is not working", ErrStale, late.Peer)
	}
	// Without a worker and a server there is no new assignment, and the process would stay in the current one.
	for _, role := range []weirv1.Role{weirv1.Role_ROLE_WORKER, weirv1.Role_ROLE_PS} {
		if !slices.ContainsFunc(others, func(t *weirv1.Task) bool { return t.Role == role }) {
			return fmt.Errorf("%w: no other %s would be left if task %s were stopped", ErrStale, RoleName(role), o.task.Id)
		}
	}
	return nil
}

// lastCopies returns the servers without which some partition has no working copy. The assignment alone does not show
// this: it keeps listing lost and late servers while the job waits for a successor. A joining copy may be incomplete, so
// it cannot stand in for a listed one, but it is the last copy once all listed ones are gone.
func lastCopies(step *weirv1.Step) map[string]bool {
	working := make(map[string]bool)
	for _, task := range step.Tasks {
		working[task.Id] = isLive(task) && !isLate(task)
	}
	last := make(map[string]bool)
	for _, copies := range training.GangOf(step.Assignment).Partitions {
		remaining := slices.DeleteFunc(slices.Clone(copies.Listed), func(task string) bool { return !working[task] })
		switch {
		case len(remaining) == 1:
			last[remaining[0]] = true
		case len(remaining) == 0 && working[copies.Joining]:
			last[copies.Joining] = true
		}
	}
	return last
}

// lostToLink reports whether a healthy process was replaced to route around a failed link.
func (c change) lostToLink(o taskRef) bool {
	return c.Has(RuleLinks) && len(o.task.Exit.GetFailedLink()) > 0
}

// avoidedNodes returns the nodes at the ends of the failed links that caused a step's processes to be replaced. The
// nodes on which those processes ran come first.
func avoidedNodes(step *weirv1.Step) []string {
	var ownNodes, peers []string
	for _, task := range step.Tasks {
		if nodes := task.Exit.GetFailedLink(); len(nodes) > 0 {
			ownNodes, peers = append(ownNodes, nodes[0]), append(peers, nodes[1:]...)
		}
	}
	return append(ownNodes, peers...)
}

// Processes returns the tasks of a job for package linkfail. responsive reports whether a task responds to the leader.
func (w TrainingStatus) Processes(responsive func(task string) bool) []linkfail.Process {
	processes := make([]linkfail.Process, len(w.Tasks))
	for i, task := range w.Tasks {
		processes[i] = linkfail.Process{
			ID: task.ID, Node: task.Node, Server: task.Role == weirv1.Role_ROLE_PS, SetAside: !task.LateSince.IsZero(),
			Responsive: responsive(task.ID), Redundant: task.Redundant, LastCopy: task.LastCopy,
		}
	}
	return processes
}

// DescribeProcess names a process as events do, such as "ps 1 on n2".
func DescribeProcess(p linkfail.Process) string {
	id, _ := ParseTaskID(p.ID) // Watch returns only valid ids.
	return describeSlot(id) + " on " + p.Node
}
