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
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// Servers speak with each other, too: a primary sends its updates to the copies that follow, and all ask the one with partition 0 for norms.

const (
	// maxWaitingBytes is how much a snapshot may add to what waits for a sibling.
	maxWaitingBytes = 8 << 20
	// Updates for a copy that counts are few, since workers wait for it. They do not wait for one that joins. So the connection is given up when more
	// than maxBacklogBytes wait, and among them maxBacklogSteps training steps of one partition.
	maxBacklogBytes = 256 << 20
	maxBacklogSteps = 4
	// siblingSilence is how long a sibling may leave frames unanswered before it is asked whether it lives, and then accused.
	siblingSilence = time.Second
)

// siblings are the other servers of a gang.
type siblings struct {
	host            *host
	maxBacklogBytes int // the constant, but for tests

	mu     sync.Mutex // guards the fields below
	gang   *gang
	byTask map[string]*sibling
	filled []*sibling  // that have something new to send
	some   atomic.Bool // filled is not empty; read without mu
}

func newSiblings(h *host) *siblings {
	return &siblings{host: h, maxBacklogBytes: maxBacklogBytes, byTask: make(map[string]*sibling)}
}

// assign ends the connections to servers that have left the gang.
func (all *siblings) assign(g *gang) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.gang = g
	for task, b := range all.byTask {
		if memberOf(g, task) == nil {
			b.end()
			delete(all.byTask, task)
		}
	}
}

// inForce returns the gang as other servers concern it. That changes before host.gang does, and stays while a checkpoint is loaded.
func (all *siblings) inForce() *gang {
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

// send is server.Out.Send. It opens a connection in the background if there is none.
func (all *siblings) send(task string, h *wire.Header, parts ...[]byte) {
	if b := all.find(task); b != nil {
		b.add(h, parts)
	}
}

func (all *siblings) find(task string) *sibling {
	all.mu.Lock()
	defer all.mu.Unlock()
	b := all.byTask[task]
	if b != nil || all.gang == nil {
		return b
	}
	member := memberOf(all.gang, task)
	if member == nil {
		return nil // It has left, and the next assignment says so.
	}
	ctx, cancel := context.WithCancel(all.host.ctx)
	b = &sibling{host: all.host, member: member, wakes: make(chan struct{}, 1), end: cancel}
	b.filling, b.drained.L, b.updates = transport.NewWriter(b), &b.mu, make([]int, all.gang.GetPartitions())
	if b.maxUpdates = maxBacklogSteps; all.host.spec.Mode == training.Async { // Each replica's gradient may be an update of its own.
		b.maxUpdates *= int(all.gang.GetReplicas())
	}
	all.byTask[task] = b
	all.host.group.Go(func() error { return b.run(ctx) })
	return b
}

// wake sees to it that what was added since the last time leaves with the answers.
func (all *siblings) wake(woken *wakeList) {
	if !all.some.Load() {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, b := range all.filled {
		woken.add(b)
	}
	all.filled = all.filled[:0]
	all.some.Store(false)
}

func (all *siblings) note(b *sibling) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.filled = append(all.filled, b)
	all.some.Store(true)
}

// pace waits until a sibling has taken most of what was sent to it, or its connection has ended.
func (all *siblings) pace(task string) {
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

// sibling is the connection to another server.
type sibling struct {
	host       *host
	member     *weirv1.Member
	end        context.CancelFunc
	maxUpdates int // of one partition, see maxBacklogSteps

	wakes chan struct{} // holds a token when there is something to write
	peer  *peer         // its connection; of the goroutine that keeps it

	writing sync.Mutex        // guards sending and, with mu, filling while it is replaced; whoever has it may lock mu
	sending *transport.Writer // nil while there is no connection
	unsent  atomic.Int64      // bytes in sending

	mu      sync.Mutex // guards the fields below
	filling *transport.Writer
	updates []int                   // in filling, by partition
	hangUp  context.CancelCauseFunc // ends the connection, or the try to open one; nil before the first
	drained sync.Cond               // less waits for the sibling than before, or it has ended
	ended   bool                    // nothing will be written any more
	noted   bool                    // siblings.filled has it
	asked   bool                    // something was sent since it last spoke
	broken  bool                    // the connection has ended, and not all partitions know it
	missed  bool                    // a frame was dropped while it was broken
	passes  fault.Point             // that is reached when this has left
	version uint64                  // of that point
	pieces  [][]byte
}

// Write lets a link.Writer collect frames before there is a connection: open flushes it once there is one.
func (b *sibling) Write(data []byte) (int, error) { return b.peer.conn.Write(data) }

var errBehind = errors.New("the backup server fell too far behind the primary")

// add copies a frame. It leaves when the caller has done what else there is to do.
func (b *sibling) add(h *wire.Header, parts [][]byte) {
	b.mu.Lock()
	if b.broken {
		b.missed = true
		b.mu.Unlock()
		return
	}
	b.pieces = b.pieces[:0]
	for _, part := range parts {
		for ; len(part) > transport.CopyBytes; part = part[transport.CopyBytes:] { // Larger ones would be written from where they are.
			b.pieces = append(b.pieces, part[:transport.CopyBytes])
		}
		b.pieces = append(b.pieces, part)
	}
	b.filling.Frame(h, b.pieces...)
	if h.Type == training.FrameUpdate {
		b.updates[h.Partition]++
		if b.updates[h.Partition] > b.maxUpdates && b.filling.Pending() > b.host.siblings.maxBacklogBytes && b.hangUp != nil {
			b.hangUp(errBehind)
		}
	}
	if point := passes(h); point != "" {
		b.passes, b.version = point, h.Version
	}
	b.asked = true
	isFirst, isMuch := !b.noted, b.filling.Pending() >= transport.PipelineBytes
	b.noted = true
	b.mu.Unlock()
	if isFirst {
		b.host.siblings.note(b)
	}
	if isMuch { // enough for the other server to begin with
		b.signal()
	}
}

func (b *sibling) signal() {
	select {
	case b.wakes <- struct{}{}:
	default:
	}
}

// trySend sends what was added from the goroutine that has it, if that takes no time.
func (b *sibling) trySend() bool {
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
	b.drain()
	return true
}

// drain notes that sending is empty, and lets all snapshots go on.
func (b *sibling) drain() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unsent.Store(0)
	b.drained.Broadcast()
}

// swap takes what was added into sending, which is empty. b.writing is held.
func (b *sibling) swap() (point fault.Point, version uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.filling, b.sending, b.noted = b.sending, b.filling, false
	clear(b.updates)
	b.unsent.Store(int64(b.sending.Pending()) + 1) // Headers count, too.
	point, version = b.passes, b.version
	b.passes = ""
	return point, version
}

// run keeps a connection until ctx ends. Whoever follows by it is lost when it breaks: part of the stream may be, too.
func (b *sibling) run(ctx context.Context) error {
	defer func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.ended = true
		b.drained.Broadcast()
	}()
	for ctx.Err() == nil {
		err := b.converse(ctx)
		if isPermanent(err) {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		b.host.cfg.Logger.Debug("connection to another server lost", "task", b.member.GetTaskId(), "err", err)
		if err := b.lose(err); err != nil {
			return err
		}
		select {
		case <-time.After(firstDialPause):
		case <-ctx.Done():
			return nil
		}
		var woken wakeList
		if err := b.host.tellNorms(b.host.siblings.inForce(), &woken); err != nil { // What was asked may be lost.
			return err
		}
		woken.wake()
	}
	return nil
}

// lose tells all partitions that the connection has ended, and with it their streams. One that begins a new stream meanwhile is told again.
func (b *sibling) lose(reason error) error {
	b.mu.Lock()
	b.broken = true
	b.mu.Unlock()
	for {
		if err := b.host.loseFollower(b.member.GetTaskId(), reason); err != nil {
			return err
		}
		b.mu.Lock()
		missed := b.missed
		b.missed = false
		if !missed {
			b.filling, b.asked, b.broken, b.noted = transport.NewWriter(b), false, false, false
			clear(b.updates)
			b.drained.Broadcast()
		}
		b.mu.Unlock()
		if !missed {
			return nil
		}
	}
}

// loseFollower tells all partitions that a server does not get their updates any more.
func (s *host) loseFollower(task string, reason error) error {
	var woken wakeList
	defer woken.wake()
	for _, p := range s.siblings.inForce().partitions {
		if err := s.call(p, &woken, func(core *server.Partition, out *server.Out) error {
			if core.Leads() {
				core.Lose(task, fmt.Sprintf("the connection to it failed: %v", reason), out)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// converse opens the connection, writes what is added and reads answers until one of both ends.
func (b *sibling) converse(ctx context.Context) (err error) {
	g := b.host.siblings.inForce()
	ctx, cancel := context.WithCancelCause(ctx)
	defer func() {
		if cancel(nil); errors.Is(context.Cause(ctx), errBehind) && !isPermanent(err) {
			err = errBehind
		}
	}()
	b.mu.Lock()
	b.hangUp = cancel
	b.mu.Unlock()
	b.peer = &peer{ctx: ctx, assignment: g.Assignment, server: b.member, cfg: ClientConfig{
		TaskID: b.host.cfg.TaskID, Dial: b.host.cfg.Dial, Fallbacks: b.host.fallbacks, Accuse: b.accuse,
	}}
	if err := b.peer.connectSibling(); err != nil {
		return err
	}
	defer b.peer.disconnect()
	defer b.shut()
	heard := make(chan error, 1)
	b.host.group.Go(func() error { // It accuses the sibling if any write hangs, the first one too.
		err := b.listen()
		heard <- err
		cancel(nil) // ends the writing
		return nil
	})
	err = b.write(ctx)
	cancel(nil) // ends the reading
	return errors.Join(<-heard, err)
}

// open lets frames leave by the connection. Those that came before go first.
func (b *sibling) open() error {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.mu.Lock()
	before := b.filling
	b.filling, b.sending = transport.NewWriter(b.peer.conn), transport.NewWriter(b.peer.conn)
	clear(b.updates)
	b.mu.Unlock()
	return before.Flush()
}

// shut lets none leave any more.
func (b *sibling) shut() {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.sending = nil
	b.drain()
}

// write sends what does not leave at once, until ctx ends.
func (b *sibling) write(ctx context.Context) error {
	if err := b.open(); err != nil {
		return err
	}
	b.host.cfg.Faults.At(fault.PeerConnected, fault.Whenever)
	for {
		if err := b.flush(); err != nil {
			return err
		}
		select {
		case <-b.wakes:
		case <-ctx.Done():
			return nil
		}
	}
}

func (b *sibling) flush() error {
	b.writing.Lock()
	defer b.writing.Unlock()
	if b.unsent.Load() > 0 { // trySend has left something.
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
	b.drain()
	if point != "" {
		b.host.cfg.Faults.At(point, version)
	}
	return nil
}

// listen takes what the sibling says.
func (b *sibling) listen() error {
	var woken wakeList
	defer woken.wake()
	var h wire.Header
	task := b.member.GetTaskId()
	for {
		if b.peer.r.Idle() || b.host.cfg.Faults.Planned() {
			woken.wake()
		}
		if err := b.next(&h); err != nil {
			return err
		}
		if err := b.peer.r.Discard(); err != nil {
			return err
		}
		g := b.host.siblings.inForce()
		switch h.Type {
		case training.FrameHeld, training.FrameUnfit:
			p := g.partitions[h.Partition]
			if p == nil {
				continue
			}
			if err := b.host.hear(p, task, &h, &woken); err != nil {
				return err
			}
		case training.FrameNormTotal:
			if g.norms != nil {
				if err := b.host.settleNorm(g, h.Version, h.Loss, &woken); err != nil {
					return err
				}
			}
		case training.FrameRefused: // That concerns one partition: what was refused of its stream is missing.
			if p := g.partitions[h.Partition]; p != nil {
				if err := b.host.call(p, &woken, func(core *server.Partition, out *server.Out) error {
					core.Lose(task, "it has a newer assignment of copies", out)
					return nil
				}); err != nil {
					return err
				}
			}
		}
	}
}

// next reads a header. A sibling that owes an answer and is silent is asked whether it lives, and accused if it says nothing to that either.
func (b *sibling) next(h *wire.Header) error {
	pinged := false
	for {
		if b.peer.r.Idle() { // A deadline costs as much as a small frame.
			if err := b.peer.conn.SetReadDeadline(time.Now().Add(siblingSilence)); err != nil {
				return err
			}
			if faults, task := b.host.cfg.Faults, b.member.GetTaskId(); faults.Drops(task) {
				deadline := time.Now().Add(siblingSilence)
				faults.Hold(task, func() bool { return b.peer.ctx.Err() != nil || time.Now().After(deadline) })
			}
		}
		err := b.peer.r.Next(h)
		b.host.cfg.Faults.Pass()
		b.mu.Lock()
		owes := b.asked
		if err == nil {
			b.asked = false
		}
		b.mu.Unlock()
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case pinged:
			b.accuse(b.member.GetTaskId(), fmt.Sprintf("no response to another server for %v", 2*siblingSilence))
		case owes || b.host.waitsFor(b.member.GetTaskId()): // One answer does not settle all that was asked.
			b.add(&wire.Header{Type: training.FramePing}, nil)
			b.signal()
			pinged = true
		}
	}
}

// waitsFor reports whether some partition waits for its copy on another server.
func (s *host) waitsFor(task string) (waits bool) {
	for _, p := range s.siblings.inForce().partitions {
		p.mu.Lock()
		waits = waits || p.core.WaitsFor(task)
		p.mu.Unlock()
	}
	return waits
}

func (b *sibling) accuse(task, reason string) {
	b.host.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Accusation{Accusation: &weirv1.Accusation{
		TaskId: task, Reason: reason, Fence: b.host.siblings.inForce().GetFence(),
	}}})
}

// connectSibling opens a connection without memory that both share, and says hello.
func (p *peer) connectSibling() error {
	if err := p.open(); err != nil {
		return err
	}
	hello := p.header(training.FrameHello)
	p.w.Frame(&hello, append(prove(p.assignment.GetSecret(), p.conn.Nonce, p.cfg.TaskID), p.cfg.TaskID...))
	return p.w.Flush()
}
