package worker

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training"
	protocol "github.com/weir-ml/weir/training/worker"
)

// A new assignment interrupts only the work that it affects. Clients switch to it in the middle of a training step. A
// worker whose replicas change rejoins between two steps; until then, its speculator computes the replicas gained from
// lost workers.

// errReassigned ends a worker's participation under an assignment, and makes it rejoin the job.
var errReassigned = errors.New("a newer assignment arrived")

// run joins the job under successive assignments until it produces outputs or fails.
//
// It rejoins under the latest assignment, and never waits for a newer one. A server that has missed an assignment can
// refuse a request even though this worker already has the latest assignment. In that case no newer assignment would
// arrive.
func (t *trainer) run(ctx context.Context) (map[string]any, error) {
	for {
		cause := t.meter.BeginWait(weirv1.ProcessWait_CAUSE_ASSIGNMENT)
		next, err := t.orders.awaitAssignment(ctx, nil)
		t.meter.EndWait(cause)
		if err != nil {
			return nil, err
		}
		if next.GetLineage() != t.assignment.GetLineage() {
			t.requestedCheckpoint = 0
			t.timer.resume(time.Now())
			t.abandonedCheckpoint.Store(0) // The new lineage recomputes those versions.
		}
		outputs, err := t.runAssignment(ctx, next)
		var reassigned *paramserver.ReassignedError
		switch {
		case err == nil:
			return outputs, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errors.As(err, &reassigned):
			t.orders.applyFromServer(reassigned.Assignment)
		case !errors.Is(err, errReassigned):
			return nil, err
		}
	}
}

// runAssignment trains the replicas that an assignment gives to this worker, until they change or the job completes.
func (t *trainer) runAssignment(taskCtx context.Context, a *weirv1.Assignment) (map[string]any, error) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancelCause(taskCtx)
	defer cancel(nil)
	t.applyAssignment(a)
	t.clients.follow(a) // Clients that read checkpoints in the background outlive a membership.
	t.progress.resetWindow()
	assigned := t.assignedIndices(a)
	t.cfg.Logger.Debug("assignment applied", "fence", a.GetFence().GetIndex(), "lineage", a.GetLineage(), "replicas", assigned)
	t.cfg.Faults.At(fault.ReplicasReceived, fault.LatestVersion)
	t.meter.Set(timing.Start, len(assigned) > 0)
	t.scripts.retain(assigned)
	s := &membership{trainer: t, assignment: a, speculator: t.startSpeculator(ctx, &running, a, assigned, cancel), cancel: cancel}
	t.membership = s
	running.Go(func() { s.watch(ctx, a) })
	if len(assigned) == 0 {
		return nil, t.idle(ctx, weirv1.ProcessWait_CAUSE_ASSIGNMENT)
	}
	for {
		outputs, err := t.join(ctx, taskCtx, assigned, s.speculator)
		if errors.Is(err, paramserver.ErrGone) {
			continue // The job has moved on; rejoin at its current version.
		}
		var reassigned *paramserver.ReassignedError
		if err != nil && errors.Is(context.Cause(ctx), errReassigned) && !errors.As(err, &reassigned) {
			// A new assignment cancels everything that waits under the current one. Some callees, such as the blob store,
			// report only the cancellation and not its cause.
			return nil, errReassigned
		}
		return outputs, err
	}
}

// idle waits until the worker is stopped or reassigned. The returned error indicates which of the two happened.
func (t *trainer) idle(ctx context.Context, cause weirv1.ProcessWait_Cause) error {
	defer t.meter.EndWait(t.meter.BeginWait(cause))
	<-ctx.Done()
	return context.Cause(ctx)
}

// applyAssignment switches to an assignment between two training steps.
func (t *trainer) applyAssignment(a *weirv1.Assignment) {
	if losesCheckpoint(t.assignment, a) { // The next checkpoint must not wait for the lost one.
		t.abandonedCheckpoint.Store(max(t.abandonedCheckpoint.Load(), t.requestedCheckpoint))
	}
	t.assignment = a
	t.progress.observeAssignment(a)
	t.footprint.report(nil) // A former leader may have lost the report.
	t.timer.observeAssignment(a)
}

// losesCheckpoint reports whether a checkpoint in progress may never complete. A checkpoint needs a part from the primary
// of each partition, and the model digest from the lead worker.
func losesCheckpoint(before, after *weirv1.Assignment) bool {
	return changesPrimaries(before, after) || leadWorker(before) != leadWorker(after)
}

// changesPrimaries reports whether some partition has a new primary within the same lineage.
func changesPrimaries(before, after *weirv1.Assignment) bool {
	return before.GetLineage() == after.GetLineage() && len(after.GetCopies()) > 0 && training.GangOf(after).Moved(training.GangOf(before))
}

// membership is the period during which a worker runs a fixed set of replicas. It can span several assignments.
type membership struct {
	trainer    *trainer
	speculator *speculator
	cancel     context.CancelCauseFunc // cancels all work in progress

	mu         sync.Mutex         // guards the fields below
	assignment *weirv1.Assignment // newest assignment, to be applied before the next training step
	inStep     bool               // a training step is in progress, which the worker finishes before it rejoins
	reassigned bool               // the worker's replicas have changed
}

// watch switches the clients to each new assignment, and cancels the membership if it cannot survive one.
func (m *membership) watch(ctx context.Context, a *weirv1.Assignment) {
	for {
		next, err := m.trainer.orders.awaitAssignment(ctx, a)
		if err != nil {
			return
		}
		if !m.canContinue(a, next) {
			m.cancel(errReassigned)
			return
		}
		m.trainer.clients.follow(next)
		m.speculator.recheck()
		a = next
	}
}

// canContinue reports whether the work in progress can continue under the next assignment.
func (m *membership) canContinue(a, next *weirv1.Assignment) bool {
	t := m.trainer
	if a.GetLineage() != next.GetLineage() || (t.isSharded() && !paramserver.SameSeats(a, next)) {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.async && !m.inStep && changesPrimaries(a, next) {
		return false // Only the former primary knows that a checkpoint of the last version was requested.
	}
	gained := protocol.Gained(training.GangOf(a), training.GangOf(next), t.cfg.TaskID)
	if len(gained) > 0 || !slices.Equal(t.assignedIndices(a), t.assignedIndices(next)) {
		switch {
		case !m.inStep, t.async, t.isSharded(), t.scripts != nil: // Others may be waiting for replicas that can start only after a rejoin.
			return false
		case len(gained) > 0 && (m.speculator == nil || (gained[0] == 0 && t.scoreEvery > 0)): // The lead worker must score a version before it contributes.
			return false
		}
		m.reassigned = true
		m.speculator.adopt(gained)
	}
	m.assignment = next
	return true
}

// beginStep starts a training step under the newest assignment. It returns errReassigned if the worker must rejoin.
func (m *membership) beginStep() error {
	m.mu.Lock()
	m.inStep = !m.reassigned
	inStep, next := m.inStep, m.assignment
	m.mu.Unlock()
	if !inStep {
		return errReassigned
	}
	if next != m.trainer.assignment {
		m.trainer.applyAssignment(next)
	}
	return nil
}

// endSteps records that no further step follows. It returns errReassigned if the worker must rejoin.
func (m *membership) endSteps() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inStep = false
	if m.reassigned {
		return errReassigned
	}
	return nil
}

// clientSet holds a worker's open parameter server clients, so that all of them can be switched to a new assignment.
type clientSet struct {
	mu  sync.Mutex // guards all
	all []*paramserver.Client
}

func (c *clientSet) follow(a *weirv1.Assignment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, client := range c.all {
		client.Follow(a)
	}
}

func (c *clientSet) add(client *paramserver.Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, client)
}

// close removes and closes a client, which must have no call in progress.
func (c *clientSet) close(client *paramserver.Client) {
	c.mu.Lock()
	c.all = slices.DeleteFunc(c.all, func(other *paramserver.Client) bool { return other == client })
	c.mu.Unlock()
	client.Close()
}

// connect returns a client that follows a and all later assignments until ctx is done. Close it with t.clients.close.
func (t *trainer) connect(ctx context.Context, a *weirv1.Assignment) (*paramserver.Client, error) {
	return t.connectWith(ctx, t.clientConfig(a), a)
}

func (t *trainer) connectWith(ctx context.Context, cfg paramserver.ClientConfig, a *weirv1.Assignment) (*paramserver.Client, error) {
	client, err := paramserver.Connect(ctx, cfg, a)
	if err != nil {
		return nil, err
	}
	t.clients.add(client)
	client.Follow(t.orders.latest())
	return client, nil
}
