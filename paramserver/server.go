// Package paramserver implements the parameter server: Run is the server process, and Client is used by workers.
// Packages training/server and training/worker implement the protocol; this package performs the I/O, applies
// assignments and writes checkpoints.
//
// Run owns these goroutines: one executes the coordinators' orders, and one watches memory. Each incoming connection
// has a reader, a writer and sometimes a helper. Each connection to another server has a writer and a reader. Each
// checkpoint or snapshot of a partition has one more. The goroutine that delivers the last contribution to a training
// step computes the update. Reading never waits for writing, so the two ends of a connection cannot deadlock.
//
// Lock order: conn.writeMu or serverLink.writeMu; then one of partition.mu, norms.mu and activations.mu; then any one
// other lock. Only the two writing locks are held during blocking I/O. Client.StepDirectly alone takes several
// partition.mu, in ascending order.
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
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/telemetry/goroutines"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/telemetry/timing/stopwatch"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/job/warmstart"
)

// Config configures a server.
type Config struct {
	// Listener accepts the workers' connections; see transport.Listen. Run closes it.
	Listener net.Listener
	Store    blob.Store
	TaskID   string
	// Folder is the directory for embedding rows that are spilled to disk. It should be local. Empty means the system's
	// temporary directory.
	Folder string
	// Dial opens connections to other servers; nil means transport.Dial.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Faults has the faults to inject into this process; nil means none.
	Faults *fault.Plan
	Logger *slog.Logger
	// Registry receives the server's metrics; nil disables them.
	Registry prometheus.Registerer
	// Hosted is nil unless the server runs in the process of its job's worker.
	Hosted *Hosted
}

// Session is the connection to the coordinators that Run uses: it receives orders and sends reports. Tell is best
// effort, and Deliver blocks until the report is accepted.
type Session interface {
	Orders() <-chan *weirv1.TaskOrder
	Tell(report *weirv1.TaskReport)
	Deliver(ctx context.Context, report *weirv1.TaskReport) error
}

// errStopped ends Run after a stop order.
var errStopped = errors.New("stop requested")

// permanentError is an error that restarting the process would not fix.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

func isPermanent(err error) bool {
	return errors.As(err, new(permanentError))
}

// Run serves the partitions that the coordinators assign to this task. It returns nil after a stop order, and an error
// if ctx is canceled or the task fails. It reports a failure to the coordinators before it returns.
func Run(ctx context.Context, cfg Config, session Session) error {
	if cfg.Dial == nil {
		cfg.Dial = transport.Dial
	}
	s := newHost(cfg, session)
	var err error
	if s.checkpoints, err = checkpoint.NewWriter(cfg.Store); err != nil {
		return err
	}
	s.checkpoints.Failed = func(err error, backoff time.Duration) {
		cfg.Logger.Warn("cannot write a checkpoint part to the blob store; retrying", "pause", backoff, "err", err)
	}
	s.checkpoints.Yield = s.throttle.yield
	s.checkpoints.Damaged = func(err error) {
		cfg.Logger.Warn("a stored chunk is damaged; the next checkpoint writes its rows again", "err", err)
	}
	s.checkpoints.Written = func(version uint64) { cfg.Faults.At(fault.ChunkWritten, version) }
	s.registerTableGauges(cfg.Registry)
	s.group, s.ctx = errgroup.WithContext(ctx)
	if cfg.Hosted != nil {
		cfg.Hosted.server.Store(s)
	}
	s.group.Go(s.runOrders)
	s.group.Go(s.watchMemory)
	s.group.Go(func() error { return transport.Accept(s.ctx, cfg.Listener, s.handleConn) })
	err = s.group.Wait()
	switch {
	case errors.Is(err, errStopped):
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	failure := &weirv1.TaskFailure{Message: err.Error(), Permanent: isPermanent(err), LostCheckpoint: checkpoint.IsLost(err)}
	if needed, ok := errors.AsType[reservationError](err); ok {
		failure.NeededMemoryBytes = uint64(needed)
	}
	if partErr, ok := errors.AsType[partitionError](err); ok {
		failure.Partition, failure.Fence = &partErr.partition, partErr.fence
	}
	return errors.Join(err, session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Failure{Failure: failure}}))
}

func newHost(cfg Config, session Session) *host {
	s := &host{
		cfg: cfg, session: session, metrics: newMetrics(cfg.Registry), fallbacks: transport.NewFallbacks(cfg.Logger), changed: make(chan struct{}),
		connected: make(chan struct{}, 1), meter: newMeter(), steps: stepTimer{senders: make(map[string]bool)},
	}
	if cfg.Hosted != nil {
		s.meter = cfg.Hosted.meter
	}
	s.meter.Faults = cfg.Faults
	s.links = newServerLinks(s)
	s.send = s.links.send
	return s
}

func newMeter() *stopwatch.Meter { return stopwatch.NewMeter(timing.WaitWorkers) }

// host is the state of a running parameter server.
type host struct {
	cfg              Config
	session          Session
	metrics          *metrics
	fallbacks        *transport.Fallbacks // the fallbacks of connections to other servers
	meter            *stopwatch.Meter
	steps            stepTimer
	throttle         throttle
	isFirstTimingDue atomic.Bool
	// checkpoints writes all partitions.
	checkpoints *checkpoint.Writer
	// group owns every goroutine, and ctx cancels them. ctx is a field because a checkpoint write outlives the
	// connection whose frame started it.
	group *errgroup.Group
	ctx   context.Context
	// spec is set by the first order and is constant after the first assignment. warmStart is the model to start from,
	// if any.
	spec      *trainspec.Spec
	warmStart *warmstart.Model
	// reservation and team are set with spec. team is empty if the leader sends no scope.
	reservation *reservation
	team        string
	// deferred is set until a worker has stored the model description; only runOrders uses it. connected signals that a
	// worker has connected.
	deferred  *deferredOrders
	connected chan struct{}

	conns connRegistry // incoming connections from workers and other servers
	links *serverLinks // outgoing connections to other servers
	send  func(task string, h *wire.Header, parts ...[]byte)

	latest atomic.Pointer[weirv1.Assignment] // latest received, whether applied or not
	// committed is the latest checkpoint known to be committed, or nil.
	committed atomic.Pointer[weirv1.Checkpoint]

	gang    atomic.Pointer[gang] // latest gang whose partitions are ready; nil before the first and during a restore
	mu      sync.Mutex           // guards changed
	changed chan struct{}        // closed and replaced when gang changes
}

// newSpec decodes a task spec, and opens the model for a warm start if there is one. Invalid settings yield a
// permanentError, and store errors do not.
func newSpec(ctx context.Context, store blob.Store, spec *weirv1.TaskSpec) (*trainspec.Spec, *warmstart.Model, error) {
	config, err := trainConfigOf(ctx, store, spec)
	if err != nil {
		return nil, nil, err
	}
	if spec.GetHosting() != nil {
		config.Workers, config.Servers = 1, 1
	}
	warmStart, err := warmstart.Open(ctx, store, &config)
	if errors.Is(err, warmstart.ErrIncompatible) && edition.Edition(spec.GetEdition()).Has(edition.LearnedRecords) {
		return nil, nil, errUndescribed // The workers report the error, unless they revise the job (E9).
	} else if errors.Is(err, warmstart.ErrIncompatible) || blob.IsLost(err) {
		return nil, nil, permanentError{err}
	} else if err != nil {
		return nil, nil, err
	}
	if err := applyDescription(ctx, store, spec, &config); err != nil {
		return nil, nil, err
	}
	t, err := trainspec.New(config, spec.GetSeed(), warmStart.Updates())
	if err != nil {
		return nil, nil, permanentError{err}
	}
	return t, warmStart, nil
}

// runOrders executes the coordinators' orders until a stop order arrives.
func (s *host) runOrders() error {
	for {
		select {
		case order := <-s.session.Orders():
			if err := s.handleOrder(order); err != nil {
				return err
			}
		case <-s.connected:
			if err := s.resume(); err != nil {
				return err
			}
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
	}
}

// setSpec applies the task spec, or defers it until the model description exists.
func (s *host) setSpec(spec *weirv1.TaskSpec) error {
	t, before, err := newSpec(s.ctx, s.cfg.Store, spec)
	if errors.Is(err, errUndescribed) {
		if s.deferred == nil {
			s.deferred = &deferredOrders{spec: spec}
		}
		return nil
	}
	if err != nil {
		return err
	}
	s.reservation = &reservation{task: spec, job: t, logger: s.cfg.Logger}
	if err := s.reservation.check(rowNeeds{}); err != nil {
		return err
	}
	for i := range t.Tables {
		t.Tables[i].OpenFile = s.openTableFile
	}
	s.spec, s.warmStart, s.deferred = t, before, nil
	s.team = spec.GetScope().GetTeam()
	if spec.GetReportsTiming() {
		s.isFirstTimingDue.Store(true)
		s.group.Go(func() error { s.meter.Run(s.ctx, s.session.Tell); return nil })
	}
	return nil
}

func (s *host) handleOrder(order *weirv1.TaskOrder) error {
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
		if err := store.ResolveTask(s.ctx, order.Spec); err != nil {
			return err
		}
		return s.setSpec(order.Spec)
	case *weirv1.TaskOrder_Assignment:
		return s.assign(order.Assignment)
	case *weirv1.TaskOrder_Checkpoint:
		s.noteCommitted(order.Checkpoint)
	case *weirv1.TaskOrder_LogStacks:
		goroutines.Log(s.cfg.Logger)
	case *weirv1.TaskOrder_Stop:
		return errStopped
	}
	return nil
}

// currentGang returns the current gang, or the given one if there is none.
func (s *host) currentGang(fallback *gang) *gang {
	if g := s.gang.Load(); g != nil {
		return g
	}
	return fallback
}
