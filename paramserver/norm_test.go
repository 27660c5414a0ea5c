package paramserver

import (
	"context"
	"net"
	"testing"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// Partition 0 moves away while partition 1 reduces its step. The server must not mistake its partial norm for the
// total.
func TestNormIsNotSettledUnderAnOlderAssignment(t *testing.T) {
	s, cleanup := newTestServer(t, testConfigs[0])
	defer cleanup()
	s.cfg.Dial = func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
	old := s.gang.Load()
	p, out := old.partitions[1], s.getOut()
	push := wire.Header{Type: training.FramePush, Fence: old.fence, Partition: 1, Hi: 2, Records: 2}
	if err := p.core.Handle(&server.Frame{Task: workerTask, Header: push, Payload: p.core.PushBuffer(true)}, out); err != nil {
		t.Fatal(err)
	}
	if err := s.assign(withCopies(4, []uint32{1}, []uint32{0})); err != nil {
		t.Fatal(err)
	}
	if err := s.finishCall(p, old, out, new(wakeList), nil); err != nil {
		t.Fatal(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.core.State().Version() != 0 {
		t.Error("partition 1 was updated without the norm of partition 0")
	}
}
