package paramserver

import (
	"errors"
	"io"
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// wide has two partitions whose gradients are worth a helper.
const wide = `{"model": {"layers": [{"type": "dense", "units": 10000}]}, "data": {"schema": {"features": [{}], "classes": ["a", "b"]}}}`

// pushes returns a connection on which a worker has sent gradients of one value to both partitions for some training steps, and has asked
// for the versions that they make.
func pushes(t *testing.T, s *host, value float32, steps int) *script {
	nc := &script{}
	h := wire.Header{Fence: wire.Fence{Index: 3}, Lineage: 1}
	for step := range uint64(steps) {
		for index := range uint32(2) {
			gradient := slices.Repeat([]float32{value}, s.gang.Load().partitions[index].length)
			if 4*len(gradient) < helpedBytes {
				t.Fatalf("%d values are not worth a helper", len(gradient))
			}
			push := h
			push.Type, push.Version, push.Partition, push.Hi, push.Records = training.FramePush, step, index, 2, 1
			nc.say(t, push, wire.Bytes(gradient))
			pull := h
			pull.Type, pull.Version, pull.Partition, pull.Request = training.FramePull, step+1, index, step+1
			nc.say(t, pull)
		}
	}
	return nc
}

// TestFramesKeepTheirOrderBesideEachOther answers each pull with the version that the push before it makes, whoever handles them.
func TestFramesKeepTheirOrderBesideEachOther(t *testing.T) {
	const steps = 20
	s, end := newTestServer(t, wide)
	defer end()
	r := s.connect(pushes(t, s, 1, steps))
	if err := r.run(t.Context()); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	if r.helper.given == 0 {
		t.Error("nobody helped")
	}
	r.conn.mu.Lock()
	defer r.conn.mu.Unlock()
	answered := make(map[[2]uint64]bool)
	for _, a := range r.conn.queue {
		if a.Header.Type != training.FrameValues || a.Header.Version != a.Header.Request {
			t.Errorf("partition %d answers %+v", a.Header.Partition, a.Header)
		}
		answered[[2]uint64{uint64(a.Header.Partition), a.Header.Version}] = true
	}
	if len(answered) != 2*steps {
		t.Errorf("%d answers, want %d", len(answered), 2*steps)
	}
}

// TestErrorsOfHelpersEndTheConnection pushes what nobody can add.
func TestErrorsOfHelpersEndTheConnection(t *testing.T) {
	s, end := newTestServer(t, wide)
	defer end()
	r := s.connect(pushes(t, s, float32(math.NaN()), 1))
	if err := r.run(t.Context()); !errors.Is(err, shard.ErrNotFinite) || !isPermanent(err) {
		t.Errorf("a gradient that is not a number: %v", err)
	}
}

// The reader waits for the helper between two pushes to one partition, and may handle the second one itself.
func TestAnswersOfTheHelperLeaveBeforeItRests(t *testing.T) {
	s, end := newTestServer(t, wide)
	defer end()
	r, p := s.connect(&script{}), s.gang.Load().partitions[0]
	r.helper.host, r.frame.Header = s, wire.Header{Type: training.FramePull, Fence: wire.Fence{Index: 3}}
	defer r.helper.end(nil)
	p.mu.Lock()
	r.helper.give(p, &r.frame, r.conn)
	r.helper.work <- errand{} // as wait does, before the helper has handled the frame
	p.mu.Unlock()
	if <-r.helper.reached; len(r.conn.wake) == 0 {
		t.Error("the answer stays in the queue")
	}
}
