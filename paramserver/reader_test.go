package paramserver

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// dialAuthenticated returns the worker's end of an unbuffered connection after the handshake, and a channel that is
// closed when the server is done with it.
func dialAuthenticated(t *testing.T, s *host) (conn net.Conn, done chan struct{}) {
	t.Helper()
	conn, serverConn := net.Pipe()
	t.Cleanup(func() { conn.Close() })
	done = make(chan struct{})
	go func() {
		defer close(done)
		_ = s.serve(s.ctx, serverConn) // Every connection ends with an error.
	}()
	r, nonce := transport.NewReader(conn), make([]byte, wire.NonceBytes)
	if err := errors.Join(r.Next(new(wire.Header)), r.Payload(nonce)); err != nil {
		t.Fatal(err)
	}
	write(t, conn, wire.Header{Type: training.FrameHello}, prove(testAssignment().Secret, nonce, workerTask), []byte(workerTask))
	return conn, done
}

func write(t *testing.T, conn net.Conn, h wire.Header, payload ...[]byte) {
	t.Helper()
	w := transport.NewWriter(conn)
	w.Frame(&h, payload...)
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

func TestReaderAndWriterStopEachOther(t *testing.T) {
	pull := wire.Header{Type: training.FramePull, Fence: wire.Fence{Index: 3}, Lineage: 1}
	for name, interrupt := range map[string]func(t *testing.T, conn net.Conn){
		"an invalid frame arrives while a response is unread": func(t *testing.T, conn net.Conn) {
			write(t, conn, pull)
			invalid := pull
			invalid.Partition = 9
			write(t, conn, invalid)
		},
		"the worker exits while its frame waits for an assignment": func(t *testing.T, conn net.Conn) {
			futureFence := pull
			futureFence.Fence.Index++
			write(t, conn, futureFence)
			conn.Close()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, cleanup := newTestServer(t, wideModel)
			defer cleanup()
			conn, done := dialAuthenticated(t, s)
			interrupt(t, conn)
			select {
			case <-done:
			case <-time.After(time.Minute):
				t.Errorf("%s: the server keeps the connection", name)
			}
		})
	}
}

// A closing connection withdraws its pulls through the current gang and then unmaps their memory. The gang must
// therefore stay current while any of its partitions can respond.
func TestGangStaysCurrentUntilPartitionsClose(t *testing.T) {
	s, end := newTestServer(t, wideModel)
	defer end()
	old := s.gang.Load()
	var whileClosing *gang
	p := old.partitions[0]
	push := server.Frame{
		Task: workerTask, Header: wire.Header{Type: training.FramePush, Fence: old.fence, Hi: 1},
		Payload: server.Payload{Dense: make([]float32, p.length), Borrowed: true, Release: func() { whileClosing = s.gang.Load() }},
	}
	next := testAssignment()
	next.Fence.Index, next.Lineage = 4, 2
	if err := errors.Join(s.handle(p, &push, new(wakeList)), s.assign(next)); err != nil {
		t.Fatal(err)
	}
	if whileClosing != old {
		t.Error("a partition was closed after its gang was replaced")
	}
}

func TestMalformedReplicationFramesCloseConnection(t *testing.T) {
	for name, c := range map[string]struct {
		header wire.Header
		bytes  int
	}{
		"partial value":    {wire.Header{Type: training.FrameSum}, 3},
		"unknown table":    {wire.Header{Type: training.FrameTable, Lo: 1}, 0},
		"overflowing size": {wire.Header{Type: training.FrameTable, Hi: 1 << 30, Records: 1<<32 - 6}, 0},
	} {
		s, end := newTestServer(t, testConfigs[0])
		if err := s.assign(withCopies(4, []uint32{1, 0}, []uint32{1, 0})); err != nil {
			t.Fatal(err)
		}
		nc := &scriptedConn{}
		nc.addFrame(t, wire.Header{Type: training.FrameSnapshot, Lineage: 1}, []byte("{}"))
		c.header.Lineage = 1
		nc.addFrame(t, c.header, make([]byte, c.bytes))
		r := s.connect(nc)
		r.frame.Task = otherTask
		if err := r.run(t.Context()); errors.Is(err, io.EOF) || isPermanent(err) {
			t.Errorf("%s: %v", name, err)
		}
		end()
	}
}

func TestOldFramesAreRefused(t *testing.T) {
	for _, kind := range []wire.Type{training.FramePull, training.FrameFetch} {
		for name, h := range map[string]wire.Header{
			"lineage": {Type: kind, Fence: wire.Fence{Index: 3}},
			"fence":   {Type: kind, Fence: wire.Fence{Index: 3}, Lineage: 1}, // in a gang without replication
		} {
			s, end := newTestServer(t, testConfigs[1])
			next := testAssignment()
			next.Fence.Index++
			if err := s.assign(next); err != nil {
				t.Fatal(err)
			}
			nc := &scriptedConn{}
			nc.addFrame(t, h)
			r := s.connect(nc)
			err := r.run(t.Context())
			if queue := r.conn.queue; !errors.Is(err, io.EOF) || len(queue) != 1 || queue[0].Header.Type != training.FrameRefused || len(queue[0].Bytes) == 0 {
				t.Errorf("frame of type %d with an old %s: got %v and responses %+v", kind, name, err, queue)
			}
			end()
		}
	}
}
