package coordinator

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// Agents send a heartbeat every second. One that was silent for shortSilence may have been stopped, or replaced.
	shortSilence = 3 * time.Second
	// overdue is the silence in which one heartbeat is missing.
	overdue = 1250 * time.Millisecond
	// ownPause is the time between two looks at the clock after which this process must have stood still itself.
	ownPause = 2 * time.Second
)

// attendance knows when this leader last heard of each node. What a node says while the leader itself stands still counts as
// heard: nobody is silent because somebody else does not listen.
type attendance struct {
	mu     sync.Mutex // guards the fields below
	since  time.Time  // when this leader began to listen, or went on to after it had stood still
	looked time.Time  // last look at the clock
	nodes  map[string]*contact
}

// contact is what an agent's connection says of its node.
type contact struct {
	heard time.Time
	// back is when it was heard again after a silence.
	back time.Time
	// left is when its last stream ended.
	left time.Time
	// doubted is set from the silence of one of its processes to the next heartbeat.
	doubted bool
	// visit is the open stream, nil without one.
	visit *visit
}

// visit is a stream of an agent.
type visit struct {
	dismiss context.CancelCauseFunc // ends it
	// introduced is set while the state should have the node among the connected ones.
	introduced bool
	// how it has come.
	how arrival
}

// dismissal says why the leader ends the stream of an agent.
var dismissal = status.Error(codes.Unavailable, "the node missed heartbeats for too long and must register again")

func newAttendance() *attendance {
	now := time.Now()
	return &attendance{since: now, looked: now, nodes: make(map[string]*contact)}
}

// listen notices when this process stands still, until ctx ends.
func (a *attendance) listen(ctx context.Context) {
	ticker := time.NewTicker(ownPause / 4)
	defer ticker.Stop()
	for {
		a.mu.Lock()
		a.look()
		a.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// look is called before anybody's silence is measured, since the ticker may be late. The caller holds mu.
func (a *attendance) look() {
	now := time.Now()
	if now.Sub(a.looked) > ownPause {
		a.since = now
	}
	a.looked = now
}

// enter opens the stream of a node; dismiss has to end it and all that is done for it. It refuses a second agent of the same name: each
// would end what the other runs.
func (a *attendance) enter(node string, dismiss context.CancelCauseFunc) (*visit, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.nodes[node]
	if c == nil {
		c = new(contact)
		a.nodes[node] = c
	}
	if c.visit != nil {
		if time.Since(c.heard) < shortSilence {
			return nil, status.Errorf(codes.AlreadyExists, "another agent is connected as node %s; give each node a unique name", node)
		}
		c.visit.dismiss(dismissal)
	}
	c.visit = &visit{dismiss: dismiss}
	c.hear()
	return c.visit, nil
}

// speaks reports whether an agent is connected under this name.
func (a *attendance) speaks(node string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.nodes[node]
	return c != nil && c.visit != nil && time.Since(c.heard) < shortSilence
}

// expel ends the stream of a node for this reason.
func (a *attendance) expel(node string, reason error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c != nil && c.visit != nil {
		c.visit.dismiss(reason)
		c.visit = nil
	}
}

// came notes how the stream of a node was opened.
func (a *attendance) came(v *visit, how arrival) {
	a.mu.Lock()
	defer a.mu.Unlock()
	v.how = how
}

// renewed notes that a node has a new certificate: it shows that with its next connection.
func (a *attendance) renewed(node string, by pki.Digest) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c != nil && c.visit != nil {
		c.visit.how.who.Authority = by
	}
}

// authority returns the one that has certified a node, "" if that has a token instead. here is false for a node that is not connected.
func (a *attendance) authority(node string) (shown pki.Digest, here bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c != nil && c.visit != nil {
		return c.visit.how.who.Authority, true
	}
	return "", false
}

// clearNodes are those that would be cut off if the cluster took TLS alone.
func (a *attendance) clearNodes() (names []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, c := range a.nodes {
		if c.visit != nil && !c.visit.how.here && !c.visit.how.secure {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (a *attendance) leave(node string, v *visit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c.visit == v {
		c.visit, c.left = nil, time.Now()
	}
}

// goneFor returns for how long a node has been without the stream that it had; 0 if it has one, or never had.
func (a *attendance) goneFor(node string) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look()
	c := a.nodes[node]
	if c == nil || c.visit != nil || c.left.IsZero() {
		return 0
	}
	return time.Since(later(c.left, a.since))
}

// introduced notes whether the state should have the node among the connected ones.
func (a *attendance) introduced(v *visit, connected bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	v.introduced = connected
}

func (a *attendance) hear(node string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nodes[node].hear()
}

func (c *contact) hear() {
	now := time.Now()
	if now.Sub(c.heard) > shortSilence {
		c.back = now
	}
	c.heard, c.doubted = now, false
}

// doubt is called when a process of a node does not answer. If a heartbeat is missing too, the machine is silent, and must not get the successor.
func (a *attendance) doubt(node string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.nodes[node]; c != nil && time.Since(c.heard) > overdue {
		c.doubted = true
	}
}

// listens returns for how long this leader has been listening.
func (a *attendance) listens() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look()
	return time.Since(a.since)
}

// start returns since when this leader has been listening.
func (a *attendance) start() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look()
	return a.since
}

// silence returns for how long a node has said nothing.
func (a *attendance) silence(node string) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look()
	last := a.since
	if c := a.nodes[node]; c != nil && c.heard.After(last) {
		last = c.heard
	}
	return time.Since(last)
}

// present reports whether a node has spoken lately, and since when it does without a silence.
func (a *attendance) present(node string) (since time.Time, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look()
	c := a.nodes[node]
	if c == nil || c.visit == nil || c.doubted || time.Since(c.heard) > shortSilence {
		return time.Time{}, false
	}
	if c.back.After(a.since) {
		return c.back, true
	}
	return a.since, true
}

// dismiss ends the streams of all nodes that were introduced and are not connected as far as the state knows: the leader has
// given them up, and they have to introduce themselves again. ask reads the state, by name ascending.
func (a *attendance) dismiss(ask func() (connected []string)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	connected := ask()
	for node, c := range a.nodes {
		if c.visit == nil || !c.visit.introduced {
			continue
		}
		if _, known := slices.BinarySearch(connected, node); !known {
			c.visit.dismiss(dismissal)
			c.visit = nil
		}
	}
}
