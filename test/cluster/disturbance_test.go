package cluster_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/fault/inject"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/worker"
)

// disturbance makes a worker or server behave as on a busy machine. In virtual time, its work otherwise takes no time, so
// it sees every assignment, and no checkpoint is ever superseded. The zero value changes nothing.
type disturbance struct {
	// orderLag delays the leader's orders. Of the assignments within that time, the process gets only the last.
	orderLag time.Duration
	// storeLatency delays each write to the blob store.
	storeLatency time.Duration
	// stepTime delays each of the first training steps.
	stepTime time.Duration
	// losesParts plants a bug: the server never reports its part of a checkpoint.
	losesParts bool
}

// delays returns the faults for stepTime.
func (d disturbance) delays() string {
	var faults []string
	for version := 0; version < 200 && d.stepTime > 0; version++ {
		faults = append(faults, fault.Fault{Kind: fault.Delay, For: d.stepTime, Point: fault.StepEnded, Version: uint64(version)}.String())
	}
	return strings.Join(faults, ",")
}

// apply returns the session and the store of a disturbed process. Its goroutines end with ctx.
func (d disturbance) apply(ctx context.Context, running *sync.WaitGroup, session worker.Session, store blob.Store) (worker.Session, blob.Store) {
	if d.orderLag > 0 {
		lagging := laggingSession{session, make(chan *weirv1.TaskOrder)}
		running.Go(func() { lagging.forward(ctx, d.orderLag) })
		session = lagging
	}
	if d.losesParts {
		session = partlessSession{session}
	}
	if d.storeLatency > 0 {
		store = distantStore{store, d.storeLatency}
	}
	return session, store
}

type laggingSession struct {
	worker.Session
	orders chan *weirv1.TaskOrder
}

func (s laggingSession) Orders() <-chan *weirv1.TaskOrder { return s.orders }

func (s laggingSession) forward(ctx context.Context, lag time.Duration) {
	isAssignment := func(order *weirv1.TaskOrder) bool { return order.GetAssignment() != nil }
	var held []*weirv1.TaskOrder
	var due <-chan time.Time
	for {
		select {
		case order := <-s.Session.Orders():
			if len(held) == 0 {
				due = time.After(lag)
			}
			if i := slices.IndexFunc(held, isAssignment); i >= 0 && isAssignment(order) {
				held = slices.Delete(held, i, i+1)
			}
			held = append(held, order)
		case <-due:
			for _, order := range held {
				select {
				case s.orders <- order:
				case <-ctx.Done():
				}
			}
			held = nil
		case <-ctx.Done():
			return
		}
	}
}

type partlessSession struct{ worker.Session }

func (s partlessSession) Deliver(ctx context.Context, report *weirv1.TaskReport) error {
	if report.GetPart() != nil {
		return nil
	}
	return s.Session.Deliver(ctx, report)
}

type distantStore struct {
	blob.Store
	latency time.Duration
}

func (s distantStore) Put(ctx context.Context, key string, content []byte) error {
	if !wait.Sleep(ctx, s.latency) {
		return ctx.Err()
	}
	return s.Store.Put(ctx, key, content)
}

func (s distantStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	if !wait.Sleep(ctx, s.latency) {
		return false, ctx.Err()
	}
	return s.Store.Create(ctx, key, content)
}

// faultTarget injects the planned kills and pauses of a task. Both act on its network, because goroutines cannot be stopped.
type faultTarget struct {
	inject.Process
	task *process
}

func (t faultTarget) Inject(f fault.Fault) {
	if f.Kind.IsFatal() {
		t.task.Signal(syscall.SIGKILL)
		return
	}
	t.task.network.Stall(t.task.name)
	time.AfterFunc(f.For, func() { t.task.network.Resume(t.task.name) })
}
