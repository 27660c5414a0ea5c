package paramserver

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

// newUnconnectedClient returns a client that cannot reach any server and is canceled after a minute.
func newUnconnectedClient(t *testing.T, a *weirv1.Assignment) *Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	c, err := Connect(ctx, ClientConfig{
		TaskID: workerTask, NumParameters: 2, Accuse: func(string, string) {},
		Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed },
	}, a)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// attachPipe gives a peer an unbuffered connection, and returns the server's end.
func attachPipe(t *testing.T, p *peer) net.Conn {
	t.Helper()
	clientConn, serverConn := net.Pipe()
	t.Cleanup(func() { serverConn.Close() })
	p.cfg.Dial = func(context.Context, string) (net.Conn, error) { return clientConn, nil }
	go func() {
		w := transport.NewWriter(serverConn)
		w.Frame(&wire.Header{Type: training.FrameChallenge}, make([]byte, wire.NonceBytes))
		_, _ = serverConn.Read(make([]byte, 100)) // the preface; open reports any error
		_ = w.Flush()
	}()
	if err := p.open(p.patience()); err != nil {
		t.Fatal(err)
	}
	return serverConn
}

func TestFollowAfterFailedReadDoesNotPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newUnconnectedClient(t, withCopies(4, localOnly, localOnly))
		p := c.peers[0]
		attachPipe(t, p)
		p.conn.Close() // as the sending goroutine does after an error
		if p.readHeader(pingInterval) == nil {
			t.Fatal("read a frame from a closed connection")
		}
		p.disconnect()
		c.Follow(withCopies(5, localOnly, localOnly))
	})
}

// Coordinators do not send such an assignment, but the state holds one while a job is preempted.
func TestClientWaitsWhileNoServerLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newUnconnectedClient(t, withCopies(4, localOnly, localOnly))
		c.Follow(&weirv1.Assignment{Fence: &weirv1.Fence{Index: 5}, Lineage: 1, Replicas: 2, Partitions: 2})
		if _, err := c.Newest(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want to wait for the next assignment", err)
		}
	})
}

// Both servers share memory with the worker. The second loses its partition, regains it, and is then unreachable.
func TestRequestsStayWithTheirServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		remote := []uint32{1}
		c := newUnconnectedClient(t, withCopies(4, localOnly, remote))
		for _, task := range []string{serverTask, otherTask} {
			c.worker.Next(&worker.Event{Kind: worker.Connected, From: task}, &c.out)
		}
		for _, a := range []*weirv1.Assignment{withCopies(5, localOnly, localOnly), withCopies(6, localOnly, remote)} {
			c.Follow(a)
			if c.applyAssignment() != nil {
				t.Fatal("the client failed")
			}
		}
		if err := c.dispatch(&worker.Event{Kind: worker.Queried, Query: worker.Query{Type: training.FrameNewest}}); err != nil {
			t.Fatal(err)
		}
		p := c.parts[1].peer
		p.requeue(&c.current)
		if queued := p.outbox.Take(nil, &gate{p, &c.current}); len(queued) != 1 || queued[0].To != otherTask {
			t.Errorf("requests for the second server: %+v", queued)
		}
	})
}

// Earlier writes may have filled the socket buffers.
func TestSmallWriteHasDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newUnconnectedClient(t, withCopies(4, localOnly, localOnly)).peers[0]
		attachPipe(t, p)
		p.w.Frame(&wire.Header{Type: training.FramePull})
		if err := p.flush(); !errors.Is(p.explainLoss(err), errSilent) {
			t.Errorf("write to a server that does not read: got %v, want errSilent", err)
		}
	})
}

func TestMalformedResponsesAreRejected(t *testing.T) {
	other, err := proto.Marshal(&weirv1.Assignment{Fence: &weirv1.Fence{Index: 9}, Lineage: 1, Partitions: 1})
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range []wire.Type{training.FramePong, training.FrameRefused} {
		synctest.Test(t, func(t *testing.T) {
			p := newUnconnectedClient(t, withCopies(4, localOnly, localOnly)).peers[0]
			w := transport.NewWriter(attachPipe(t, p))
			w.Frame(&wire.Header{Type: kind}, other)
			go w.Flush()
			err := p.readHeader(pingInterval)
			if err == nil {
				err = p.readRefusal(&p.received)
			}
			if !errors.Is(err, wire.ErrCorrupt) {
				t.Errorf("frame of type %d with the assignment of another job: got %v, want ErrCorrupt", kind, err)
			}
		})
	}
}

// trickle calls move with 16 KiB at a time, ten times a second.
func trickle(b []byte, move func([]byte) (int, error)) {
	for piece := range slices.Chunk(b, 16<<10) {
		time.Sleep(100 * time.Millisecond)
		if _, err := move(piece); err != nil {
			return
		}
	}
}

// Each transfer takes 25 seconds.
func TestTransferThatAdvancesIsNeverAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newUnconnectedClient(t, withCopies(4, localOnly, localOnly)).peers[0]
		p.cfg.Accuse = func(_, reason string) { t.Errorf("the server was reported: %s", reason) }
		server, payload := attachPipe(t, p), make([]byte, 4<<20)
		frame := (&wire.Header{Type: training.FrameValues, PayloadBytes: uint32(len(payload))}).Append(nil)
		frame = append(frame, payload...)

		go trickle(make([]byte, len(frame)), func(b []byte) (int, error) { return io.ReadFull(server, b) })
		p.w.Frame(&wire.Header{Type: training.FramePush}, payload)
		if err := p.flush(); err != nil {
			t.Fatalf("push: %v", err)
		}

		go trickle(frame, server.Write)
		p.waits.Add(1)
		if err := errors.Join(p.readHeader(pingInterval), p.r.Payload(payload)); err != nil {
			t.Fatalf("pull: %v", err)
		}
	})
}

func TestPayloadThatStopsIsReportedAndAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newUnconnectedClient(t, withCopies(4, localOnly, localOnly)).peers[0]
		var reports atomic.Int32
		p.cfg.Accuse = func(string, string) { reports.Add(1) }
		go attachPipe(t, p).Write((&wire.Header{Type: training.FrameValues, PayloadBytes: 1 << 20}).Append(nil))
		p.waits.Add(1)
		err := errors.Join(p.readHeader(pingInterval), p.r.Discard())
		if err = p.explainLoss(err); !errors.Is(err, errSilent) || reports.Load() != 8 {
			t.Errorf("got %v after %d reports, want errSilent after 8", err, reports.Load())
		}
	})
}
