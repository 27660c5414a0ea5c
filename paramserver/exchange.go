package paramserver

import (
	"context"
	"errors"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

// exchange is a request to every partition, with contributions before it.
type exchange struct {
	request       wire.Type
	version       uint64 // that is asked for; the contributions are to the step before
	parameters    []float32
	first         int      // place of these in the flat vector, for training.FrameRead
	part          partName // that is posted or taken
	digest        uint64   // of a part that is posted
	tables        []Rows
	prepare       func(version uint64) []Rows // names these once the version is known
	contributions []Contribution
	freeze        bool
	counts        map[uint32]uint64 // filled by the server of partition 0
	points        *[]Point          // the same
	digests       [][]sparse.Digest // filled for each partition
	last          bool              // the last version is asked for, without staleness
	lost          uint32            // updates that disappeared
}

// largeBytes are worth a goroutine, so that they travel while something else does.
const largeBytes = 3 << 20

// isLarge reports whether that many bytes are sent or asked for.
func (x *exchange) isLarge() bool {
	asked, sent := len(x.parameters), 0
	for i := range x.tables {
		asked += len(x.tables[i].Values)
	}
	for i := range x.contributions {
		c := &x.contributions[i]
		sent += len(c.Gradient)
		for j := range c.Tables {
			sent += len(c.Tables[j].Values)
		}
	}
	return 4*max(asked, sent) >= largeBytes
}

// question says what is asked of whom.
func (c *Client) question() worker.Question {
	x := &c.x
	q := worker.Question{Type: x.request, Version: x.version, Records: x.lost}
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
	return q
}

// soon is the time within which most exchanges are over.
const soon = 100 * time.Millisecond

// exchange asks all partitions, and returns when all have answered.
func (c *Client) exchange(x exchange) error {
	c.x = x
	return c.run(worker.Asked)
}

// run lets the worker begin something, and talks to servers until it is done.
func (c *Client) run(kind worker.Kind) error {
	if err := c.catchUp(); err != nil {
		return err
	}
	c.names = c.names[:0]
	for i := range c.x.contributions {
		each := &c.x.contributions[i]
		c.names = append(c.names, worker.Contribution{Subtree: each.Subtree, Shard: each.Shard, Records: each.Records, Loss: each.Loss})
	}
	err := c.tell(&worker.Event{Kind: kind, Question: c.question(), Contributions: c.names, Freeze: c.x.freeze})
	for err == nil && !c.out.Done {
		if err = c.talk(); err == nil {
			err = c.decide()
		}
	}
	return err
}

// tell lets the worker know what has happened, and does what follows from that.
func (c *Client) tell(e *worker.Event) error {
	c.mu.Lock()
	c.worker.Next(e, &c.out)
	c.mu.Unlock()
	return c.act()
}

// act does what the worker said last, once.
func (c *Client) act() error {
	defer func() { c.out.Requests, c.out.Move, c.out.Join = c.out.Requests[:0], false, false }()
	if c.out.Move {
		if err := c.move(); err != nil {
			return err
		}
	}
	if c.out.Join && !c.out.Done {
		return ErrGone
	}
	if len(c.out.Requests) == 0 {
		return nil
	}
	if q := c.worker.Question(); q.Type != c.x.request { // It goes on by itself from one question to the next.
		c.x.request, c.x.version = q.Type, q.Version
		if q.Type == training.FramePull && c.x.prepare != nil {
			c.x.tables = c.x.prepare(q.Version)
		}
	}
	for i := range c.out.Requests {
		r := &c.out.Requests[i]
		p := c.parts[r.Header.Partition].peer
		p.todo = append(p.todo, *r)
	}
	return nil
}

// catchUp puts the newest assignment into force.
func (c *Client) catchUp() error {
	g := c.newest.Load()
	if g == c.worker.Gang() {
		return nil
	}
	c.mu.Lock()
	c.worker.Next(&worker.Event{Kind: worker.Assigned, Gang: g}, &c.out)
	c.meet(g)
	c.mu.Unlock()
	err := c.act()
	if errors.Is(err, ErrGone) {
		err = &ReassignedError{Assignment: g.Assignment}
		c.cancel(err)
	}
	return err
}

// meet finds the servers with which workers speak under an assignment. Connections to those that stay are kept.
func (c *Client) meet(g *training.Gang) {
	before := slices.Clone(c.peers)
	c.peers = nil
	for _, member := range g.GetServers() {
		var p *peer
		for i := range g.Partitions {
			if g.Partitions[i].Primary() != member.GetTaskId() {
				continue
			}
			if p == nil {
				p = c.reuse(before, member)
				p.assignment = g.Assignment
				c.peers = append(c.peers, p)
			}
			if part := &c.parts[i]; part.peer != p {
				part.peer, part.pulled = p, false
			}
		}
	}
	for _, p := range before {
		if p != nil {
			c.drop(p)
		}
	}
}

// drop ends a peer whose server leads no partition any more. c.mu is held.
func (c *Client) drop(p *peer) {
	close(p.work)
	p.disconnect()
	for i := range c.parts {
		if c.parts[i].peer == p {
			c.parts[i].peer = nil // The partition has no primary.
		}
	}
	// Nothing is open there. The worker only has to know that the server shares no memory with it any more.
	c.worker.Next(&worker.Event{Kind: worker.Broken, From: p.server.GetTaskId()}, &p.out)
}

// reuse takes the peer of a server out of those before, or makes one.
func (c *Client) reuse(before []*peer, member *weirv1.Member) *peer {
	for i, p := range before {
		if p != nil && p.server.GetTaskId() == member.GetTaskId() && p.server.GetAddress() == member.GetAddress() {
			before[i] = nil
			return p
		}
	}
	p := newPeer(c, member)
	c.running.Go(func() {
		for range p.work {
			p.err = p.insist(&c.x)
			p.done <- struct{}{}
		}
	})
	return p
}

// talk sends what is to be asked and reads answers: first to all servers, one after the other, since waking goroutines costs more than a small
// model does. Servers that are slow, or with which something is wrong, then get a goroutine each. It returns when all have answered, or something
// has to be decided.
func (c *Client) talk() error {
	open := 0
	for _, p := range c.peers {
		p.unanswered = 0
		p.listenAgain()
	}
	for i := range c.parts {
		if part := &c.parts[i]; c.worker.Open(i) && part.peer != nil {
			part.peer.unanswered++
			open++
		}
	}
	if open == 0 { // The open partitions have no primary. The next assignment names one.
		select {
		case <-c.news:
			return nil
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		}
	}
	if c.newest.Load() != c.worker.Gang() {
		return nil
	}
	if c.peers[0].memory != nil || !c.x.isLarge() {
		if decided := c.talkInTurn(); decided {
			return context.Cause(c.ctx)
		}
	}
	c.talkAtOnce()
	return context.Cause(c.ctx)
}

// talkInTurn talks to all servers that answer soon. It reports whether nothing is left to be done but a decision.
func (c *Client) talkInTurn() (decided bool) {
	for _, p := range c.peers {
		if p.unanswered > 0 && p.failing.IsZero() {
			p.err = p.ask(&c.x)
		}
	}
	decided = true
	for _, p := range slices.Backward(c.peers) { // By the time that the last one answers, the others have: that is one sleep.
		if p.unanswered > 0 && p.failing.IsZero() && p.err == nil {
			p.err = p.listen(&c.x, soon)
		}
		if needsDecision(p.err) {
			return true
		}
		decided = decided && p.unanswered == 0
	}
	return decided
}

// talkAtOnce talks to all other servers at once, with the first one from the caller's goroutine.
func (c *Client) talkAtOnce() {
	var mine *peer
	for _, p := range c.peers {
		if p.waited = p.unanswered > 0; !p.waited {
			continue
		}
		if mine == nil {
			mine, p.waited = p, false
			continue
		}
		p.work <- struct{}{}
	}
	if mine != nil {
		mine.err = mine.insist(&c.x)
	}
	for _, p := range c.peers {
		if p.waited {
			<-p.done
		}
	}
}

// decide does what follows from the last answers, from a newer assignment and from what ended the talk with each server.
func (c *Client) decide() error {
	if err := c.act(); err != nil || c.out.Done {
		return err
	}
	if err := c.catchUp(); err != nil {
		return err
	}
	for _, p := range c.peers {
		err := p.err
		p.err = nil
		var e worker.Event
		switch refusal := (*ReassignedError)(nil); {
		case err == nil, errors.Is(err, errPatience), errors.Is(err, errInterrupted):
			continue
		case errors.As(err, &refusal):
			if c.cfg.Learned != nil {
				c.cfg.Learned(refusal.Assignment)
			}
			c.Follow(refusal.Assignment)
			if err := c.catchUp(); err != nil {
				return err
			}
			e = worker.Event{Kind: worker.Answered, Header: p.received}
		case errors.Is(err, ErrGone):
			e = worker.Event{Kind: worker.Answered, Header: p.received}
		default:
			p.disconnect()
			e = worker.Event{Kind: worker.Broken, From: p.server.GetTaskId()}
		}
		if err := c.tell(&e); err != nil {
			return err
		}
	}
	return nil
}
