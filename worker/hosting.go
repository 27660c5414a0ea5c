package worker

import (
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/paramserver"
)

// RunHosting is Run for a worker that is also its job's parameter server (HP1). Both roles have the same task, and get all
// its orders. When either ends, so does the other.
func RunHosting(ctx context.Context, cfg Config, server paramserver.Config, session Session) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	cfg.hosted = paramserver.NewHosted()
	server.Hosted = cfg.hosted
	forWorker, forServer := newRoleSession(session, false), newRoleSession(session, true)
	running.Go(func() {
		for {
			select {
			case order := <-session.Orders():
				forWorker.pass(ctx, order)
				forServer.pass(ctx, order)
			case <-ctx.Done():
				return
			}
		}
	})
	running.Go(func() {
		if err := paramserver.Run(ctx, server, forServer); err != nil {
			cancel(err)
		}
	})
	return Run(ctx, cfg, forWorker)
}

// roleSession is the view that one role has of a hosting task's session. The role sees the task's memory without the
// other's part, and its requests for more include that part.
type roleSession struct {
	Session
	isServer bool
	orders   chan *weirv1.TaskOrder

	once       sync.Once // sets otherBytes before the role gets its spec
	otherBytes uint64
}

// maxRoleOrders lets one role follow its orders while the other is busy, for example with a restore.
const maxRoleOrders = 256

func newRoleSession(session Session, isServer bool) *roleSession {
	return &roleSession{Session: session, isServer: isServer, orders: make(chan *weirv1.TaskOrder, maxRoleOrders)}
}

func (s *roleSession) Orders() <-chan *weirv1.TaskOrder { return s.orders }

func (s *roleSession) Deliver(ctx context.Context, report *weirv1.TaskReport) error {
	if failure := report.GetFailure(); failure.GetNeededMemoryBytes() > 0 {
		failure.NeededMemoryBytes += s.otherBytes
	}
	return s.Session.Deliver(ctx, report)
}

// pass queues an order of the task for the role.
func (s *roleSession) pass(ctx context.Context, order *weirv1.TaskOrder) {
	if order.GetLogStacks() && s.isServer {
		return // The worker logs those of the whole process.
	}
	if order.GetSpec() != nil {
		order = proto.CloneOf(order)
		s.adapt(order.GetSpec())
	}
	select {
	case s.orders <- order:
	case <-ctx.Done():
	}
}

func (s *roleSession) adapt(spec *weirv1.TaskSpec) {
	s.once.Do(func() {
		s.otherBytes = spec.GetHosting().GetServerMemoryBytes()
		if s.isServer {
			s.otherBytes = spec.GetHosting().GetWorkerMemoryBytes()
		}
	})
	if resources := spec.GetResources(); resources.GetMemoryBytes() > s.otherBytes {
		resources.MemoryBytes -= s.otherBytes
	}
	spec.ReportsTiming = spec.ReportsTiming && !s.isServer // A task has one timing.
}
