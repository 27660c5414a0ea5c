package paramserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/job/trainspec"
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
func (ls *serverLinks) assign(g *gang) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.gang = g
	for task, link := range ls.byTask {
		if g.Server(task) == nil {
			link.cancel()
			delete(ls.byTask, task)
		}
	}
}

// currentGang returns the gang for server-to-server traffic. It changes before host.gang does, and stays set during a
// restore.
func (ls *serverLinks) currentGang() *gang {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.gang
}

// send implements server.Out.Send. It connects in the background if necessary.
func (ls *serverLinks) send(task string, h *wire.Header, parts ...[]byte) {
	if b := ls.find(task); b != nil {
		b.add(h, parts)
	}
}

func (ls *serverLinks) find(task string) *serverLink {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	b := ls.byTask[task]
	if b != nil || ls.gang == nil {
		return b
	}
	member := ls.gang.Server(task)
	if member == nil {
		return nil // The server has left the gang, and the partition is about to be reassigned.
	}
	ctx, cancel := context.WithCancel(ls.host.ctx)
	b = &serverLink{host: ls.host, member: member, wake: make(chan struct{}, 1), cancel: cancel}
	b.fillBuf, b.drained.L, b.updates = transport.NewWriter(b), &b.mu, make([]int, ls.gang.GetPartitions())
	b.maxUpdates = maxBacklogSteps
	if ls.host.spec.Mode == trainspec.Async { // Each replica's gradient may be a separate update.
		b.maxUpdates *= int(ls.gang.GetReplicas())
	}
	ls.byTask[task] = b
	ls.host.group.Go(func() error { return b.run(ctx) })
	return b
}

// wake adds the links with newly queued frames to wakeups, so they are flushed with the responses.
func (ls *serverLinks) wake(wakeups *wakeList) {
	if !ls.anyDirty.Load() {
		return
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, b := range ls.dirty {
		wakeups.add(b)
	}
	ls.dirty = ls.dirty[:0]
	ls.anyDirty.Store(false)
}

func (ls *serverLinks) markDirty(b *serverLink) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.dirty = append(ls.dirty, b)
	ls.anyDirty.Store(true)
}

// throttle blocks until a link's backlog is at most maxWaitingBytes, or the link is closed.
func (ls *serverLinks) throttle(task string) {
	b := ls.find(task)
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for !b.closed && b.fillBuf.Pending()+int(b.unsent.Load()) > maxWaitingBytes {
		b.drained.Wait()
	}
}

// serverLink is the connection to one other server. It is double-buffered: frames are queued in fillBuf while sendBuf
// is written.
type serverLink struct {
	host       *host
	member     *weirv1.Member
	cancel     context.CancelFunc
	maxUpdates int // per partition, see maxBacklogSteps

	wake chan struct{} // signals the writer
	peer *peer         // current connection, owned by run
	// failingSince is when the current series of failed connection attempts began, or zero. It is owned by run.
	failingSince time.Time

	writeMu sync.Mutex        // guards sendBuf and, together with mu, the swap of fillBuf; acquired before mu
	sendBuf *transport.Writer // nil while disconnected
	unsent  atomic.Int64      // bytes in sendBuf

	mu              sync.Mutex // guards the fields below
	fillBuf         *transport.Writer
	updates         []int                   // number of updates in fillBuf, by partition
	cancelConn      context.CancelCauseFunc // cancels the connection or the dial; nil before the first
	drained         sync.Cond               // signaled when the backlog shrinks or the link closes
	closed          bool                    // the link is closed for good
	dirty           bool                    // it is in serverLinks.dirty
	expectsResponse bool                    // a frame was sent since the last one was received
	broken          bool                    // the connection has failed, and not all partitions have been notified
	droppedFrame    bool                    // a frame was dropped while it was broken
	faultPoint      fault.Point             // fault point to reach after the next flush
	version         uint64                  // version for that point
	pieces          [][]byte
}

// Write lets a transport.Writer buffer frames before there is a connection. open flushes them.
func (l *serverLink) Write(data []byte) (int, error) { return l.peer.conn.Write(data) }

var errBehind = errors.New("the backup server fell too far behind the primary")

// add copies a frame into the queue. It is sent when the caller flushes its wakeList.
func (l *serverLink) add(h *wire.Header, parts [][]byte) {
	l.mu.Lock()
	if l.broken {
		l.droppedFrame = true
		l.mu.Unlock()
		return
	}
	l.pieces = l.pieces[:0]
	for _, part := range parts {
		for ; len(part) > transport.CopyBytes; part = part[transport.CopyBytes:] { // Larger parts would be referenced instead of copied.
			l.pieces = append(l.pieces, part[:transport.CopyBytes])
		}
		l.pieces = append(l.pieces, part)
	}
	l.fillBuf.Frame(h, l.pieces...)
	if h.Type == training.FrameUpdate {
		l.updates[h.Partition]++
		if l.updates[h.Partition] > l.maxUpdates && l.fillBuf.Pending() > l.host.links.maxBacklogBytes && l.cancelConn != nil {
			l.cancelConn(errBehind)
		}
	}
	if point := faultPointAfter(h); point != "" {
		l.faultPoint, l.version = point, h.Version
	}
	l.expectsResponse = true
	isFirst, isLarge := !l.dirty, l.fillBuf.Pending() >= transport.PipelineBytes
	l.dirty = true
	l.mu.Unlock()
	if isFirst {
		l.host.links.markDirty(l)
	}
	if isLarge { // Start early, so that the other server can work in parallel.
		l.signal()
	}
}

func (l *serverLink) signal() { wait.Notify(l.wake) }

// trySend sends the queue from the calling goroutine if it can do so without blocking.
func (l *serverLink) trySend() bool {
	if l.host.cfg.Faults.Planned() || !l.writeMu.TryLock() {
		return false
	}
	defer l.writeMu.Unlock()
	if l.sendBuf == nil || l.unsent.Load() > 0 || !l.sendBuf.CanTry() {
		return false
	}
	l.swap()
	if !l.sendBuf.TryFlush() {
		return false
	}
	l.markDrained()
	return true
}

// markDrained records that sendBuf is empty, and wakes the throttled snapshots.
func (l *serverLink) markDrained() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsent.Store(0)
	l.drained.Broadcast()
}

// swap exchanges fillBuf with sendBuf, which must be empty. l.writeMu must be held.
func (l *serverLink) swap() (point fault.Point, version uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fillBuf, l.sendBuf, l.dirty = l.sendBuf, l.fillBuf, false
	clear(l.updates)
	l.unsent.Store(int64(l.sendBuf.Pending()) + 1) // Pending excludes headers, so it may be 0.
	point, version = l.faultPoint, l.version
	l.faultPoint = ""
	return point, version
}

// run maintains the connection until ctx is canceled. When it breaks, all followers on it are lost, because their
// streams may have a gap.
func (l *serverLink) run(ctx context.Context) error {
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.closed = true
		l.drained.Broadcast()
	}()
	for ctx.Err() == nil {
		err := l.runConn(ctx)
		if isPermanent(err) {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		l.host.cfg.Logger.Log(ctx, l.lossLevel(), "connection to another server lost", "task", l.member.GetTaskId(), "err", err)
		if err := l.failStreams(err); err != nil {
			return err
		}
		if !wait.Sleep(ctx, reconnectBackoff.Initial) {
			return nil
		}
		var wakeups wakeList
		if err := l.host.resendNorms(l.host.links.currentGang(), &wakeups); err != nil { // Norm requests may have been lost too.
			return err
		}
		wakeups.wake()
	}
	return nil
}

// lossLevel returns the log level for a connection failure. Failed connection attempts repeat often, so they are logged
// only at debug level.
func (l *serverLink) lossLevel() slog.Level {
	if l.failingSince.IsZero() {
		return slog.LevelInfo
	}
	return slog.LevelDebug
}

// failStreams notifies all partitions that the connection has failed. It repeats if one of them starts a new stream
// meanwhile, because those frames were dropped.
func (l *serverLink) failStreams(reason error) error {
	l.mu.Lock()
	l.broken = true
	l.mu.Unlock()
	for {
		if err := l.host.failFollower(l.member.GetTaskId(), reason); err != nil {
			return err
		}
		l.mu.Lock()
		dropped := l.droppedFrame
		l.droppedFrame = false
		if !dropped {
			l.fillBuf = transport.NewWriter(l)
			l.expectsResponse = false
			l.broken = false
			l.dirty = false
			clear(l.updates)
			l.drained.Broadcast()
		}
		l.mu.Unlock()
		if !dropped {
			return nil
		}
	}
}

// failFollower marks a server's copies as lost in all partitions that this server leads.
func (s *host) failFollower(task string, reason error) error {
	var wakeups wakeList
	defer wakeups.wake()
	for _, p := range s.links.currentGang().partitions {
		if err := s.withPartition(p, &wakeups, func(core *server.Partition, out *server.Out) error {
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
func (l *serverLink) runConn(ctx context.Context) (err error) {
	g := l.host.links.currentGang()
	ctx, cancel := context.WithCancelCause(ctx)
	defer func() {
		cancel(nil)
		if errors.Is(context.Cause(ctx), errBehind) && !isPermanent(err) {
			err = errBehind
		}
	}()
	l.mu.Lock()
	l.cancelConn = cancel
	l.mu.Unlock()
	l.peer = &peer{ctx: ctx, assignment: g.Assignment, server: l.member, failingSince: l.failingSince, cfg: ClientConfig{
		TaskID: l.host.cfg.TaskID, Dial: l.host.cfg.Dial, Fallbacks: l.host.fallbacks, Accuse: l.reportUnresponsive,
	}}
	defer l.peer.disconnect()
	if err := l.peer.connectToServer(l.patience()); err != nil {
		l.failingSince = cmp.Or(l.failingSince, time.Now())
		return err
	}
	l.failingSince = time.Time{}
	defer l.detach()
	readErr := make(chan error, 1)
	l.host.group.Go(func() error { // Start reading first, so that a hung write is reported, even the first one.
		err := l.readLoop()
		readErr <- err
		cancel(nil) // stops the writer
		return nil
	})
	err = l.writeLoop(ctx)
	cancel(nil) // stops the reader
	return errors.Join(<-readErr, err)
}

// open attaches the buffers to the connection, and first flushes the frames that were queued before it existed.
func (l *serverLink) open() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.mu.Lock()
	previous := l.fillBuf
	l.fillBuf, l.sendBuf = transport.NewWriter(l.peer.conn), transport.NewWriter(l.peer.conn)
	l.fillBuf.Meter, l.sendBuf.Meter = l.host.meter, l.host.meter
	l.host.meter.Watch(l.peer.conn, transport.Socket(l.peer.conn))
	clear(l.updates)
	l.mu.Unlock()
	return previous.Flush()
}

// detach prevents further writes to the connection.
func (l *serverLink) detach() {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.sendBuf = nil
	l.markDrained()
}

// writeLoop sends the frames that trySend could not, until ctx is canceled.
func (l *serverLink) writeLoop(ctx context.Context) error {
	if err := l.open(); err != nil {
		return err
	}
	l.host.cfg.Faults.At(fault.PeerConnected, fault.LatestVersion)
	for {
		if err := l.flush(); err != nil {
			return err
		}
		select {
		case <-l.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

func (l *serverLink) flush() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	defer l.host.meter.End(l.host.meter.Begin(timing.Replicate))
	if l.unsent.Load() > 0 { // trySend left a partial write.
		if err := l.sendBuf.Flush(); err != nil {
			return err
		}
	}
	point, version := l.swap()
	if point == fault.UpdateSent {
		l.host.cfg.Faults.At(fault.UpdateBegun, version)
	}
	l.host.cfg.Faults.Pass()
	if err := l.sendBuf.Flush(); err != nil {
		return err
	}
	l.markDrained()
	if point != "" {
		l.host.cfg.Faults.At(point, version)
	}
	return nil
}

// readLoop handles the other server's responses.
func (l *serverLink) readLoop() error {
	var wakeups wakeList
	defer wakeups.wake()
	h := &l.peer.received
	task := l.member.GetTaskId()
	for {
		if l.peer.r.Idle() || l.host.cfg.Faults.Planned() {
			wakeups.wake()
		}
		if err := l.readHeader(h); err != nil {
			return err
		}
		if err := l.peer.r.Discard(); err != nil {
			return err
		}
		g := l.host.links.currentGang()
		switch h.Type {
		case training.FrameAck, training.FrameNeedSnapshot:
			p := g.partitions[h.Partition]
			if p == nil {
				continue
			}
			if err := l.host.handleAck(p, task, h, &wakeups); err != nil {
				return err
			}
		case training.FrameNormTotal:
			if g.norms != nil {
				if err := l.host.settleNorm(g, h.Version, h.Loss, &wakeups); err != nil {
					return err
				}
			}
		case training.FrameRefused: // The refusal leaves a gap in the stream of this partition only.
			if p := g.partitions[h.Partition]; p != nil {
				if err := l.host.withPartition(p, &wakeups, func(core *server.Partition, out *server.Out) error {
					core.FailFollower(task, "it has a newer assignment of copies", out)
					return nil
				}); err != nil {
					return err
				}
			}
		}
	}
}

// readHeader reads the next header. It pings a server from which a response is due.
func (l *serverLink) readHeader(h *wire.Header) error {
	for {
		if l.peer.r.Idle() { // Setting a deadline costs as much as a small frame.
			if err := l.peer.conn.SetReadDeadline(time.Now().Add(pingInterval)); err != nil {
				return err
			}
			if faults, task := l.host.cfg.Faults, l.member.GetTaskId(); faults.Drops(task) {
				deadline := time.Now().Add(pingInterval)
				faults.Hold(task, func() bool { return l.peer.ctx.Err() != nil || time.Now().After(deadline) })
			}
		}
		err := l.peer.r.Next(h)
		l.host.cfg.Faults.Pass()
		switch {
		case err == nil:
			l.mu.Lock()
			l.expectsResponse = false
			l.mu.Unlock()
			return l.peer.awaitPayload()
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case l.isWaiting():
			l.add(&wire.Header{Type: training.FramePing}, nil)
			l.signal()
		}
	}
}

// isWaiting reports whether a response is due. After one response has arrived, other partitions may still be waiting for
// theirs.
func (l *serverLink) isWaiting() bool {
	l.mu.Lock()
	expected := l.expectsResponse
	l.mu.Unlock()
	return expected || l.host.waitsFor(l.member.GetTaskId())
}

// patience returns the silence policy for a connection between two servers. The policy never closes the connection,
// because every partition that uses it would then need a new snapshot. That decision is left to the leader.
func (l *serverLink) patience() patience {
	return patience{isWaiting: l.isWaiting, report: func(silence time.Duration) {
		l.reportUnresponsive(l.member.GetTaskId(), fmt.Sprintf("no response to another server for %v", silence))
	}}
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

func (l *serverLink) reportUnresponsive(task, reason string) {
	l.host.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Accusation{Accusation: &weirv1.Accusation{
		TaskId: task, Reason: reason, Fence: l.host.links.currentGang().GetFence(),
	}}})
}

// connectToServer connects without shared memory and sends the hello.
func (p *peer) connectToServer(patience patience) error {
	if err := p.open(patience); err != nil {
		return err
	}
	hello := p.header(training.FrameHello)
	p.w.Frame(&hello, append(prove(p.assignment.GetSecret(), p.conn.Nonce, p.cfg.TaskID), p.cfg.TaskID...))
	return p.w.Flush()
}
