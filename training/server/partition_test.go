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

// What one partition does with single frames. Package sim tries whole schedules.

const (
	me, other = "A/train/1/ps/0/1", "A/train/1/ps/1/1"
	values    = 4
)

// primary returns a partition of two replicas whose only copy is here, under fence 5.
func primary(t *testing.T, async, strict bool) *Partition {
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
	p := New(Config{Task: me, Shard: cfg, Now: time.Now}, state)
	t.Cleanup(p.Close)
	assign(t, p, 5, strict, me)
	return p
}

func assign(t *testing.T, p *Partition, fence uint64, strict bool, listed ...string) {
	t.Helper()
	next := training.Copies{Fence: wire.Fence{Index: fence}, Listed: listed, Promoted: p.copies.Promoted}
	if led := p.copies.Primary(); led != "" && led != next.Primary() {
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
	f := Frame{From: 1, Task: "A/train/1/worker/0/1", Header: h, Payload: p.Place(true)}
	clear(f.Payload.Dense)
	if err := p.Handle(&f, out); err != nil {
		t.Fatal(err)
	}
	return out
}

func TestWhichPushesAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		strict  bool
		later   [][]string // the copies under the fences 6, 7, …
		fence   uint64
		refused bool
	}{
		"the fence in force":                               {strict: true, fence: 5},
		"an older fence, in a gang of an earlier release":  {strict: true, later: [][]string{{me}}, fence: 5, refused: true},
		"an older fence, while the primary stays the same": {later: [][]string{{me}}, fence: 5},
		"an older fence, after a move":                     {later: [][]string{{other, me}}, fence: 5, refused: true},
		"an older fence, after a move there and back":      {later: [][]string{{other, me}, {me}}, fence: 5, refused: true},
		"the fence in force, after a move there and back":  {later: [][]string{{other, me}, {me}}, fence: 7},
	} {
		p := primary(t, false, c.strict)
		for i, listed := range c.later {
			assign(t, p, 6+uint64(i), c.strict, listed...)
		}
		out := push(t, p, c.fence, 0, 2, 0)
		refused := slices.ContainsFunc(out.Answers, func(a Answer) bool { return a.Refused })
		if refused != c.refused || (p.State().Version() == 0) != c.refused {
			t.Errorf("%s: refused is %v, and the partition has version %d", name, refused, p.State().Version())
		}
	}
}

func TestOnlyReplica0AsksForCheckpoints(t *testing.T) {
	for _, async := range []bool{false, true} {
		for asks := range uint32(2) {
			p := primary(t, async, false)
			push(t, p, 5, asks, asks+1, training.FlagFreeze)
			push(t, p, 5, 1-asks, 2-asks, 0)
			if frozen := p.Frozen() != nil; frozen != (asks == 0) {
				t.Errorf("async is %v: replica %d asks for a checkpoint, and there is one: %v", async, asks, frozen)
			}
		}
	}
}

// The former worker of replica 1 has sent its step late. The new one must learn that, and not send the sum of both for ever.
func TestSumThatIsPartlyInIsGone(t *testing.T) {
	p := primary(t, true, false)
	push(t, p, 5, 1, 2, 0)
	out := push(t, p, 5, 0, 2, 0)
	if len(out.Answers) != 1 || out.Answers[0].Header.Type != training.FrameGone || !slices.Equal(p.State().Marks(), []uint64{0, 1}) {
		t.Errorf("the answers are %+v, and the marks %v", out.Answers, p.State().Marks())
	}
}

// pair is two copies of a partition in the mode async, with the frames that are on their way from the first to the second.
type pair struct {
	first, second *Partition
	stream        []Frame
}

func (c *pair) out() *Out {
	return &Out{Send: func(_ string, h *wire.Header, parts ...[]byte) {
		c.stream = append(c.stream, Frame{From: 2, Task: me, Header: *h, Payload: Payload{Bytes: slices.Concat(parts...)}})
	}}
}

func (c *pair) assign(t *testing.T, p *Partition, out *Out, fence uint64, listed ...string) {
	t.Helper()
	if err := p.Assign(training.Copies{Fence: wire.Fence{Index: fence}, Listed: listed}, false, out); err != nil {
		t.Fatal(err)
	}
}

// deliver lets the second copy read the stream, and returns what it sends in turn.
func (c *pair) deliver(t *testing.T) (sent []wire.Header) {
	t.Helper()
	out := &Out{Send: func(_ string, h *wire.Header, _ ...[]byte) { sent = append(sent, *h) }}
	for i := range c.stream {
		if err := c.second.Follow(&c.stream[i], out); err != nil {
			t.Fatal(err)
		}
	}
	c.stream = nil
	return sent
}

func TestPlannedMoveInAsyncKeepsBothCopies(t *testing.T) {
	c := pair{first: primary(t, true, false), second: primary(t, true, false)}
	c.second.cfg.Task = other
	c.assign(t, c.first, c.out(), 6, me, other)
	c.assign(t, c.second, new(Out), 6, me, other)
	c.deliver(t)

	c.assign(t, c.second, new(Out), 7, other, me)
	f := Frame{From: 1, Task: "A/train/1/worker/0/1", Header: wire.Header{Type: training.FramePush, Hi: 1, Records: 1}, Payload: c.first.Place(true)}
	if err := c.first.Handle(&f, c.out()); err != nil { // It has not heard of the move yet.
		t.Fatal(err)
	}
	if c.deliver(t); c.second.Leads() {
		t.Fatal("the successor leads before the stream has ended")
	}
	c.assign(t, c.first, c.out(), 7, other, me)
	sent := c.deliver(t)
	if !c.second.Leads() || len(sent) != 1 || sent[0].Type != training.FrameFollow || !c.first.fits(sent[0].Version, sent[0].Request) {
		t.Errorf("the successor sends %+v, and the former primary is at %d", sent, c.first.position())
	}
}

// Each copy has led for a moment, and has taken the gradient of another replica.
func TestCopiesWithOtherUpdatesDoNotFit(t *testing.T) {
	c := pair{first: primary(t, true, false), second: primary(t, true, false)}
	c.second.cfg.Task = other
	push(t, c.first, 5, 0, 1, 0)
	assign(t, c.second, 6, false, other)
	push(t, c.second, 6, 1, 2, 0)

	c.assign(t, c.second, new(Out), 7, me, other)
	c.assign(t, c.first, c.out(), 7, me, other)
	if c.deliver(t); !c.second.unfit {
		t.Errorf("a copy with the marks %v follows a primary with %v", c.second.State().Marks(), c.first.State().Marks())
	}
}

// The backup leads for a moment between the sum of an update and its end, and drops the sum. Its primary misses that entry.
func TestSessionEndsWhenAPartitionMovesThereAndBack(t *testing.T) {
	c := pair{first: primary(t, false, false), second: primary(t, false, false)}
	c.second.cfg.Task = other
	c.assign(t, c.first, c.out(), 6, me, other)
	c.assign(t, c.second, new(Out), 6, me, other)
	c.deliver(t)
	f := Frame{From: 1, Task: "A/train/1/worker/0/1", Header: wire.Header{Type: training.FramePush, Hi: 2, Records: 2}, Payload: c.first.Place(true)}
	if err := c.first.Handle(&f, c.out()); err != nil {
		t.Fatal(err)
	}
	end := c.stream[len(c.stream)-1]
	c.stream = c.stream[:len(c.stream)-1]
	c.deliver(t)

	c.assign(t, c.second, c.out(), 7, other, me)
	back := training.Copies{Fence: wire.Fence{Index: 8}, Listed: []string{me, other}, Promoted: wire.Fence{Index: 8}}
	c.stream = []Frame{end}
	if err := errors.Join(c.second.Assign(back, false, new(Out)), c.first.Assign(back, false, c.out())); err != nil {
		t.Fatal(err)
	}
	c.deliver(t)
	if version := c.second.State().Version(); version != 0 || !c.second.unfit {
		t.Errorf("the backup has made version %d without the sum for it, or does not ask for a snapshot", version)
	}
}
