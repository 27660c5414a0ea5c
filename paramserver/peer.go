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
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/worker"
)

var reconnectBackoff = backoff.Exponential{Initial: 10 * time.Millisecond, Max: 500 * time.Millisecond}

const (
	// pingInterval is the time without a frame after which a server is pinged. A server that is merely waiting for a version
	// responds, so its connection is not silent.
	pingInterval = time.Second
	// suspectAfter is how long a server may be unreachable before it is reported to the coordinators.
	suspectAfter = time.Second
)

// peer is a client's connection to one server. One goroutine uses it at a time, except for reassign and interrupt.
type peer struct {
	// client is nil for the peer of a Seat, a serverLink or a route.
	client *Client
	views  []partitionView // only for a Seat
	// Canceling ctx closes the connection. It is a field because connections outlive the calls that open them.
	ctx        context.Context
	cancel     context.CancelFunc
	cfg        ClientConfig
	assignment *weirv1.Assignment
	server     *weirv1.Member
	secret     []byte   // overrides the assignment's secret, which is omitted when a server returns the assignment
	backups    *backups // nil unless the peer pulls for a Client
	pacer      pacer
	routing

	pending int // queries without a response, sent or not
	out     worker.Out

	startRound  chan struct{} // starts a roundTrip on the peer's goroutine
	done        chan struct{} // signals its completion
	err         error         // result of the last transfer
	running     bool          // see Client.transferConcurrently
	respondedAt time.Time     // when its last concurrent round trip ended

	conn         *transport.ClientConn // nil while disconnected
	watchdog     *watchdog             // watches conn
	waits        atomic.Int32          // goroutines that wait for the server
	memory       *shm.Memory           // message buffer shared with a local server, or nil
	vectors      *vectors              // the client's vectors, which a local server shares too
	r            *transport.Reader
	received     wire.Header
	gotFrame     bool      // a frame other than the challenge arrived in this attempt
	failingSince time.Time // when the server stopped responding; zero while it is healthy
	retries      int       // since failingSince

	writeMu  sync.Mutex // guards the fields below while two goroutines use the connection; see attempt
	w        *transport.Writer
	payload  payload
	gate     gate
	sending  []worker.Request
	released chan struct{} // signals that the outbox may have more to send

	mu          sync.Mutex // guards the fields below
	outbox      worker.Outbox
	interrupted bool // the state machine must decide, so the user of the peer must return
	waiting     bool // blocked on a header, with a deadline on conn
	dialing     bool // dialing or backing off
}

// partitionView is a client's view of a partition, with the state of its pending request.
type partitionView struct {
	peer        *peer // its primary
	partition   uint32
	partitions  int // P
	first, end  int // its range of the flat vector
	format      codec.Format
	pullsValues bool       // whether this worker pulls its values
	offset      int        // offset of the values in the worker's parameters
	shardOffset int        // offset of the values in the shard's parameters
	rows        [][2]int   // per table, the range [first, end) of the requested rows that belong to it
	pulled      bool       // rows were pulled over the current connection
	pulledKeys  [][]uint64 // their keys, per table
	sharedRows  bool       // the server writes the rows directly to shared memory
	isStaging   bool       // the values arrive in earlyStep.staging
	staged      bool       // all values have arrived in earlyStep.staging
	marks       []uint64   // response to training.FrameMarks
	missing     []uint32   // response to training.FrameMissing

	// Only for a Seat.
	request   uint64
	responded bool
}

func newPeer(c *Client, server *weirv1.Member) *peer {
	p := &peer{client: c, cfg: c.cfg, secret: c.secret, server: server, vectors: c.vectors, startRound: make(chan struct{}, 1), done: make(chan struct{}, 1)}
	p.released, p.backups = make(chan struct{}, 1), &c.backups
	p.payload.encoder = encoder{codec: c.cfg.Codec, key: random.Key{Seed: c.cfg.Seed, Purpose: random.Round}}
	p.ctx, p.cancel = context.WithCancel(c.ctx)
	return p
}

// roundTrip sends the queued requests and reads the responses, reconnecting with backoff as needed. Resending is safe
// because contributions are deduplicated (C1). It returns early if the state machine must decide, which includes the
// loss of a connection with shared memory (W3).
func (p *peer) roundTrip(x *exchange) error {
	for {
		if err := context.Cause(p.ctx); err != nil && p.client == nil {
			return err
		}
		err := p.err
		p.err = nil
		if err == nil || errors.Is(err, errNoResponseYet) {
			p.gotFrame = false
			err = p.attempt(x)
		}
		if p.gotFrame {
			p.failingSince, p.retries = time.Time{}, 0
		}
		if err == nil {
			p.respondedAt = time.Now()
			return nil
		}
		if !needsDecision(err) {
			err = p.explainLoss(err)
			if p.via != "" {
				p.leaveRelay()
			}
		}
		if needsDecision(err) || (p.client != nil && p.memory != nil) {
			p.client.interrupt()
			return err
		}
		if p.client != nil && p.ctx.Err() != nil {
			return errInterrupted // by reassign or interrupt
		}
		p.disconnect()
		if p.failingSince.IsZero() {
			p.failingSince, p.retries = time.Now(), 0
		}
		if errors.Is(err, errSilent) || time.Since(p.failingSince) >= suspectAfter {
			p.cfg.Accuse(p.server.GetTaskId(), err.Error())
		}
		p.requeue(x)
		if !p.backOff() {
			return errInterrupted
		}
	}
}

// explainLoss returns why an attempt has failed with err, and logs that if it costs a connection.
func (p *peer) explainLoss(err error) error {
	err = p.watchdog.explain(err)
	if p.conn != nil && p.ctx.Err() == nil && p.cfg.Logger != nil {
		p.cfg.Logger.Info("connection to a parameter server lost; sending its requests again", "server", p.server.GetTaskId(), "err", err)
	}
	return err
}

// requeue queues the pending requests again, for a new connection.
func (p *peer) requeue(x *exchange) {
	if p.client == nil {
		p.queuePending(x)
		return
	}
	p.client.mu.Lock()
	defer p.client.mu.Unlock()
	p.client.worker.Next(&worker.Event{Kind: worker.Broken, From: p.server.GetTaskId()}, &p.out)
	p.outbox.Clear()
	p.outbox.Add(p.out.Requests...)
}

// backOff sleeps before the next attempt. It returns false if the peer was interrupted.
func (p *peer) backOff() bool {
	if !p.beginDial() {
		return false
	}
	defer p.endDial()
	if !wait.Sleep(p.ctx, reconnectBackoff.Delay(p.retries+1)) {
		return p.client == nil
	}
	p.retries++
	return true
}

// attempt sends the requests and reads the responses over one connection. It does both concurrently if requests are held
// back, and for a large or slow exchange, where that keeps both directions and both ends busy (W1).
func (p *peer) attempt(x *exchange) error {
	if err := p.connect(); err != nil {
		return err
	}
	if p.outbox.Len() == 0 || p.memory != nil || (!x.isLarge() && !p.isSlow()) {
		if held, err := p.send(x); err != nil {
			return err
		} else if !held {
			return p.receive(x, pingInterval)
		}
	}
	var sender sync.WaitGroup
	var sendErr error
	conn, received := p.conn, make(chan struct{})
	sender.Go(func() {
		if sendErr = p.drain(x, received); sendErr != nil {
			_ = conn.Close() // stops receive
		}
	})
	err := p.receive(x, pingInterval)
	close(received)
	if err != nil && !needsDecision(err) {
		_ = conn.Close() // stops send
	}
	sender.Wait()
	if needsDecision(err) {
		return err
	}
	return cmp.Or(sendErr, err)
}

// drain sends the requests as they are released, until none is left or stop is closed.
func (p *peer) drain(x *exchange, stop <-chan struct{}) error {
	for {
		if held, err := p.send(x); err != nil || !held {
			return err
		}
		select {
		case <-p.released:
		case <-stop:
			return nil
		}
	}
}

// needsDecision reports whether err calls for a decision of the state machine and leaves the connection usable.
func needsDecision(err error) bool {
	return err != nil && (errors.Is(err, ErrGone) || isReassigned(err) || errors.Is(err, errInterrupted) || errors.Is(err, errUnresolved))
}

func isReassigned(err error) bool {
	return errors.As(err, new(*ReassignedError))
}

var (
	errNoResponseYet = errors.New("no response yet")
	errInterrupted   = errors.New("interrupted by a state change")
)

// send writes the requests that may be sent now, and reports whether others are held back.
func (p *peer) send(x *exchange) (held bool, err error) {
	if err := p.connect(); err != nil {
		return false, err
	}
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	p.mu.Lock()
	p.gate = gate{p, x}
	p.sending = p.outbox.Take(p.sending[:0], &p.gate)
	held = p.outbox.Len() > 0
	p.mu.Unlock()
	if len(p.sending) == 0 {
		return held, nil
	}
	p.payload.encoder.reset()
	for i := range p.sending {
		r := &p.sending[i]
		p.writeRequest(x, r, p.viewOf(r))
		if p.w.Pending() < transport.PipelineBytes {
			continue
		}
		if err := p.flush(); err != nil {
			return held, err
		}
	}
	p.cfg.Faults.Pass()
	if err := p.flush(); err != nil {
		return held, err
	}
	if len(x.contributions) > 0 {
		p.cfg.Faults.At(fault.PushedHalf, x.version-1)
	}
	return held, nil
}

// reuseMemory frees the shared message buffer. Call it when all earlier requests are complete, or went over another
// connection.
func (p *peer) reuseMemory() {
	if p.memory != nil {
		p.w.Reuse()
	}
}

// flush writes the buffered frames.
func (p *peer) flush() error {
	if p.memory == nil { // A local server gets only headers, and may take long to process each. The leader detects a frozen server.
		p.waits.Add(1)
		defer p.waits.Add(-1)
	}
	return p.w.Flush()
}

// receive reads until every request has its response. timeout is the silence after which the server is pinged.
func (p *peer) receive(x *exchange, timeout time.Duration) error {
	if len(x.contributions) > 0 {
		p.cfg.Faults.At(fault.Pushed, x.version-1)
	}
	p.waits.Add(1)
	defer p.waits.Add(-1)
	for p.pending > 0 {
		if err := p.readHeader(timeout); err != nil {
			return err
		}
		p.cfg.Faults.Pass()
		if err := p.readResponse(x, &p.received); err != nil {
			return err
		}
		if len(x.contributions) > 0 {
			p.cfg.Faults.At(fault.AnsweredHalf, x.version-1)
		}
	}
	return nil
}

// readHeader reads the next header other than a pong into p.received, and pings a silent server. If timeout is below
// pingInterval, it returns errNoResponseYet instead of pinging, and the response may still arrive.
func (p *peer) readHeader(timeout time.Duration) error {
	for {
		if err := p.beginWait(timeout); err != nil {
			return err
		}
		if p.cfg.Faults.Drops(p.server.GetTaskId()) {
			p.injectLinkStall(timeout)
		}
		err := p.r.Next(&p.received)
		interrupted := p.endWait()
		p.gotFrame = p.gotFrame || err == nil
		switch {
		case err == nil && p.received.Type == training.FramePong:
			if p.received.PayloadBytes > 0 {
				return fmt.Errorf("%w: invalid ping response size: %d bytes", wire.ErrCorrupt, p.received.PayloadBytes)
			}
			if p.received.Flags&training.FlagSilent != 0 {
				p.cfg.Accuse(p.server.GetTaskId(), "no response to the node's relay")
			}
		case err == nil:
			return p.awaitPayload()
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case interrupted:
			return errInterrupted
		case timeout < pingInterval:
			return errNoResponseYet
		default:
			if err := p.ping(); err != nil {
				return err
			}
		}
	}
}

// ping checks that the server is alive. It sends nothing if the ping would wait behind other data, because the delivery
// of that data serves the same purpose.
func (p *peer) ping() error {
	if p.conn.HasBacklog() || !p.writeMu.TryLock() {
		return nil
	}
	defer p.writeMu.Unlock()
	ping := p.header(training.FramePing)
	p.w.Frame(&ping, nil)
	return p.flush()
}

// injectLinkStall injects a one-way link failure. It returns when the fault ends or the next read would fail.
func (p *peer) injectLinkStall(timeout time.Duration) {
	deadline := time.Now().Add(timeout)
	p.cfg.Faults.Hold(p.server.GetTaskId(), func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.interrupted || p.ctx.Err() != nil || !p.r.Idle() || time.Now().After(deadline)
	})
}

// awaitPayload clears the read deadline that was set for the header. It skips this if the payload is already buffered,
// because changing a deadline costs as much as a small frame.
func (p *peer) awaitPayload() error {
	if p.received.PayloadBytes == 0 || !p.r.Idle() {
		return nil
	}
	return p.conn.SetReadDeadline(time.Time{})
}
