package server

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// These tests cover single frames. Package sim covers whole schedules.

const (
	self, other = "A/train/1/ps/0/1", "A/train/1/ps/1/1"
	values      = 4
)

// newPrimary returns the only copy of a partition with two replicas, under fence 5.
func newPrimary(t *testing.T, async, strict bool) *Partition {
	t.Helper()
	optimizer, err := optim.New(optim.Spec{Name: "sgd", Rate: 1})
	if err != nil {
		t.Fatal(err)
	}
	cfg := shard.Config{Partitions: 1, End: values, Replicas: 2, Optimizer: optimizer, Async: async}
	state, err := shard.New(cfg, shard.Initial(cfg, make([]float32, values)))
	if err != nil {
		t.Fatal(err)
	}
	p := New(Config{Task: self, Shard: cfg, Now: time.Now}, state)
	t.Cleanup(p.Close)
	assign(t, p, 5, strict, self)
	return p
}

func assign(t *testing.T, p *Partition, fence uint64, strict bool, listed ...string) {
	t.Helper()
	next := training.Copies{Fence: wire.Fence{Index: fence}, Listed: listed, Promoted: p.copies.Promoted}
	if oldPrimary := p.copies.Primary(); oldPrimary != "" && oldPrimary != next.Primary() {
		next.Promoted = next.Fence
	}
	if err := p.Assign(next, strict, new(Out)); err != nil {
		t.Fatal(err)
	}
}

// push sends the gradient of the replicas [lo, hi) for training step 0.
func push(t *testing.T, p *Partition, fence uint64, lo, hi uint32, flags uint16) *Out {
	t.Helper()
	out := new(Out)
	h := wire.Header{Type: training.FramePush, Fence: wire.Fence{Index: fence}, Lo: lo, Hi: hi, Records: hi - lo, Flags: flags}
	f := Frame{From: 1, Task: "A/train/1/worker/0/1", Header: h, Payload: p.PushBuffer(true)}
	clear(f.Payload.Dense)
	if err := p.Handle(&f, out); err != nil {
		t.Fatal(err)
	}
	return out
}

func TestPushFencing(t *testing.T) {
	for name, c := range map[string]struct {
		strict  bool
		later   [][]string // copy lists under fences 6, 7, …
		fence   uint64
		refused bool
	}{
		"current fence": {strict: true, fence: 5},
		"older fence in a gang without replication": {strict: true, later: [][]string{{self}}, fence: 5, refused: true},
		"older fence with the same primary":         {later: [][]string{{self}}, fence: 5},
		"an older fence, after a move":              {later: [][]string{{other, self}}, fence: 5, refused: true},
		"older fence after a move away and back":    {later: [][]string{{other, self}, {self}}, fence: 5, refused: true},
		"current fence after a move away and back":  {later: [][]string{{other, self}, {self}}, fence: 7},
	} {
		p := newPrimary(t, false, c.strict)
		for i, listed := range c.later {
			assign(t, p, 6+uint64(i), c.strict, listed...)
		}
		out := push(t, p, c.fence, 0, 2, 0)
		refused := slices.ContainsFunc(out.Responses, func(resp Response) bool { return resp.Refused })
		if refused != c.refused || (p.State().Version() == 0) != c.refused {
			t.Errorf("%s: refused is %v, and the partition has version %d", name, refused, p.State().Version())
		}
	}
}

func TestOnlyReplica0RequestsCheckpoints(t *testing.T) {
	for _, async := range []bool{false, true} {
		for requester := range uint32(2) {
			p := newPrimary(t, async, false)
			push(t, p, 5, requester, requester+1, training.FlagFreeze)
			push(t, p, 5, 1-requester, 2-requester, 0)
			if frozen := p.Frozen() != nil; frozen != (requester == 0) {
				t.Errorf("async %v: replica %d requested a checkpoint: got frozen %v", async, requester, frozen)
			}
		}
	}
}

// A delayed push from the previous owner of replica 1 was applied. The new owner must be notified, or it would resend
// the sum forever.
func TestPartlyAppliedSumGetsFrameGone(t *testing.T) {
	p := newPrimary(t, true, false)
	push(t, p, 5, 1, 2, 0)
	out := push(t, p, 5, 0, 2, 0)
	if len(out.Responses) != 1 || out.Responses[0].Header.Type != training.FrameGone || !slices.Equal(p.State().Marks(), []uint64{0, 1}) {
		t.Errorf("got responses %+v and marks %v", out.Responses, p.State().Marks())
	}
}

// pair is two copies of a partition, with the frames in flight from the first to the second.
type pair struct {
	first, second *Partition
	stream        []Frame
}

func (pr *pair) out() *Out {
	return &Out{Send: func(_ string, h *wire.Header, parts ...[]byte) {
		pr.stream = append(pr.stream, Frame{From: 2, Task: self, Header: *h, Payload: Payload{Bytes: slices.Concat(parts...)}})
	}}
}

func (pr *pair) assign(t *testing.T, p *Partition, out *Out, fence uint64, listed ...string) {
	t.Helper()
	if err := p.Assign(training.Copies{Fence: wire.Fence{Index: fence}, Listed: listed}, false, out); err != nil {
		t.Fatal(err)
	}
}

// deliver passes the frames in flight to the second copy, and returns the frames that it sends.
func (pr *pair) deliver(t *testing.T) (sent []wire.Header) {
	t.Helper()
	out := &Out{Send: func(_ string, h *wire.Header, _ ...[]byte) { sent = append(sent, *h) }}
	for i := range pr.stream {
		if err := pr.second.Follow(&pr.stream[i], out); err != nil {
			t.Fatal(err)
		}
	}
	pr.stream = nil
	return sent
}

func TestPlannedMoveInAsyncKeepsBothCopies(t *testing.T) {
	c := pair{first: newPrimary(t, true, false), second: newPrimary(t, true, false)}
	c.second.cfg.Task = other
	c.assign(t, c.first, c.out(), 6, self, other)
	c.assign(t, c.second, new(Out), 6, self, other)
	c.deliver(t)

	c.assign(t, c.second, new(Out), 7, other, self)
	f := Frame{From: 1, Task: "A/train/1/worker/0/1", Header: wire.Header{Type: training.FramePush, Hi: 1, Records: 1}, Payload: c.first.PushBuffer(true)}
	if err := c.first.Handle(&f, c.out()); err != nil { // The old primary has not learned of the move yet.
		t.Fatal(err)
	}
	c.deliver(t)
	if c.second.Leads() {
		t.Fatal("the successor leads before the stream has ended")
	}
	c.assign(t, c.first, c.out(), 7, other, self)
	sent := c.deliver(t)
	if !c.second.Leads() || len(sent) != 1 || sent[0].Type != training.FrameFollow || !c.first.canFollow(sent[0].Version, sent[0].Request) {
		t.Errorf("the successor sends %+v, and the former primary is at %d", sent, c.first.position())
	}
}

// Each copy was briefly the primary and applied a different replica's gradient.
func TestDivergedCopyNeedsSnapshot(t *testing.T) {
	c := pair{first: newPrimary(t, true, false), second: newPrimary(t, true, false)}
	c.second.cfg.Task = other
	push(t, c.first, 5, 0, 1, 0)
	assign(t, c.second, 6, false, other)
	push(t, c.second, 6, 1, 2, 0)

	c.assign(t, c.second, new(Out), 7, self, other)
	c.assign(t, c.first, c.out(), 7, self, other)
	c.deliver(t)
	if !c.second.needsSnapshot {
		t.Errorf("a copy with the marks %v follows a primary with %v", c.second.State().Marks(), c.first.State().Marks())
	}
}

// The backup is briefly promoted in the middle of an update and drops the partial sum. The primary misses that
// assignment.
func TestSessionEndsWhenPartitionMovesAwayAndBack(t *testing.T) {
	c := pair{first: newPrimary(t, false, false), second: newPrimary(t, false, false)}
	c.second.cfg.Task = other
	c.assign(t, c.first, c.out(), 6, self, other)
	c.assign(t, c.second, new(Out), 6, self, other)
	c.deliver(t)
	f := Frame{From: 1, Task: "A/train/1/worker/0/1", Header: wire.Header{Type: training.FramePush, Hi: 2, Records: 2}, Payload: c.first.PushBuffer(true)}
	if err := c.first.Handle(&f, c.out()); err != nil {
		t.Fatal(err)
	}
	end := c.stream[len(c.stream)-1]
	c.stream = c.stream[:len(c.stream)-1]
	c.deliver(t)

	c.assign(t, c.second, c.out(), 7, other, self)
	movedBack := training.Copies{Fence: wire.Fence{Index: 8}, Listed: []string{self, other}, Promoted: wire.Fence{Index: 8}}
	c.stream = []Frame{end}
	if err := errors.Join(c.second.Assign(movedBack, false, new(Out)), c.first.Assign(movedBack, false, c.out())); err != nil {
		t.Fatal(err)
	}
	c.deliver(t)
	if version := c.second.State().Version(); version != 0 || !c.second.needsSnapshot {
		t.Errorf("backup is at version %d, want version 0 and a snapshot request", version)
	}
}

// The copy joins at a version whose checkpoint the primary never finishes. If that is the final version, no later
// update requests another checkpoint, so the job would never end (B5).
func TestJoinedCopyTakesOverADueCheckpoint(t *testing.T) {
	c := pair{first: newPrimary(t, false, false), second: newPrimary(t, false, false)}
	c.second.cfg.Task = other
	push(t, c.first, 5, 0, 2, training.FlagFreeze)

	joining := training.Copies{Fence: wire.Fence{Index: 6}, Listed: []string{self}, Joining: other}
	if err := errors.Join(c.second.Assign(joining, false, new(Out)), c.first.Assign(joining, false, c.out())); err != nil {
		t.Fatal(err)
	}
	snapshot, err := c.first.SnapshotFor(other, c.out())
	for more := true; more && err == nil; {
		more, err = c.first.SendNext(snapshot, c.out())
	}
	if err != nil {
		t.Fatal(err)
	}
	c.deliver(t)

	assign(t, c.second, 7, false, self, other)
	assign(t, c.second, 8, false, other)
	if version := c.second.State().Version(); version != 1 {
		t.Fatalf("the promoted copy is at version %d, want 1", version)
	}
	if c.second.Frozen() == nil {
		t.Error("the promoted copy has not frozen its version for the checkpoint")
	}
}

// The start of a stream is delayed until the partition has moved away and back. Its session ended with the first move.
func TestStreamFromBeforeAMoveIsRefused(t *testing.T) {
	c := pair{first: newPrimary(t, false, false), second: newPrimary(t, false, false)}
	c.second.cfg.Task = other
	c.assign(t, c.first, c.out(), 6, self, other)
	movedBack := training.Copies{Fence: wire.Fence{Index: 8}, Listed: []string{self, other}, Promoted: wire.Fence{Index: 8}}
	if err := c.second.Assign(movedBack, false, new(Out)); err != nil {
		t.Fatal(err)
	}
	c.deliver(t)
	if c.second.session != 0 {
		t.Errorf("the backup follows in session %d, although its primary was promoted at entry 8", c.second.session)
	}
}
