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

// frozenSibling is a server with another one beside it that sends its challenge, and then only what the test says. It reads nothing.
type frozenSibling struct {
	*host
	coordinators
	accepted chan net.Conn
	accused  atomic.Bool
	lost     atomic.Pointer[weirv1.CopyReport]
}

func (f *frozenSibling) Tell(report *weirv1.TaskReport) {
	if report.GetAccusation().GetTaskId() == otherTask {
		f.accused.Store(true)
	}
}

func (f *frozenSibling) Deliver(_ context.Context, report *weirv1.TaskReport) error {
	if report.GetCopy().GetLost() != "" {
		f.lost.Store(report.GetCopy())
	}
	return nil
}

func withFrozenSibling(t *testing.T, config string, a *weirv1.Assignment, test func(t *testing.T, f *frozenSibling)) {
	synctest.Test(t, func(t *testing.T) {
		s, end := newTestServer(t, config)
		defer end()
		network := memnet.New()
		listener, err := network.Listen("other:1")
		if err != nil {
			t.Fatal(err)
		}
		f := &frozenSibling{host: s, accepted: make(chan net.Conn, 8)}
		s.cfg.Dial, s.session = network.Dial, f
		s.group.Go(func() error {
			_ = transport.Accept(s.ctx, listener, func(ctx context.Context, conn net.Conn) error { // It ends with the test.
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

// say lets the other server send some frames at once.
func (f *frozenSibling) say(t *testing.T, frames ...wire.Header) {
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

// take handles a worker's frame for partition 0.
func (f *frozenSibling) take(t *testing.T, from training.Peer, h wire.Header) {
	t.Helper()
	p, frame := f.gang.Load().partitions[0], server.Frame{From: from, Task: workerTask, Header: h}
	if h.Type == training.FramePush {
		p.mu.Lock()
		frame.Payload = p.core.Place(true)
		p.mu.Unlock()
	}
	var woken wakeList
	if err := f.handle(p, &frame, &woken); err != nil {
		t.Fatal(err)
	}
	woken.wake()
	synctest.Wait()
}

// held confirms version 0 of a partition in the session that fence 4 has begun.
func held(partition uint32) wire.Header {
	return wire.Header{Type: training.FrameHeld, Request: 4, Partition: partition}
}

// Where a partition has copies, for withCopies.
var here, both = []uint32{0}, []uint32{0, 1}

func TestAnswersLeaveWhateverEndsABurstOfASibling(t *testing.T) {
	for name, last := range map[string]wire.Header{"a pong": {Type: training.FramePong}, "a partition that is not here": held(7)} {
		withFrozenSibling(t, wide, withCopies(4, both, here), func(t *testing.T, f *frozenSibling) {
			worker := f.connect(&script{}).conn
			f.take(t, worker.peer, wire.Header{Type: training.FramePull})
			f.say(t, held(0), last)
			if len(worker.wake) == 0 {
				t.Errorf("%s: the answer to a pull stays in the queue", name)
			}
		})
	}
}

func TestSiblingThatFreezesBetweenTwoAnswersIsAccused(t *testing.T) {
	withFrozenSibling(t, wide, withCopies(4, both, both), func(t *testing.T, f *frozenSibling) {
		synctest.Wait()
		f.say(t, held(0))
		if time.Sleep(3 * siblingSilence); !f.accused.Load() {
			t.Error("partition 1 waits for a server that is not accused")
		}
	})
}

func TestSiblingThatFreezesAfterItsChallengeIsAccused(t *testing.T) {
	withFrozenSibling(t, wide, withCopies(4, here, here), func(t *testing.T, f *frozenSibling) {
		f.send(otherTask, &wire.Header{Type: training.FrameSum}, make([]byte, 1<<20)) // more than the network holds
		if time.Sleep(3 * siblingSilence); !f.accused.Load() {
			t.Error("it is not accused")
		}
	})
}

// A snapshot that waits keeps the version that it sends.
func TestSnapshotsEndWithTheirSibling(t *testing.T) {
	withFrozenSibling(t, wide, withCopies(4, here, here), func(t *testing.T, f *frozenSibling) {
		for range 2 { // The first one is being written when the second comes.
			f.send(otherTask, &wire.Header{Type: training.FrameSlot}, make([]byte, 2*maxWaitingBytes))
			synctest.Wait()
		}
		var waiting atomic.Int32
		for range 3 {
			waiting.Add(1)
			go func() {
				defer waiting.Add(-1)
				f.siblings.pace(otherTask)
			}()
		}
		if synctest.Wait(); waiting.Load() != 3 {
			t.Fatal("snapshots do not wait for a server that reads nothing")
		}
		without := withCopies(5, here, here)
		without.Servers = without.Servers[:1]
		if err := f.assign(without); err != nil {
			t.Fatal(err)
		}
		if synctest.Wait(); waiting.Load() > 0 {
			t.Errorf("%d snapshots wait for a server that has left the gang", waiting.Load())
		}
	})
}

// Training does not wait for a copy that joins, and without a quorum no assignment takes a frozen one off.
func TestUpdatesDoNotPileUpForAFrozenJoiningCopy(t *testing.T) {
	a := withCopies(4, here, here)
	a.Copies[0].Joining = proto.Uint32(1)
	withFrozenSibling(t, wide, a, func(t *testing.T, f *frozenSibling) {
		synctest.Wait()
		const most = 4 << 20
		f.siblings.maxBacklogBytes = most / 2
		for step := range uint64(most / (4 * f.gang.Load().partitions[0].length)) {
			f.take(t, 0, wire.Header{Type: training.FramePush, Version: step, Hi: 2, Records: 2})
		}
		time.Sleep(2 * lossPause)
		if report := f.lost.Load(); !strings.Contains(report.GetLost(), "behind") {
			t.Errorf("%d MiB of updates were made, and the report about the copy is %v", most>>20, report)
		}
	})
}
