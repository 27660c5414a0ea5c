package paramserver

import (
	"context"
	"errors"
	"net"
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
	if err := p.open(); err != nil {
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
			if c.Follow(a); c.applyAssignment() != nil {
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
		if err := p.flush(); !errors.Is(err, errStuck) {
			t.Errorf("write to a server that does not read: got %v, want errStuck", err)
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
