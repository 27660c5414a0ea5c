package paramserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

const (
	firstDialPause   = 10 * time.Millisecond
	longestDialPause = 500 * time.Millisecond
	// quiet is how long a server may say nothing before it is asked whether it lives, and before it is accused, again and again. Waiting for a
	// version is no silence: a server that waits itself answers pings.
	quiet = time.Second
	// silence is how long a server may say nothing before its connection is given up.
	silence = transport.Silence
	// accuseAfter is how long a server cannot be reached before the coordinators hear of it.
	accuseAfter = time.Second
	// minBytesPerSecond is the rate at which a payload must arrive.
	minBytesPerSecond = 1 << 20
)

// peer is a server as a client sees it. One goroutine uses it at a time, but for reassign and wake.
type peer struct {
	// client decides what is asked; nil for the peer of a seat or a sibling, see direct.go.
	client *Client
	slices []slice // of a seat
	// ctx is the life of the peer: its connection is closed when it ends. It is a field since connections outlive the calls that open them.
	ctx        context.Context
	cancel     context.CancelFunc
	cfg        ClientConfig
	assignment *weirv1.Assignment
	server     *weirv1.Member

	todo       []worker.Request // not sent yet
	unanswered int              // questions, sent or not
	out        worker.Out

	work   chan struct{} // one for each call of insist in a goroutine of its own
	done   chan struct{} // its end
	err    error         // what ended the last talk
	waited bool          // see Client.talkAtOnce

	conn     *transport.Opened // nil while there is none
	memory   *shm.Memory       // for messages to a server on the same machine, else nil
	vectors  *vectors          // of the client, which such servers share as well
	r        *transport.Reader
	w        *transport.Writer
	received wire.Header
	payload  payload
	heard    bool          // anything but a challenge since the last try began
	failing  time.Time     // when the server stopped answering; zero while it does not fail
	pause    time.Duration // before the next try
	sending  atomic.Bool   // a goroutine writes to the connection, see converse

	mu      sync.Mutex // guards the fields below
	halted  bool       // something has to be decided: whoever uses the peer returns
	waiting bool       // for a header, with a deadline on conn
	trying  bool       // to connect, or for the next try
}

// slice is a partition as a client sees it, with the state of the request that is under way for it.
type slice struct {
	peer       *peer // with which the client speaks about it
	partition  uint32
	partitions int        // P
	first, end int        // its range of the flat vector
	held       bool       // whether this worker reads its values
	place      int        // of these in the worker's parameters
	within     int        // and in the parameters of the shard
	rows       [][2]int   // which of the rows asked for are its own, for each table: [first, end)
	pulled     bool       // this connection has asked for rows
	named      [][]uint64 // their keys, for each table
	placed     bool       // the server writes them to where the caller reads them
	marks      []uint64   // answer to training.FrameMarks
	missing    []uint32   // answer to training.FrameMissing

	// Of a seat.
	request  uint64
	answered bool
}

func newPeer(c *Client, server *weirv1.Member) *peer {
	p := &peer{client: c, cfg: c.cfg, server: server, vectors: c.vectors, work: make(chan struct{}, 1), done: make(chan struct{}, 1)}
	p.payload.encoder = encoder{codec: c.cfg.Codec, chance: random.Key{Seed: c.cfg.Seed, Purpose: random.Round}}
	p.ctx, p.cancel = context.WithCancel(c.ctx)
	return p
}

// insist sends what is to be asked and reads the answers, whatever happens to the connection: contributions are named, so a second copy does no
// harm. It returns early if something has to be decided for all servers. That includes the end of a connection by which memory was shared.
func (p *peer) insist(x *exchange) error {
	for {
		if err := context.Cause(p.ctx); err != nil && p.client == nil {
			return err
		}
		err := p.err
		p.err = nil
		if err == nil || errors.Is(err, errPatience) {
			p.heard = false
			err = p.converse(x)
		}
		if p.heard {
			p.failing, p.pause = time.Time{}, firstDialPause
		}
		if err == nil {
			return nil
		}
		if needsDecision(err) || p.client != nil && p.memory != nil {
			p.client.interrupt()
			return err
		}
		if p.client != nil && p.ctx.Err() != nil {
			return errInterrupted // by reassign or wake
		}
		p.disconnect()
		if p.failing.IsZero() {
			p.failing, p.pause = time.Now(), firstDialPause
		}
		if errors.Is(err, errSilent) || errors.Is(err, errStuck) || time.Since(p.failing) >= accuseAfter {
			p.cfg.Accuse(p.server.GetTaskId(), err.Error())
		}
		p.again(x)
		if !p.rest() {
			return errInterrupted
		}
	}
}

// again prepares to ask what has no answer over a new connection.
func (p *peer) again(x *exchange) {
	if p.client == nil {
		p.prepare(x)
		return
	}
	p.client.mu.Lock()
	defer p.client.mu.Unlock()
	p.client.worker.Next(&worker.Event{Kind: worker.Broken, From: p.server.GetTaskId()}, &p.out)
	p.todo = append(p.todo[:0], p.out.Requests...)
}

// rest waits for the next try. It reports whether that makes sense.
func (p *peer) rest() bool {
	if !p.try() {
		return false
	}
	defer p.tried()
	select {
	case <-time.After(p.pause):
		p.pause = min(2*p.pause, longestDialPause)
		return true
	case <-p.ctx.Done():
		return p.client == nil
	}
}

// converse sends the requests and reads the answers. Where there is much to send, it reads the first answers meanwhile, so that both
// directions are in use and both ends have something to do.
func (p *peer) converse(x *exchange) error {
	if err := p.connect(); err != nil {
		return err
	}
	if len(p.todo) == 0 || p.memory != nil || !x.isLarge() {
		if err := p.ask(x); err != nil {
			return err
		}
		return p.listen(x, quiet)
	}
	var sender sync.WaitGroup
	var sendErr error
	conn := p.conn
	p.sending.Store(true)
	sender.Go(func() {
		defer p.sending.Store(false)
		if sendErr = p.ask(x); sendErr != nil {
			_ = conn.Close() // ends listen
		}
	})
	err := p.listen(x, quiet)
	if err != nil && !needsDecision(err) {
		_ = conn.Close() // ends ask
	}
	sender.Wait()
	if needsDecision(err) {
		return err
	}
	return cmp.Or(sendErr, err)
}

// needsDecision reports whether an error says that something has to be decided, while the connection is as good as before.
func needsDecision(err error) bool {
	return err != nil && (errors.Is(err, ErrGone) || isReassigned(err) || errors.Is(err, errInterrupted))
}

func isReassigned(err error) bool {
	var r *ReassignedError
	return errors.As(err, &r)
}

var (
	errSilent      = fmt.Errorf("no response for %v", 2*silence)
	errStuck       = errors.New("the peer has stopped reading from the connection")
	errPatience    = errors.New("no response yet")
	errInterrupted = errors.New("interrupted by a state change")
)

// ask sends the requests that were not sent yet.
func (p *peer) ask(x *exchange) error {
	if err := p.connect(); err != nil || len(p.todo) == 0 {
		return err
	}
	p.payload.encoder.reset()
	if p.memory != nil && p.questions() == p.unanswered {
		p.w.Reuse() // All that was sent before has been answered, or went over another connection.
	}
	for i := range p.todo {
		r := &p.todo[i]
		s := p.find(&r.Header)
		if s == nil {
			continue // It was asked of another server since.
		}
		p.request(x, r, s)
		if p.w.Pending() < transport.PipelineBytes {
			continue
		}
		if err := p.flush(); err != nil {
			return err
		}
	}
	p.todo = p.todo[:0]
	p.cfg.Faults.Pass()
	if err := p.flush(); err != nil {
		return err
	}
	if len(x.contributions) > 0 {
		p.cfg.Faults.At(fault.PushedHalf, x.version-1)
	}
	return nil
}

// questions is the number of those that are to be sent.
func (p *peer) questions() (n int) {
	for i := range p.todo {
		if r := &p.todo[i]; r.Contribution < 0 && p.find(&r.Header) != nil {
			n++
		}
	}
	return n
}

// flush sends what was asked. Whatever the system does not take at once has a deadline: the server may read nothing.
func (p *peer) flush() error {
	size := p.w.Pending()
	if p.memory != nil { // Only headers pass, and a healthy server may work on each for long. The leader finds one that is frozen.
		return p.w.Flush()
	}
	if size < transport.PipelineBytes && p.w.TryFlush() {
		return nil
	}
	if err := p.conn.SetWriteDeadline(time.Now().Add(allowance(size))); err != nil {
		return err
	}
	if err := p.w.Flush(); errors.Is(err, os.ErrDeadlineExceeded) {
		return errStuck
	} else if err != nil {
		return err
	}
	return p.conn.SetWriteDeadline(time.Time{})
}

// allowance is how long a payload may take.
func allowance(size int) time.Duration {
	return silence + time.Duration(size/minBytesPerSecond)*time.Second
}

// listen reads until every request has its answer. patience is how long the server may say nothing before it is asked whether it
// lives.
func (p *peer) listen(x *exchange, patience time.Duration) error {
	if len(x.contributions) > 0 {
		p.cfg.Faults.At(fault.Pushed, x.version-1)
	}
	for p.unanswered > 0 {
		if err := p.next(patience); err != nil {
			return err
		}
		p.cfg.Faults.Pass()
		if err := p.take(x, &p.received); err != nil {
			return err
		}
		if len(x.contributions) > 0 {
			p.cfg.Faults.At(fault.AnsweredHalf, x.version-1)
		}
	}
	return nil
}

// next reads a header into p.received. A server that is silent is asked whether it lives; a pong is no answer. With less patience than that the
// error is errPatience: what was asked may still be answered.
func (p *peer) next(patience time.Duration) error {
	silent := time.Duration(0)
	for {
		if err := p.await(patience); err != nil {
			return err
		}
		if p.cfg.Faults.Drops(p.server.GetTaskId()) {
			p.hold(patience)
		}
		err := p.r.Next(&p.received)
		interrupted := p.awaited()
		p.heard = p.heard || err == nil
		switch {
		case err == nil && p.received.Type == training.FramePong:
			if p.received.PayloadBytes > 0 {
				return fmt.Errorf("%w: invalid ping response size: %d bytes", wire.ErrCorrupt, p.received.PayloadBytes)
			}
			silent = 0
		case err == nil:
			return p.limitPayload()
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case interrupted:
			return errInterrupted
		case patience < quiet:
			return errPatience
		case p.sending.Load(): // The server may answer when it has everything, and flush sees to that.
		case silent >= 2*silence:
			return errSilent
		default:
			if silent > 0 {
				p.cfg.Accuse(p.server.GetTaskId(), fmt.Sprintf("no response for %v", silent))
			}
			silent += patience
			ping := p.header(training.FramePing)
			p.w.Frame(&ping, nil)
			if err := p.flush(); err != nil {
				return err
			}
		}
	}
}

// hold injects a one-way link failure. It returns when the fault ends or the next read would fail.
func (p *peer) hold(timeout time.Duration) {
	deadline := time.Now().Add(timeout)
	p.cfg.Faults.Hold(p.server.GetTaskId(), func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.halted || p.ctx.Err() != nil || !p.r.Idle() || time.Now().After(deadline)
	})
}

// limitPayload bounds how long the payload of the last header may take, unless it has arrived already: a deadline costs as much as a small frame.
func (p *peer) limitPayload() error {
	if !p.r.Idle() {
		return nil
	}
	return p.conn.SetReadDeadline(time.Now().Add(allowance(int(p.received.PayloadBytes))))
}
