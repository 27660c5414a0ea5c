package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
)

// maxQueuedOrders is how many orders are buffered for a slow receiver before the stream blocks.
const maxQueuedOrders = 64

// Session keeps a task connected to the current leader. It is safe for concurrent use.
type Session struct {
	// OnFault receives the faults to inject into this process. If it is nil, they are ignored. Set it before Run.
	OnFault func(faults string)
	// WaitNetwork, if not nil, is called for every message and blocks while an injected network fault holds it. Set it
	// before Run.
	WaitNetwork func()

	client *Client
	hello  *weirv1.TaskHello
	orders chan *weirv1.TaskOrder
	wake   chan struct{} // signaled when there is something to send

	mu           sync.Mutex                          // guards the fields below
	lastNumber   uint64                              // sequence number of the last report passed to Deliver
	pending      []*delivery                         // unacknowledged, in sequence order
	latestUnsent map[reflect.Type]*weirv1.TaskReport // unsent reports from Tell, by type
}

// delivery is a report that awaits acknowledgment.
type delivery struct {
	report *weirv1.TaskReport
	sent   bool          // on the current stream
	acked  chan struct{} // closed on acknowledgment
}

// Join returns a session for the task named in hello. Nothing is sent before Run.
func (c *Client) Join(hello *weirv1.TaskHello) *Session {
	return &Session{
		client:       c,
		hello:        withPingSupport(hello),
		orders:       make(chan *weirv1.TaskOrder, maxQueuedOrders),
		wake:         make(chan struct{}, 1),
		latestUnsent: make(map[reflect.Type]*weirv1.TaskReport),
	}
}

// withPingSupport returns a copy of hello that advertises that the session responds to pings.
func withPingSupport(hello *weirv1.TaskHello) *weirv1.TaskHello {
	hello = proto.CloneOf(hello)
	hello.Answers = true
	return hello
}

// Run keeps the session connected, and returns nil when ctx is done. It returns an error if the cluster rejects the
// task, which a leader change would not fix.
func (s *Session) Run(ctx context.Context) error {
	for attempt := 1; ctx.Err() == nil; attempt++ {
		joined, err := s.runStream(ctx)
		switch status.Code(err) {
		case codes.Unauthenticated, codes.PermissionDenied, codes.InvalidArgument:
			return fmt.Errorf("join as task %s: %w", s.hello.GetTaskId(), err)
		}
		if joined {
			attempt = 1
		}
		wait.Sleep(ctx, retryBackoff.Delay(attempt))
	}
	return nil
}

// Orders returns the leader's orders in sequence; acknowledgments are filtered out. After a reconnect the leader resends the
// spec and the latest assignment, checkpoint and deployment, so receivers must be idempotent. The channel is never
// closed; receivers must also watch their context.
func (s *Session) Orders() <-chan *weirv1.TaskOrder { return s.orders }

// Tell sends a best-effort report, such as progress. While there is no leader, only the newest report of each type is
// kept. The session takes ownership of report.
func (s *Session) Tell(report *weirv1.TaskReport) {
	report.Number = 0
	s.mu.Lock()
	s.latestUnsent[reflect.TypeOf(report.GetReport())] = report
	s.mu.Unlock()
	wait.Notify(s.wake)
}

// Deliver sends a report and retries until the leader acknowledges it. The session takes ownership of report. If ctx is
// done first, the leader may or may not have recorded it.
func (s *Session) Deliver(ctx context.Context, report *weirv1.TaskReport) error {
	d := &delivery{report: report, acked: make(chan struct{})}
	s.mu.Lock()
	s.lastNumber++
	report.Number = s.lastNumber
	s.pending = append(s.pending, d)
	s.mu.Unlock()
	wait.Notify(s.wake)

	select {
	case <-d.acked:
		return nil
	case <-ctx.Done():
		s.abandon(d)
		return fmt.Errorf("deliver report %d of task %s: %w", report.GetNumber(), s.hello.GetTaskId(), context.Cause(ctx))
	}
}

func (s *Session) abandon(d *delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = slices.DeleteFunc(s.pending, func(other *delivery) bool { return other == d })
}

// runStream opens one stream and serves it until it fails. joined reports whether a leader accepted the stream.
func (s *Session) runStream(ctx context.Context) (joined bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := weirv1.NewTaskServiceClient(leaderConn{s.client}).Join(ctx)
	if err != nil {
		return false, err
	}
	hello := &weirv1.TaskReport{Report: &weirv1.TaskReport_Hello{Hello: s.hello}}
	if err := stream.Send(hello); err != nil {
		return false, streamError(stream, err)
	}
	s.markUnsent()

	var sender sync.WaitGroup
	pings := make(chan uint64, 1)
	sender.Go(func() { s.send(ctx, stream, pings) })
	err = s.receive(ctx, stream, pings)
	cancel()
	sender.Wait()
	return true, err
}

// markUnsent schedules all unacknowledged reports for retransmission.
func (s *Session) markUnsent() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.pending {
		d.sent = false
	}
}

// send sends queued reports and responds to pings until the stream ends or ctx is done. Stream errors surface in
// receive.
func (s *Session) send(ctx context.Context, stream weirv1.TaskService_JoinClient, pings <-chan uint64) {
	if _, err := stream.Header(); err != nil {
		return
	}
	for {
		for _, report := range s.takeUnsent() {
			s.waitNetwork()
			if stream.Send(report) != nil {
				return
			}
		}
		select {
		case ping := <-pings:
			if stream.Send(&weirv1.TaskReport{Report: &weirv1.TaskReport_Pong{Pong: ping}}) != nil {
				return
			}
		case <-s.wake:
		case <-ctx.Done():
			return
		}
	}
}

// takeUnsent returns the reports to send and marks them as sent: deliveries in sequence order, then best-effort
// reports.
func (s *Session) takeUnsent() []*weirv1.TaskReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	var reports []*weirv1.TaskReport
	for _, d := range s.pending {
		if !d.sent {
			d.sent = true
			reports = append(reports, d.report)
		}
	}
	reports = slices.AppendSeq(reports, maps.Values(s.latestUnsent))
	clear(s.latestUnsent)
	return reports
}

func (s *Session) receive(ctx context.Context, stream weirv1.TaskService_JoinClient, pings chan<- uint64) error {
	for {
		order, err := stream.Recv()
		if err != nil {
			return err
		}
		s.waitNetwork()
		switch o := order.GetOrder().(type) {
		case *weirv1.TaskOrder_Received:
			s.acknowledge(1, o.Received)
			continue
		case *weirv1.TaskOrder_ReceivedOnly:
			s.acknowledge(o.ReceivedOnly, o.ReceivedOnly)
			continue
		case *weirv1.TaskOrder_Fault:
			if s.OnFault != nil {
				s.OnFault(o.Fault)
			}
			continue
		case *weirv1.TaskOrder_Ping:
			select {
			case pings <- o.Ping:
			default: // A pong is already pending.
			}
			continue
		}
		if token := order.GetSpec().GetToken(); token != "" {
			s.client.token.Store(&token) // The initial token may derive from a cluster secret that is being rotated out.
		}
		select {
		case s.orders <- order:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *Session) waitNetwork() {
	if s.WaitNetwork != nil {
		s.WaitNetwork()
	}
}

// acknowledge completes the deliveries with the numbers from first to last.
func (s *Session) acknowledge(first, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var remaining []*delivery
	for _, d := range s.pending {
		if number := d.report.GetNumber(); first <= number && number <= last {
			close(d.acked)
		} else {
			remaining = append(remaining, d)
		}
	}
	s.pending = remaining
}

// streamError returns the status behind a failed Send, whose own error reports only that the stream has ended.
func streamError(stream weirv1.TaskService_JoinClient, err error) error {
	if _, recvErr := stream.Recv(); recvErr != nil {
		return recvErr
	}
	return errors.Join(err)
}
