package control

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// probeInterval is the time between health probes of a coordinator that is handling a call or stream. If a probe
	// takes longer than slowProbeThreshold, the client abandons the coordinator as soon as another one becomes leader.
	// After probeTimeout it does so in any case, regardless of the state of the connection. Slow probes extend that timeout (L8).
	probeInterval      = 500 * time.Millisecond
	slowProbeThreshold = 400 * time.Millisecond
	probeTimeout       = 2 * time.Second
	// leaderPollInterval is the time between polls of the other coordinators for a new leader.
	leaderPollInterval = 100 * time.Millisecond
	// initialSuspectTimeout replaces probeTimeout for a coordinator that missed its last probe. It doubles with each
	// further miss.
	initialSuspectTimeout = 250 * time.Millisecond

	// FailoverTime is the longest that an agent or task takes to switch from a hung leader to an already elected one. A
	// new leader must wait this long before it declares any of them lost.
	FailoverTime = 6 * time.Second
)

// LeaderService is the health service name under which a coordinator reports whether it is the leader.
const LeaderService = "weir.leader"

// monitor probes the coordinator at address and calls giveUp if it stops responding. It returns after that, or when ctx
// is done or the client is closed. Any response, even an error, counts as a sign of life.
func (c *Client) monitor(ctx context.Context, conn *grpc.ClientConn, address string, giveUp func()) {
	delay, timeout := probeInterval, probeTimeout
	if suspectTimeout := c.suspectTimeout(address); suspectTimeout > 0 {
		delay, timeout = 0, suspectTimeout
	}
	for wait.Until(ctx, c.closing, time.Now().Add(delay)) {
		start := time.Now()
		responded := c.isResponsive(ctx, conn, address, timeout+c.slack())
		if ctx.Err() != nil {
			return
		}
		c.recordProbe(address, responded, time.Since(start))
		if !responded {
			giveUp()
			return
		}
		delay, timeout = probeInterval, probeTimeout
	}
}

// isResponsive reports whether the leader at address responds within timeout. A slow leader may be hung or merely busy,
// so isResponsive also polls the other coordinators, and returns false early if one of them has become leader.
func (c *Client) isResponsive(ctx context.Context, conn *grpc.ClientConn, address string, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	response, successor := make(chan bool, 1), make(chan string, 1)
	go func() { response <- probe(ctx, conn, timeout) }() // exits when ctx is done, as do the pollers below
	select {
	case responded := <-response:
		return responded
	case <-time.After(slowProbeThreshold):
	}
	for _, other := range c.Addresses() {
		if other != address {
			go c.awaitLeader(ctx, other, successor)
		}
	}
	select {
	case responded := <-response:
		return responded
	case other := <-successor:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.leader = other
		return false
	}
}

// awaitLeader polls a coordinator until it reports that it is the leader, or until ctx is done.
func (c *Client) awaitLeader(ctx context.Context, address string, found chan<- string) {
	for ctx.Err() == nil {
		if isLeader, err := c.Serves(ctx, address, LeaderService); isLeader && err == nil {
			select {
			case found <- address:
			default: // Another coordinator has already claimed leadership.
			}
			return
		}
		wait.Sleep(ctx, leaderPollInterval)
	}
}

// probe reports whether a health check gets any response, even an error, within timeout.
func probe(ctx context.Context, conn *grpc.ClientConn, timeout time.Duration) (responded bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{})
	return status.Code(err) != codes.DeadlineExceeded
}

// suspectTimeout returns the timeout for the first probe of a coordinator that missed its last probe. It returns 0 for
// all other coordinators.
func (c *Client) suspectTimeout(address string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.suspects[address]
}

// slack returns the time by which probe timeouts are extended. A probe is slow if either end is overloaded.
func (c *Client) slack() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.slowProbes.Slack(time.Now())
}

// recordProbe records the result of a probe. An unresponsive coordinator is no longer tried first.
func (c *Client) recordProbe(address string, response bool, elapsed time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if response {
		c.slowProbes.Add(elapsed, time.Now())
		delete(c.suspects, address)
		return
	}
	c.suspects[address] = min(max(initialSuspectTimeout, 2*c.suspects[address]), probeTimeout)
	if c.leader == address {
		c.leader = c.nextAddress(address)
	}
}

// Examine runs machine diagnostics on the coordinator at address, which need not be the leader.
func (c *Client) Examine(ctx context.Context, address string, request *weirv1.Examination) (*weirv1.ExaminationAnswer, error) {
	conn, err := c.conn(address)
	if err != nil {
		return nil, err
	}
	return weirv1.NewMachineServiceClient(conn).Examine(ctx, request)
}

// MemberStatus returns the status of the coordinator at address.
func (c *Client) MemberStatus(ctx context.Context, address string) (*weirv1.MemberStatus, error) {
	conn, err := c.conn(address)
	if err != nil {
		return nil, err
	}
	return weirv1.NewMachineServiceClient(conn).GetMemberStatus(ctx, &weirv1.GetMemberStatusRequest{})
}
