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
	"github.com/weir-ml/weir/paramserver"
)

// minSpeculationDelay is the shortest wait before a replica counts as a straggler. A shorter one would mistake the
// scheduling pauses of a busy machine for slowness.
const minPatience = 200 * time.Millisecond

// noSpeculation is the compute time passed to beginWait for a step in which only the replicas of lost workers may be
// recomputed.
const anyTime = -1

// speculator computes the replicas of straggling or lost workers while its own worker waits for them (speculative
// execution). The servers use the first result and verify that the second is bit-for-bit identical. It has a separate
// connection to the servers. Its methods are no-ops on a nil receiver.
type backupWorker struct {
	trainer *trainer
	// assignment is the one under which the speculator was started.
	assignment *weirv1.Assignment
	factor     float64     // delay as a multiple of this worker's compute time; 0 disables speculation
	place      int         // this worker's first replica; spreads speculators over the missing replicas
	timer      *time.Timer // signals wakeup
	late       chan struct{}

	mu      sync.Mutex // guards the fields below
	waiting bool       // the worker is waiting for others in the step that starts from version
	version uint64
	freeze  bool     // whether replica 0 requests a checkpoint in that step
	taken   []uint32 // replicas of lost workers, which are computed without delay

	spoke atomic.Uint64 // last version for which this speculator computed replica 0
}

// startSpeculator starts a speculator in running, until ctx is done. It returns nil if the job does not support
// speculation or this worker has no peers.
func (t *trainer) backUp(ctx context.Context, running *sync.WaitGroup, assignment *weirv1.Assignment, carried []uint32) *backupWorker {
	if t.async || t.divided() || t.scripts != nil || len(carried) == 0 || len(carried) == t.plan.Replicas {
		return nil
	}
	b := &backupWorker{trainer: t, assignment: assignment, factor: t.config.DoubleAfter, place: int(carried[0]), late: make(chan struct{}, 1)}
	b.timer = time.AfterFunc(time.Hour, b.wake)
	b.timer.Stop() // beginWait arms it.
	running.Go(func() {
		defer b.timer.Stop()
		b.run(ctx)
	})
	return b
}

func (b *backupWorker) wake() {
	select {
	case b.late <- struct{}{}:
	default:
	}
}

// adopt hands the speculator replicas that were reassigned from lost workers in the middle of a step.
func (b *backupWorker) takeOver(replicas []uint32) {
	if b == nil || len(replicas) == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.taken = append(b.taken, replicas...)
	if b.waiting {
		b.wake()
	}
}

// recheck is called after the clients switch to a newer assignment. A new primary lacks the contributions sent to its
// predecessor, and a lost worker cannot resend them (C4), so the missing replicas must be queried again.
func (b *backupWorker) recheck() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting && len(b.taken) > 0 {
		b.wake()
	}
}

// beginWait is called when this worker has computed its part of a training step and starts to wait for the others. own
// is its compute time, or noSpeculation.
func (b *backupWorker) begin(version uint64, freeze bool, own time.Duration) {
	if b == nil {
		return
	}
	b.mu.Lock()
	b.waiting, b.version, b.freeze = true, version, freeze
	taken := len(b.taken) > 0
	b.mu.Unlock()
	if taken {
		b.wake()
	} else if b.factor > 0 && own != anyTime {
		b.timer.Reset(max(time.Duration(b.factor*float64(own)), minPatience))
	}
}

// endWait is called when the wait is over. It reports whether the speculator computed replica 0 in the step that
// produced version.
func (b *backupWorker) end(version uint64) (spoke bool) {
	if b == nil {
		return false
	}
	b.mu.Lock()
	b.waiting = false
	b.mu.Unlock()
	b.timer.Stop()
	return b.spoke.Load() == version
}

func (b *backupWorker) run(ctx context.Context) {
	var client *paramserver.Client
	defer func() {
		if client != nil {
			b.trainer.clients.close(client)
		}
	}()
	for {
		select {
		case <-b.late:
		case <-ctx.Done():
			return
		}
		if client == nil {
			var err error
			if client, err = b.trainer.connect(ctx, b.assignment); err != nil {
				return // The worker's own client fails for the same reason and reports it.
			}
		}
		b.mu.Lock()
		version, freeze, taken := b.version, b.freeze, slices.Clone(b.taken)
		b.mu.Unlock()
		// ErrGone means that the step has completed. Any other error invalidates the assignment.
		if err := b.help(client, version, freeze, taken); err != nil && !errors.Is(err, paramserver.ErrGone) {
			return
		}
	}
}

// computeMissing computes the missing replicas of a training step one at a time, until none is left. If adopted is not
// empty, it computes only those replicas.
func (b *backupWorker) help(client *paramserver.Client, version uint64, freeze bool, taken []uint32) error {
	t := b.trainer
	parameters := make([]float32, t.model.NumParameters())
	for {
		missing, err := client.Missing(version)
		if len(taken) > 0 {
			missing = slices.DeleteFunc(missing, func(replica uint32) bool { return !slices.Contains(taken, replica) })
		}
		if err != nil || len(missing) == 0 {
			return err
		}
		index := missing[b.place%len(missing)]
		s := newShare(&t.objective, []uint32{index})
		if _, err := client.Pull(version, parameters, s.prepare(version)...); err != nil {
			return err
		}
		if len(taken) > 0 {
			t.cfg.Logger.Info("computed a gradient on behalf of a lost worker", "replica", index, "step", version)
		} else {
			t.cfg.Logger.Info("speculatively computed a gradient on behalf of a straggler", "replica", index, "step", version)
			t.cfg.metrics.doubled.Inc()
		}
		if index == 0 {
			b.spoke.Store(version + 1)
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
