package proc

import (
	"cmp"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// DisconnectedAt returns when a node disconnected. It falls back to the connection time for a node that disconnected
// before that was recorded.
func DisconnectedAt(node *weirv1.Node) time.Time {
	if node.AwaySince != nil {
		return node.AwaySince.AsTime()
	}
	return node.ConnectedAt.AsTime()
}

// StoreProbe is the NodeFault.probe of a node that cannot use the blob store.
const StoreProbe = "store"

// IsEvacuating reports whether a node is disconnected, drained or stopping, so its tasks should move.
func IsEvacuating(node *weirv1.Node) bool {
	return !node.GetConnected() || node.DrainedAt != nil || node.StoppingSince != nil
}

// DrainDeadline returns the time until which a task may stay on a connected, drained node, or zero if it may move now.
// unbounded is set for a running command if the drain has no deadline, and for a serving process if only the agent is
// stopping.
func DrainDeadline(node *weirv1.Node, task *weirv1.Task) (deadline time.Time, unbounded bool) {
	if task.Role == weirv1.Role_ROLE_SERVE && node.StoppingSince != nil && node.DrainedAt == nil {
		return time.Time{}, true
	}
	if task.Role != weirv1.Role_ROLE_COMMAND || task.State != weirv1.TaskState_TASK_STATE_RUNNING {
		return time.Time{}, false
	}
	if node.DrainedUntil == nil {
		return time.Time{}, true
	}
	return node.DrainedUntil.AsTime(), false
}

// EvictionExit returns the exit status for a process that is evicted from a disconnected or drained node.
func EvictionExit(node *weirv1.Node) *weirv1.Exit {
	message := "was given up: its node was silent"
	switch {
	case node.GetConnected():
		message = "goes on elsewhere: its node is drained"
	case node.GetStopped():
		message = "was given up: the agent of its node was stopped"
	}
	return &weirv1.Exit{Message: message, WithNode: true}
}

// MergeExits combines the failure that a task reported before it exited with the exit that its agent observed.
func MergeExits(reported, seen *weirv1.Exit) *weirv1.Exit {
	exit := cmp.Or(proto.CloneOf(seen), new(weirv1.Exit))
	exit.Message = cmp.Or(reported.GetMessage(), exit.Message)
	exit.Permanent = exit.Permanent || reported.GetPermanent()
	exit.Rejected = exit.Rejected || reported.GetRejected()
	exit.LostCheckpoint = reported.GetLostCheckpoint()
	exit.NeededMemoryBytes = max(exit.NeededMemoryBytes, reported.GetNeededMemoryBytes())
	return exit
}

// SameExit reports whether two processes ended in the same way.
func SameExit(a, b *weirv1.Exit) bool {
	return a.GetCode() == b.GetCode() && a.GetSignal() == b.GetSignal() && a.GetOutOfMemory() == b.GetOutOfMemory() && a.GetMessage() == b.GetMessage()
}

// KeepsVersions reports whether the loss of a process causes no rollback, even if the job must wait for its
// replacement.
func KeepsVersions(o Ref) bool {
	return len(o.Step.Assignment.GetCopies()) > 0 && o.ID.Role == weirv1.Role_ROLE_WORKER && o.Task.Hosting == nil
}

// LastCopies returns the servers that hold the last working copy of some partition. The assignment alone does not show
// this, because it keeps listing lost and late servers while the job waits for a successor. A joining copy may be
// incomplete, so it cannot stand in for a listed copy, but it counts as the last copy once all listed copies are gone.
func LastCopies(step *weirv1.Step) map[string]bool {
	working := make(map[string]bool)
	for _, task := range step.Tasks {
		working[task.Id] = IsLive(task) && !IsLate(task)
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

// AvoidedNodes returns the nodes at the ends of the failed links that caused a step's processes to be replaced. The
// nodes on which those processes ran come first.
func AvoidedNodes(step *weirv1.Step) []string {
	var ownNodes, peers []string
	for _, task := range step.Tasks {
		if nodes := task.Exit.GetFailedLink(); len(nodes) > 0 {
			ownNodes = append(ownNodes, nodes[0])
			peers = append(peers, nodes[1:]...)
		}
	}
	return append(ownNodes, peers...)
}

// RepeatsScript reports whether a requeue would rerun the script of a job that was submitted with --no-requeue.
func RepeatsScript(o Ref) bool {
	job := o.Step.GetJob()
	return job != nil && job.Requeue != nil && !*job.Requeue &&
		slices.ContainsFunc(o.Peers(), func(t *weirv1.Task) bool { return t.Index == 0 && t.StartedAt != nil })
}

// Rejections returns the sorted nodes that have rejected any of these tasks, and the error of one of them if it is
// still known.
func Rejections(tasks []*weirv1.Task) (nodes []string, message string) {
	for _, task := range tasks {
		nodes = append(nodes, task.RejectedBy...)
		if task.Exit.GetRejected() {
			message = task.Exit.Message
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes), message
}

// RequeuesOf returns how many incarnations of a task's slot were spent on requeues. A gang restarts as a whole.
func RequeuesOf(o Ref) (n uint32) {
	if o.Step.GetGang() == nil {
		return o.Task.Requeues
	}
	for _, task := range o.Step.Tasks {
		n += task.Requeues
	}
	return n
}

// A training job without a grace setting gets baseYieldTimeout for its last checkpoint, plus the time that a slow blob
// store needs to write it (PR4).
const (
	baseYieldTimeout        = 30 * time.Second
	slowStoreBytesPerSecond = 50 << 20
)

// ReasonPreempted is the Step.reason of a command that the scheduler has preempted. It is part of the replicated state.
const ReasonPreempted = "it was preempted"

// IsYielding reports whether a live task is already stopping, so that its resources will be freed without another
// preemption.
func IsYielding(step *weirv1.Step, task *weirv1.Task) bool {
	return IsLive(task) && (step.Yield != nil || !IsActive(step) || IsDeparting(step, task))
}

// YieldTimeout returns how long a preempted training job may take for its last checkpoint.
func YieldTimeout(step *weirv1.Step) time.Duration {
	if step.GraceMs > 0 {
		return time.Duration(step.GraceMs) * time.Millisecond
	}
	return baseYieldTimeout + time.Duration(step.Checkpoint.GetRawBytes()/slowStoreBytesPerSecond)*time.Second
}

// SavedAt returns the time of a step's newest checkpoint, or else of its start. Any work since then would be lost if the
// step stopped now. The result is zero for a step that has not started and has no processes.
func SavedAt(step *weirv1.Step) (at time.Time) {
	if step.StartedAt != nil {
		at = step.StartedAt.AsTime()
	} else if i := slices.IndexFunc(step.Tasks, IsLive); i >= 0 {
		at = step.Tasks[i].PlacedAt.AsTime()
	} else {
		return time.Time{}
	}
	if saved := step.Checkpoint.GetCommittedAt(); saved != nil && saved.AsTime().After(at) {
		return saved.AsTime()
	}
	return at
}

// DeadlineOf returns the earliest timeout or yield deadline of a run, or zero if it has none.
func DeadlineOf(run *weirv1.Run) time.Time {
	earliest := workflow.Deadline(run)
	for _, step := range run.Steps {
		if until := step.Yield.GetUntil(); until != nil && (earliest.IsZero() || until.AsTime().Before(earliest)) {
			earliest = until.AsTime()
		}
	}
	return earliest
}
