package liveness

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/portmux"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/internal/security/pki"
)

const (
	// Agents send a heartbeat every second. One that was silent for ShortSilence may have been stopped, or replaced.
	ShortSilence = 3 * time.Second
	// heartbeatOverdue is the silence in which one heartbeat is missing.
	heartbeatOverdue = 1250 * time.Millisecond
	// stallThreshold is the time between two looks at the clock after which this process must have stood still itself.
	stallThreshold = 2 * time.Second
)

// Heartbeats knows when this leader last heard of each node. What a node says while the leader itself stands still counts as
// heard: nobody is silent because somebody else does not listen.
type Heartbeats struct {
	mu      sync.Mutex // guards the fields below
	since   time.Time  // when this leader began to listen, or went on to after it had stood still
	checked time.Time  // last look at the clock
	nodes   map[string]*nodeContact
}

// nodeContact is what an agent's connection says of its node.
type nodeContact struct {
	lastHeartbeat time.Time
	// back is when it was heard again after a silence.
	back time.Time
	// left is when its last stream ended.
	left time.Time
	// doubted is set from the silence of one of its processes to the next heartbeat.
	doubted bool
	// stream is the open stream, nil without one.
	stream *AgentStream
}

// AgentStream is a stream of an agent.
type AgentStream struct {
	cancel context.CancelCauseFunc // ends it
	// registered is set while the state should have the node among the connected ones.
	registered bool
	// conn it has come.
	conn portmux.ConnInfo
}

// errMustRegister says why the leader ends the stream of an agent.
var errMustRegister = status.Error(codes.Unavailable, "the node missed heartbeats for too long and must register again")

func newHeartbeats() *Heartbeats {
	now := time.Now()
	return &Heartbeats{since: now, checked: now, nodes: make(map[string]*nodeContact)}
}

// watchStalls notices when this process stands still, until ctx ends.
func (a *Heartbeats) watchStalls(ctx context.Context) {
	ticker := time.NewTicker(stallThreshold / 4)
	defer ticker.Stop()
	for {
		a.mu.Lock()
		a.detectStall()
		a.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// detectStall is called before anybody's silence is measured, since the ticker may be late. The caller holds mu.
func (a *Heartbeats) detectStall() {
	now := time.Now()
	if now.Sub(a.checked) > stallThreshold {
		a.since = now
	}
	a.checked = now
}

// Connect opens the stream of a node; dismiss has to end it and all that is done for it. It refuses a second agent of the same name: each
// would end what the other runs.
func (a *Heartbeats) Connect(node string, dismiss context.CancelCauseFunc) (*AgentStream, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.nodes[node]
	if c == nil {
		c = new(nodeContact)
		a.nodes[node] = c
	}
	if c.stream != nil {
		if time.Since(c.lastHeartbeat) < ShortSilence {
			return nil, status.Errorf(codes.AlreadyExists, "another agent is connected as node %s; give each node a unique name", node)
		}
		c.stream.cancel(errMustRegister)
	}
	c.stream = &AgentStream{cancel: dismiss}
	c.recordHeartbeat()
	return c.stream, nil
}

// IsConnected reports whether an agent is connected under this name.
func (a *Heartbeats) IsConnected(node string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.nodes[node]
	return c != nil && c.stream != nil && time.Since(c.lastHeartbeat) < ShortSilence
}

// Expel ends the stream of a node for this reason.
func (a *Heartbeats) Expel(node string, reason error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c != nil && c.stream != nil {
		c.stream.cancel(reason)
		c.stream = nil
	}
}

// SetConnInfo notes how the stream of a node was opened.
func (a *Heartbeats) SetConnInfo(v *AgentStream, how portmux.ConnInfo) {
	a.mu.Lock()
	defer a.mu.Unlock()
	v.conn = how
}

// SetAuthority notes that a node has a new certificate: it shows that with its next connection.
func (a *Heartbeats) SetAuthority(node string, by pki.Digest) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c != nil && c.stream != nil {
		c.stream.conn.Peer.Authority = by
	}
}

// Authority returns the one that has certified a node, "" if that has a token instead. here is false for a node that is not connected.
func (a *Heartbeats) Authority(node string) (shown pki.Digest, here bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c != nil && c.stream != nil {
		return c.stream.conn.Peer.Authority, true
	}
	return "", false
}

// PlaintextNodes are those that would be cut off if the cluster took TLS alone.
func (a *Heartbeats) PlaintextNodes() (names []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, c := range a.nodes {
		if c.stream != nil && !c.stream.conn.Local && !c.stream.conn.Secure {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Disconnect records that a stream has ended.
func (a *Heartbeats) Disconnect(node string, v *AgentStream) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c.stream == v {
		c.stream, c.left = nil, time.Now()
	}
}

// disconnectedFor returns for how long a node has been without the stream that it had; 0 if it has one, or never had.
func (a *Heartbeats) disconnectedFor(node string) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.detectStall()
	c := a.nodes[node]
	if c == nil || c.stream != nil || c.left.IsZero() {
		return 0
	}
	return time.Since(wait.Later(c.left, a.since))
}

// SetRegistered notes whether the state should have the node among the connected ones.
func (a *Heartbeats) SetRegistered(v *AgentStream, connected bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	v.registered = connected
}

// Record records a message from the agent of a connected node.
func (a *Heartbeats) Record(node string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nodes[node].recordHeartbeat()
}

func (c *nodeContact) recordHeartbeat() {
	now := time.Now()
	if now.Sub(c.lastHeartbeat) > ShortSilence {
		c.back = now
	}
	c.lastHeartbeat, c.doubted = now, false
}

// suspect is called when a process of a node does not answer. If a heartbeat is missing too, the machine is silent, and must not get the successor.
func (a *Heartbeats) suspect(node string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c != nil && time.Since(c.lastHeartbeat) > heartbeatOverdue {
		c.doubted = true
	}
}

// uptime returns for how long this leader has been listening.
func (a *Heartbeats) uptime() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.detectStall()
	return time.Since(a.since)
}

// listeningSince returns since when this leader has been listening.
func (a *Heartbeats) listeningSince() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.detectStall()
	return a.since
}

// Silence returns for how long a node has said nothing.
func (a *Heartbeats) Silence(node string) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.detectStall()
	last := a.since
	if c := a.nodes[node]; c != nil && c.lastHeartbeat.After(last) {
		last = c.lastHeartbeat
	}
	return time.Since(last)
}

// aliveSince reports whether a node has spoken lately, and since when it does without a silence.
func (a *Heartbeats) aliveSince(node string) (since time.Time, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.detectStall()
	c := a.nodes[node]
	if c == nil || c.stream == nil || c.doubted || time.Since(c.lastHeartbeat) > ShortSilence {
		return time.Time{}, false
	}
	if c.back.After(a.since) {
		return c.back, true
	}
	return a.since, true
}

// closeLostStreams ends the streams of all nodes that were introduced and are not connected as far as the state knows: the leader has
// given them up, and they have to introduce themselves again. ask reads the state, by name ascending.
func (a *Heartbeats) closeLostStreams(ask func() (connected []string)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	connected := ask()
	for node, c := range a.nodes {
		if c.stream == nil || !c.stream.registered {
			continue
		}
		if _, known := slices.BinarySearch(connected, node); !known {
			c.stream.cancel(errMustRegister)
			c.stream = nil
		}
	}
}

// AwaySince returns since when a node is away: since it was last heard, also when its lease is over and the state has the time of that.
func AwaySince(node *weirv1.Node, silence time.Duration, now time.Time) *timestamppb.Timestamp {
	heard := now.Add(-silence)
	if silence <= ShortSilence || node.Stopped || node.AwaySince != nil && node.AwaySince.AsTime().Before(heard) {
		return node.AwaySince
	}
	return timestamppb.New(heard)
}
