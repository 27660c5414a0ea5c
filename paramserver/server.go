// Package paramserver implements the parameter server: Run is the server process, and Client is used by workers.
// Packages training/server and training/worker decide what becomes of a frame; this package moves bytes, keeps to the
// newest assignment and writes checkpoints.
//
// Run owns these goroutines: one obeys the coordinators, and one watches memory. Each incoming connection has a reader, a writer and at times
// a helper. Each connection to another server has a writer and a listener. Each checkpoint or snapshot of a partition has one more.
// The goroutine that brings the last contribution to a training step computes the update. Reading never waits for writing, so neither side
// can block the other.
//
// Locks are taken in this order: conn.writing or sibling.writing; then one of partition.mu, norms.mu and activations.mu; then one of the
// others. Only the two writing locks are held while a socket blocks.
package paramserver

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/warmstart"
	"github.com/weir-ml/weir/training"
)

// Config is what a server needs from its process.
type Config struct {
	// Listener accepts the workers' connections; see link.Listen. Run closes it.
	Listener net.Listener
	Store    blob.Store
	TaskID   string
	// Folder takes the rows of tables that memory has no room for; it should be on a local disk. Empty means the system's folder for
	// temporary files.
	Folder string
	// Dial opens connections to other servers; nil means link.Dial.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Faults are planned for this process; nil means none.
	Faults *fault.Plan
	Logger *slog.Logger
	// Registry takes the series of this server; nil means none.
	Registry prometheus.Registerer
}

// Session is the connection to the coordinators that Run uses; *control.Session is one.
type Session interface {
	Orders() <-chan *weirv1.TaskOrder
	Tell(report *weirv1.TaskReport)
	Deliver(ctx context.Context, report *weirv1.TaskReport) error
}

// errStopped ends a server that was told to stop.
var errStopped = errors.New("stop requested")

// permanentError is one that a new process would meet again.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

func isPermanent(err error) bool {
	var p permanentError
	return errors.As(err, &p)
}

// Run serves the partitions that the coordinators assign to this task. It returns nil when they tell it to stop, and an
// error when ctx ends or the task cannot go on; the latter was delivered to them before.
func Run(ctx context.Context, cfg Config, session Session) error {
	if cfg.Dial == nil {
		cfg.Dial = transport.Dial
	}
	s := newHost(cfg, session)
	var err error
	if s.checkpoints, err = checkpoint.NewWriter(cfg.Store); err != nil {
		return err
	}
	s.checkpoints.Failed = func(err error, pause time.Duration) {
		cfg.Logger.Warn("cannot write a checkpoint part to the blob store; retrying", "pause", pause, "err", err)
	}
	s.checkpoints.Written = func(version uint64) { cfg.Faults.At(fault.ChunkWritten, version) }
	s.measureTables(cfg.Registry)
	s.group, s.ctx = errgroup.WithContext(ctx)
	s.group.Go(s.obeyOrders)
	s.group.Go(s.watchMemory)
	s.group.Go(func() error { return transport.Accept(s.ctx, cfg.Listener, s.attend) })
	err = s.group.Wait()
	switch {
	case errors.Is(err, errStopped):
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	failure := &weirv1.TaskFailure{Message: err.Error(), Permanent: isPermanent(err)}
	var v verdict
	if errors.As(err, &v) {
		failure.Partition, failure.Fence = &v.partition, v.fence
	}
	return errors.Join(err, session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Failure{Failure: failure}}))
}

func newHost(cfg Config, session Session) *host {
	s := &host{
		cfg: cfg, session: session, metrics: newMetrics(cfg.Registry), fallbacks: transport.NewFallbacks(cfg.Logger), changed: make(chan struct{}),
		visited: make(chan struct{}, 1),
	}
	s.siblings = newSiblings(s)
	s.send = s.siblings.send
	return s
}

// host is the state of Run: the process that has partitions.
type host struct {
	cfg       Config
	session   Session
	metrics   *metrics
	fallbacks *transport.Fallbacks // of connections to other servers
	// checkpoints writes all partitions.
	checkpoints *checkpoint.Writer
	// group owns every goroutine, and ctx ends them. It is a field like the group: a checkpoint is written by a goroutine that
	// outlives the connection whose frame began it.
	group *errgroup.Group
	ctx   context.Context
	// spec is set by the first order and constant from the first assignment on; earlier is the model that the training goes on from, if there is
	// one.
	spec    *training.Spec
	earlier *warmstart.Model
	// undescribed is set until a worker has described the tensors of the model; only obeyOrders uses it. visited gets a value when a worker connects.
	undescribed *undescribed
	visited     chan struct{}

	peers    peers     // connections of workers and other servers
	siblings *siblings // connections to other servers
	send     func(task string, h *wire.Header, parts ...[]byte)

	latest atomic.Pointer[weirv1.Assignment] // newest that has come, in force or not
	// committed is the newest checkpoint that this server knows to be committed; nil if none.
	committed atomic.Pointer[weirv1.Checkpoint]

	gang    atomic.Pointer[gang] // newest one whose partitions are ready; nil before the first and during a restore
	mu      sync.Mutex           // guards changed
	changed chan struct{}        // closed and replaced when gang changes
}

// newSpec returns an error that a new process would meet again, or that of the store. The second result is the model that the training goes on
// from, if there is one.
func newSpec(ctx context.Context, store blob.Store, spec *weirv1.TaskSpec) (*training.Spec, *warmstart.Model, error) {
	config, err := settingsOf(ctx, store, spec)
	if err != nil {
		return nil, nil, err
	}
	before, err := warmstart.Open(ctx, store, &config)
	if errors.Is(err, warmstart.ErrUnfit) || errors.Is(err, blob.ErrNotFound) {
		return nil, nil, permanentError{err}
	} else if err != nil {
		return nil, nil, err
	}
	if err := takeDescription(ctx, store, spec, &config); err != nil {
		return nil, nil, err
	}
	t, err := training.Describe(config, spec.GetSeed(), before.Updates())
	if err != nil {
		return nil, nil, permanentError{err}
	}
	return t, before, nil
}

// obeyOrders does what the coordinators say until they tell the task to stop.
func (s *host) obeyOrders() error {
	for {
		select {
		case order := <-s.session.Orders():
			if err := s.obey(order); err != nil {
				return err
			}
		case <-s.visited:
			if err := s.resume(); err != nil {
				return err
			}
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
	}
}

// learnTraining takes the spec of the task, or keeps it until the model is described.
func (s *host) learnTraining(spec *weirv1.TaskSpec) error {
	t, before, err := newSpec(s.ctx, s.cfg.Store, spec)
	if errors.Is(err, errUndescribed) {
		if s.undescribed == nil {
			s.undescribed = &undescribed{spec: spec}
		}
		return nil
	}
	if err != nil {
		return err
	}
	for i := range t.Tables {
		t.Tables[i].OpenFile = s.openTableFile
	}
	s.spec, s.earlier, s.undescribed = t, before, nil
	return nil
}

func (s *host) obey(order *weirv1.TaskOrder) error {
	switch order := order.GetOrder().(type) {
	case *weirv1.TaskOrder_Spec:
		if s.spec != nil {
			return nil
		}
		store, scoped := s.cfg.Store.(*scope.Store)
		if !scoped { // Nothing reads the store before the first spec.
			store = scope.ForTask(s.cfg.Store, order.Spec)
			s.cfg.Store = store
		}
		if err := store.CompleteTask(s.ctx, order.Spec); err != nil {
			return err
		}
		return s.learnTraining(order.Spec)
	case *weirv1.TaskOrder_Assignment:
		return s.assign(order.Assignment)
	case *weirv1.TaskOrder_Checkpoint:
		s.learn(order.Checkpoint)
	case *weirv1.TaskOrder_Stop:
		return errStopped
	}
	return nil
}

// inForce returns the gang in force, or a given one while there is none.
func (s *host) inForce(otherwise *gang) *gang {
	if g := s.gang.Load(); g != nil {
		return g
	}
	return otherwise
}
