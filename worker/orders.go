package worker

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/goroutines"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/training"
)

// orderState holds the latest order of each kind from the coordinator, so that the training loop never has to drain the
// stream.
type orderState struct {
	preempted atomic.Bool      // the job must yield; see yield.go
	meter     *stopwatch.Meter // nil until the training loop starts

	mu           sync.Mutex // guards the fields below
	spec         *weirv1.TaskSpec
	assignment   *weirv1.Assignment
	checkpoint   *weirv1.Checkpoint
	stream       *weirv1.Stream
	sourceFiles  *weirv1.SourceFiles
	checkpointAt time.Time     // when checkpoint was received
	changed      chan struct{} // closed and replaced at every change
}

func newOrderState() *orderState { return &orderState{changed: make(chan struct{})} }

// receive applies incoming orders until ctx is done. A stop order calls cancel.
func (o *orderState) receive(ctx context.Context, incoming <-chan *weirv1.TaskOrder, cancel context.CancelCauseFunc, logger *slog.Logger) {
	for {
		select {
		case order := <-incoming:
			if order.GetStop() != nil {
				cancel(errStopped)
			}
			if order.GetLogStacks() {
				goroutines.Log(logger)
			}
			o.apply(order)
		case <-ctx.Done():
			return
		}
	}
}

func (o *orderState) apply(order *weirv1.TaskOrder) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch order := order.GetOrder().(type) {
	case *weirv1.TaskOrder_Spec:
		o.spec = order.Spec
	case *weirv1.TaskOrder_Assignment:
		if !training.Newer(order.Assignment, o.assignment) {
			return
		}
		o.assignment = order.Assignment
	case *weirv1.TaskOrder_Checkpoint:
		o.checkpoint, o.checkpointAt = order.Checkpoint, time.Now()
	case *weirv1.TaskOrder_Stream:
		o.stream = order.Stream
	case *weirv1.TaskOrder_SourceFiles:
		o.sourceFiles = order.SourceFiles
	case *weirv1.TaskOrder_Yield:
		o.preempted.Store(true)
	default:
		return
	}
	close(o.changed)
	o.changed = make(chan struct{})
}

// applyFromServer applies an assignment received from a parameter server. Servers omit the gang's secret, which never
// changes.
func (o *orderState) applyFromServer(a *weirv1.Assignment) {
	a = proto.CloneOf(a)
	o.mu.Lock()
	a.Secret = o.assignment.GetSecret()
	o.mu.Unlock()
	o.apply(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: a}})
}

// await blocks until find, which is called with o.mu held, returns a non-nil value.
func await[T any](ctx context.Context, o *orderState, find func(o *orderState) *T) (*T, error) {
	for {
		o.mu.Lock()
		found, changed := find(o), o.changed
		o.mu.Unlock()
		if found != nil {
			return found, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// knownSpec returns the task's spec, or nil before it arrives.
func (o *orderState) knownSpec() *weirv1.TaskSpec {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.spec
}

func (o *orderState) awaitSpec(ctx context.Context) (*weirv1.TaskSpec, error) {
	return await(ctx, o, func(o *orderState) *weirv1.TaskSpec { return o.spec })
}

// latest returns the newest assignment, or nil before the first.
func (o *orderState) latest() *weirv1.Assignment {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.assignment
}

// latestStream returns the newest state of the job's stream, or nil.
func (o *orderState) latestStream() *weirv1.Stream {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.stream
}

// awaitAssignment waits for an assignment that is newer than old.
func (o *orderState) awaitAssignment(ctx context.Context, old *weirv1.Assignment) (*weirv1.Assignment, error) {
	return await(ctx, o, func(o *orderState) *weirv1.Assignment {
		if training.Newer(o.assignment, old) {
			return o.assignment
		}
		return nil
	})
}

// awaitCheckpoint waits for a committed checkpoint of the given version or a later one.
func (o *orderState) awaitCheckpoint(ctx context.Context, version uint64) (*weirv1.Checkpoint, error) {
	defer o.meter.EndWait(o.meter.BeginWait(weirv1.ProcessWait_CAUSE_CHECKPOINT))
	return await(ctx, o, func(o *orderState) *weirv1.Checkpoint {
		if o.checkpoint != nil && o.checkpoint.GetVersion() >= version {
			return o.checkpoint
		}
		return nil
	})
}

// committed returns the version of the newest committed checkpoint, or 0 if there is none.
func (o *orderState) committed() uint64 {
	version, _ := o.committedAt()
	return version
}

// committedAt is like committed, but also returns when this worker was notified.
func (o *orderState) committedAt() (version uint64, at time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.checkpoint.GetVersion(), o.checkpointAt
}
