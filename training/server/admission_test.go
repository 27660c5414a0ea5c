package server

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// crowd is a partition with one worker per replica. The connection of replica r is r+1.
type crowd struct {
	*Partition
	t       *testing.T
	granted []int // replicas that may push
	omitted []int // replicas that were told not to
}

func newCrowd(t *testing.T, cfg shard.Config) *crowd {
	t.Helper()
	var err error
	if cfg.Optimizer, err = optim.New(optim.Spec{Name: "adam", Rate: 1}); err != nil {
		t.Fatal(err)
	}
	state, err := shard.New(cfg, shard.Initial(cfg, make([]float32, cfg.End)))
	if err != nil {
		t.Fatal(err)
	}
	c := &crowd{Partition: New(Config{Task: self, Shard: cfg, Now: time.Now}, state), t: t}
	t.Cleanup(c.Close)
	assign(t, c.Partition, 5, false, self)
	return c
}

// send sends a frame about one replica, and records the grants that follow.
func (c *crowd) send(replica int, h wire.Header, payload Payload) (*Out, error) {
	h.Fence, h.Lo, h.Hi, h.Records = c.copies.Fence, uint32(replica), uint32(replica+1), 1
	out := new(Out)
	err := c.Handle(&Frame{From: training.Peer(replica + 1), Task: fmt.Sprintf("A/train/1/worker/%d/1", replica), Header: h, Payload: payload}, out)
	for _, resp := range out.Responses {
		if h := resp.Header; h.Type == training.FrameGrant && h.Flags&training.FlagDuplicate != 0 {
			c.omitted = append(c.omitted, int(h.Lo))
		} else if h.Type == training.FrameGrant {
			c.granted = append(c.granted, int(h.Lo))
		}
	}
	return out, err
}

func (c *crowd) offer(step uint64, flags uint16, replicas ...int) {
	for _, r := range replicas {
		if _, err := c.send(r, wire.Header{Type: training.FrameOffer, Version: step, Flags: flags}, Payload{}); err != nil {
			c.t.Fatal(err)
		}
	}
}

// push sends gradients whose sum depends on the order of addition.
func (c *crowd) push(step uint64, replica int, payload Payload) {
	random := rand.New(rand.NewPCG(step, uint64(replica)))
	clear(payload.Dense)
	for i := range min(len(payload.Dense), 64) {
		payload.Dense[i] = float32(random.NormFloat64() * random.ExpFloat64() * 1000)
	}
	if _, err := c.send(replica, wire.Header{Type: training.FramePush, Version: step}, payload); err != nil {
		c.t.Fatal(err)
	}
}

func liveBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestMemoryDoesNotDependOnTheSenders(t *testing.T) {
	const senders, length, steps = 1000, 1 << 16, 3
	cfg := shard.Config{Partition: 3, Partitions: 8, End: length, Replicas: senders}
	reference := newCrowd(t, cfg)
	for step := range uint64(steps) {
		for r := range senders {
			payload := Payload{Dense: make([]float32, length), Borrowed: true, Release: func() {}} // These are added only at the end.
			reference.push(step, r, payload)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for name, arrange := range map[string]func([]int){
		"random":  func([]int) {},
		"reverse": func(order []int) { slices.Sort(order); slices.Reverse(order) },
		"reverse tree": func(order []int) {
			slices.SortFunc(order, func(a, b int) int { return (b ^ reference.admission.mask) - (a ^ reference.admission.mask) })
		},
	} {
		before := liveBytes()
		c := newCrowd(t, cfg)
		for step := range uint64(steps) {
			waiting, transfers := random.Perm(senders), map[int]Payload{}
			arrange(waiting)
			for len(waiting) > 0 || len(c.granted) > 0 {
				if len(waiting) > 0 && (len(c.granted) == 0 || random.IntN(2) == 0) {
					c.offer(step, 0, waiting[0])
					waiting = waiting[1:]
				} else {
					i := random.IntN(len(c.granted))
					r := c.granted[i]
					c.granted = slices.Delete(c.granted, i, i+1)
					c.push(step, r, transfers[r])
					delete(transfers, r)
				}
				for _, r := range c.granted {
					if transfers[r].Dense == nil { // A transfer has its buffer from the start.
						transfers[r] = c.PushBuffer(true)
					}
				}
			}
		}
		// The partition keeps its buffers, so its memory is now at its peak.
		ratio := float64(liveBytes()-before) / (4 * length)
		t.Logf("%s order: %.1f times the partition's size", name, ratio)
		if ratio > 24 {
			t.Errorf("%s order: the memory is %.1f times the partition's size, want at most 24", name, ratio)
		}
		if got, want := c.State().Newest(), reference.State().Newest(); got.Version != steps || !slices.Equal(got.Data, want.Data) {
			t.Errorf("%s order: version %d differs from the reference", name, got.Version)
		}
	}
}

func TestOffers(t *testing.T) {
	crowded := func(t *testing.T) *crowd { // Replicas 9 and 12 fill the room for scattered gradients, and 5 waits.
		c := newCrowd(t, shard.Config{Partitions: 1, End: values, Replicas: 16})
		c.offer(0, 0, 9, 12, 5)
		if !slices.Equal(c.granted, []int{9, 12}) {
			t.Fatalf("granted %v, want 9 and 12", c.granted)
		}
		c.granted = nil
		return c
	}
	t.Run("the replicas that are next in order have room", func(t *testing.T) {
		c := crowded(t)
		c.offer(0, 0, 3, 2, 1, 0)
		if !slices.Equal(c.granted, []int{0, 1, 2}) {
			t.Errorf("granted %v, want 0, 1 and 2", c.granted)
		}
	})
	t.Run("one stand-in at a time has room", func(t *testing.T) {
		c := crowded(t)
		c.offer(0, training.FlagStandIn, 14, 15)
		if !slices.Equal(c.granted, []int{14}) {
			t.Errorf("granted %v, want 14", c.granted)
		}
	})
	t.Run("a waiting replica is no straggler", func(t *testing.T) {
		c := crowded(t)
		for flags, want := range map[uint16]bool{0: true, training.FlagStandIn: false} {
			if got := slices.Contains(c.missing(&wire.Header{Flags: flags}), 5); got != want {
				t.Errorf("flags %d: replica 5 is missing: %v, want %v", flags, got, want)
			}
		}
	})
	t.Run("a duplicate is compared and omitted", func(t *testing.T) {
		c := crowded(t)
		for r := range 4 {
			c.push(0, r, c.PushBuffer(true))
		}
		c.offer(0, 0, 2)
		if !slices.Equal(c.omitted, []int{2}) {
			t.Errorf("omitted %v, want 2", c.omitted)
		}
		if _, err := c.send(2, wire.Header{Type: training.FrameOffer, Digest: 7}, Payload{}); !errors.Is(err, shard.ErrMismatch) {
			t.Errorf("another digest for a replica that is already added: got %v, want ErrMismatch", err)
		}
	})
	t.Run("a demoted primary refuses waiting offers", func(t *testing.T) {
		c, out := crowded(t), new(Out)
		if err := c.Assign(training.Copies{Fence: wire.Fence{Index: 6}, Listed: []string{other, self}}, false, out); err != nil {
			t.Fatal(err)
		}
		if len(out.Responses) != 1 || !out.Responses[0].Refused || out.Responses[0].To != 6 {
			t.Errorf("responses %+v, want a refusal for replica 5", out.Responses)
		}
	})
}
