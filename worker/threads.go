package worker

import (
	"cmp"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/kernel/cores"
)

// minParallelWork is the least work per replica (see objective.work) for which waking other threads pays off. rowWork is the
// cost of looking up an embedding row, in equivalent dense parameters. threadWork is the least share of a replica for another thread.
const (
	minParallelWork = 1 << 18
	rowWork         = 64
	threadWork      = 1 << 20
)

// work estimates the cost of one replica for one version, in records times parameters.
func (o *objective) work() int {
	work := o.model.NumParameters()
	for i, table := range o.model.Tables() {
		work += o.lookups(i) * (rowWork + 4*table.Dimension)
	}
	return int(o.perVersion()) * o.plan.Batch * work
}

// newTeam returns the threads that compute a built-in model, or nil for a user's program. They poll between phases only in
// a worker that hosts its partitions, because otherwise a server may need their CPUs.
func (t *trainer) newTeam() *cores.Team {
	if t.external != nil || t.isSharded() {
		return nil
	}
	size, spin := cmp.Or(t.cfg.Cores, runtime.GOMAXPROCS(0)), time.Duration(0)
	minWork := minParallelWork
	if t.cfg.hosted != nil && len(t.assignment.GetServers()) == 1 {
		spin, minWork = t.cfg.SpinTime, minParallelWork/8
	}
	if t.work() < minWork {
		size = 1
	}
	return cores.NewTeam(min(size, t.usefulThreads()), spin)
}

// usefulThreads returns the most threads that a step can occupy. Further ones would only poll.
func (o *objective) usefulThreads() int {
	return max(o.partitions, o.plan.Replicas*max(o.work()/threadWork, 1))
}

// threadsPerReplica returns the number of parts into which a replica splits its larger operations.
func (s *replicaSet) threadsPerReplica() int { return max(s.team.Size()/len(s.replicas), 1) }

// eachReplica calls do for every replica on the set's team, and returns the error of the first that fails.
func (s *replicaSet) eachReplica(do func(t *cores.Thread, r *replica) error) error {
	parts := s.threadsPerReplica()
	s.team.Each(len(s.replicas), func(t *cores.Thread, i int) {
		r := s.replicas[i]
		if parts > 1 {
			r.workspace.SplitWith(parts, t.Split)
		}
		r.err = do(t, r)
	})
	for _, r := range s.replicas {
		if r.err != nil {
			return r.err
		}
	}
	return nil
}

func (s *replicaSet) computeReplicas(t uint64, parameters []float32) error {
	o := s.objective
	if s.team != nil {
		return s.eachReplica(func(_ *cores.Thread, r *replica) error { return s.computeReplica(r, t, parameters) })
	}
	var running errgroup.Group
	if o.external == nil { // Otherwise the programs do the work, and these goroutines only wait.
		running.SetLimit(runtime.GOMAXPROCS(0))
	}
	for _, r := range s.replicas {
		running.Go(func() error { return s.computeReplica(r, t, parameters) })
	}
	return running.Wait()
}
