package paramserver

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// frozenPeer is a server under test plus a fake peer server, which never reads and sends only its challenge and
// scripted frames.
type frozenPeer struct {
	*host
	nopSession
	accepted chan net.Conn
	reported atomic.Bool
	lost     atomic.Pointer[weirv1.CopyReport]
}

func (f *frozenPeer) Tell(report *weirv1.TaskReport) {
	if report.GetAccusation().GetTaskId() == otherTask {
		f.reported.Store(true)
	}
}

func (f *frozenPeer) Deliver(_ context.Context, report *weirv1.TaskReport) error {
	if report.GetCopy().GetLost() != "" {
		f.lost.Store(report.GetCopy())
	}
	return nil
}

func withFrozenPeer(t *testing.T, config string, a *weirv1.Assignment, test func(t *testing.T, f *frozenPeer)) {
	synctest.Test(t, func(t *testing.T) {
		s, cleanup := newTestServer(t, config)
		defer cleanup()
		network := memnet.New()
		listener, err := network.Listen("other:1")
		if err != nil {
			t.Fatal(err)
		}
		f := &frozenPeer{host: s, accepted: make(chan net.Conn, 8)}
		s.cfg.Dial, s.session = network.Dial, f
		s.group.Go(func() error {
			_ = transport.Accept(s.ctx, listener, func(ctx context.Context, conn net.Conn) error { // It stops with the test.
				w := transport.NewWriter(conn)
				w.Frame(&wire.Header{Type: training.FrameChallenge}, make([]byte, wire.NonceBytes))
				err := w.Flush()
				f.accepted <- conn
				<-ctx.Done()
				return err
			})
			return nil
		})
		if err := s.assign(a); err != nil {
			t.Fatal(err)
		}
		test(t, f)
	})
}

// sendFromPeer sends frames from the fake peer in one write.
func (f *frozenPeer) sendFromPeer(t *testing.T, frames ...wire.Header) {
	t.Helper()
	w := transport.NewWriter(<-f.accepted)
	for i := range frames {
		w.Frame(&frames[i])
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

// handleWorkerFrame handles a worker's frame for partition 0.
func (f *frozenPeer) handleWorkerFrame(t *testing.T, from training.Peer, h wire.Header) {
	t.Helper()
	p, frame := f.gang.Load().partitions[0], server.Frame{From: from, Task: workerTask, Header: h}
	if h.Type == training.FramePush {
		p.mu.Lock()
		frame.Payload = p.core.PushBuffer(true)
		p.mu.Unlock()
	}
	var wakeups wakeList
	if err := f.handle(p, &frame, &wakeups); err != nil {
		t.Fatal(err)
	}
	wakeups.wake()
	synctest.Wait()
}

// ack acknowledges version 0 of a partition in session 4.
func ack(partition uint32) wire.Header {
	return wire.Header{Type: training.FrameAck, Request: 4, Partition: partition}
}

// Copy lists for withCopies.
var localOnly, localAndPeer = []uint32{0}, []uint32{0, 1}

func TestResponsesAreFlushedAfterAnyAckBurst(t *testing.T) {
	for name, last := range map[string]wire.Header{"a pong": {Type: training.FramePong}, "a partition that is not here": ack(7)} {
		withFrozenPeer(t, wideModel, withCopies(4, localAndPeer, localOnly), func(t *testing.T, f *frozenPeer) {
			worker := f.connect(&scriptedConn{}).conn
			f.handleWorkerFrame(t, worker.peer, wire.Header{Type: training.FramePull})
			f.sendFromPeer(t, ack(0), last)
			if len(worker.wake) == 0 {
				t.Errorf("%s: the response to a pull was not flushed", name)
			}
		})
	}
}

func TestPeerFrozenBetweenAcksIsReported(t *testing.T) {
	withFrozenPeer(t, wideModel, withCopies(4, localAndPeer, localAndPeer), func(t *testing.T, f *frozenPeer) {
		synctest.Wait()
		f.sendFromPeer(t, ack(0))
		time.Sleep(3 * time.Second)
		if !f.reported.Load() {
			t.Error("the server that blocks partition 1 was not reported")
		}
	})
}

func TestPeerFrozenAfterChallengeIsReported(t *testing.T) {
	withFrozenPeer(t, wideModel, withCopies(4, localOnly, localOnly), func(t *testing.T, f *frozenPeer) {
		f.send(otherTask, &wire.Header{Type: training.FrameSum}, make([]byte, 1<<20)) // more than the network buffers
		time.Sleep(3 * time.Second)
		if !f.reported.Load() {
			t.Error("the frozen server was not reported")
		}
	})
}

// A throttled snapshot pins its version, so it must not wait forever.
func TestThrottledSnapshotsStopWhenPeerLeaves(t *testing.T) {
	withFrozenPeer(t, wideModel, withCopies(4, localOnly, localOnly), func(t *testing.T, f *frozenPeer) {
		for range 2 { // The second is queued while the first is being written.
			f.send(otherTask, &wire.Header{Type: training.FrameSlot}, make([]byte, 2*maxWaitingBytes))
			synctest.Wait()
		}
		var waiting atomic.Int32
		for range 3 {
			waiting.Add(1)
			go func() {
				defer waiting.Add(-1)
				f.links.throttle(otherTask)
			}()
		}
		synctest.Wait()
		if waiting.Load() != 3 {
			t.Fatal("snapshots do not wait for a server that reads nothing")
		}
		withoutPeer := withCopies(5, localOnly, localOnly)
		withoutPeer.Servers = withoutPeer.Servers[:1]
		if err := f.assign(withoutPeer); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if waiting.Load() > 0 {
			t.Errorf("%d snapshots wait for a server that has left the gang", waiting.Load())
		}
	})
}

// Training does not wait for a joining copy, and without a quorum no assignment removes a frozen one.
func TestBacklogOfFrozenJoiningCopyIsBounded(t *testing.T) {
	a := withCopies(4, localOnly, localOnly)
	a.Copies[0].Joining = proto.Uint32(1)
	withFrozenPeer(t, wideModel, a, func(t *testing.T, f *frozenPeer) {
		synctest.Wait()
		const limit = 4 << 20
		f.links.maxBacklogBytes = limit / 2
		for step := range uint64(limit / (4 * f.gang.Load().partitions[0].length)) {
			f.handleWorkerFrame(t, 0, wire.Header{Type: training.FramePush, Version: step, Hi: 2, Records: 2})
		}
		time.Sleep(2 * lossReportDelay)
		if report := f.lost.Load(); !strings.Contains(report.GetLost(), "behind") {
			t.Errorf("after %d MiB of updates: got report %v, want a lost copy", limit>>20, report)
		}
	})
}
