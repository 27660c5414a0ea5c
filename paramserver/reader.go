package paramserver

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// helloTimeout bounds the handshake.
const helloTimeout = 30 * time.Second

// flushAfterBytes is the payload size after which responses are flushed even though more frames are buffered. A local
// worker sends only headers, so all its frames are buffered together. Without this bound it would get no response until
// the whole model was processed, and would time out.
const flushAfterBytes = 4 << 20

// reader handles the frames of one connection.
type reader struct {
	host      *host
	conn      *conn
	frames    *transport.Reader
	frame     server.Frame // current frame
	wakeups   wakeList     // connections with responses queued since the last flush
	lagging   []*partition // copies with updates to apply
	numPushes uint64
	link      linkSpeed
	stop      func() // closes the connection, and waits for its writer

	mapping  *sharedMapping     // shared memory of a local worker, or nil
	lastPull map[uint32]*lookup // rows pulled last, by partition
	rows     rowDecoder         // decoder for the rows of a push
	control  []byte             // control of the next push, or nil
	rounded  []byte             // payload of the last rounded training.FrameSum
	decoder  decoder
	helpers  helpers
}

// handleConn serves a connection until it closes. It returns only errors that must stop the server.
func (s *host) handleConn(ctx context.Context, nc net.Conn) error {
	s.notifyConnected()
	err := s.serve(ctx, nc)
	if isPermanent(err) || errors.As(err, new(reservationError)) {
		return err
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, io.EOF) {
		s.cfg.Logger.Info("connection lost", "peer", nc.RemoteAddr(), "err", err)
	}
	return nil
}

// serve handles one connection. Only a permanentError or a reservationError is fatal to the server.
func (s *host) serve(ctx context.Context, nc net.Conn) error {
	return serveFrames(ctx, nc, &s.conns, s.cfg.Faults, training.FlagAdmits, func(ctx context.Context, r *reader, nonce, hello []byte) error {
		r.host, r.lastPull = s, make(map[uint32]*lookup)
		r.frames.Meter, r.conn.out.Meter = s.meter, s.meter // The writer has nothing to send yet.
		s.meter.Watch(nc, transport.Socket(nc))
		g, err := r.awaitGang(ctx)
		if err == nil {
			err = r.verify(g.GetSecret(), nonce, hello)
		}
		if err == nil { // The current frame is still the hello.
			err = s.reserveForData(g, shard.RowMemory{Least: r.frame.Header.Version, Enough: r.frame.Header.Digest})
		}
		if err == nil {
			err = r.run(ctx)
		}
		r.stop()
		return errors.Join(err, s.dropRequests(r.conn, r.frame.Task))
	})
}

// serveFrames runs the handshake and the writer of an incoming connection, and calls read for its frames. flags are sent
// with the challenge.
func serveFrames(
	ctx context.Context, nc net.Conn, conns *connRegistry, faults *fault.Plan, flags uint16,
	read func(ctx context.Context, r *reader, nonce, hello []byte) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	from := &struct{ io.Reader }{transport.Direct(nc)} // The handshake may need another reader.
	var receiver *shm.Receiver
	c := &conn{Conn: nc, wake: make(chan struct{}, 1), out: transport.NewWriter(nc), faults: faults}
	conns.add(c)
	defer conns.remove(c)
	if unix, ok := nc.(*net.UnixConn); ok {
		receiver = &shm.Receiver{UnixConn: unix}
		defer receiver.Drop() // in case the worker exits during the handshake
		from.Reader = receiver
	}
	r := &reader{conn: c, frames: transport.NewReader(from)}
	nonce, hello, err := r.handshake(flags)
	if err != nil {
		return err
	}
	if receiver != nil {
		if r.mapping, err = newSharedMapping(receiver); err != nil {
			return err
		}
		from.Reader = transport.Direct(nc)
		if r.mapping != nil {
			defer r.mapping.unref() // after the reader and the writer have stopped
			r.frames.Share(r.mapping.shared)
			c.out.ShareForResponses(r.mapping.shared)
		}
	}

	// The reader and the writer stop each other. Either may be blocked on the connection or on ctx.
	closeConn := func() {
		cancel()
		_ = nc.Close() // There is nothing left to send.
	}
	var writer sync.WaitGroup
	writer.Go(func() {
		defer closeConn()
		c.write(ctx)
	})
	r.stop = sync.OnceFunc(func() {
		closeConn()
		writer.Wait()
		c.shutdown()
	})
	defer r.stop()
	return read(ctx, r, nonce, hello)
}

// dropRequests drops the waiting requests of a task's closed connection, and returns the memory that it has lent.
func (s *host) dropRequests(c *conn, task string) (err error) {
	g := s.gang.Load()
	if g == nil {
		return nil
	}
	var wakeups wakeList
	defer wakeups.wake()
	for _, p := range g.partitions {
		err = errors.Join(err, s.withPartition(p, &wakeups, func(core *server.Partition, out *server.Out) error {
			core.ReturnGradients(task)
			return core.Disconnect(c.peer, out)
		}))
	}
	if g.norms != nil {
		g.norms.mu.Lock()
		g.norms.core.Disconnect(c.peer)
		g.norms.mu.Unlock()
	}
	if g.activations != nil {
		g.activations.mu.Lock()
		g.activations.core.Disconnect(c.peer)
		g.activations.mu.Unlock()
	}
	return err
}

// handshake sends a challenge and returns the client's hello.
func (r *reader) handshake(flags uint16) (nonce, hello []byte, err error) {
	if err := r.conn.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return nil, nil, err
	}
	nonce = make([]byte, wire.NonceBytes)
	rand.Read(nonce) // never returns an error
	r.conn.out.Frame(&wire.Header{Type: training.FrameChallenge, Flags: flags}, nonce)
	if err := r.conn.out.Flush(); err != nil {
		return nil, nil, err
	}
	if err := r.frames.Next(&r.frame.Header); err != nil {
		return nil, nil, err
	}
	h := &r.frame.Header
	if h.Type != training.FrameHello || h.PayloadBytes < proofBytes || h.PayloadBytes > proofBytes+maxTaskBytes {
		return nil, nil, fmt.Errorf("expected a handshake as the first frame, got frame type %d (%d bytes)", h.Type, h.PayloadBytes)
	}
	hello = make([]byte, h.PayloadBytes)
	if err := r.frames.Payload(hello); err != nil {
		return nil, nil, err
	}
	return nonce, hello, r.conn.SetDeadline(time.Time{})
}

// verify checks the hello against the gang's secret.
func (r *reader) verify(secret, nonce, hello []byte) error {
	proof, taskID := hello[:proofBytes], string(hello[proofBytes:])
	if !hmac.Equal(proof, prove(secret, nonce, taskID)) {
		return fmt.Errorf("task %q did not present this gang's secret", taskID)
	}
	r.frame.Task, r.frame.From = taskID, r.conn.peer
	_, err := training.TaskIndex(taskID)
	return err
}

// run handles frames until the connection closes.
func (r *reader) run(ctx context.Context) (err error) {
	defer r.wakeups.wake()
	defer func() { err = r.helpers.stop(err) }()
	handled := 0 // payload bytes since the last flush
	for {
		if r.frames.Idle() {
			if err := r.flush(); err != nil {
				return err
			}
		}
		if err := r.frames.Next(&r.frame.Header); err != nil {
			return err
		}
		r.host.cfg.Faults.Pass()
		if faults := r.host.cfg.Faults; faults.Drops(r.frame.Task) {
			if err := r.flush(); err != nil { // Responses to other peers must not wait.
				return err
			}
			faults.Hold(r.frame.Task, func() bool { return ctx.Err() != nil })
		}
		handled += int(r.frame.Header.PayloadBytes)
		if handled >= flushAfterBytes || r.frames.Idle() {
			if err := r.flush(); err != nil {
				return err
			}
			handled = 0
		}
		if err := r.handle(ctx); err != nil {
			return err
		}
	}
}

// flush sends the queued responses. It applies replicated updates only afterward, so that they do not delay the
// acknowledgments (B2).
func (r *reader) flush() error {
	r.wakeups.wake()
	for _, p := range r.lagging {
		if err := r.host.catchUp(p, &r.wakeups); err != nil {
			return err
		}
	}
	r.lagging = r.lagging[:0]
	r.wakeups.wake()
	return nil
}

func (r *reader) handle(ctx context.Context) error {
	h := &r.frame.Header
	if h.Type == training.FramePing {
		r.reply(wire.Header{Type: training.FramePong})
		return r.frames.Discard()
	}
	control := r.control
	r.control = nil
	if h.Type == training.FrameControl {
		r.control = make([]byte, h.PayloadBytes)
		return r.frames.Payload(r.control)
	}
	g, err := r.awaitGang(ctx)
	if err != nil {
		return err
	}
	if h.Lineage < g.GetLineage() { // Within a lineage, partitions and activations check fences under their own locks.
		return r.refuse(g)
	}
	switch h.Type {
	case training.FrameNorm:
		return r.handleNorm(g)
	case training.FramePost, training.FrameFetch:
		return r.handleActivation(g)
	}
	p, ok := g.partitions[h.Partition]
	if !ok && g.Replicated && h.Partition < g.GetPartitions() {
		return r.refuse(g)
	}
	if !ok || h.Lineage != g.GetLineage() {
		return fmt.Errorf("received a frame for partition %d (training lineage %d), but this server does not hold that partition", h.Partition, h.Lineage)
	}
	if h.Type == training.FramePush || h.Type == training.FrameOffer {
		r.host.noteArrival(&r.frame)
	}
	r.frame.Payload = server.Payload{}
	switch {
	case h.Type == training.FramePush:
		return r.push(p, control)
	case h.Type == training.FramePull && p.hasTables:
		err = r.readLookup(p)
	case h.Type >= training.FrameFollow && h.Type <= training.FrameSnapshotEnd, h.Type == training.FrameUpdateControl:
		return r.follow(p)
	default:
		err = r.frames.Discard()
	}
	if err != nil {
		return err
	}
	if busy := r.helpers.busyWith(p); busy != nil {
		busy.submit(p, &r.frame, r.conn)
		return nil
	}
	return r.host.handle(p, &r.frame, &r.wakeups)
}

// refuse rejects the current frame and returns the newer assignment.
func (r *reader) refuse(g *gang) error {
	r.host.metrics.refused.Inc()
	h := &r.frame.Header
	r.conn.send(response{Response: server.Response{
		Header: wire.Header{Type: training.FrameRefused, Request: h.Request, Fence: g.fence, Partition: h.Partition}, Bytes: g.encodedAssignment,
	}}, &r.wakeups)
	return r.frames.Discard()
}

// reply responds to the current frame without a payload.
func (r *reader) reply(h wire.Header) {
	h.Request = r.frame.Header.Request
	h.Partition = r.frame.Header.Partition
	r.conn.send(response{Response: server.Response{Header: h}}, &r.wakeups)
}

// readLookup reads the row keys of a pull.
func (r *reader) readLookup(p *partition) error {
	h := &r.frame.Header
	rows := r.lastPull[h.Partition]
	if rows == nil || rows.busy.Load() {
		rows = newLookup()
		r.lastPull[h.Partition] = rows
	}
	if err := rows.read(r.frames, h, 4*p.length, r.host.spec.Tables); err != nil {
		return err
	}
	rows.busy.Store(true)
	r.frame.Payload.Lookup = &rows.Lookup
	r.host.cfg.Faults.At(fault.PullReceived, h.Version)
	return nil
}

// maxStreamBytes bounds the raw payloads between servers, the largest of which hold tens of thousands of rows.
const maxStreamBytes = 64 << 20

// follow handles a replication frame from a partition's primary.
func (r *reader) follow(p *partition) (err error) {
	h, payload := &r.frame.Header, &r.frame.Payload
	switch {
	case h.Type == training.FrameSum && h.Flags&training.FlagRounded != 0 && h.PayloadBytes <= maxStreamBytes:
		r.rounded = sparse.Resize(r.rounded, int(h.PayloadBytes))
		payload.Bytes = r.rounded
		err = r.frames.Payload(payload.Bytes)
	case h.Type == training.FrameSum, h.Type == training.FrameSlot, h.Type == training.FrameRowSums:
		if h.PayloadBytes%4 != 0 {
			return fmt.Errorf("%w: invalid parameter data size: %d bytes for partition %d", wire.ErrCorrupt, h.PayloadBytes, h.Partition)
		}
		p.mu.Lock()
		*payload, err = p.core.UpdateBuffer(h, int(h.PayloadBytes/4))
		p.mu.Unlock()
		if err == nil && h.Type == training.FrameRowSums {
			r.rows.decoder = new(decoder)
			r.rows.tables = r.host.spec.Tables
			r.rows.pulled = nil
			err = r.rows.read(r.frames, h, int(h.PayloadBytes), payload.Rows)
		} else if err == nil {
			err = r.frames.Payload(wire.Bytes(payload.Dense))
		}
	default:
		if h.PayloadBytes > maxStreamBytes && h.Type != training.FrameUpdateControl { // A control may replace every value.
			return fmt.Errorf("%w: invalid part size: %d bytes", wire.ErrCorrupt, h.PayloadBytes)
		}
		payload.Bytes = make([]byte, h.PayloadBytes)
		err = r.frames.Payload(payload.Bytes)
	}
	if err != nil {
		return err
	}
	switch h.Type {
	case training.FrameSum:
		r.host.cfg.Faults.At(fault.UpdateHalfReceived, h.Version)
	case training.FrameUpdate:
		r.host.cfg.Faults.At(fault.UpdateReceived, h.Version)
	case training.FrameSnapshotEnd:
		r.host.cfg.Faults.At(fault.SnapshotReceived, h.Version)
	}
	behind, err := r.host.followFrame(p, &r.frame, &r.wakeups)
	if behind && !slices.Contains(r.lagging, p) {
		r.lagging = append(r.lagging, p)
	}
	if err == nil && r.host.cfg.Faults.Planned() {
		err = r.flush()
	}
	return err
}

// awaitGang waits until the current gang is at least as new as the frame's fence. Meanwhile it sends pongs, because
// restoring a large checkpoint can outlast the worker's timeout.
func (r *reader) awaitGang(ctx context.Context) (*gang, error) {
	s := r.host
	if g := s.gang.Load(); g != nil && !g.fence.Less(r.frame.Header.Fence) {
		return g, nil
	}
	r.wakeups.wake()
	keepalive := time.Tick(pingInterval / 2)
	for {
		s.mu.Lock()
		g, changed := s.gang.Load(), s.changed
		s.mu.Unlock()
		if g != nil && !g.fence.Less(r.frame.Header.Fence) {
			return g, nil
		}
		select {
		case <-changed:
		case <-keepalive:
			r.reply(wire.Header{Type: training.FramePong})
			r.wakeups.wake()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// sharedMapping is the server's reference-counted mapping of a local worker's shared memory. Partitions may retain
// gradients in it after the connection, and even the worker, is gone.
type sharedMapping struct {
	shared   transport.Shared
	memories []*shm.Memory
	refs     atomic.Int64 // one for the connection, and one per retained gradient
	release  func()       // unref, bound once to avoid allocations
}

// newSharedMapping takes the memory that was passed with the hello. It returns nil if there was none.
func newSharedMapping(r *shm.Receiver) (*sharedMapping, error) {
	memories, err := r.Take()
	if err != nil || len(memories) == 0 {
		return nil, err
	}
	m := &sharedMapping{memories: memories, shared: transport.Shared{Scratch: memories[0].Bytes()}}
	if len(memories) > 1 {
		m.shared.Vectors = memories[1].Bytes()
	}
	m.refs.Store(1)
	m.release = m.unref
	return m, nil
}

// ref keeps the memory mapped until the returned function is called.
func (sm *sharedMapping) ref() (release func()) {
	sm.refs.Add(1)
	return sm.release
}

func (sm *sharedMapping) unref() {
	if sm.refs.Add(-1) > 0 {
		return
	}
	for _, m := range sm.memories {
		_ = m.Close() // The contents are disposable.
	}
}
