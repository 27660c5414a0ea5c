package paramserver

import (
	"context"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
)

// partName names what a shard says to the others of its group, within a training step.
type partName struct{ replica, shard, phase, round uint32 }

// Seat is the place of one shard in its model group: it takes part in what the group exchanges, as model.Exchange. One goroutine
// uses it at a time; its methods end early when the context given to NewSeat ends.
type Seat struct {
	peer  *peer
	shard int
	step  uint64
	name  partName // of the parts in hand, without phase
}

// NewSeat returns the seat of a shard under an assignment. The connection is opened when it is needed. Close must be called when
// the last call has returned.
func NewSeat(ctx context.Context, cfg ClientConfig, a *weirv1.Assignment, replica, shard int) *Seat {
	var servers []*weirv1.Member
	for _, server := range a.GetServers() {
		if len(server.GetIndices()) > 0 {
			servers = append(servers, server)
		}
	}
	return &Seat{shard: shard, peer: &peer{
		ctx: ctx, cfg: cfg, assignment: a, server: servers[replica%len(servers)], slices: make([]slice, 1),
	}}
}

// SameSeats reports whether the shards of a divided model go on speaking with the same servers under a newer assignment.
func SameSeats(before, after *weirv1.Assignment) bool {
	return len(after.GetCopies()) > 0 && slices.Equal(seats(before), seats(after))
}

// Begin says what the following calls belong to: a replica's records in training step t. Its parts are forgotten when another one
// of the group begins a later step. round tells apart what is exchanged besides for the same step.
func (s *Seat) Begin(t uint64, replica, round int) {
	s.step, s.name = t, partName{replica: uint32(replica), round: uint32(round)}
}

// Post gives values to the other shards of the group.
func (s *Seat) Post(phase int, values []float32) error {
	return s.exchange(exchange{request: training.FramePost, parameters: values, digest: digestOf(wire.Bytes(values))}, s.shard, phase)
}

// Settle returns what the group has settled on: what its first shard wanted, the first time that it said so. Whoever repeats a step
// may want something else.
func (s *Seat) Settle(wanted bool) (settled bool, err error) {
	wish := []float32{0}
	if wanted {
		wish[0] = 1
	}
	if s.shard == 0 {
		err = s.exchange(exchange{request: training.FramePost, parameters: wish}, 0, 0)
	}
	if err == nil {
		err = s.Take(0, 0, wish)
	}
	return wish[0] == 1, err
}

// Take waits for what a shard posts in a phase, and writes it to dst. The error is ErrGone if the group has moved on.
func (s *Seat) Take(shard, phase int, dst []float32) error {
	return s.exchange(exchange{request: training.FrameTake, parameters: dst}, shard, phase)
}

func (s *Seat) exchange(x exchange, shard, phase int) error {
	if n := len(x.parameters); n > wire.MaxPayloadBytes/4 {
		return fmt.Errorf("a layer has %d activations per batch, but a message holds at most %d; use smaller batches", n, wire.MaxPayloadBytes/4)
	}
	x.version, x.part = s.step, s.name
	x.part.shard, x.part.phase = uint32(shard), uint32(phase)
	s.peer.slices[0].partition = s.name.replica
	s.peer.begin(&x)
	return s.peer.insist(&x)
}

// Close ends the connection.
func (s *Seat) Close() { s.peer.disconnect() }

// Read reads a part of the flat vector at a version, from place first on. It need not be one that this worker holds. The version
// may be one that becomes a checkpoint; the error is ErrGone if it is neither that nor one of the newest two.
func (c *Client) Read(version uint64, dst []float32, first int) error {
	return c.exchange(exchange{request: training.FrameRead, version: version, parameters: dst, first: first})
}
