package worker

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
	protocol "github.com/weir-ml/weir/training/worker"
)

// minSpeculationDelay is the shortest wait before a replica counts as a straggler. A shorter one would mistake the
// scheduling pauses of a busy machine for slowness.
const minSpeculationDelay = 200 * time.Millisecond

// noSpeculation is the compute time passed to beginWait for a step in which only the replicas of lost workers may be
// recomputed.
const noSpeculation = -1

// speculator computes the replicas of straggling or lost workers while its own worker waits for them (speculative
// execution). The servers use the first result and verify that the second is bit-for-bit identical. It has a separate
// connection to the servers. Its methods are no-ops on a nil receiver.
type speculator struct {
	trainer *trainer
	// assignment is the one under which the speculator was started.
	assignment *weirv1.Assignment
	factor     float64     // delay as a multiple of this worker's compute time; 0 disables speculation
	timer      *time.Timer // signals wakeup
	wakeup     chan struct{}

	mu      sync.Mutex // guards the fields below
	waiting bool       // the worker is waiting for others in the step that starts from version
	version uint64
	freeze  bool          // whether replica 0 requests a checkpoint in that step
	delay   time.Duration // wait before stragglers' replicas are computed in that step; 0 means never
	turn    int           // the number of delays that have passed in that step, less one
	adopted []uint32      // replicas of lost workers, which are computed without delay

	leadVersion atomic.Uint64 // last version for which this speculator computed replica 0
}

// startSpeculator starts a speculator that runs until ctx is done, and adds its goroutine to running. It returns nil if
// the job does not support speculation or this worker has no peers.
//
// If the speculator fails, it cancels the membership. The worker would otherwise wait for adopted replicas that no
// process computes. The worker then rejoins with those replicas as its own, and reports the error if the failure
// persists.
func (t *trainer) startSpeculator(
	ctx context.Context, running *sync.WaitGroup, assignment *weirv1.Assignment, assigned []uint32, cancel context.CancelCauseFunc,
) *speculator {
	if !t.transfer.StandsIn || len(assigned) == 0 || len(assigned) == t.plan.Replicas {
		return nil
	}
	sp := &speculator{trainer: t, assignment: assignment, wakeup: make(chan struct{}, 1)}
	if t.transfer.Speculate.On {
		sp.factor = t.config.DoubleAfter
	}
	sp.timer = time.AfterFunc(time.Hour, sp.wake)
	sp.timer.Stop() // beginWait arms it.
	running.Go(func() {
		defer sp.timer.Stop()
		sp.run(ctx)
		cancel(errReassigned)
	})
	return sp
}

func (sp *speculator) wake() { wait.Notify(sp.wakeup) }

// adopt hands the speculator replicas that were reassigned from lost workers in the middle of a step.
func (sp *speculator) adopt(replicas []uint32) {
	if sp == nil || len(replicas) == 0 {
		return
	}
	sp.mu.Lock()
	defer sp.mu.Unlock()
	sp.adopted = append(sp.adopted, replicas...)
	if sp.waiting {
		sp.wake()
	}
}

// recheck is called after the clients switch to a newer assignment. A new primary lacks the contributions sent to its
// predecessor, and a lost worker cannot resend them (C4), so the missing replicas must be queried again.
func (sp *speculator) recheck() {
	if sp == nil {
		return
	}
	sp.mu.Lock()
	defer sp.mu.Unlock()
	if sp.waiting && len(sp.adopted) > 0 {
		sp.wake()
	}
}

// beginWait is called when this worker has computed its part of a training step and starts to wait for the others.
// computeTime may be noSpeculation.
func (sp *speculator) beginWait(version uint64, freeze bool, computeTime time.Duration) {
	if sp == nil {
		return
	}
	sp.mu.Lock()
	defer sp.mu.Unlock()
	sp.waiting = true
	sp.version = version
	sp.freeze = freeze
	sp.delay = 0
	sp.turn = 0
	if len(sp.adopted) > 0 {
		sp.wake()
	} else if sp.factor > 0 && computeTime != noSpeculation {
		sp.delay = max(time.Duration(sp.factor*float64(computeTime)), minSpeculationDelay)
		sp.timer.Reset(sp.delay)
	}
}

// endWait is called when the wait is over. It reports whether the speculator computed replica 0 in the step that
// produced version.
func (sp *speculator) endWait(version uint64) (ranLead bool) {
	if sp == nil {
		return false
	}
	sp.mu.Lock()
	sp.waiting = false
	sp.mu.Unlock()
	sp.timer.Stop()
	return sp.leadVersion.Load() == version
}

func (sp *speculator) run(ctx context.Context) {
	var client *paramserver.Client
	defer func() {
		if client != nil {
			sp.trainer.clients.close(client)
		}
	}()
	for {
		select {
		case <-sp.wakeup:
		case <-ctx.Done():
			return
		}
		if client == nil {
			var err error
			if client, err = sp.trainer.connect(ctx, sp.assignment); err != nil {
				return // The worker's own client fails for the same reason and reports it.
			}
		}
		sp.mu.Lock()
		version := sp.version
		freeze := sp.freeze
		turn := sp.turn
		adopted := slices.Clone(sp.adopted)
		sp.mu.Unlock()
		// ErrGone means that the step has completed. Any other error invalidates the assignment.
		if err := sp.computeMissing(client, version, freeze, turn, adopted); err != nil && !errors.Is(err, paramserver.ErrGone) {
			return
		}
		raw.ReturnGarbage(4 * sp.trainer.model.NumParameters())
		sp.mu.Lock()
		if sp.waiting && sp.version == version && sp.delay > 0 { // A worker that was waiting for admission may yet become a straggler.
			sp.turn++
			sp.timer.Reset(sp.delay)
		}
		sp.mu.Unlock()
	}
}

// next returns the missing replicas to compute together, or nil. If adopted is not empty, the result is one of the
// adopted replicas. Otherwise it is a subtree for which this worker is the stand-in in the given turn.
func (sp *speculator) next(missing, adopted []uint32, turn int) []uint32 {
	t := sp.trainer
	if len(adopted) > 0 {
		missing = slices.DeleteFunc(missing, func(replica uint32) bool { return !slices.Contains(adopted, replica) })
		return missing[:min(len(missing), 1)]
	}
	mine := protocol.StandIns(t.orders.latest(), t.cfg.TaskID, missing, turn, func(owned []uint32) (pushes []shard.Subtree) {
		for _, s := range t.cover(owned) {
			pushes = append(pushes, s.Subtree)
		}
		return pushes
	})
	if len(mine) == 0 {
		return nil
	}
	return protocol.Leaves(mine[0])
}

// computeMissing computes missing replicas of a training step, until none is left for this worker.
func (sp *speculator) computeMissing(client *paramserver.Client, version uint64, freeze bool, turn int, adopted []uint32) error {
	t := sp.trainer
	t.meter.BeginWork()
	defer t.meter.EndWork()
	var parameters []float32
	findMissing := client.Stragglers
	if len(adopted) > 0 {
		findMissing = client.Missing // A server may still have the offers of the lost worker.
	}
	for {
		missing, err := findMissing(version)
		replicas := sp.next(missing, adopted, turn)
		if err != nil || len(replicas) == 0 {
			return err
		}
		parameters = sparse.Resize(parameters, t.model.NumParameters())
		s := newReplicaSet(&t.objective, replicas)
		if _, err := client.Pull(version, parameters, s.prepare(version)...); err != nil || s.starved { // A stream has moved on.
			return err
		}
		if len(adopted) > 0 {
			t.cfg.Logger.Info("computed a gradient on behalf of a lost worker", "replica", replicas[0], "step", version+1)
		} else {
			t.cfg.Logger.Debug("speculatively computed a gradient on behalf of a straggler", "replicas", replicas, "step", version+1)
			t.cfg.metrics.speculated.Add(float64(len(replicas)))
		}
		if replicas[0] == 0 {
			sp.leadVersion.Store(version + 1)
		}
		contributions, err := s.compute(version, parameters)
		if err != nil {
			return err
		}
		t.cfg.Faults.At(fault.StoodIn, version)
		if err := client.Contribute(version, contributions, freeze); err != nil {
			return err
		}
	}
}
