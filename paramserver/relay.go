package paramserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/relay"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/worker"
)

// relayHost performs the I/O of a node's relay (C9), within the client of the node's first worker. To each worker of
// the node it looks like a local server: one connection per remote server, with shared memory.
type relayHost struct {
	client *Client
	conns  connRegistry

	mu     sync.Mutex // guards routes; it is acquired before the lock of a route
	routes map[string]*route
}

// route is a relay.Route with its connection to the server.
type route struct {
	host     *relayHost
	ctx      context.Context // canceling it closes all connections of the route
	cancel   context.CancelFunc
	upstream *peer
	lineage  uint32
	// unreachable is set if connecting to the server takes long enough to be reported. watchdog takes over afterward.
	unreachable atomic.Bool
	watchdog    atomic.Pointer[watchdog]

	mu        sync.Mutex // guards the fields below
	core      *relay.Route
	readers   map[training.Peer]*reader // the connections whose shared memory is mapped
	responses []relay.Response
}

// startRelay serves the workers of this node until the client is closed.
func (c *Client) startRelay() *relayHost {
	h := &relayHost{client: c, routes: make(map[string]*route)}
	if listener := transport.ListenUnix(c.relayAddress(c.cfg.TaskID)); listener != nil {
		c.relays.Go(func() {
			// Without a relay, or after any failure of it, the workers connect to the servers directly.
			_ = transport.Accept(c.ctx, listener, func(ctx context.Context, nc net.Conn) error {
				_ = serveFrames(ctx, nc, &h.conns, c.cfg.Faults, 0, h.serve)
				return nil
			})
		})
	}
	return h
}

// follow applies a newer assignment to all routes. h may be nil.
func (h *relayHost) follow(g *training.Gang) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for task, r := range h.routes {
		if r.lineage != g.GetLineage() || len(primaryPartitions(g, task)) == 0 {
			r.cancel()
			continue
		}
		r.update(func() { r.core.Assign(h.client.newest.Load()) })
	}
}

// routeTo returns the route to a server, and opens it if there is none.
func (h *relayHost) routeTo(task string) (*route, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := h.routes[task]; r != nil && r.ctx.Err() == nil {
		return r, nil
	}
	c, g := h.client, h.client.newest.Load()
	member := g.Server(task)
	if member == nil {
		return nil, fmt.Errorf("the relay knows no server %s", task)
	}
	formats := make([]codec.Format, len(c.parts))
	for i := range formats {
		formats[i] = c.parts[i].format
	}
	r := &route{host: h, lineage: g.GetLineage(), core: relay.NewRoute(g, formats), readers: make(map[training.Peer]*reader)}
	r.ctx, r.cancel = context.WithCancel(c.ctx)
	r.upstream = &peer{
		ctx: r.ctx, cfg: c.cfg, assignment: g.Assignment, secret: c.secret, server: member, backups: &c.backups, released: make(chan struct{}, 1),
	}
	r.upstream.cfg.Accuse = func(string, string) { r.unreachable.Store(true) }
	h.routes[task] = r
	c.relays.Go(r.run)
	return r, nil
}

// serve handles the frames of a worker until either end of its route fails.
func (h *relayHost) serve(_ context.Context, from *reader, nonce, hello []byte) error {
	header := &from.frame.Header
	if err := from.verify(h.client.secret, nonce, hello); err != nil {
		return err
	}
	if err := from.frames.Next(header); err != nil || header.Type != training.FrameRoute || header.PayloadBytes > maxTaskBytes {
		return errors.Join(err, errors.New("the worker named no server"))
	}
	task := make([]byte, header.PayloadBytes)
	if err := from.frames.Payload(task); err != nil {
		return err
	}
	r, err := h.routeTo(string(task))
	if err != nil {
		return err
	}
	defer context.AfterFunc(r.ctx, func() { _ = from.conn.Close() })()
	r.update(func() { r.readers[from.conn.peer] = from })
	defer r.update(func() {
		delete(r.readers, from.conn.peer)
		r.core.Disconnect(from.conn.peer)
	})
	for {
		if err := from.frames.Next(header); err != nil {
			return err
		}
		if err := r.handle(from); err != nil {
			return err
		}
		from.wakeups.wake()
	}
}

// isSilent reports whether the server is to be reported.
func (r *route) isSilent() bool {
	if w := r.watchdog.Load(); w != nil {
		return w.isSilent.Load()
	}
	return r.unreachable.Load()
}

// update changes the route, which may give it frames to send.
func (r *route) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	wait.Notify(r.upstream.released)
}

// handle reads the payload of a worker's frame, and passes it on.
func (r *route) handle(from *reader) (err error) {
	f := relay.Frame{From: from.conn.peer, Task: from.frame.Task, Header: from.frame.Header}
	control := from.control
	from.control = nil
	switch f.Header.Type {
	case training.FramePing:
		pong := wire.Header{Type: training.FramePong}
		if r.isSilent() { // Each worker reports the server, because the leader must route all of them around the link.
			pong.Flags = training.FlagSilent
		}
		from.reply(pong)
		return from.frames.Discard()
	case training.FrameControl:
		from.control = make([]byte, f.Header.PayloadBytes)
		return from.frames.Payload(from.control)
	case training.FramePush:
		view, _ := from.frames.View(int(f.Header.PayloadBytes))
		f.Gradient = wire.Floats(view)
		if len(f.Gradient) != r.host.client.lengthOf(f.Header.Partition) {
			return errors.New("the gradient is not in shared memory, or has the wrong size")
		}
		if control != nil {
			if f.Control, err = optim.DecodeControl(control, len(f.Gradient)); err != nil {
				return err
			}
		}
		r.upstream.noteReady(f.Header.Version + 1)
		r.host.client.cfg.Faults.At(fault.RelayReceived, f.Header.Version)
	}
	if err := from.frames.Discard(); err != nil {
		return err
	}
	r.update(func() {
		r.responses, err = r.core.Handle(&f, r.responses[:0])
		r.deliver(nil, &from.wakeups)
	})
	return err
}

// deliver queues r.responses. It copies their values to the workers' memory at once, because the next version will
// overwrite them. r.mu must be held.
func (r *route) deliver(payload []byte, wakeups *wakeList) {
	for _, resp := range r.responses {
		to, content := r.readers[resp.To], payload
		if to == nil {
			continue
		}
		if len(resp.Values) > 0 {
			var err error
			if content, err = to.frames.At(resp.Room, 4*len(resp.Values)); err != nil {
				_ = to.conn.Close() // The worker pulls directly instead.
				continue
			}
			copy(content, wire.Bytes(resp.Values))
		}
		resp.Header.Offset = 0
		to.conn.send(response{Response: server.Response{Header: resp.Header, Bytes: content, Room: resp.Room}}, wakeups)
	}
}

// run exchanges frames with the server until the route is closed or the connection fails.
func (r *route) run() {
	defer r.cancel()
	if r.upstream.connect() != nil {
		return
	}
	defer r.upstream.disconnect()
	r.watchdog.Store(r.upstream.watchdog)
	r.upstream.waits.Add(1)
	defer r.upstream.waits.Add(-1)
	var sender sync.WaitGroup
	sender.Go(func() {
		defer r.cancel()
		for r.send() == nil {
			select {
			case <-r.upstream.released:
			case <-r.ctx.Done():
				return
			}
		}
	})
	var wakeups wakeList
	for r.receive(&wakeups) == nil {
		wakeups.wake()
	}
	r.cancel()
	sender.Wait()
}

// send writes the frames that the route has for the server.
func (r *route) send() error {
	p := r.upstream
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	r.mu.Lock()
	p.sending = r.core.Take(p.sending[:0], r)
	for i := range p.sending {
		h := &p.sending[i].Header
		previous := h.Version
		if h.Type == training.FramePull {
			previous--
		}
		h.Flags |= p.shortcuts(h.Type, &r.host.client.parts[h.Partition], r.core.Holds(h.Partition, previous))
	}
	r.mu.Unlock()
	for i := range p.sending {
		request := &p.sending[i]
		if request.Contribution < 0 {
			p.w.Frame(&request.Header)
		} else if err := r.push(request); err != nil {
			return err
		}
	}
	return p.flush()
}

// push writes a sum, or its offer.
func (r *route) push(request *worker.Request) error {
	p, h := r.upstream, request.Header
	r.mu.Lock()
	sum := r.core.Payload(request)
	r.mu.Unlock()
	describePush(&h, sum.Scan, r.host.client.parts[h.Partition].format, wire.Bytes(sum.Gradient))
	if h.Type == training.FrameOffer {
		p.w.Frame(&h)
		return nil
	}
	p.cfg.Faults.At(fault.RelayAdded, h.Version)
	p.writeControl(h, sum.Control, 0, len(sum.Gradient))
	p.payload.encoder.reset()
	payload := p.payload.encoder.round(&h, r.host.client.parts[h.Partition].format, sum.Gradient)
	p.w.Frame(&h, payload)
	p.pace(h.Version+1, int(h.PayloadBytes))
	err := p.flush()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.core.Sent(request)
	return err
}

// receive reads a frame of the server, and passes it on.
func (r *route) receive(wakeups *wakeList) (err error) {
	p, h := r.upstream, &r.upstream.received
	defer func() {
		if err != nil {
			err = p.explainLoss(err)
		}
	}()
	if err := p.readHeader(pingInterval); err != nil {
		return err
	}
	var payload []byte
	if !hasDense(h) {
		payload = make([]byte, h.PayloadBytes)
		err = p.r.Payload(payload)
	} else if length := r.host.client.lengthOf(h.Partition); length >= 0 {
		r.mu.Lock()
		values := r.core.Buffer(h.Partition, length)
		r.mu.Unlock()
		err = p.readDense(h, r.host.client.parts[h.Partition].format, values, values, 0)
	} else {
		err = fmt.Errorf("%w: values for the unknown partition %d", wire.ErrCorrupt, h.Partition)
	}
	if err != nil || h.Type == training.FramePreview {
		return err
	}
	switch h.Type {
	case training.FrameValues:
		p.cfg.Faults.At(fault.RelayPulled, h.Version)
	case training.FrameGrant:
		p.cfg.Faults.At(fault.Granted, h.Version)
	}
	r.update(func() {
		r.responses, err = r.core.Respond(h, r.responses[:0])
		r.deliver(payload, wakeups)
	})
	return err
}

// A route is the worker.Gate of its connection to the server. Its sums are complete, and in its own memory.

func (r *route) IsComputing() bool   { return false }
func (r *route) IsFinal(uint32) bool { return true }
func (r *route) SharesMemory() bool  { return false }

func (r *route) MustOffer(push *worker.Request) bool {
	workers := len(r.host.client.newest.Load().GetWorkers())
	return r.upstream.conn.Flags&training.FlagAdmits != 0 && worker.NeedsRoom(workers, 1, 4*len(r.core.Payload(push).Gradient))
}
