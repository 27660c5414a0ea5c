package memnet_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/test/memnet"
)

// connPair returns the two ends of a connection from host "a" to a listener on host "b".
func connPair(t *testing.T, n *memnet.Network) (client, server net.Conn) {
	t.Helper()
	l, err := n.Listen("b:0")
	if err != nil {
		t.Fatal(err)
	}
	client, err = n.Host("a").Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if server, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return client, server
}

func TestBytesArriveInOrderBeforeEOF(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := connPair(t, memnet.New())
		sent := bytes.Repeat([]byte("0123456789abcdef"), 1<<16) // four times the connection's buffer
		go func() {
			if _, err := client.Write(sent); err != nil {
				t.Error(err)
			}
			client.Close()
		}()
		got, err := io.ReadAll(server)
		if err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("read %d bytes, %v; want %d", len(got), err, len(sent))
		}
		if _, err := server.Write([]byte("x")); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("write to a closed peer: %v", err)
		}
	})
}

func TestDeadlineInterruptsReadAndCanBeReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := connPair(t, memnet.New())
		start := time.Now()
		client.SetReadDeadline(start.Add(time.Second))
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("read: %v", err)
		}
		if elapsed := time.Since(start); elapsed != time.Second {
			t.Fatalf("waited %v", elapsed)
		}
		client.SetReadDeadline(time.Time{})
		time.AfterFunc(time.Hour, func() { server.Write([]byte("x")) })
		if n, err := client.Read(make([]byte, 1)); n != 1 || err != nil {
			t.Fatalf("read after the deadline was lifted: %d, %v", n, err)
		}
	})
}

func TestLatencyDelaysDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		n.SetLatency(30 * time.Millisecond)
		client, server := connPair(t, n)
		start := time.Now()
		for range 3 { // in flight at the same time
			if _, err := client.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
		}
		client.Close()
		got, err := io.ReadAll(server)
		if err != nil || string(got) != "xxx" || time.Since(start) != 30*time.Millisecond {
			t.Fatalf("read %q, %v after %v", got, err, time.Since(start))
		}
	})
}

func TestIsolatedHostIsCutOffUntilItRejoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		client, server := connPair(t, n)
		n.Isolate("b")
		for _, c := range []net.Conn{client, server} {
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Fatalf("read on a cut connection: %v", err)
			}
		}
		if _, err := n.Host("a").Dial(t.Context(), server.LocalAddr().String()); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("dial to an isolated host: %v", err)
		}
		n.Rejoin("b")
		if _, err := n.Host("a").Dial(t.Context(), server.LocalAddr().String()); err != nil {
			t.Fatalf("dial after rejoin: %v", err)
		}
	})
}

func TestStalledHostReceivesDataAfterResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		client, server := connPair(t, n)
		n.Stall("b")
		if _, err := client.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		client.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("read from a stalled host: got %v, want a timeout", err)
		}
		start := time.Now()
		time.AfterFunc(time.Hour, func() { n.Resume("b") })
		if got, err := server.Read(make([]byte, 2)); got != 1 || err != nil || time.Since(start) != time.Hour {
			t.Errorf("read %d bytes after %v: %v", got, time.Since(start), err)
		}
		client.SetReadDeadline(time.Time{})
		n.Stall("b")
		time.AfterFunc(time.Second, func() { client.Close() })
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("read after a local Close: %v", err)
		}
	})
}

func TestClosedListenerFreesItsAddress(t *testing.T) {
	n := memnet.New()
	l, err := n.Listen("b:80")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Listen("b:80"); !errors.Is(err, syscall.EADDRINUSE) {
		t.Fatalf("second listener: %v", err)
	}
	l.Close()
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Fatalf("accept: %v", err)
	}
	if _, err := n.Dial(context.Background(), "b:80"); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("dial: %v", err)
	}
	if _, err := n.Listen("b:80"); err != nil {
		t.Fatal(err)
	}
}
