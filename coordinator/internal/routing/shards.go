package routing

import (
	"cmp"
	"context"
	"errors"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
)

// resize commits the first of a resize's alternatives for which the nodes have the memory.
func (s *Manager) resize(ctx context.Context, size poolSize) error {
	var alternatives []*weirv1.PoolSize
	s.term.View(func(m *state.Machine) { alternatives = size.alternatives(m) })
	var errs []error
	for _, alternative := range alternatives {
		err := s.term.Commit(ctx, sizeEntry(alternative))
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// alternatives returns the entries that would provide the memory, in order of preference.
func (size poolSize) alternatives(m *state.Machine) []*weirv1.PoolSize {
	var plan *weirv1.PoolSize
	if size.need != nil {
		plan = stateview.PlanShards(m, *size.need)
	}
	if plan != nil && size.Pool != route.Shared {
		return []*weirv1.PoolSize{plan}
	}
	if fallback := cmp.Or(plan, size.dedicated); fallback != nil {
		return []*weirv1.PoolSize{size.PoolSize, fallback}
	}
	return []*weirv1.PoolSize{size.PoolSize}
}

// shardNeed converts the report of a process that lacks the memory for a version. used is the memory of its other
// models, which stay behind if the process belongs to the shared pool.
func shardNeed(deployment string, version *weirv1.ServedVersion, status *weirv1.HeldStatus, used uint64, isShared bool) *stateview.ShardNeed {
	if isShared {
		used = 0
	}
	return &stateview.ShardNeed{Deployment: deployment, Version: version, Memory: func(shards uint32) uint64 {
		if shards == max(version.Shards, 1) {
			return memoryFor(used + status.MemoryBytes)
		}
		return memoryFor(used + status.FixedBytes + status.TableBytes/uint64(shards))
	}}
}

// setPeers sets the processes in which this one looks up rows.
func (proc *process) setPeers(taskID string, pool *weirv1.Pool) {
	var peers []*weirv1.ServingProcess
	if pool.Sharded {
		peers, proc.taskID = pool.Processes, taskID
	}
	if !slices.Equal(proc.peers, peers) {
		proc.peers = peers
		wait.Notify(proc.updates)
	}
}
