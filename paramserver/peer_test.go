package paramserver

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/link"
	"github.com/weir-ml/weir/internal/wire"
	"github.com/weir-ml/weir/training"
)

// unconnected returns a client that reaches no server, until a minute has passed.
func unconnected(t *testing.T, a *weirv1.Assignment) *Client {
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

// pipe gives a peer a connection without any buffer, and returns the server's end.
func pipe(t *testing.T, p *peer) net.Conn {
	t.Helper()
	near, far := net.Pipe()
	t.Cleanup(func() { far.Close() })
	p.cfg.Dial = func(context.Context, string) (net.Conn, error) { return near, nil }
	go func() {
		w := link.NewWriter(far)
		w.Frame(&wire.Header{Type: training.FrameChallenge}, make([]byte, wire.NonceBytes))
		_, _ = far.Read(make([]byte, 100)) // the preface; open meets any error
		_ = w.Flush()
	}()
	if err := p.open(); err != nil {
		t.Fatal(err)
	}
	return far
}

func TestAssignmentComesAfterAWaitThatCouldNotBegin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, withCopies(4, here, here))
		p := c.peers[0]
		pipe(t, p)
		p.conn.Close() // as the goroutine does that sends, after an error
		if p.next(quiet) == nil {
			t.Fatal("a closed connection has a frame")
		}
		p.disconnect()
		c.Follow(withCopies(5, here, here))
	})
}
