package paramserver

import (
	"context"
	"time"

	"github.com/weir-ml/weir/training"
)

// Whoever waits for a server must hear at once that something has to be decided for all of them: an assignment has come, or another server has
// given an answer that ends what is under way. A connection is as good as before then, since only the wait for a header ends.

// interrupt ends all waits of a client.
func (c *Client) interrupt() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		p.wake()
	}
}

// reassign ends the wait for a server since there is a newer assignment. If nobody speaks with it any more, the connection ends too, whatever travels.
func (p *peer) reassign(g *training.Gang) {
	for i := range g.Partitions {
		if g.Partitions[i].Primary() == p.server.GetTaskId() {
			p.wake()
			return
		}
	}
	p.wake()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cancel()
}

func (p *peer) wake() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.halted = true
	if p.waiting {
		_ = p.conn.SetReadDeadline(time.Unix(1, 0)) // An error ends the wait as well.
	}
	if p.trying {
		p.cancel()
	}
}

// listenAgain makes a peer ready for the next talk.
func (p *peer) listenAgain() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.halted = false
	if p.ctx.Err() != nil && p.client.ctx.Err() == nil { // It was trying when it was interrupted.
		p.ctx, p.cancel = context.WithCancel(p.client.ctx)
	}
}

// try says that the peer is about to wait for something else than a header. It reports whether it may.
func (p *peer) try() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trying = !p.halted
	return p.trying
}

func (p *peer) tried() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trying = false
}

// await bounds the wait for a header, unless it has arrived.
func (p *peer) await(limit time.Duration) error {
	if !p.r.Idle() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.halted {
		return errInterrupted
	}
	err := p.conn.SetReadDeadline(time.Now().Add(limit))
	p.waiting = err == nil
	return err
}

// awaited ends the wait. It reports whether somebody has interrupted it.
func (p *peer) awaited() (interrupted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = false
	return p.halted
}
