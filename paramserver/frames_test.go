package paramserver

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/allocs"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// scriptedConn is a connection whose input is prepared in advance.
type scriptedConn struct {
	net.Conn
	in, out bytes.Buffer
}

func (s *scriptedConn) Read(b []byte) (int, error)  { return s.in.Read(b) }
func (s *scriptedConn) Write(b []byte) (int, error) { return s.out.Write(b) }
func (s *scriptedConn) Close() error                { return nil }
func (s *scriptedConn) SetDeadline(time.Time) error { return nil }

// addFrame appends a frame to the input.
func (s *scriptedConn) addFrame(tb testing.TB, h wire.Header, payload ...[]byte) {
	tb.Helper()
	w := transport.NewWriter(&s.in)
	w.Frame(&h, payload...)
	if err := w.Flush(); err != nil {
		tb.Fatal(err)
	}
}

// nopSession accepts and discards every report.
type nopSession struct{}

func (nopSession) Orders() <-chan *weirv1.TaskOrder                  { return nil }
func (nopSession) Tell(*weirv1.TaskReport)                           {}
func (nopSession) Deliver(context.Context, *weirv1.TaskReport) error { return nil }

const (
	serverTask = "run/train/1/ps/0/1"
	otherTask  = "run/train/1/ps/1/1"
	workerTask = "run/train/1/worker/0/1"
)

// testConfigs enable different sets of frames. All have two partitions, and those with a table have one dense value in
// each.
var testConfigs = []string{
	`{"model": {}, "clip_norm": 1, "data": {"schema": {"features": [{}], "categories": ["city"], "classes": ["a", "b"]}}}`,
	`{"model": {"layers": [{"type": "dense", "units": 4}]}, "model_parallel": {"shards": 2, "split": "layers"}, "data": {"schema": {"features": [{}], "classes": ["a", "b"]}}}`,
	`{"model": {}, "mode": "ssp", "staleness": 1, "replicas": 2, "data": {"schema": {"features": [{}], "categories": ["city"], "classes": ["a", "b"]}}}`,
	`{"model": {}, "codec": "int8", "table": {"admit_after": 2}, "data": {"schema": {"features": [{}], "categories": ["city"], "classes": ["a", "b"]}}}`,
}

func testAssignment() *weirv1.Assignment {
	return &weirv1.Assignment{
		Training: "run/train", Fence: &weirv1.Fence{Index: 3}, Lineage: 1, Replicas: 2, Partitions: 2, Secret: []byte("secret"),
		Servers: []*weirv1.Member{{TaskId: serverTask, Indices: []uint32{0, 1}}},
	}
}

// withCopies returns a later assignment with the given copy lists. Index 0 is the server under test, and 1 is another
// server.
func withCopies(fence uint64, copyLists ...[]uint32) *weirv1.Assignment {
	a := testAssignment()
	a.Fence.Index, a.Servers = fence, []*weirv1.Member{{TaskId: serverTask}, {TaskId: otherTask, Address: "other:1"}}
	for _, indices := range copyLists {
		a.Copies = append(a.Copies, &weirv1.Copies{Fence: a.Fence, Listed: indices})
	}
	return a
}

// newTestServer returns a server without a listener, and a function that stops its goroutines.
func newTestServer(tb testing.TB, config string) (s *host, cleanup func()) {
	tb.Helper()
	ctx, cancel := context.WithCancel(tb.Context())
	store, err := blob.Open(ctx, "mem://")
	if err != nil {
		tb.Fatal(err)
	}
	s = newHost(Config{Store: store, TaskID: serverTask, Logger: slog.New(slog.DiscardHandler)}, nopSession{})
	if s.checkpoints, err = checkpoint.NewWriter(store); err != nil {
		tb.Fatal(err)
	}
	s.group, s.ctx = errgroup.WithContext(ctx)
	config = edit.First(config, "{", `{"optimizer": {"name": "adagrad", "rate": 0.1},`)
	for _, order := range []*weirv1.TaskOrder{
		{Order: &weirv1.TaskOrder_Spec{Spec: &weirv1.TaskSpec{Config: config, Seed: 1}}},
		{Order: &weirv1.TaskOrder_Assignment{Assignment: testAssignment()}},
	} {
		if err := s.handleOrder(order); err != nil {
			tb.Fatal(err)
		}
	}
	return s, func() {
		cancel()
		if err := s.group.Wait(); err != nil && !isPermanent(err) {
			tb.Errorf("the server ended with %v", err)
		}
	}
}

// connect returns the server's reader for a connection.
func (s *host) connect(nc *scriptedConn) *reader {
	c := &conn{Conn: nc, wake: make(chan struct{}, 1), out: transport.NewWriter(nc)}
	s.conns.add(c)
	return &reader{host: s, frame: server.Frame{From: c.peer, Task: workerTask}, conn: c, frames: transport.NewReader(nc), lastPull: make(map[uint32]*lookup)}
}

// FuzzHello sends an arbitrary first frame. Only a hello with proof of the secret may be accepted.
func FuzzHello(f *testing.F) {
	f.Add(uint8(training.FrameHello), append(make([]byte, proofBytes), workerTask...))
	f.Add(uint8(training.FrameHello), make([]byte, proofBytes-1))
	f.Add(uint8(training.FramePush), make([]byte, proofBytes+maxTaskBytes))
	s, end := newTestServer(f, testConfigs[0])
	f.Cleanup(end)
	f.Fuzz(func(t *testing.T, kind uint8, payload []byte) {
		nc := &scriptedConn{}
		nc.addFrame(t, wire.Header{Type: wire.Type(kind)}, payload)
		r := s.connect(nc)
		var nonce, hello []byte
		var err error
		allocs.Limit(t, len(payload), 2, func() { nonce, hello, err = r.handshake(0) })
		isHello := wire.Type(kind) == training.FrameHello && len(payload) >= proofBytes && len(payload) <= proofBytes+maxTaskBytes
		if (err == nil) != isHello || (isHello && !bytes.Equal(hello, payload)) {
			t.Fatalf("a frame of type %d with %d bytes: %v", kind, len(payload), err)
		}
		if err != nil {
			return
		}
		if r.verify(testAssignment().GetSecret(), nonce, hello) == nil {
			t.Error("admitted without the secret")
		}
		taskID := string(hello[proofBytes:])
		_, parseErr := training.TaskIndex(taskID)
		err = r.verify(testAssignment().GetSecret(), nonce, append(prove(testAssignment().GetSecret(), nonce, taskID), taskID...))
		if (err == nil) != (parseErr == nil) {
			t.Errorf("task %q: %v, want %v", taskID, err, parseErr)
		}
	})
}

// FuzzRequestFrame sends an arbitrary frame from an authenticated worker. Either that connection alone fails,
// or every request that need not wait gets a response.
func FuzzRequestFrame(f *testing.F) {
	// A push consists of one dense value, the row count, a reference count and the row's gradient.
	one, dense := wire.Bytes([]uint64{1}), wire.Bytes([]float32{0.5})
	count := []byte{2, 0, 0, 0}
	f.Add(uint8(0), uint8(training.FramePull), uint16(0), uint64(0), uint32(0), uint32(0), uint32(0), uint32(0), 0.0, slices.Concat(one, one))
	f.Add(uint8(0), uint8(training.FramePush), uint16(training.FlagReuseKeys), uint64(0), uint32(0), uint32(0), uint32(2), uint32(2), 0.5, slices.Concat(dense, one, count, dense))
	f.Add(uint8(0), uint8(training.FramePush), uint16(0), uint64(0), uint32(1), uint32(0), uint32(1), uint32(2), 0.5, slices.Concat(dense, one, wire.Bytes([]uint64{1 << 63}), count, dense))
	f.Add(uint8(0), uint8(training.FrameNorm), uint16(0), uint64(1), uint32(1), uint32(0), uint32(0), uint32(0), 2.0, []byte{})
	f.Add(uint8(1), uint8(training.FramePost), uint16(0), uint64(1), uint32(1), uint32(0), uint32(1), uint32(0), 0.0, make([]byte, 24))
	f.Add(uint8(1), uint8(training.FrameFetch), uint16(0), uint64(0), uint32(1), uint32(0), uint32(1), uint32(0), 0.0, []byte{})
	f.Add(uint8(1), uint8(training.FrameRead), uint16(0), uint64(0), uint32(0), uint32(1), uint32(3), uint32(0), 0.0, []byte{})
	f.Add(uint8(3), uint8(training.FramePush), uint16(training.FlagReuseKeys), uint64(0), uint32(0), uint32(0), uint32(1), uint32(2), 0.5, make([]byte, 5+8+4+5))
	f.Add(uint8(2), uint8(training.FramePush), uint16(training.FlagReuseKeys|training.FlagFreeze), uint64(0), uint32(0), uint32(0), uint32(2), uint32(2), 0.5, slices.Concat(dense, one, count, dense))
	for _, kind := range []wire.Type{training.FrameMarks, training.FrameCounts, training.FramePoints, training.FrameNewest, training.FrameDigest, training.FrameMissing, training.FrameFrozen, training.FramePing} {
		f.Add(uint8(2), uint8(kind), uint16(0), uint64(0), uint32(1), uint32(0), uint32(0), uint32(7), 0.0, []byte{})
	}
	f.Fuzz(func(t *testing.T, configIndex, kind uint8, flags uint16, version uint64, partition, lo, hi, records uint32, loss float64, payload []byte) {
		s, cleanup := newTestServer(t, testConfigs[int(configIndex)%len(testConfigs)])
		defer cleanup()
		nc := &scriptedConn{}
		h := wire.Header{Fence: wire.Fence{Index: 3}, Lineage: 1}
		newRequest := func(kind wire.Type, partition uint32) wire.Header {
			h := h
			h.Request++
			h.Type, h.Partition = kind, partition
			return h
		}
		if len(s.spec.Tables) > 0 { // A push may reuse these keys.
			nc.addFrame(t, newRequest(training.FramePull, partition%2), wire.Bytes([]uint64{1, uint64(partition%2) << 63}))
		}
		frame := newRequest(wire.Type(kind), partition)
		frame.Flags, frame.Version, frame.Lo, frame.Hi, frame.Records, frame.Loss = flags, version, lo, hi, records, loss
		nc.addFrame(t, frame, payload)
		last := newRequest(training.FrameNewest, 1)
		last.Request = 99
		nc.addFrame(t, last)
		r := s.connect(nc)
		var err error
		run := func() { err = r.run(t.Context()) }
		if flags&(training.FlagFreeze|training.FlagLast) != 0 { // The frame may start a checkpoint, which allocates.
			run()
		} else {
			allocs.Limit(t, len(payload), 20, run)
		}
		if !errors.Is(err, io.EOF) {
			if isPermanent(err) && !errors.Is(err, shard.ErrNotFinite) {
				t.Errorf("a frame ends the server: %v", err)
			}
			r = s.connect(nc)
			nc.in.Reset()
			nc.addFrame(t, last)
			if err := r.run(t.Context()); !errors.Is(err, io.EOF) {
				t.Fatalf("a later connection: %v", err)
			}
		}
		r.conn.mu.Lock()
		defer r.conn.mu.Unlock()
		if !slices.ContainsFunc(r.conn.queue, func(resp response) bool { return resp.Header.Request == last.Request }) {
			t.Error("the next request got no response")
		}
	})
}
