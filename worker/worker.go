// Package worker runs a step's operator in a separate process. Start with [Run].
//
// It owns the task's session with the coordinator (worker.go, orders.go) and the training loop (train.go) of the
// operators train and replicate. All other operators are functions from settings to outputs. They are implemented in
// internal/operator, and exposed here as values of type [Operator].
//
// A training job is a gang of workers. Each computes the gradients of some replicas, or of their shards under model
// parallelism, and exchanges them with the parameter servers for the next version. A worker holds no state that needs
// a checkpoint: any worker that is assigned a replica computes a bit-for-bit identical gradient.
package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/host/gpuerror"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// Config configures a worker.
type Config struct {
	TaskID string
	Store  blob.Store
	// Storage is the URL of Store. Steps are denied access to the store by its URL or path, and to the directories in
	// Private.
	Storage string
	Private []string
	// Dial opens connections to parameter servers; nil means transport.Dial.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Faults are the faults to inject into this process; nil means none.
	Faults *fault.Plan
	Logger *slog.Logger
	// Folder is the directory into which a model program's code is unpacked. Empty means a temporary directory.
	Folder string
	// Cache holds decoded datasets; nil means that this process keeps them in memory.
	Cache *cache.Folder
	// Registry receives the worker's Prometheus metrics; nil means none.
	Registry prometheus.Registerer

	// Cores is the number of threads that compute a built-in model; 0 means GOMAXPROCS.
	Cores int
	// SpinTime is how long those threads poll for work in a hosting worker; see cores.SpinTime.
	SpinTime time.Duration

	hosted *paramserver.Hosted // set by RunHosting

	// Set by Run:
	metrics   *metrics
	fallbacks *transport.Fallbacks
}

// Session is the task's connection to the coordinators. *control.Session implements it.
type Session interface {
	Orders() <-chan *weirv1.TaskOrder
	Tell(report *weirv1.TaskReport)
	Deliver(ctx context.Context, report *weirv1.TaskReport) error
}

// errStopped is the cancellation cause after a stop order.
var errStopped = errors.New("stop requested")

// Run executes the task described by the coordinator's first order, and delivers its outputs. It returns nil once the
// outputs are recorded or the task is ordered to stop. It returns an error if ctx is done or the task failed; a failure
// is reported to the coordinator first.
func Run(ctx context.Context, cfg Config, session Session) error {
	if cfg.Dial == nil {
		cfg.Dial = transport.Dial
	}
	cfg.metrics, cfg.fallbacks = newMetrics(cfg.Registry), transport.NewFallbacks(cfg.Logger)
	var follower sync.WaitGroup
	defer follower.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	o := newOrderState()
	follower.Go(func() { o.receive(ctx, session.Orders(), cancel, cfg.Logger) })

	report, workErr := runTask(ctx, cfg, session, o)
	if ctx.Err() == nil {
		if err := session.Deliver(ctx, report); err != nil {
			workErr = errors.Join(workErr, err)
		}
	}
	if err := context.Cause(ctx); errors.Is(err, errStopped) {
		return nil
	} else if err != nil {
		return err
	}
	return workErr
}

// runTask runs the task and returns its final report. The error is non-nil if the task failed.
func runTask(ctx context.Context, cfg Config, session Session, o *orderState) (*weirv1.TaskReport, error) {
	spec, err := o.awaitSpec(ctx)
	if err != nil {
		return nil, err // ctx is done, so no report is delivered.
	}
	store := scope.ForTask(cfg.Store, spec)
	cfg.Store = store
	if team := spec.GetScope().GetTeam(); cfg.Cache != nil && team != scope.DefaultTeam {
		tables := *cfg.Cache
		tables.Team, cfg.Cache = team, &tables
	}
	outputs, err := runStep(ctx, cfg, store, spec, session, o)
	if revision, isRevised := errors.AsType[operator.Revision](err); isRevised {
		cfg.Logger.Info("the training job starts again", "reason", revision.Reason)
		failure := &weirv1.TaskFailure{Message: revision.Reason, Revision: revision.JobRevision}
		return &weirv1.TaskReport{Report: &weirv1.TaskReport_Failure{Failure: failure}}, nil
	}
	encoded := make(map[string]string, len(outputs))
	for name, value := range outputs {
		content, encodeErr := json.Marshal(value)
		if encodeErr != nil {
			err = Permanent(fmt.Errorf("output %s: %w", name, encodeErr)) // A retry would compute the same value.
		}
		encoded[name] = string(content)
	}
	if err == nil {
		err = cas.New(cfg.Store).PackOutputs(ctx, o.knownSpec(), encoded)
	}
	if err != nil {
		// The agent classifies the failure too, but the leader may replace a worker that is slow to exit before the agent reports.
		isGPUFailure := spec.GetResources().GetGpus() > 0 && gpuerror.Find(err.Error()) != ""
		return &weirv1.TaskReport{Report: &weirv1.TaskReport_Failure{
			Failure: &weirv1.TaskFailure{
				Message: err.Error(), Permanent: IsPermanent(err) && !isGPUFailure, Rejected: dependsOnNode(err), NeededMemoryBytes: operator.NeededMemory(err),
				LostCheckpoint: checkpoint.IsLost(err),
			},
		}}, err
	}
	delivered := &weirv1.TaskOutputs{Outputs: encoded, OwnershipRecorded: spec.GetScope() != nil}
	return &weirv1.TaskReport{Report: &weirv1.TaskReport_Outputs{Outputs: delivered}}, nil
}

// runStep checks that this binary can run the step, prepares its inputs and runs its operator.
func runStep(ctx context.Context, cfg Config, store *scope.Store, spec *weirv1.TaskSpec, session Session, o *orderState) (_ map[string]any, err error) {
	if n := spec.GetNumerics(); n != "" && n != kernel.Numerics {
		return nil, Permanent(fmt.Errorf(
			"floating-point behavior mismatch: the run uses numerics class %s, but this binary uses %s, so the result would differ", n, kernel.Numerics))
	}
	if e := edition.Edition(spec.GetEdition()); !e.Known() {
		return nil, Permanent(fmt.Errorf("the run requires Weir edition %d, but this release supports editions up to %d; upgrade Weir on this node",
			e, edition.Newest))
	}
	if err := store.ResolveTask(ctx, spec); err != nil {
		return nil, err
	}
	if spec.Config, err = cas.WithPaths(spec.GetConfig()); err != nil {
		return nil, Permanent(err)
	}
	buckets := scope.Buckets(spec.GetScope(), cfg.Storage)
	files := source.New(store, spec.GetFiles()).Within(source.Access{Buckets: buckets, Private: scope.NewPrivate(cfg.Storage, cfg.Private...)})
	op := operator.Lookup(spec.GetOperator())
	if run := trainingOperators[spec.GetOperator()]; run != nil {
		op = func(ctx context.Context, step Step) (map[string]any, error) { return run(ctx, cfg, step, session, o) }
	} else if op == nil {
		return nil, Permanent(fmt.Errorf("unknown operator %q; upgrade Weir on this node", spec.GetOperator()))
	}
	leader := &leaderLink{session: session, orders: o}
	return operator.Run(ctx, op, Step{
		Spec: spec, Store: cfg.Store, Logger: cfg.Logger, Cache: cfg.Cache, Files: files, Leader: leader, Buckets: buckets, Lease: leader,
		Blocks: operator.NewBlockCache(cfg.Store, spec, cfg.Logger),
	})
}

// trainingOperators are the operators that need the session, because they follow assignments and report progress.
var trainingOperators = map[string]func(context.Context, Config, Step, Session, *orderState) (map[string]any, error){
	"train":     train,
	"replicate": replicate,
}

// dependsOnNode reports whether an error may be specific to this node: a program could not be started, or a disk is
// full or read-only. The leader then reschedules the task on another node without counting a failure.
func dependsOnNode(err error) bool {
	return errors.As(err, new(*plugin.StartError)) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS)
}
