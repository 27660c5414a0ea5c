package worker

import (
	"math"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// The rounds of the exchanges that precede a training step. shardedLoss counts its rounds up from 1, so these count down.
const (
	roundAnnounce = math.MaxInt32 - iota
	roundStop
)

// announce shows all shards that a version is published, before this worker does something other than the next step. See
// shardedJob.awaitStep for the reason.
func (s *replicaSet) announce(version uint64) error {
	return s.runConcurrently(s.replicas, func(r *replica) error {
		r.seat.Begin(version, r.index, roundAnnounce)
		return r.seat.Post(0, nil)
	})
}

// shardedNetwork is a model.Network that computes a version of a sharded model in this worker, one stage or shard at a
// time (G15).
type shardedNetwork struct {
	*trainer
	version *vectorFile
}

func (n shardedNetwork) Outputs(in model.Arrays, out []float32) error {
	if n.pool != nil {
		p := <-n.pool.idle
		defer func() { n.pool.idle <- p }()
		return operator.ProgramError(p.MappedOutputs(n.version.mapped, n.version.evict, in, out))
	}
	workspace := model.NewWorkspace()
	return takeTurns(n.division.NumShards(), func(shard int, link shardLink) error {
		defer n.version.evict()
		first, end := n.division.Range(shard)
		return n.division.Outputs(workspace, shard, link, n.version.mapped[first:end], in, out)
	})
}
