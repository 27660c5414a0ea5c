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

// wideModel is a model whose two partitions are large enough for the helper.
const wideModel = `{"model": {"layers": [{"type": "dense", "units": 10000}]}, "data": {"schema": {"features": [{}], "classes": ["a", "b"]}}}`

// connWithPushes returns a connection with a push of a constant gradient and a pull for both partitions in each step.
func connWithPushes(t *testing.T, s *host, value float32, steps int) *scriptedConn {
	nc := &scriptedConn{}
	h := wire.Header{Fence: wire.Fence{Index: 3}, Lineage: 1}
	for step := range uint64(steps) {
		for index := range uint32(2) {
			gradient := slices.Repeat([]float32{value}, s.gang.Load().partitions[index].length)
			if 4*len(gradient) < minHelperBytes {
				t.Fatalf("%d values are too few for the helper", len(gradient))
			}
			push := h
			push.Type, push.Version, push.Partition, push.Hi, push.Records = training.FramePush, step, index, 2, 1
			nc.addFrame(t, push, wire.Bytes(gradient))
			pull := h
			pull.Type, pull.Version, pull.Partition, pull.Request = training.FramePull, step+1, index, step+1
			nc.addFrame(t, pull)
		}
	}
	return nc
}

// Each pull must return the version that the preceding push produces, whichever goroutine handles them.
func TestHelperPreservesPartitionOrder(t *testing.T) {
	const steps = 20
	s, end := newTestServer(t, wideModel)
	defer end()
	r := s.connect(connWithPushes(t, s, 1, steps))
	if err := r.run(t.Context()); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	if len(r.helpers) == 0 || r.helpers[0].submitted == 0 {
		t.Error("the helper was not used")
	}
	r.conn.mu.Lock()
	defer r.conn.mu.Unlock()
	responded := make(map[[2]uint64]bool)
	for _, resp := range r.conn.queue {
		if resp.Header.Type != training.FrameValues || resp.Header.Version != resp.Header.Request {
			t.Errorf("partition %d responded with %+v", resp.Header.Partition, resp.Header)
		}
		responded[[2]uint64{uint64(resp.Header.Partition), resp.Header.Version}] = true
	}
	if len(responded) != 2*steps {
		t.Errorf("got %d responses, want %d", len(responded), 2*steps)
	}
}

func TestHelperErrorClosesConnection(t *testing.T) {
	s, end := newTestServer(t, wideModel)
	defer end()
	r := s.connect(connWithPushes(t, s, float32(math.NaN()), 1))
	if err := r.run(t.Context()); !errors.Is(err, shard.ErrNotFinite) || !isPermanent(err) {
		t.Errorf("NaN gradient: got %v, want a permanent ErrNotFinite", err)
	}
}

// The reader waits for the helper between two pushes to one partition, and may handle the second one itself.
func TestHelperFlushesAtBarrier(t *testing.T) {
	s, end := newTestServer(t, wideModel)
	defer end()
	r, p := s.connect(&scriptedConn{}), s.gang.Load().partitions[0]
	h := &helper{host: s}
	r.frame.Header = wire.Header{Type: training.FramePull, Fence: wire.Fence{Index: 3}}
	defer h.stop(nil)
	p.mu.Lock()
	h.submit(p, &r.frame, r.conn)
	h.jobs <- helperJob{} // as wait does, before the helper has handled the frame
	p.mu.Unlock()
	<-h.barrier
	if len(r.conn.wake) == 0 {
		t.Error("the response was not flushed")
	}
}
