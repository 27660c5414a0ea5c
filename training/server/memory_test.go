package server

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// These tests cover the ownership and lifetime of buffers.

// withRows returns a partition with one replica and a table of dimension 1. The rows are 0 and are created in the order
// of keys.
func withRows(t *testing.T, guard shard.Guard, keys ...uint64) *Partition {
	t.Helper()
	optimizer, err := optim.New(optim.Spec{Name: "sgd", Rate: 1})
	if err != nil {
		t.Fatal(err)
	}
	cfg := shard.Config{Partitions: 1, End: values, Replicas: 1, Optimizer: optimizer, Guard: guard, Tables: []shard.Table{
		{Name: "t", Dimension: 1, Optimizer: optimizer, Initialize: func(dst []float32, _ uint64) { clear(dst) }},
	}}
	initial, n := shard.Initial(cfg, make([]float32, values)), len(keys)
	initial.Tables[0] = sparse.Rows{Keys: keys, Counts: make([]uint64, n), Used: make([]uint64, n), Width: 1, Values: make([]float32, n)}
	state, err := shard.New(cfg, initial)
	if err != nil {
		t.Fatal(err)
	}
	p := New(Config{Task: self, Shard: cfg, Now: time.Now}, state)
	t.Cleanup(p.Close)
	assign(t, p, 5, false, self)
	return p
}

// pull reads rows of the latest version.
func pull(t *testing.T, p *Partition, keys ...uint64) *Lookup {
	t.Helper()
	rows := &Lookup{Names: []shard.Names{{Keys: keys}}, Into: [][]float32{make([]float32, len(keys))}}
	handle(t, p, wire.Header{Type: training.FramePull, Version: p.State().Version()}, Payload{Lookup: rows})
	return rows
}

func handle(t *testing.T, p *Partition, h wire.Header, payload Payload) {
	t.Helper()
	h.Fence = p.copies.Fence
	if err := p.Handle(&Frame{From: 1, Task: "A/train/1/worker/0/1", Header: h, Payload: payload}, new(Out)); err != nil {
		t.Fatal(err)
	}
}

var firstPush = wire.Header{Type: training.FramePush, Hi: 1, Records: 1}

// The worker may die while the update waits for the norm, which unmaps its memory.
func TestBorrowedRowsAreNotReadAfterHandle(t *testing.T) {
	p := withRows(t, shard.Guard{ClipNorm: 100}, 7)
	payload, borrowed := p.PushBuffer(true), []float32{2}
	rows := &payload.Rows[0]
	rows.Resize(1, 1)
	rows.Keys[0], rows.Counts[0] = 7, 1
	rows.Lend(borrowed)
	handle(t, p, firstPush, payload)
	borrowed[0] = 1000
	if err := p.Settle(1, 4, new(Out)); err != nil {
		t.Fatal(err)
	}
	if got := pull(t, p, 7).Into[0][0]; got != -2 {
		t.Errorf("the row is %v, want -2", got)
	}
}

// While the worker computes, the server loses its copy, receives a snapshot with another row order, and is promoted
// again.
func TestSnapshotInvalidatesCachedRowLocations(t *testing.T) {
	p := withRows(t, shard.Guard{}, 7, 8)
	pulled := pull(t, p, 7)
	assign(t, p, 6, false, other)
	p.state = withRows(t, shard.Guard{}, 8, 7).state
	assign(t, p, 7, false, self)

	payload := p.PushBuffer(true)
	payload.Pulled = pulled
	rows := &payload.Rows[0]
	rows.Take(&pulled.Names[0], 1)
	rows.Counts[0], rows.Values[0] = 1, 2
	handle(t, p, firstPush, payload)
	if got := pull(t, p, 7, 8).Into[0]; !slices.Equal(got, []float32{-2, 0}) {
		t.Errorf("the rows 7 and 8 are %v after a gradient for row 7", got)
	}
}

func TestDroppedCopyReleasesGradients(t *testing.T) {
	p, borrowed := newPrimary(t, false, false), true
	handle(t, p, firstPush, Payload{Dense: make([]float32, values), Borrowed: true, Release: func() { borrowed = false }})
	if !borrowed {
		t.Fatal("gradient was released before the training step was complete")
	}
	assign(t, p, 6, false, other)
	if borrowed {
		t.Error("gradient was not released")
	}
}

func TestDroppedCopyIgnoresALateNorm(t *testing.T) {
	p := withRows(t, shard.Guard{ClipNorm: 100})
	handle(t, p, firstPush, p.PushBuffer(true))
	assign(t, p, 6, false, other)
	if err := p.Settle(1, 0, new(Out)); err != nil {
		t.Error(err)
	}
}

// Any number of updates can queue behind a snapshot, each as large as the partition.
func TestBackupFreesQueuedUpdateBuffers(t *testing.T) {
	c := pair{first: newPrimary(t, false, false), second: newPrimary(t, false, false)}
	c.second.cfg.Task = other
	c.assign(t, c.first, c.out(), 6, self, other)
	c.assign(t, c.second, new(Out), 6, self, other)
	const steps = 50
	for step := range uint64(steps) {
		f := Frame{From: 1, Header: wire.Header{Type: training.FramePush, Version: step, Hi: 2, Records: 2}, Payload: c.first.PushBuffer(true)}
		if err := c.first.Handle(&f, c.out()); err != nil {
			t.Fatal(err)
		}
	}
	c.deliver(t)
	if err := c.second.CatchUp(new(Out)); err != nil {
		t.Fatal(err)
	}
	if version, numFree := c.second.State().Version(), len(c.second.free); version != steps || numFree > 4 {
		t.Errorf("the backup has version %d, and keeps the memory of %d updates", version, numFree)
	}
}
