package paramserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// Servers also connect to each other: a primary streams updates to its followers, and every server sends its partial
// norms to the one with partition 0.

const (
	// maxWaitingBytes is the backlog above which a snapshot transfer pauses.
	maxWaitingBytes = 8 << 20
	// The backlog of an in-sync copy is small, because workers wait for it, but that of a joining copy is unbounded. A
	// connection is therefore closed when its backlog exceeds both maxBacklogBytes and maxBacklogSteps training steps
	// of one partition (B6).
	maxBacklogBytes = 256 << 20
	maxBacklogSteps = 4
	// linkTimeout is the silence after which another server is pinged, and then reported as unresponsive.
	linkTimeout = time.Second
)

// serverLinks holds the outgoing connections to the other servers of a gang.
type serverLinks struct {
	host            *host
	maxBacklogBytes int // the constant, except in tests

	mu       sync.Mutex // guards the fields below
	gang     *gang
	byTask   map[string]*serverLink
	dirty    []*serverLink // links with newly queued frames
	anyDirty atomic.Bool   // whether dirty is not empty; read without mu
}

func newServerLinks(h *host) *serverLinks {
	return &serverLinks{host: h, maxBacklogBytes: maxBacklogBytes, byTask: make(map[string]*serverLink)}
}

// assign closes the connections to servers that have left the gang.
func (all *serverLinks) assign(g *gang) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.gang = g
	for task, b := range all.byTask {
		if memberOf(g, task) == nil {
			b.cancel()
			delete(all.byTask, task)
		}
	}
}

// currentGang returns the gang for server-to-server traffic. It changes before host.gang does, and stays set during a
// restore.
func (all *serverLinks) currentGang() *gang {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.gang
}

func memberOf(g *gang, task string) *weirv1.Member {
	for _, member := range g.GetServers() {
		if member.GetTaskId() == task {
			return member
		}
	}
	return nil
}

// send implements server.Out.Send. It connects in the background if necessary.
func (all *serverLinks) send(task string, h *wire.Header, parts ...[]byte) {
	if b := all.find(task); b != nil {
		b.add(h, parts)
	}
}

func (all *serverLinks) find(task string) *serverLink {
	all.mu.Lock()
	defer all.mu.Unlock()
	b := all.byTask[task]
	if b != nil || all.gang == nil {
		return b
	}
	member := memberOf(all.gang, task)
	if member == nil {
		return nil // The server has left the gang, and the partition is about to be reassigned.
	}
	ctx, cancel := context.WithCancel(all.host.ctx)
	b = &serverLink{host: all.host, member: member, wake: make(chan struct{}, 1), cancel: cancel}
	b.filling, b.drained.L, b.updates = transport.NewWriter(b), &b.mu, make([]int, all.gang.GetPartitions())
	if b.maxUpdates = maxBacklogSteps; all.host.spec.Mode == training.Async { // Each replica's gradient may be a separate update.
		b.maxUpdates *= int(all.gang.GetReplicas())
	}
	all.byTask[task] = b
	all.host.group.Go(func() error { return b.run(ctx) })
	return b
}

// wake adds the links with newly queued frames to woken, so they are flushed with the responses.
func (all *serverLinks) wake(woken *wakeList) {
	if !all.anyDirty.Load() {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, b := range all.dirty {
		woken.add(b)
	}
	all.dirty = all.dirty[:0]
	all.anyDirty.Store(false)
}

func (all *serverLinks) markDirty(b *serverLink) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.dirty = append(all.dirty, b)
	all.anyDirty.Store(true)
}

// throttle blocks until a link's backlog is at most maxWaitingBytes, or the link is closed.
func (all *serverLinks) throttle(task string) {
	b := all.find(task)
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for !b.ended && b.filling.Pending()+int(b.unsent.Load()) > maxWaitingBytes {
		b.drained.Wait()
	}
}

// serverLink is the connection to one other server. It is double-buffered: frames are queued in filling while sending
// is written.
type serverLink struct {
	host       *host
	member     *weirv1.Member
	cancel     context.CancelFunc
	maxUpdates int // per partition, see maxBacklogSteps

	wake chan struct{} // signals the writer
	peer *peer         // current connection, owned by run

	writing sync.Mutex        // guards sending and, together with mu, the swap of filling; acquired before mu
	sending *transport.Writer // nil while disconnected
	unsent  atomic.Int64      // bytes in sending

	mu              sync.Mutex // guards the fields below
	filling         *transport.Writer
	updates         []int                   // number of updates in filling, by partition
	cancelConn      context.CancelCauseFunc // cancels the connection or the dial; nil before the first
	drained         sync.Cond               // signaled when the backlog shrinks or the link closes
	ended           bool                    // the link is closed for good
	dirty           bool                    // it is in serverLinks.dirty
	expectsResponse bool                    // a frame was sent since the last one was received
	broken          bool                    // the connection has failed, and not all partitions have been notified
	missed          bool                    // a frame was dropped while it was broken
	faultPoint      fault.Point             // fault point to reach after the next flush
	version         uint64                  // version for that point
	pieces          [][]byte
}

// Write lets a transport.Writer buffer frames before there is a connection. open flushes them.
func (b *serverLink) Write(data []byte) (int, error) { return b.peer.conn.Write(data) }

var errBehind = errors.New("the backup server fell too far behind the primary")

// add copies a frame into the queue. It is sent when the caller flushes its wakeList.
func (b *serverLink) add(h *wire.Header, parts [][]byte) {
	b.mu.Lock()
	if b.broken {
		b.missed = true
		b.mu.Unlock()
		return
	}
	b.pieces = b.pieces[:0]
	for _, part := range parts {
		for ; len(part) > transport.CopyBytes; part = part[transport.CopyBytes:] { // Larger parts would be referenced instead of copied.
			b.pieces = append(b.pieces, part[:transport.CopyBytes])
		}
		b.pieces = append(b.pieces, part)
	}
	b.filling.Frame(h, b.pieces...)
	if h.Type == training.FrameUpdate {
		b.updates[h.Partition]++
		if b.updates[h.Partition] > b.maxUpdates && b.filling.Pending() > b.host.links.maxBacklogBytes && b.cancelConn != nil {
			b.cancelConn(errBehind)
		}
	}
	if point := faultPointAfter(h); point != "" {
		b.faultPoint, b.version = point, h.Version
	}
	b.expectsResponse = true
	isFirst, isLarge := !b.dirty, b.filling.Pending() >= transport.PipelineBytes
	b.dirty = true
	b.mu.Unlock()
	if isFirst {
		b.host.links.markDirty(b)
	}
	if isLarge { // Start early, so that the other server can work in parallel.
		b.signal()
	}
}

func (b *serverLink) signal() { wait.Notify(b.wake) }

// trySend sends the queue from the calling goroutine if it can do so without blocking.
func (b *serverLink) trySend() bool {
	if b.host.cfg.Faults.Planned() || !b.writing.TryLock() {
		return false
	}
	defer b.writing.Unlock()
	if b.sending == nil || b.unsent.Load() > 0 || !b.sending.CanTry() {
		return false
	}
	b.swap()
	if !b.sending.TryFlush() {
		return false
	}
	b.markDrained()
	return true
}

// markDrained records that sending is empty, and wakes the throttled snapshots.
func (b *serverLink) markDrained() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unsent.Store(0)
	b.drained.Broadcast()
}

// swap exchanges filling with sending, which must be empty. b.writing must be held.
func (b *serverLink) swap() (point fault.Point, version uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.filling, b.sending, b.dirty = b.sending, b.filling, false
	clear(b.updates)
	b.unsent.Store(int64(b.sending.Pending()) + 1) // Pending excludes headers, so it may be 0.
	point, version = b.faultPoint, b.version
	b.faultPoint = ""
	return point, version
}

// run maintains the connection until ctx is canceled. When it breaks, all followers on it are lost, because their
// streams may have a gap.
func (b *serverLink) run(ctx context.Context) error {
	defer func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.ended = true
		b.drained.Broadcast()
	}()
	for ctx.Err() == nil {
		err := b.runConn(ctx)
		if isPermanent(err) {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		b.host.cfg.Logger.Debug("connection to another server lost", "task", b.member.GetTaskId(), "err", err)
		if err := b.failStreams(err); err != nil {
			return err
		}
		if !wait.Sleep(ctx, minBackoff) {
			return nil
		}
		var woken wakeList
		if err := b.host.resendNorms(b.host.links.currentGang(), &woken); err != nil { // Norm requests may have been lost too.
			return err
		}
		woken.wake()
	}
	return nil
}

// failStreams notifies all partitions that the connection has failed. It repeats if one of them starts a new stream
// meanwhile, because those frames were dropped.
func (b *serverLink) failStreams(reason error) error {
	b.mu.Lock()
	b.broken = true
	b.mu.Unlock()
	for {
		if err := b.host.failFollower(b.member.GetTaskId(), reason); err != nil {
			return err
		}
		b.mu.Lock()
		missed := b.missed
		b.missed = false
		if !missed {
			b.filling, b.expectsResponse, b.broken, b.dirty = transport.NewWriter(b), false, false, false
			clear(b.updates)
			b.drained.Broadcast()
		}
		b.mu.Unlock()
		if !missed {
			return nil
		}
	}
}

// failFollower marks a server's copies as lost in all partitions that this server leads.
func (s *host) failFollower(task string, reason error) error {
	var woken wakeList
	defer woken.wake()
	for _, p := range s.links.currentGang().partitions {
		if err := s.call(p, &woken, func(core *server.Partition, out *server.Out) error {
			if core.Leads() {
				core.FailFollower(task, fmt.Sprintf("the connection to it failed: %v", reason), out)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// runConn connects, then writes queued frames and reads responses until either fails.
func (b *serverLink) runConn(ctx context.Context) (err error) {
	g := b.host.links.currentGang()
	ctx, cancel := context.WithCancelCause(ctx)
	defer func() {
		if cancel(nil); errors.Is(context.Cause(ctx), errBehind) && !isPermanent(err) {
			err = errBehind
		}
	}()
	b.mu.Lock()
	b.cancelConn = cancel
	b.mu.Unlock()
	b.peer = &peer{ctx: ctx, assignment: g.Assignment, server: b.member, cfg: ClientConfig{
		TaskID: b.host.cfg.TaskID, Dial: b.host.cfg.Dial, Fallbacks: b.host.fallbacks, Accuse: b.reportUnresponsive,
	}}
	if err := b.peer.connectToServer(); err != nil {
		return err
	}
	defer b.peer.disconnect()
	defer b.detach()
	readErr := make(chan error, 1)
	b.host.group.Go(func() error { // Start reading first, so that a hung write is reported, even the first one.
		err := b.readLoop()
		readErr <- err
		cancel(nil) // stops the writer
		return nil
	})
	err = b.writeLoop(ctx)
	cancel(nil) // stops the reader
	return errors.Join(<-readErr, err)
}

// open attaches the buffers to the connection, and first flushes the frames that were queued before it existed.
func (b *serverLink) open() error {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.mu.Lock()
	before := b.filling
	b.filling, b.sending = transport.NewWriter(b.peer.conn), transport.NewWriter(b.peer.conn)
	clear(b.updates)
	b.mu.Unlock()
	return before.Flush()
}

// detach prevents further writes to the connection.
func (b *serverLink) detach() {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.sending = nil
	b.markDrained()
}

// writeLoop sends the frames that trySend could not, until ctx is canceled.
func (b *serverLink) writeLoop(ctx context.Context) error {
	if err := b.open(); err != nil {
		return err
	}
	b.host.cfg.Faults.At(fault.PeerConnected, fault.LatestVersion)
	for {
		if err := b.flush(); err != nil {
			return err
		}
		select {
		case <-b.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

func (b *serverLink) flush() error {
	b.writing.Lock()
	defer b.writing.Unlock()
	if b.unsent.Load() > 0 { // trySend left a partial write.
		if err := b.sending.Flush(); err != nil {
			return err
		}
	}
	point, version := b.swap()
	if point == fault.UpdateSent {
		b.host.cfg.Faults.At(fault.UpdateBegun, version)
	}
	b.host.cfg.Faults.Pass()
	if err := b.sending.Flush(); err != nil {
		return err
	}
	b.markDrained()
	if point != "" {
		b.host.cfg.Faults.At(point, version)
	}
	return nil
}

// readLoop handles the other server's responses.
func (b *serverLink) readLoop() error {
	var woken wakeList
	defer woken.wake()
	var h wire.Header
	task := b.member.GetTaskId()
	for {
		if b.peer.r.Idle() || b.host.cfg.Faults.Planned() {
			woken.wake()
		}
		if err := b.readHeader(&h); err != nil {
			return err
		}
		if err := b.peer.r.Discard(); err != nil {
			return err
		}
		g := b.host.links.currentGang()
		switch h.Type {
		case training.FrameAck, training.FrameNeedSnapshot:
			p := g.partitions[h.Partition]
			if p == nil {
				continue
			}
			if err := b.host.handleAck(p, task, &h, &woken); err != nil {
				return err
			}
		case training.FrameNormTotal:
			if g.norms != nil {
				if err := b.host.settleNorm(g, h.Version, h.Loss, &woken); err != nil {
					return err
				}
			}
		case training.FrameRefused: // The refusal leaves a gap in the stream of this partition only.
			if p := g.partitions[h.Partition]; p != nil {
				if err := b.host.call(p, &woken, func(core *server.Partition, out *server.Out) error {
					core.FailFollower(task, "it has a newer assignment of copies", out)
					return nil
				}); err != nil {
					return err
				}
			}
		}
	}
}

// readHeader reads the next header. If a response is due and the server is silent, it pings the server, and reports it
// if the ping times out too.
func (b *serverLink) readHeader(h *wire.Header) error {
	pinged := false
	for {
		if b.peer.r.Idle() { // Setting a deadline costs as much as a small frame.
			if err := b.peer.conn.SetReadDeadline(time.Now().Add(linkTimeout)); err != nil {
				return err
			}
			if faults, task := b.host.cfg.Faults, b.member.GetTaskId(); faults.Drops(task) {
				deadline := time.Now().Add(linkTimeout)
				faults.Hold(task, func() bool { return b.peer.ctx.Err() != nil || time.Now().After(deadline) })
			}
		}
		err := b.peer.r.Next(h)
		b.host.cfg.Faults.Pass()
		b.mu.Lock()
		expected := b.expectsResponse
		if err == nil {
			b.expectsResponse = false
		}
		b.mu.Unlock()
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case pinged:
			b.reportUnresponsive(b.member.GetTaskId(), fmt.Sprintf("no response to another server for %v", 2*linkTimeout))
		case expected || b.host.waitsFor(b.member.GetTaskId()): // One response does not mean that all partitions have theirs.
			b.add(&wire.Header{Type: training.FramePing}, nil)
			b.signal()
			pinged = true
		}
	}
}

// waitsFor reports whether any partition is blocked on its copy on task.
func (s *host) waitsFor(task string) (waits bool) {
	for _, p := range s.links.currentGang().partitions {
		p.mu.Lock()
		waits = waits || p.core.WaitsFor(task)
		p.mu.Unlock()
	}
	return waits
}

func (b *serverLink) reportUnresponsive(task, reason string) {
	b.host.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Accusation{Accusation: &weirv1.Accusation{
		TaskId: task, Reason: reason, Fence: b.host.links.currentGang().GetFence(),
	}}})
}

// connectToServer connects without shared memory and sends the hello.
func (p *peer) connectToServer() error {
	if err := p.open(); err != nil {
		return err
	}
	hello := p.header(training.FrameHello)
	p.w.Frame(&hello, append(prove(p.assignment.GetSecret(), p.conn.Nonce, p.cfg.TaskID), p.cfg.TaskID...))
	return p.w.Flush()
}
