// Package topology maps the replicas and partitions of a training job to its processes, and compares assignments. Start
// with Of and RosterOf.
package topology

import (
	"encoding/json"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
)

// Config holds the settings of a training job that determine how its work is divided. They are part of the experiment
// and independent of the number of processes.
type Config struct {
	Replicas, Partitions uint32
	Parallel             struct{ Shards uint32 } `json:"model_parallel"`
	// Copies is the replication factor. If it is 0, training.DesiredCopies chooses one.
	Copies uint32
	Mode   string
}

// Of parses and validates the topology in the settings of a training step.
func Of(step *weirv1.Step) (Config, error) {
	var c Config
	if err := json.Unmarshal([]byte(step.Config), &c); err != nil {
		return Config{}, fmt.Errorf("%w: settings of step %s: %w", rules.ErrInvalid, step.Name, err)
	}
	if max(c.Replicas, c.Partitions, c.Parallel.Shards) > proc.MaxGang || uint64(c.Replicas)*uint64(c.Parallel.Shards) > proc.MaxGang {
		return Config{}, fmt.Errorf("%w: step %s has %d replicas and %d partitions", rules.ErrInvalid, step.Name, c.Replicas, c.Partitions)
	}
	return c, nil
}

// UsesSpareNodes reports whether a training step benefits from uneven shares of partitions, and its servers have the
// memory for such shares. That requires Weir to choose the servers' memory and to know the size of the model. If pulls
// wait for the gradient norm (P4), even shares are faster.
func UsesSpareNodes(step *weirv1.Step) bool {
	var c struct {
		Config
		ClipNorm  float64 `json:"clip_norm"`
		NonFinite string  `json:"non_finite"`
		Model     struct{ Trees json.RawMessage }
		Data      struct {
			Schema struct{ Categories []json.RawMessage }
		}
	}
	if json.Unmarshal([]byte(step.Config), &c) != nil || !proc.GroupOf(step, weirv1.Role_ROLE_PS).GetMemoryGrows() {
		return false
	}
	return c.ClipNorm == 0 && c.NonFinite != "skip" && c.Parallel.Shards <= 1 && c.Model.Trees == nil && len(c.Data.Schema.Categories) == 0
}

// NumUnits returns the number of units that are assigned to workers: replicas, or replica shards under model
// parallelism. Shard m of replica r has the index m·Replicas + r, so a worker with several units usually holds only one
// shard of the model.
func (c Config) NumUnits() uint32 { return c.Replicas * max(c.Parallel.Shards, 1) }

// IsAsync reports whether replicas advance without waiting for each other.
func (c Config) IsAsync() bool { return c.Mode == workflow.ModeAsync || c.Mode == workflow.ModeSSP }

// Describe formats an assignment for an event message.
func (c Config) Describe(phrase wording.Writer, a *weirv1.Assignment) string {
	if c.Parallel.Shards > 1 {
		return phrase(wording.AssignedShards, a.Replicas, c.Parallel.Shards, len(a.Workers), a.Partitions, len(a.Servers))
	}
	return phrase(wording.AssignedOnce, a.Replicas, len(a.Workers), a.Partitions, len(a.Servers))
}

// DivideRanges assigns each member a contiguous range of 0 to n−1. The ranges differ in length by at most one.
func DivideRanges(n uint32, members []*weirv1.Member) {
	count := uint64(len(members))
	for i, member := range members {
		first, end := uint64(i)*uint64(n)/count, uint64(i+1)*uint64(n)/count
		for index := first; index < end; index++ {
			member.Indices = append(member.Indices, uint32(index))
		}
	}
}

// SameMembers reports whether two lists have the same tasks at the same addresses.
func SameMembers(a, b []*weirv1.Member) bool {
	return slices.EqualFunc(a, b, func(x, y *weirv1.Member) bool { return x.TaskId == y.TaskId && x.Address == y.Address })
}

// HasReplicaLimit reports whether a straggler computes fewer replicas than its share.
func HasReplicaLimit(task *weirv1.Task) bool {
	return task.Straggler != nil && task.Straggler.ReplicaLimit != nil
}

// RelieveStragglers moves the replicas that exceed a worker's limit to other workers.
func RelieveStragglers(workers []*weirv1.Task, owned [][]uint32) {
	limits := make(map[int]int)
	for i, task := range workers {
		if HasReplicaLimit(task) {
			limits[i] = int(*task.Straggler.ReplicaLimit)
		}
	}
	training.LimitReplicas(owned, limits)
}
