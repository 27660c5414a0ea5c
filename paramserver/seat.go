package paramserver

import (
	"context"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
)

// partKey identifies an activation message within a training step.
type partKey struct{ replica, shard, phase, round uint32 }

// Seat is one shard's endpoint for exchanging activations within its model-parallel group; it implements
// model.Exchange. It is not safe for concurrent use. Its methods return early when the context passed to NewSeat is
// canceled.
type Seat struct {
	// MayDiffer allows a part that is posted again to have different values, which happens with a nondeterministic program.
	MayDiffer bool

	peer  *peer
	group int // the replica of NewSeat
	shard int
	step  uint64
	name  partKey // replica and round of the current parts
}

// NewSeat returns the endpoint of a shard under an assignment. It connects lazily. Close must be called after the last
// call has returned.
func NewSeat(ctx context.Context, cfg ClientConfig, a *weirv1.Assignment, replica, shard int) *Seat {
	var servers []*weirv1.Member
	for _, server := range a.GetServers() {
		if len(server.GetIndices()) > 0 {
			servers = append(servers, server)
		}
	}
	return &Seat{group: replica, shard: shard, peer: &peer{
		ctx: ctx, cfg: cfg, assignment: a, server: servers[replica%len(servers)], views: make([]partitionView, 1),
	}}
}

// SameSeats reports whether the same servers relay the activations under a newer assignment, so that existing seats
// stay valid.
func SameSeats(before, after *weirv1.Assignment) bool {
	return len(after.GetCopies()) > 0 && slices.Equal(relayServers(before), relayServers(after))
}

// Begin sets the training step t and the replica for the following calls. Their parts are discarded once any shard
// starts a later step. round distinguishes additional exchanges within the same step.
func (s *Seat) Begin(t uint64, replica, round int) {
	s.step = t
	s.name = partKey{replica: uint32(replica), round: uint32(round)}
}

// ForStep returns the current training step, and a view of the seat for parts that all its rounds and replicas have in
// common. The view uses the seat's connection, and needs no Close.
func (s *Seat) ForStep() (t uint64, view *Seat) {
	common := *s
	common.Begin(s.step, s.group, 0)
	return s.step, &common
}

// Post publishes values to the other shards of the group.
func (s *Seat) Post(phase int, values []float32) error {
	x := exchange{request: training.FramePost, parameters: values}
	if !s.MayDiffer {
		x.digest = digestOf(wire.Bytes(values))
	}
	return s.exchange(x, s.shard, phase)
}

// Settle agrees on a boolean within the group, and returns the first value that shard 0 proposed. A worker that repeats
// a step may propose a different one.
func (s *Seat) Settle(value bool) (settled bool, err error) {
	proposal := []float32{0}
	if value {
		proposal[0] = 1
	}
	if s.shard == 0 {
		err = s.exchange(exchange{request: training.FramePost, parameters: proposal}, 0, 0)
	}
	if err == nil {
		err = s.Take(0, 0, proposal)
	}
	return proposal[0] == 1, err
}

// Take waits for the values that a shard posts in a phase, and writes them to dst. It returns ErrGone if the group has
// advanced to a later step.
func (s *Seat) Take(shard, phase int, dst []float32) error {
	return s.exchange(exchange{request: training.FrameFetch, parameters: dst}, shard, phase)
}

// TakeAll is like Take, but for values of any length. It returns the values in buffer if they fit.
func (s *Seat) TakeAll(shard, phase int, buffer []float32) ([]float32, error) {
	err := s.exchange(exchange{request: training.FrameFetch, fetched: &buffer}, shard, phase)
	return buffer, err
}

func (s *Seat) exchange(x exchange, shard, phase int) error {
	if n := len(x.parameters); n > wire.MaxPayloadBytes/4 {
		return fmt.Errorf("a layer has %d activations per batch, but a message holds at most %d; use smaller batches", n, wire.MaxPayloadBytes/4)
	}
	x.version, x.part = s.step, s.name
	x.part.shard, x.part.phase = uint32(shard), uint32(phase)
	s.peer.views[0].partition = s.name.replica
	s.peer.begin(&x)
	meter := s.peer.cfg.Meter
	defer meter.EndWait(meter.BeginWait(weirv1.ProcessWait_CAUSE_SHARDS))
	return s.peer.roundTrip(&x)
}

// Close closes the connection.
func (s *Seat) Close() { s.peer.disconnect() }

// Read reads the flat vector at a version into dst, starting at offset first. The range may belong to any shard. It
// returns ErrGone unless the version is one of the latest two or is being checkpointed.
func (c *Client) Read(version uint64, dst []float32, first int) error {
	return c.exchange(exchange{request: training.FrameRead, version: version, parameters: dst, offset: first})
}
