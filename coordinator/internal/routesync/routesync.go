// Package routesync tracks which routing table each connected gateway uses, so that a client can wait until a change of
// a deployment has reached all of them. It also tracks which gateways are missing. It is leader state: nothing goes
// through the log, and agents report again to a new leader. Start with Tracker, whose methods are safe for concurrent use.
package routesync

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// grace is how long an agent waits for its gateway to apply a table.
const grace = time.Second

// Tracker holds the newest routing table's index and the gateways' confirmations. Create it with New.
type Tracker struct {
	mu sync.Mutex // guards the fields below, and the fields of all gateways
	// builtIndex is the log index up to which entries are reflected in the table.
	builtIndex progress
	// table is the index of the newest table, and publishedAt is when it was built.
	table       uint64
	publishedAt time.Time
	gateways    map[*Gateway]bool
	// verdicts advances whenever a gateway responds, becomes missing or disconnects.
	verdicts progress
}

// Gateway is the gateway of one connected node.
type Gateway struct {
	tracker *Tracker
	node    string
	applied progress
	// hasConfirmed is set once the agent has sent a confirmation.
	hasConfirmed bool
	// behindSince is since when the gateway has lacked the newest table without applying any, or zero.
	behindSince time.Time
	// isResponding is set if the agent's latest report shows that the gateway runs.
	isResponding bool
	// misses counts the heartbeats since the gateway last responded.
	misses int
}

// progress is a log index or a count that callers can wait for.
type progress struct {
	index   uint64
	changed chan struct{} // closed when index changes; nil while there is no waiter
}

func (p *progress) set(index uint64) {
	p.index = index
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

func (p *progress) advance() { p.set(p.index + 1) }

// New returns a tracker without gateways.
func New() *Tracker { return &Tracker{gateways: make(map[*Gateway]bool)} }

// Built records that a routing table reflects all log entries up to a given entry. Both arguments are log indexes.
// Entries that change no route do not produce a new table, so table may be lower than entry.
func (t *Tracker) Built(entry, table uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if table != t.table {
		t.table, t.publishedAt = table, time.Now()
		for g := range t.gateways {
			if g.behindSince.IsZero() {
				g.behindSince = t.publishedAt
			}
		}
	}
	t.builtIndex.set(entry)
}

// Connect adds the gateway of a node, until Disconnect is called.
func (t *Tracker) Connect(node string) *Gateway {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := &Gateway{tracker: t, node: node}
	t.gateways[g] = true
	return g
}

// Applied records the index of the table that the gateway uses.
func (g *Gateway) Applied(index uint64) {
	g.tracker.mu.Lock()
	defer g.tracker.mu.Unlock()
	g.hasConfirmed = true
	if time.Since(g.tracker.publishedAt) >= grace {
		// After this time, an agent sends a confirmation even if its gateway is not running. The next heartbeat shows
		// whether the gateway is running.
		g.isResponding = false
	}
	g.applied.set(index)
	g.behindSince = time.Time{}
	if index < g.tracker.table {
		g.behindSince = time.Now()
	}
}

// maxLag is how long a gateway may take to apply a table before it counts as outdated.
const maxLag = 5 * time.Second

// Outdated returns the nodes whose gateways are stuck with an old table.
func (t *Tracker) Outdated() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	outdated := make(map[string]bool)
	for g := range t.gateways {
		if g.hasConfirmed && g.applied.index < t.table && time.Since(g.behindSince) > maxLag {
			outdated[g.node] = true
		}
	}
	return outdated
}

// Disconnect removes the gateway. Callers stop waiting for it.
func (g *Gateway) Disconnect() {
	g.tracker.mu.Lock()
	defer g.tracker.mu.Unlock()
	delete(g.tracker.gateways, g)
	g.tracker.verdicts.advance()
	g.applied.set(^uint64(0))
}

// Await blocks until all connected gateways use a table that reflects the entry with this index, or until ctx is
// canceled. It returns the sorted names of the nodes whose gateways lag.
func (t *Tracker) Await(ctx context.Context, entry uint64) (lagging []string) {
	built := t.waitFor(ctx, &t.builtIndex, entry)
	t.mu.Lock()
	table, gateways := t.table, slices.Collect(maps.Keys(t.gateways))
	t.mu.Unlock()
	for _, g := range gateways {
		if !built || !t.waitFor(ctx, &g.applied, table) {
			lagging = append(lagging, g.node)
		}
	}
	slices.Sort(lagging)
	return slices.Compact(lagging)
}

// waitFor reports whether p reaches index before ctx is canceled.
func (t *Tracker) waitFor(ctx context.Context, p *progress, index uint64) bool {
	for {
		t.mu.Lock()
		if p.index >= index {
			t.mu.Unlock()
			return true
		}
		if p.changed == nil {
			p.changed = make(chan struct{})
		}
		changed := p.changed
		t.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
