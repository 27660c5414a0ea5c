package paramserver

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/linkfail"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

// isRemote reports whether payloads go through the connection, as far as is known.
func (p *peer) isRemote() bool { return p.memory == nil }

// open dials the server, reads its challenge, and starts to watch the connection.
func (p *peer) open(patience patience) error {
	server := p.destination()
	dial := server.Dial
	if p.via == "" {
		defer p.reportAfter(transport.FallbackTime + pingInterval)() // Until then the network may only block raw frames (W6).
		server.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			defer p.reportAfter(linkfail.ReportAfter)()
			return dial(ctx, address)
		}
	}
	stream, err := server.Open(p.ctx)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn, p.r, p.w = stream, stream.Reader, transport.NewWriter(stream)
	p.r.Meter, p.w.Meter = p.cfg.Meter, p.cfg.Meter
	p.watchdog = startWatchdog(p.ctx, stream, patience)
	p.cfg.Meter.Watch(stream, transport.Socket(stream))
	return nil
}

// reportAfter reports the server as unresponsive after a delay, and then once a second until stop is called. The report
// cannot wait for a connection attempt to fail: that may take ten seconds, and new assignments may interrupt every
// attempt before it ends.
func (p *peer) reportAfter(delay time.Duration) (stop func()) {
	if !p.failingSince.IsZero() { // The leader acts only on reports without a gap.
		delay = linkfail.ReportEvery
	}
	ctx, cancel := context.WithCancel(p.ctx)
	server, start := p.server.GetTaskId(), time.Now()
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for ; wait.Sleep(ctx, delay); delay = linkfail.ReportEvery {
			p.cfg.Accuse(server, fmt.Sprintf("no connection for %v", time.Since(start).Round(time.Second)))
		}
	})
	return func() {
		cancel()
		reporter.Wait()
	}
}

// connect opens the connection if there is none.
func (p *peer) connect() error {
	if p.conn != nil {
		return nil
	}
	if !p.beginDial() {
		return errInterrupted
	}
	defer p.endDial()
	if err := p.open(p.patience()); err != nil {
		return err
	}
	p.cfg.Faults.At(fault.ServersConnected, fault.LatestVersion)
	secret := p.secret
	if secret == nil {
		secret = p.assignment.GetSecret()
	}
	hello := wire.Header{Type: training.FrameHello, Version: p.cfg.RowMemory.Least, Digest: p.cfg.RowMemory.Enough}
	proof := append(prove(secret, p.conn.Nonce, p.cfg.TaskID), p.cfg.TaskID...)
	if unix, ok := p.conn.Conn.(*net.UnixConn); !ok || p.share(unix, hello, proof) != nil {
		p.w.Frame(&hello, proof)
	}
	if p.via != "" {
		p.w.Frame(&wire.Header{Type: training.FrameRoute}, []byte(p.server.GetTaskId()))
	}
	return nil // The hello is flushed with the first requests.
}

// scratchBytes is the size of the shared message buffer, which fits a request and a response of maximum size. Only
// touched pages use memory.
const scratchBytes = 2 * wire.MaxPayloadBytes

// share sends the hello to a server on this machine, together with the shared memory (W2).
func (p *peer) share(conn *net.UnixConn, hello wire.Header, proof []byte) error {
	var b bytes.Buffer
	w := transport.NewWriter(&b)
	w.Frame(&hello, proof)
	if err := w.Flush(); err != nil {
		return err
	}
	memory, err := shm.New(scratchBytes)
	if err != nil {
		return err
	}
	shared, all := transport.Shared{Scratch: memory.Bytes()}, []*shm.Memory{memory}
	if v := p.vectors; v != nil {
		shared.Vectors, all = v.memory.Bytes(), append(all, v.memory)
	}
	if err := shm.Send(conn, b.Bytes(), all...); err != nil {
		return errors.Join(err, memory.Close())
	}
	p.memory = memory
	p.r.Share(shared)
	p.w.Share(shared)
	if c := p.client; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.worker.Next(&worker.Event{Kind: worker.Connected, From: p.server.GetTaskId()}, &p.out)
	}
	return nil
}

func (p *peer) disconnect() {
	p.outbox.Clear()
	if p.conn == nil {
		return
	}
	p.watchdog.stop()
	_ = p.conn.Close() // No I/O is in progress.
	if c := p.client; c != nil {
		for i := range c.parts {
			if c.parts[i].peer == p {
				c.parts[i].pulled = false
			}
		}
	}
	p.vectors.retire(p.memory)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn, p.memory, p.watchdog = nil, nil, nil
}

const (
	proofBytes   = sha256.Size
	maxTaskBytes = 1 << 10
	// maxAssignmentBytes bounds the payload of a refusal. It fits a few thousand tasks.
	maxAssignmentBytes = 1 << 20
	countBytes         = 4 + 8
	maxCountsBytes     = 1 << 20
	// maxRowBytes bounds the rows in one response, so that they fit in a frame with the dense values.
	maxRowBytes = wire.MaxPayloadBytes / 2
)

// prove returns an HMAC that proves that a task has the gang's secret, without revealing the secret.
func prove(secret, nonce []byte, taskID string) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write(nonce)
	mac.Write([]byte(taskID))
	return mac.Sum(nil)
}

// withoutSecret encodes an assignment for a refusal.
func withoutSecret(a *weirv1.Assignment) ([]byte, error) {
	redacted := proto.CloneOf(a)
	redacted.Secret = nil
	return proto.Marshal(redacted)
}
