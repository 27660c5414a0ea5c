package routesync

import (
	"context"
	"slices"

	"github.com/weir-ml/weir/serve/discovery"
)

// An agent polls its gateway every second. It sends the gateway's load in place of its next heartbeat, so a plain
// heartbeat means that the gateway has not responded. This holds in every release that has gateways, whether the agent or
// another supervisor started the gateway.
//
// A gateway is therefore in one of three states: responding, missing after discovery.MaxMisses plain heartbeats in a row, or
// undecided. The tracker counts heartbeats instead of seconds, so that a new leader, a paused agent or a slow link does
// not make a gateway look missing.

// RecordResponse records that the gateway has responded to its agent.
func (g *Gateway) RecordResponse() {
	g.tracker.mu.Lock()
	defer g.tracker.mu.Unlock()
	g.isResponding = true
	g.misses = 0
	g.tracker.verdicts.advance()
}

// RecordMiss records a heartbeat without a response of the gateway.
func (g *Gateway) RecordMiss() {
	g.tracker.mu.Lock()
	defer g.tracker.mu.Unlock()
	g.isResponding = false
	g.misses++
	if g.misses == discovery.MaxMisses {
		g.tracker.verdicts.advance()
	}
}

// Missing returns the set of nodes whose gateways are missing.
func (t *Tracker) Missing() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	missing := make(map[string]bool)
	for g := range t.gateways {
		if g.misses >= discovery.MaxMisses {
			missing[g.node] = true
		}
	}
	return missing
}

// AwaitVerdict blocks until one gateway responds or all are missing. If ctx is canceled first, it returns the sorted
// names of the nodes whose gateways are undecided.
func (t *Tracker) AwaitVerdict(ctx context.Context) []string {
	for {
		nodes, verdicts := t.undecided()
		if len(nodes) == 0 || !t.waitFor(ctx, &t.verdicts, verdicts+1) {
			return nodes
		}
	}
}

// undecided returns the nodes that AwaitVerdict waits for, and the number of verdicts so far.
func (t *Tracker) undecided() (nodes []string, verdicts uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for g := range t.gateways {
		if g.isResponding {
			return nil, t.verdicts.index
		}
		if g.misses < discovery.MaxMisses {
			nodes = append(nodes, g.node)
		}
	}
	slices.Sort(nodes)
	return nodes, t.verdicts.index
}
