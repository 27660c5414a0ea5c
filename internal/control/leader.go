package control

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// retryBackoff is the delay between rounds over all coordinators, and before a session reconnects.
var retryBackoff = backoff.Exponential{Initial: 50 * time.Millisecond, Max: 500 * time.Millisecond}

const (
	// attemptTimeout is how long a coordinator has to complete a unary call or accept a stream before the next one is
	// tried.
	attemptTimeout = 5 * time.Second
	// scanTimeout replaces attemptTimeout for calls that scan the blob store, read all child runs of a loop or wait for a
	// webhook. monitor still detects a failed coordinator.
	scanTimeout = time.Hour
	// minBytesPerSecond is the assumed bandwidth of the slowest client connection.
	minBytesPerSecond = 64 << 10
)

// ConcurrentUploads is how many StoreObjects requests with content a client sends at once.
const ConcurrentUploads = 4

// TimeToSend returns the extra time to allow for transmitting a request, based on its size.
func TimeToSend(request proto.Message) time.Duration {
	size := proto.Size(request)
	if _, isUpload := request.(*weirv1.StoreObjectsRequest); isUpload { // It shares the connection with others.
		size *= ConcurrentUploads
	}
	return time.Duration(size) * time.Second / minBytesPerSecond
}

var errClosed = errors.New("control: client is closed")

// leaderConn is a grpc.ClientConnInterface that routes calls to the current leader.
type leaderConn struct{ client *Client }

// Invoke retries a unary call until the leader responds or ctx is done.
func (l leaderConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return l.client.callLeader(ctx, func(conn *grpc.ClientConn, address string) error {
		for _, option := range opts {
			if hook, ok := option.(BeforeAttempt); ok {
				hook.Update()
			}
		}
		timeout := attemptTimeout
		if request, ok := args.(proto.Message); ok {
			timeout += TimeToSend(request)
		}
		if upload, ok := args.(*weirv1.StoreObjectsRequest); ok && len(upload.Joined) > 0 {
			timeout += scanTimeout // The leader hashes a whole file before it repairs its list of chunks.
		}
		if method == weirv1.Control_ShowStore_FullMethodName || method == weirv1.Control_PruneStore_FullMethodName ||
			method == weirv1.Control_TestDestination_FullMethodName || method == weirv1.Control_RemoveRun_FullMethodName ||
			method == weirv1.Control_RemoveCheckpoints_FullMethodName {
			timeout = scanTimeout
		}
		attempt, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		go l.client.monitor(attempt, conn, address, cancel) // exits with the attempt
		var header metadata.MD
		err := conn.Invoke(l.client.withTimeline(attempt), method, args, reply, append(opts, grpc.Header(&header))...)
		l.client.updateFromHeader(header)
		if warn := l.client.cfg.Warn; warn != nil {
			for _, warning := range header.Get(WarningKey) {
				warn(warning)
			}
		}
		return timeoutToUnavailable(ctx, attempt, err)
	})
}

// NewStream opens a stream to the leader. It retries until a leader accepts the stream or ctx is done.
func (l leaderConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	var accepted grpc.ClientStream
	err := l.client.callLeader(ctx, func(conn *grpc.ClientConn, address string) error {
		attempt, cancel := context.WithCancel(ctx)
		go l.client.monitor(attempt, conn, address, cancel) // exits with the stream
		timer := time.AfterFunc(attemptTimeout, cancel)
		stream, err := conn.NewStream(l.client.withTimeline(attempt), desc, method, opts...)
		if err == nil {
			err = l.client.awaitHeader(stream)
		}
		if !timer.Stop() && err == nil {
			err = context.Canceled
		}
		if err != nil {
			err = timeoutToUnavailable(ctx, attempt, err)
			cancel()
			return err
		}
		accepted = &leaderStream{ClientStream: stream, caller: ctx, attempt: attempt, cancel: cancel}
		return nil
	})
	return accepted, err
}

// awaitHeader returns nil once the server accepts the stream, or the status with which the server rejected it.
func (c *Client) awaitHeader(stream grpc.ClientStream) error {
	header, err := stream.Header()
	if err != nil || header != nil {
		c.updateFromHeader(header)
		return err
	}
	// A nil header means that the stream has ended. RecvMsg returns its status.
	if err := stream.RecvMsg(&weirv1.LeaderHint{}); err != nil {
		return err
	}
	return status.Error(codes.Internal, "control: protocol error: received a stream message before the response header")
}

// leaderStream releases the stream's context when the stream ends.
type leaderStream struct {
	grpc.ClientStream
	caller  context.Context
	attempt context.Context // canceled when the leader stops responding
	cancel  context.CancelFunc
}

func (s *leaderStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err != nil {
		err = timeoutToUnavailable(s.caller, s.attempt, err)
		s.cancel()
	}
	return err
}

// timeoutToUnavailable converts the timeout or cancellation of one attempt to UNAVAILABLE, unless ctx is done too.
func timeoutToUnavailable(ctx, attempt context.Context, err error) error {
	if deadline, ok := ctx.Deadline(); err != nil && ok && !time.Now().Before(deadline) {
		<-ctx.Done() // imminent: the server noticed the deadline before the local timer fired
	}
	timedOut := attempt.Err() != nil || status.Code(err) == codes.DeadlineExceeded // The server may notice the deadline first.
	if err != nil && timedOut && ctx.Err() == nil {
		return status.Error(codes.Unavailable, "the coordinator is not responding")
	}
	return err
}

// callLeader calls f with a connection to each coordinator in turn, until f returns anything other than UNAVAILABLE. It
// follows leader hints immediately, and backs off after each unsuccessful round.
//
// A client behind a load balancer may be unable to reach or resolve the leader's own address. If a hinted address is
// unreachable, the client therefore reconnects to the address that gave the hint, until the load balancer picks the
// leader.
func (c *Client) callLeader(ctx context.Context, f func(conn *grpc.ClientConn, address string) error) error {
	address := c.firstAddress(ctx)
	// Hints do not move the cursor through the known addresses, so a useless hint cannot keep any of them from its turn.
	cursor := address
	var failed string // the last address that failed
	var failure error
	var hinter net.Conn // the connection on which address was hinted, if it may lead to a load balancer
	for round := 1; ; round++ {
		electing := false
		for range len(c.Addresses()) + 1 { // one extra attempt to follow the last coordinator's hint
			conn, err := c.conn(address)
			if err != nil {
				return err
			}
			skipConnectBackoff(conn) // This loop has its own backoff.
			err = f(conn, address)
			switch {
			case err == nil:
				c.setLeader(address)
				return nil
			case ctx.Err() != nil && failure != nil:
				return c.finalError(ctx, failed, failure)
			case status.Code(err) != codes.Unavailable:
				c.redialIfOutdated(address, err)
				return err
			}
			failed, failure = address, err
			hint, responded := hintOf(err)
			if hint == address { // The leader is overloaded.
				electing = false
				break
			}
			c.recordFailure(address, err, responded)
			electing = electing || responded
			if hinter != nil && !responded {
				_ = hinter.Close() // Calls on it fail with UNAVAILABLE, and are retried.
			}
			if hint != "" {
				hinter = c.balancedSocket(address)
				address = hint
			} else {
				hinter = nil
				cursor = c.next(cursor)
				if cursor == failed {
					cursor = c.next(cursor)
				}
				address = cursor
			}
		}
		if err := c.checkCluster(); err != nil {
			return err
		}
		if electing { // Coordinators that respond will soon have a leader, so the delay doubles only once.
			round = min(round, 2)
		}
		wait.Sleep(ctx, retryBackoff.Delay(round))
	}
}

// skipConnectBackoff makes a connection that has failed dial again at once. ResetConnectBackoff of gRPC 1.85 iterates over a
// map without its lock, so calling it while a new connection adds its subchannel could crash the process.
func skipConnectBackoff(conn *grpc.ClientConn) {
	if conn.GetState() == connectivity.TransientFailure {
		conn.ResetConnectBackoff()
	}
}

// finalError returns the error of a call whose context ended, based on its last failure.
func (c *Client) finalError(ctx context.Context, address string, last error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return status.FromContextError(ctx.Err()).Err()
	}
	if hint, _ := hintOf(last); hint == address { // The leader's own message is the best explanation.
		return status.Error(codes.Unavailable, status.Convert(last).Message())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return status.Error(codes.Unavailable, fmt.Sprintf("%s; last response, from %s: %s",
		c.leaderSearch.describe(c.members()), address, status.Convert(last).Message()))
}

// hintOf returns the leader's address from an error's details, or "" if it is unknown. responded is false if the error
// did not come from a coordinator.
func hintOf(err error) (address string, responded bool) {
	for _, detail := range status.Convert(err).Details() {
		if hint, ok := detail.(*weirv1.LeaderHint); ok {
			return hint.GetAddress(), true
		}
	}
	return "", false
}

// firstAddress returns the address to try first, normally the last known leader. Before any leader has responded, it is
// the first address in Config or, if that does not respond promptly, the first one that does. Every CLI command starts
// in this state, so one dead machine must not delay it.
func (c *Client) firstAddress(ctx context.Context) string {
	c.mu.Lock()
	preferred, known, foundLeader := c.leader, c.known, c.foundLeader
	c.mu.Unlock()
	if foundLeader || len(known) < 2 {
		return preferred
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	alive := make(chan string, len(known))
	check := func(address string) {
		if conn, err := c.conn(address); err == nil && probe(ctx, conn, probeTimeout) {
			alive <- address
		}
	}
	go check(preferred) // exits when ctx is done, as do the probes below
	select {
	case <-alive:
		return preferred
	case <-time.After(initialSuspectTimeout):
	case <-ctx.Done():
		return preferred
	}
	for _, address := range known {
		if address != preferred {
			go check(address)
		}
	}
	select {
	case address := <-alive:
		return address
	case <-ctx.Done():
		return preferred
	}
}

// Leader returns the address of the last known leader.
func (c *Client) Leader() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leader
}

func (c *Client) setLeader(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = address
	c.foundLeader = true
	c.leaderSearch = leaderSearch{}
}

func (c *Client) next(address string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nextAddress(address)
}

// nextAddress returns the known address that follows address, or the first one if address is unknown. The caller holds
// mu.
func (c *Client) nextAddress(address string) string {
	return c.known[(slices.Index(c.known, address)+1)%len(c.known)]
}

// BeforeAttempt is an option for a unary call whose request would go stale while the client looks for the leader.
type BeforeAttempt struct {
	grpc.EmptyCallOption
	// Update is called before each attempt. It may modify the request.
	Update func()
}
