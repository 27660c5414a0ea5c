package paramserver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/relay"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/worker"
)

// exchange is one round of requests to the partitions, optionally preceded by contributions.
type exchange struct {
	request       wire.Type
	version       uint64 // requested version; the contributions belong to the step before
	parameters    []float32
	offset        int        // offset of parameters in the flat vector, for training.FrameRead
	part          partKey    // activation part to post or fetch
	digest        uint64     // checksum of a posted part
	fetched       *[]float32 // replaces parameters for a part of any length
	tables        []Rows
	prepare       func(version uint64) []Rows // returns tables once the version is known
	contributions []Contribution
	freeze        bool
	counts        map[uint32]uint64    // filled by the server of partition 0
	points        *[]Point             // likewise
	digests       [][]sparse.Digest    // filled for each partition
	norms         []server.NormHistory // likewise
	standIn       bool                 // sets training.FlagStandIn
	mayDefer      bool                 // sets training.FlagFreeze on a request for digests
	last          bool                 // requests the final version, without staleness
	lost          uint32               // number of rolled-back updates
}

// largeBytes is the minimum transfer size for which concurrent I/O is worth a goroutine.
const largeBytes = 3 << 20

// isLarge reports whether the exchange sends or requests at least largeBytes.
func (x *exchange) isLarge() bool {
	requested, sent := len(x.parameters), 0
	for i := range x.tables {
		requested += len(x.tables[i].Values)
	}
	for i := range x.contributions {
		c := &x.contributions[i]
		sent += len(c.Gradient)
		for _, integers := range c.Integers {
			sent += 2 * len(integers)
		}
		for j := range c.Tables {
			sent += len(c.Tables[j].Values)
		}
	}
	return 4*max(requested, sent) >= largeBytes
}

// query returns the query for the current exchange, with the range of partitions that it needs.
func (c *Client) query() worker.Query {
	x := &c.current
	q := worker.Query{Type: x.request, Version: x.version, Records: x.lost}
	switch x.request {
	case training.FrameCounts, training.FramePoints:
		q.End = 1
	case training.FrameRead:
		for p := range c.parts {
			if len(c.parts[p].overlap(x)) == 0 {
				continue
			}
			if q.End == 0 {
				q.First = p
			}
			q.End = p + 1
		}
	}
	if x.last {
		q.Flags = training.FlagLast
	}
	if x.mayDefer {
		q.Flags = training.FlagFreeze
	}
	if x.standIn {
		q.Flags = training.FlagStandIn
	}
	return q
}

// fastPathTimeout bounds the wait for each server in transferSequentially. Most exchanges finish well within it.
const fastPathTimeout = 100 * time.Millisecond

// exchange runs x and returns when all partitions have responded.
func (c *Client) exchange(x exchange) error {
	c.current = x
	return c.run(worker.Queried)
}

// run starts a round in the state machine, and performs I/O until it is done.
func (c *Client) run(kind worker.Kind) error {
	defer c.cfg.Meter.EndWait(c.cfg.Meter.BeginWait(weirv1.ProcessWait_CAUSE_SERVERS))
	return c.complete(c.start(kind))
}

// start starts a round without any I/O.
func (c *Client) start(kind worker.Kind) error {
	if c.current.parameters != nil {
		c.direct.reclaim()
	}
	if err := c.applyAssignment(); err != nil {
		return err
	}
	c.enterRelay()
	c.vectors.revokeRetired()
	for _, p := range c.peers {
		p.reuseMemory()
	}
	c.contributions = c.contributions[:0]
	for i := range c.current.contributions {
		contribution := &c.current.contributions[i]
		c.contributions = append(c.contributions,
			worker.Contribution{Subtree: contribution.Subtree, Shard: contribution.Shard, Records: contribution.Records, Loss: contribution.Loss})
	}
	return c.dispatch(&worker.Event{Kind: kind, Query: c.query(), Contributions: c.contributions, Freeze: c.current.freeze})
}

// complete performs I/O until the round is done, unless it has failed with err.
func (c *Client) complete(err error) error {
	for err == nil && !c.out.Done {
		if err = c.transfer(); err == nil {
			err = c.handleResults()
		}
	}
	return err
}

// dispatch passes an event to the state machine and performs the resulting actions.
func (c *Client) dispatch(e *worker.Event) error {
	c.mu.Lock()
	c.worker.Next(e, &c.out)
	c.mu.Unlock()
	return c.applyActions()
}

// applyActions performs and clears the pending actions of the state machine.
func (c *Client) applyActions() error {
	defer func() { c.out.Requests, c.out.Move, c.out.Join = c.out.Requests[:0], false, false }()
	if c.out.Move {
		if err := c.remap(); err != nil {
			return err
		}
	}
	if c.out.Join && !c.out.Done {
		return ErrGone
	}
	if len(c.out.Requests) == 0 {
		return nil
	}
	if q := c.worker.Query(); q.Type != c.current.request { // Join proceeds from one query to the next without returning.
		c.current.request, c.current.version = q.Type, q.Version
		if q.Type == training.FramePull && c.current.prepare != nil {
			c.cfg.Meter.BeginWork() // Loading records does not count as waiting for the servers.
			c.current.tables = c.current.prepare(q.Version)
			c.cfg.Meter.EndWork()
		}
	}
	if c.isComputing() { // A partition advances only if all workers send it at once (C10), however far their backward passes are.
		slices.SortStableFunc(c.out.Requests, func(a, b worker.Request) int { return cmp.Compare(b.Header.Partition, a.Header.Partition) })
	}
	for i := range c.out.Requests {
		r := &c.out.Requests[i]
		c.parts[r.Header.Partition].peer.outbox.Add(*r)
	}
	return nil
}

// applyAssignment adopts the latest known assignment.
func (c *Client) applyAssignment() error {
	g := c.newest.Load()
	if g == c.worker.Gang() {
		return nil
	}
	c.mu.Lock()
	c.worker.Next(&worker.Event{Kind: worker.Assigned, Gang: g}, &c.out)
	c.updatePeers(g)
	c.mu.Unlock()
	if c.cfg.Relay {
		c.relayHost = relay.Host(g, c.cfg.TaskID)
	}
	err := c.applyActions()
	if err == nil {
		err = c.leaveFormerRelay()
	}
	if errors.Is(err, ErrGone) {
		err = &ReassignedError{Assignment: g.Assignment}
		c.cancel(err)
	}
	return err
}

// updatePeers rebuilds the peers for an assignment, and keeps the connections to servers that remain primaries.
func (c *Client) updatePeers(g *training.Gang) {
	oldPeers := slices.Clone(c.peers)
	c.peers = nil
	for _, member := range g.GetServers() {
		var p *peer
		for i := range g.Partitions {
			if g.Partitions[i].Primary() != member.GetTaskId() {
				continue
			}
			if p == nil {
				p = c.peerFor(oldPeers, member)
				p.assignment = g.Assignment
				c.peers = append(c.peers, p)
			}
			if part := &c.parts[i]; part.peer != p {
				part.peer, part.pulled = p, false
			}
		}
	}
	for _, p := range oldPeers {
		if p != nil {
			c.dropPeer(p)
		}
	}
}

// dropPeer closes a peer whose server no longer leads any partition. c.mu must be held.
func (c *Client) dropPeer(p *peer) {
	close(p.startRound)
	p.disconnect()
	for i := range c.parts {
		if c.parts[i].peer == p {
			c.parts[i].peer = nil // The partition has no primary.
		}
	}
	// No request is pending on that server. The event only records that the server no longer shares memory.
	c.worker.Next(&worker.Event{Kind: worker.Broken, From: p.server.GetTaskId()}, &p.out)
}

// peerFor returns the peer for a server. If the list before has that peer, it is removed from the list and reused.
// Otherwise peerFor creates a new peer.
func (c *Client) peerFor(before []*peer, member *weirv1.Member) *peer {
	for i, p := range before {
		if p != nil && p.server.GetTaskId() == member.GetTaskId() && p.server.GetAddress() == member.GetAddress() {
			before[i] = nil
			return p
		}
	}
	p := newPeer(c, member)
	c.running.Go(func() {
		for range p.startRound {
			p.err = p.roundTrip(&c.current)
			p.done <- struct{}{}
		}
	})
	return p
}

// transfer sends the queued requests and reads the responses. It first serves all peers from the calling goroutine,
// because for a small model waking goroutines costs more than the I/O. Slow or failing peers then get a goroutine each.
// It returns when all have responded or the state machine must decide.
func (c *Client) transfer() error {
	open := 0
	for _, p := range c.peers {
		p.pending = 0
		p.outbox.Retain(c.worker)
		p.clearInterrupt()
	}
	for i := range c.parts {
		if part := &c.parts[i]; c.worker.Pending(i) && part.peer != nil {
			part.peer.pending++
			open++
		}
	}
	if open == 0 { // The pending partitions have no primary until the next assignment.
		select {
		case <-c.reassigned:
			return nil
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		}
	}
	if c.newest.Load() != c.worker.Gang() {
		return nil
	}
	if !slices.ContainsFunc(c.peers, (*peer).isRemote) || (!c.current.isLarge() && !slices.ContainsFunc(c.peers, (*peer).isSlow)) {
		if decided := c.transferSequentially(); decided {
			return context.Cause(c.ctx)
		}
	}
	c.transferConcurrently()
	return context.Cause(c.ctx)
}

// transferSequentially is the fast path of transfer. It reports whether no further I/O is needed before the next
// decision.
func (c *Client) transferSequentially() (decided bool) {
	anyHeld := false
	for _, p := range c.peers {
		if p.pending > 0 && p.failingSince.IsZero() {
			var held bool
			held, p.err = p.send(&c.current)
			anyHeld = anyHeld || held
		}
	}
	if anyHeld { // A grant must not wait for another server's response.
		return false
	}
	decided = true
	for _, p := range slices.Backward(c.peers) { // When the last server responds the others usually have too, so this blocks only once.
		if p.pending > 0 && p.failingSince.IsZero() && p.err == nil {
			p.err = p.receive(&c.current, fastPathTimeout)
		}
		if needsDecision(p.err) {
			return true
		}
		decided = decided && p.pending == 0
	}
	return decided
}

// transferConcurrently serves the remaining peers in parallel, the first one from the calling goroutine.
func (c *Client) transferConcurrently() {
	var first *peer
	for _, p := range c.peers {
		p.running = p.pending > 0
		if !p.running {
			continue
		}
		if first == nil {
			first, p.running = p, false
			continue
		}
		p.startRound <- struct{}{}
	}
	if first != nil {
		first.err = first.roundTrip(&c.current)
	}
	for _, p := range c.peers {
		if p.running {
			<-p.done
		}
	}
}

// handleResults feeds the responses, a newer assignment and each peer's error to the state machine.
func (c *Client) handleResults() error {
	if err := c.applyActions(); err != nil || c.out.Done {
		return err
	}
	if err := c.applyAssignment(); err != nil {
		return err
	}
	for _, p := range c.peers {
		err := p.err
		p.err = nil
		var e worker.Event
		switch reassigned := (*ReassignedError)(nil); {
		case err == nil, errors.Is(err, errNoResponseYet), errors.Is(err, errInterrupted):
			continue
		case errors.As(err, &reassigned):
			if c.cfg.Learned != nil {
				c.cfg.Learned(reassigned.Assignment)
			}
			c.Follow(reassigned.Assignment)
			if err := c.applyAssignment(); err != nil {
				return err
			}
			e = worker.Event{Kind: worker.Responded, Header: p.received}
		case errors.Is(err, ErrGone):
			e = worker.Event{Kind: worker.Responded, Header: p.received}
		case errors.Is(err, errUnresolved):
			e = worker.Event{Kind: worker.Unresolved, Header: p.received}
		default:
			p.disconnect()
			e = worker.Event{Kind: worker.Broken, From: p.server.GetTaskId()}
		}
		if err := c.dispatch(&e); err != nil {
			return err
		}
	}
	return nil
}
