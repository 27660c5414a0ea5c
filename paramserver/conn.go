package paramserver

import (
	"context"
	"net"
	"slices"
	"sync"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// maxQueuedAnswers bounds what a worker may ask for without reading; beyond it the connection is closed.
const maxQueuedAnswers = 1 << 16

// conn is a worker's connection as seen by all who have answers for it. One goroutine reads it (see reader), one writes what does
// not leave at once.
type conn struct {
	net.Conn
	peer   training.Peer
	faults *fault.Plan // of this server

	wake chan struct{} // holds a token when there may be something to send

	mu     sync.Mutex // guards the fields below
	queue  []answer
	closed bool

	writing sync.Mutex // guards the fields below; whoever has it may lock mu and partitions, and not the reverse
	out     *transport.Writer
	sending []answer
	parts   [][]byte
}

// answer is a frame to whoever has asked, and the partition that has lent its values.
type answer struct {
	server.Answer
	partition *partition // nil if nothing is lent
}

// release gives back what was lent. It is called without locks.
func (a *answer) release() {
	if a.partition == nil || a.Values == nil && a.Lookup == nil {
		return
	}
	a.partition.mu.Lock()
	defer a.partition.mu.Unlock()
	a.partition.core.Done(&a.Answer)
}

// peers knows all connections by their numbers.
type peers struct {
	mu    sync.RWMutex // guards the fields below
	last  training.Peer
	conns map[training.Peer]*conn
}

func (p *peers) enter(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		p.conns = make(map[training.Peer]*conn)
	}
	p.last++
	c.peer = p.last
	p.conns[c.peer] = c
}

func (p *peers) leave(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c.peer)
}

func (p *peers) count() int {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return len(p.conns)
}

func (p *peers) find(peer training.Peer) *conn {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.conns[peer]
}

// wakeList collects connections with something new to send. They are woken together, when no more frames are at hand, so that what follows from a
// burst of frames leaves in one write.
type wakeList []sender

type sender interface {
	// trySend sends what takes no time, and reports false if something is left. Then signal tells the goroutine that sends the rest.
	trySend() bool
	signal()
}

func (l *wakeList) add(s sender) {
	if !slices.Contains(*l, s) {
		*l = append(*l, s)
	}
}

func (l *wakeList) wake() {
	for i, s := range *l {
		if !s.trySend() {
			s.signal()
		}
		(*l)[i] = nil
	}
	*l = (*l)[:0]
}

func (c *conn) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// send queues an answer and notes the connection in woken. It reports false if the connection has ended.
func (c *conn) send(a answer, woken *wakeList) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	if len(c.queue) == maxQueuedAnswers {
		c.closed = true
		// The reader of this connection ends because of it.
		_ = c.Close()
		return false
	}
	c.queue = append(c.queue, a)
	woken.add(c)
	return true
}

// write sends what is queued until ctx ends or the connection breaks.
func (c *conn) write(ctx context.Context) {
	for {
		select {
		case <-c.wake:
		case <-ctx.Done():
			return
		}
		if c.flush() != nil {
			return
		}
	}
}

func (c *conn) flush() error {
	c.faults.Pass()
	c.writing.Lock()
	defer c.writing.Unlock()
	c.mu.Lock()
	c.sending, c.queue = c.queue, c.sending[:0]
	c.mu.Unlock()
	defer c.release()
	for i := range c.sending {
		if err := c.frame(&c.sending[i]); err != nil {
			return err
		}
		if c.out.Pending() >= transport.PipelineBytes {
			if err := c.out.Flush(); err != nil {
				return err
			}
		}
	}
	return c.out.Flush()
}

// trySend sends what is queued from the goroutine that has an answer, if that takes no time: waking another one costs more than a few
// bytes. It reports false if something is left.
func (c *conn) trySend() bool {
	if !c.out.CanTry() || c.faults.Cut() || !c.writing.TryLock() {
		return false
	}
	defer c.writing.Unlock()
	c.mu.Lock()
	if c.closed || slices.ContainsFunc(c.queue, func(a answer) bool { return a.Room == 0 && a.isLarge() }) {
		c.mu.Unlock()
		return false
	}
	c.sending, c.queue = c.queue, c.sending[:0]
	c.mu.Unlock()
	defer c.release()
	for i := range c.sending {
		if c.frame(&c.sending[i]) != nil {
			_ = c.Close() // A worker that asks for the impossible.
			return true
		}
	}
	return c.out.TryFlush()
}

// release gives back what was lent for the answers that have just left.
func (c *conn) release() {
	for i := range c.sending {
		c.sending[i].release()
	}
	clear(c.sending)
}

// isLarge reports whether a part of the payload is written from where it is, which may take a while.
func (a *answer) isLarge() bool {
	large := len(a.Bytes) > transport.CopyBytes || a.Values != nil && 4*len(a.Values.Data) > transport.CopyBytes
	for _, rows := range a.Lookup.Sent() {
		large = large || 4*len(rows) > transport.CopyBytes
	}
	return large
}

// parts appends what an answer's payload consists of.
func (a *answer) parts(dst [][]byte) [][]byte {
	if a.Values != nil {
		dst = append(dst, wire.Bytes(a.Values.Data))
	}
	for _, rows := range a.Lookup.Sent() {
		dst = append(dst, wire.Bytes(rows))
	}
	return append(dst, a.Bytes)
}

// frame adds an answer. The error is that of a worker which asks for room where there is none.
func (c *conn) frame(a *answer) error {
	c.parts = a.parts(c.parts[:0])
	if a.Room != 0 {
		return c.out.Answer(a.Room, &a.Header, c.parts...)
	}
	c.out.Frame(&a.Header, c.parts...)
	return nil
}

// end refuses further answers, and gives back what was lent for those that did not leave. Pulls that wait may still write rows to the
// worker's memory, until host.forget.
func (c *conn) end() {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.mu.Lock()
	c.closed = true
	c.sending, c.queue = c.queue, nil
	c.mu.Unlock()
	c.release()
}
