package paramserver

import (
	"fmt"

	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
)

// Marks say how far replicas have come that do not wait for each other.
type Marks struct {
	// Lowest has for each replica how many of its training steps every partition has, Highest how many some partition has.
	Lowest, Highest []uint64
	// Lost is the number of updates that disappeared, as far as workers have told.
	Lost int
}

// Marks asks all partitions for their marks. lost is the number of updates that this worker has seen disappear, when all
// partitions went back to a checkpoint.
func (c *Client) Marks(lost int) (Marks, error) {
	if err := c.exchange(exchange{request: training.FrameMarks, lost: uint32(lost)}); err != nil {
		return Marks{}, err
	}
	return c.LastMarks(), nil
}

// LastMarks is what partitions said last, when Marks or Join asked them.
func (c *Client) LastMarks() Marks {
	var m Marks
	m.Lowest, m.Highest = c.worker.Marks()
	for i := range c.parts {
		if marks := c.parts[i].marks; len(marks) > 0 {
			m.Lost = max(m.Lost, int(marks[len(marks)-1]))
		}
	}
	return m
}

// Last reads the last version of a training whose replicas do not wait for each other: it waits until all of them have made all
// their steps. The version becomes a checkpoint.
func (c *Client) Last(version uint64, parameters []float32, tables ...Rows) (Summary, error) {
	return c.values(exchange{request: training.FramePull, version: version, parameters: parameters, tables: tables, last: true})
}

// Frozen reads the version that becomes a checkpoint, as it was frozen, and the digests of its tables. It waits until all
// replicas have reached it. The error is ErrGone if there is no such checkpoint under way.
func (c *Client) Frozen(version uint64, parameters []float32) ([]sparse.Digest, error) {
	x := exchange{request: training.FrameFrozen, version: version, parameters: parameters}
	return c.digests(x)
}

// marks reads the answer to training.FrameMarks.
func (p *peer) marks(s *slice, h *wire.Header) error {
	n := int(p.assignment.GetReplicas()) + 1
	if int(h.PayloadBytes) != 8*n {
		return fmt.Errorf("%w: the per-replica step counters have an invalid size: %d bytes for %d replicas", wire.ErrCorrupt, h.PayloadBytes, n-1)
	}
	s.marks = sparse.Resize(s.marks, n)
	return p.r.Payload(wire.Bytes(s.marks))
}

// frozen reads the answer to training.FrameFrozen.
func (p *peer) frozen(x *exchange, s *slice, h *wire.Header) error {
	size := 4 * (s.end - s.first)
	if h.Version != x.version || int(h.PayloadBytes) != size+len(p.cfg.Dimensions)*sparse.DigestBytes {
		return fmt.Errorf("%w: snapshot step or size mismatch: got step %d (%d bytes), expected step %d", wire.ErrCorrupt, h.Version, h.PayloadBytes, x.version)
	}
	if err := p.r.Part(wire.Bytes(s.of(x))); err != nil {
		return err
	}
	return p.digests(x, s, int(h.PayloadBytes)-size)
}
