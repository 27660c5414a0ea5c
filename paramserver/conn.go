package paramserver

import (
	"context"
	"net"
	"slices"
	"sync"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// maxQueuedResponses bounds the responses that a worker has not read. Beyond it the connection is closed.
const maxQueuedResponses = 1 << 16

// conn is the sending side of an incoming connection. Any goroutine may queue responses on it. A writer goroutine sends
// those that would block; see reader for the receiving side.
type conn struct {
	net.Conn
	peer   training.Peer
	faults *fault.Plan // the fault plan of this server

	wake chan struct{} // signals the writer goroutine

	mu     sync.Mutex // guards the fields below
	queue  []response
	closed bool

	writeMu sync.Mutex // guards the fields below; it is acquired before mu and the partition locks
	out     *transport.Writer
	sending []response
	parts   [][]byte
}

// response is a queued response, with the partition that owns its values.
type response struct {
	server.Response
	partition *partition // nil if nothing is borrowed
}

// release returns the borrowed memory to the partition. The caller must not hold the partition's lock.
func (r *response) release() {
	if r.partition == nil || (r.Values == nil && r.Lookup == nil) {
		return
	}
	r.partition.mu.Lock()
	defer r.partition.mu.Unlock()
	r.partition.core.Done(&r.Response)
}

// connRegistry maps peer IDs to incoming connections.
type connRegistry struct {
	mu    sync.RWMutex // guards the fields below
	last  training.Peer
	conns map[training.Peer]*conn
}

func (r *connRegistry) add(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conns == nil {
		r.conns = make(map[training.Peer]*conn)
	}
	r.last++
	c.peer = r.last
	r.conns[c.peer] = c
}

func (r *connRegistry) remove(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c.peer)
}

func (r *connRegistry) count() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.conns)
}

func (r *connRegistry) find(peer training.Peer) *conn {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.conns[peer]
}

// wakeList collects connections with queued data. They are flushed together when the input runs dry, so the responses
// to a burst of frames go out in one write.
type wakeList []sender

type sender interface {
	// trySend sends without blocking, and returns false if data remains. signal then wakes the writer goroutine.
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

func (c *conn) signal() { wait.Notify(c.wake) }

// send queues a response and adds the connection to wakeups. It returns false if the connection is closed.
func (c *conn) send(resp response, wakeups *wakeList) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	if len(c.queue) == maxQueuedResponses {
		c.closed = true
		// Closing also stops the connection's reader.
		_ = c.Close()
		return false
	}
	c.queue = append(c.queue, resp)
	wakeups.add(c)
	return true
}

// write sends queued responses until ctx is canceled or the connection breaks.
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
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.mu.Lock()
	c.sending, c.queue = c.queue, c.sending[:0]
	c.mu.Unlock()
	defer c.release()
	for i := range c.sending {
		if err := c.bufferResponse(&c.sending[i]); err != nil {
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

// trySend sends the queue from the calling goroutine if it can do so without blocking, because waking the writer costs
// more than a small write. It returns false if data remains.
func (c *conn) trySend() bool {
	if !c.out.CanTry() || c.faults.Cut() || !c.writeMu.TryLock() {
		return false
	}
	defer c.writeMu.Unlock()
	c.mu.Lock()
	if c.closed || slices.ContainsFunc(c.queue, func(resp response) bool { return resp.Room == 0 && resp.isLarge() }) {
		c.mu.Unlock()
		return false
	}
	c.sending, c.queue = c.queue, c.sending[:0]
	c.mu.Unlock()
	defer c.release()
	defer c.out.Meter.End(c.out.Meter.Begin(timing.Send))
	for i := range c.sending {
		if c.bufferResponse(&c.sending[i]) != nil {
			_ = c.Close() // The worker specified an invalid shared memory location.
			return true
		}
	}
	return c.out.TryFlush()
}

// release releases the responses that were just sent.
func (c *conn) release() {
	for i := range c.sending {
		c.sending[i].release()
	}
	clear(c.sending)
}

// isLarge reports whether part of the payload is too large to buffer, so that writing it may block.
func (r *response) isLarge() bool {
	large := len(r.Bytes) > transport.CopyBytes || len(r.Dense) > transport.CopyBytes
	for _, rows := range r.Lookup.Sent() {
		large = large || 4*len(rows) > transport.CopyBytes
	}
	return large
}

// parts appends the slices of the response's payload to dst.
func (r *response) parts(dst [][]byte) [][]byte {
	if r.Dense != nil {
		dst = append(dst, r.Dense)
	}
	for _, rows := range r.Lookup.Sent() {
		dst = append(dst, wire.Bytes(rows))
	}
	return append(dst, r.Bytes)
}

// bufferResponse buffers a response. It fails if the worker specified an invalid shared memory location.
func (c *conn) bufferResponse(resp *response) error {
	c.parts = resp.parts(c.parts[:0])
	if resp.Room != 0 {
		return c.out.Respond(resp.Room, &resp.Header, c.parts...)
	}
	c.out.Frame(&resp.Header, c.parts...)
	return nil
}

// shutdown rejects further responses and releases the unsent ones. Waiting pulls may still write rows to the worker's
// memory until host.dropRequests.
func (c *conn) shutdown() {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.mu.Lock()
	c.closed = true
	c.sending, c.queue = c.queue, nil
	c.mu.Unlock()
	c.release()
}
