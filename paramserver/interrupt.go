package paramserver

import (
	"context"
	"time"

	"github.com/weir-ml/weir/training"
)

// A goroutine that waits for one server must be interrupted when the round changes for all of them: a new assignment
// arrives, or another server's response aborts the round. Reads are interrupted only between frames, so the connection
// stays usable.

// interrupt interrupts all peers of a client.
func (c *Client) interrupt() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		p.interrupt()
	}
}

// reassign interrupts the peer for a newer assignment. If its server is no longer a primary, it also closes the
// connection, even in the middle of a frame.
func (p *peer) reassign(g *training.Gang) {
	for i := range g.Partitions {
		if g.Partitions[i].Primary() == p.server.GetTaskId() {
			p.interrupt()
			return
		}
	}
	p.interrupt()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cancel()
}

func (p *peer) interrupt() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.interrupted = true
	if p.waiting {
		_ = p.conn.SetReadDeadline(time.Unix(1, 0)) // An error here means that the read fails anyway.
	}
	if p.dialing {
		p.cancel()
	}
}

// clearInterrupt prepares the peer for the next transfer.
func (p *peer) clearInterrupt() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.interrupted = false
	if p.ctx.Err() != nil && p.client.ctx.Err() == nil { // The interrupt canceled a dial or a backoff.
		p.ctx, p.cancel = context.WithCancel(p.client.ctx)
	}
}

// beginDial marks the start of a dial or a backoff, which an interrupt cancels through the context. It returns false if
// the peer is already interrupted.
func (p *peer) beginDial() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dialing = !p.interrupted
	return p.dialing
}

func (p *peer) endDial() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dialing = false
}

// beginWait sets the deadline for the next header, unless data is already buffered.
func (p *peer) beginWait(limit time.Duration) error {
	if !p.r.Idle() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.interrupted {
		return errInterrupted
	}
	err := p.conn.SetReadDeadline(time.Now().Add(limit))
	p.waiting = err == nil
	return err
}

// endWait ends the wait and reports whether it was interrupted.
func (p *peer) endWait() (interrupted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = false
	return p.interrupted
}
