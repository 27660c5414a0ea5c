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
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// ShortSilence is the time without a heartbeat after which an agent may have been stopped or replaced. Agents send
	// one every second.
	ShortSilence = 3 * time.Second
	// heartbeatOverdue is the time after which one heartbeat has been missed.
	heartbeatOverdue = 1250 * time.Millisecond
	// stallThreshold is the gap between two clock checks that indicates a stall of this process.
	stallThreshold = 2 * time.Second
)

// Heartbeats tracks the stream and last heartbeat of each node. After the leader itself has stalled, all silences
// restart from zero, because it could not have received heartbeats (L1).
type Heartbeats struct {
	mu        sync.Mutex // guards the fields below
	since     time.Time  // start of the term, or end of the leader's last stall
	lastCheck time.Time  // last call of detectStall
	nodes     map[string]*nodeContact
}

// nodeContact is the connection state of one node.
type nodeContact struct {
	lastHeartbeat time.Time
	// resumedAt is when heartbeats resumed after a silence.
	resumedAt time.Time
	// disconnectedAt is when the node's last stream ended.
	disconnectedAt time.Time
	// suspected is set by suspect and cleared by the next heartbeat.
	suspected bool
	// stream is the open stream, or nil.
	stream *AgentStream
}

// AgentStream is the handle for one stream of an agent.
type AgentStream struct {
	cancel context.CancelCauseFunc // closes the stream
	// registered is set while the state should list the node as connected.
	registered bool
	// conn describes the underlying connection.
	conn portmux.ConnInfo
}

// errMustRegister closes the stream of an agent that has to register again.
var errMustRegister = status.Error(codes.Unavailable, "the node missed heartbeats for too long and must register again")

func newHeartbeats() *Heartbeats {
	now := time.Now()
	return &Heartbeats{since: now, lastCheck: now, nodes: make(map[string]*nodeContact)}
}

// watchStalls detects stalls of this process until ctx is canceled.
func (h *Heartbeats) watchStalls(ctx context.Context) {
	ticks := time.Tick(stallThreshold / 4)
	for {
		h.mu.Lock()
		h.detectStall()
		h.mu.Unlock()
		if !wait.Tick(ctx, ticks) {
			return
		}
	}
}

// detectStall resets since if this process has stalled. It must be called before measuring any silence, because the
// ticker may fire late. The caller holds mu.
func (h *Heartbeats) detectStall() {
	now := time.Now()
	if now.Sub(h.lastCheck) > stallThreshold {
		h.since = now
	}
	h.lastCheck = now
}

// Connect registers a node's stream. cancel must close the stream and abort its work. Connect rejects a second live
// agent with the same name, because each would stop the other's tasks.
func (h *Heartbeats) Connect(node string, cancel context.CancelCauseFunc) (*AgentStream, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.nodes[node]
	if c == nil {
		c = new(nodeContact)
		h.nodes[node] = c
	}
	if c.stream != nil {
		if time.Since(c.lastHeartbeat) < ShortSilence {
			return nil, status.Errorf(codes.AlreadyExists, "another agent is connected as node %s; give each node a unique name", node)
		}
		c.stream.cancel(errMustRegister)
	}
	c.stream = &AgentStream{cancel: cancel}
	c.recordHeartbeat()
	return c.stream, nil
}

// IsConnected reports whether an agent is connected under this name.
func (h *Heartbeats) IsConnected(node string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.nodes[node]
	return c != nil && c.stream != nil && time.Since(c.lastHeartbeat) < ShortSilence
}

// Expel closes a node's stream with the given error.
func (h *Heartbeats) Expel(node string, reason error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.nodes[node]; c != nil && c.stream != nil {
		c.stream.cancel(reason)
		c.stream = nil
	}
}

// SetConnInfo records the connection details of a stream.
func (h *Heartbeats) SetConnInfo(stream *AgentStream, info portmux.ConnInfo) {
	h.mu.Lock()
	defer h.mu.Unlock()
	stream.conn = info
}

// SetAuthority records that a node was issued a new certificate, which it will present on its next connection.
func (h *Heartbeats) SetAuthority(node string, authority pki.Digest) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.nodes[node]; c != nil && c.stream != nil {
		c.stream.conn.Peer.Authority = authority
	}
}

// Authority returns the authority that issued a node's certificate, or "" if the node uses a token. connected is false
// if the node has no stream.
func (h *Heartbeats) Authority(node string) (authority pki.Digest, connected bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.nodes[node]; c != nil && c.stream != nil {
		return c.stream.conn.Peer.Authority, true
	}
	return "", false
}

// PlaintextNodes returns the sorted names of the remote nodes that are connected without TLS.
func (h *Heartbeats) PlaintextNodes() (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, c := range h.nodes {
		if c.stream != nil && !c.stream.conn.Local && !c.stream.conn.Secure {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Disconnect records that a stream has ended.
func (h *Heartbeats) Disconnect(node string, stream *AgentStream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.nodes[node]; c.stream == stream {
		c.stream, c.disconnectedAt = nil, time.Now()
	}
}

// disconnectedFor returns the time since a node's stream ended, or 0 if it is connected or never was.
func (h *Heartbeats) disconnectedFor(node string) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.detectStall()
	c := h.nodes[node]
	if c == nil || c.stream != nil || c.disconnectedAt.IsZero() {
		return 0
	}
	return time.Since(wait.Later(c.disconnectedAt, h.since))
}

// SetRegistered records whether the state should list the stream's node as connected.
func (h *Heartbeats) SetRegistered(stream *AgentStream, connected bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	stream.registered = connected
}

// Record records a heartbeat. Any message from a connected agent counts as one.
func (h *Heartbeats) Record(node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.nodes[node].recordHeartbeat()
}

func (c *nodeContact) recordHeartbeat() {
	now := time.Now()
	if now.Sub(c.lastHeartbeat) > ShortSilence {
		c.resumedAt = now
	}
	c.lastHeartbeat, c.suspected = now, false
}

// suspect is called when a process on a node is unresponsive. If the node has also missed a heartbeat, it is suspected
// too, so that the replacement is not placed there.
func (h *Heartbeats) suspect(node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.nodes[node]; c != nil && time.Since(c.lastHeartbeat) > heartbeatOverdue {
		c.suspected = true
	}
}

// listeningSince returns the start of the term, or the end of the leader's last stall.
func (h *Heartbeats) listeningSince() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.detectStall()
	return h.since
}

// Silence returns the time since a node's last heartbeat, at most the leader's uptime.
func (h *Heartbeats) Silence(node string) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.detectStall()
	last := h.since
	if c := h.nodes[node]; c != nil && c.lastHeartbeat.After(last) {
		last = c.lastHeartbeat
	}
	return time.Since(last)
}

// aliveSince reports whether a node is connected and sending heartbeats, and since when it has done so without
// interruption.
func (h *Heartbeats) aliveSince(node string) (since time.Time, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.detectStall()
	c := h.nodes[node]
	if c == nil || c.stream == nil || c.suspected || time.Since(c.lastHeartbeat) > ShortSilence {
		return time.Time{}, false
	}
	if c.resumedAt.After(h.since) {
		return c.resumedAt, true
	}
	return h.since, true
}

// closeLostStreams closes the streams of registered nodes that the state no longer lists as connected, which forces
// them to register again (L3). listConnected must return the names in ascending order.
func (h *Heartbeats) closeLostStreams(listConnected func() (connected []string)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	connected := listConnected()
	for node, c := range h.nodes {
		if c.stream == nil || !c.stream.registered {
			continue
		}
		if _, known := slices.BinarySearch(connected, node); !known {
			c.stream.cancel(errMustRegister)
			c.stream = nil
		}
	}
}

// AwaySince returns when a node became unreachable. It prefers the time of the last heartbeat, because the state records
// only when the lease expired, which is later.
func AwaySince(node *weirv1.Node, silence time.Duration, now time.Time) *timestamppb.Timestamp {
	lastHeard := now.Add(-silence)
	if silence <= ShortSilence || node.Stopped || (node.AwaySince != nil && node.AwaySince.AsTime().Before(lastHeard)) {
		return node.AwaySince
	}
	return timestamppb.New(lastHeard)
}
