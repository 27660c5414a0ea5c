package paramserver

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/link"
	"github.com/weir-ml/weir/internal/wire"
	"github.com/weir-ml/weir/training"
)

// greeted returns a worker's end of a connection without any buffer, and a channel that is closed when the server has let go of it.
func greeted(t *testing.T, s *host) (conn net.Conn, ended chan struct{}) {
	t.Helper()
	conn, far := net.Pipe()
	t.Cleanup(func() { conn.Close() })
	ended = make(chan struct{})
	go func() {
		defer close(ended)
		_ = s.serve(s.ctx, far) // Every connection ends with an error.
	}()
	r, nonce := link.NewReader(conn), make([]byte, wire.NonceBytes)
	if err := errors.Join(r.Next(new(wire.Header)), r.Payload(nonce)); err != nil {
		t.Fatal(err)
	}
	write(t, conn, wire.Header{Type: training.FrameHello}, prove(testAssignment().Secret, nonce, workerTask), []byte(workerTask))
	return conn, ended
}

func write(t *testing.T, conn net.Conn, h wire.Header, payload ...[]byte) {
	t.Helper()
	w := link.NewWriter(conn)
	w.Frame(&h, payload...)
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

func TestReaderAndWriterEndEachOther(t *testing.T) {
	pull := wire.Header{Type: training.FramePull, Fence: wire.Fence{Index: 3}, Lineage: 1}
	for name, breakOff := range map[string]func(t *testing.T, conn net.Conn){
		"a wrong frame comes while an answer is not read": func(t *testing.T, conn net.Conn) {
			write(t, conn, pull)
			wrong := pull
			wrong.Partition = 9
			write(t, conn, wrong)
		},
		"the worker ends while its frame waits for an assignment": func(t *testing.T, conn net.Conn) {
			early := pull
			early.Fence.Index++
			write(t, conn, early)
			conn.Close()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, end := newTestServer(t, wide)
			defer end()
			conn, ended := greeted(t, s)
			breakOff(t, conn)
			select {
			case <-ended:
			case <-time.After(time.Minute):
				t.Errorf("%s: the server keeps the connection", name)
			}
		})
	}
}
