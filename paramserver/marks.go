package paramserver

import (
	"fmt"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
)

// Marks describes the progress of each replica in ssp and async (M1).
type Marks struct {
	// Lowest and Highest have each replica's minimum and maximum number of applied steps across the partitions.
	Lowest, Highest []uint64
	// Lost is the number of rolled-back updates that workers have reported.
	Lost int
}

// Marks queries the marks of all partitions. lost is the number of this worker's updates that were rolled back.
func (c *Client) Marks(lost int) (Marks, error) {
	if err := c.exchange(exchange{request: training.FrameMarks, lost: uint32(lost)}); err != nil {
		return Marks{}, err
	}
	return c.LastMarks(), nil
}

// LastMarks returns the result of the latest Marks or Join.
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

// Last pulls the final version in ssp and async. It waits until all replicas have finished, and requests a checkpoint
// of the version.
func (c *Client) Last(version uint64, parameters []float32, tables ...Rows) (Summary, error) {
	return c.pull(exchange{request: training.FramePull, version: version, parameters: parameters, tables: tables, last: true})
}

// Frozen reads the parameters and table digests of a version as they were frozen for a checkpoint. It waits until all
// replicas have reached the version, and returns ErrGone if no such checkpoint is in progress.
func (c *Client) Frozen(version uint64, parameters []float32) ([]sparse.Digest, error) {
	x := exchange{request: training.FrameFrozen, version: version, parameters: parameters}
	return c.digests(x)
}

// readMarks reads the response to training.FrameMarks.
func (p *peer) readMarks(s *partitionView, h *wire.Header) error {
	n := int(p.assignment.GetReplicas()) + 1
	if int(h.PayloadBytes) != 8*n {
		return fmt.Errorf("%w: the per-replica step counters have an invalid size: %d bytes for %d replicas", wire.ErrCorrupt, h.PayloadBytes, n-1)
	}
	s.marks = sparse.Resize(s.marks, n)
	return p.r.Payload(wire.Bytes(s.marks))
}

// readFrozen reads the response to training.FrameFrozen.
func (p *peer) readFrozen(x *exchange, s *partitionView, h *wire.Header) error {
	size := 4 * (s.end - s.first)
	if h.Version != x.version || int(h.PayloadBytes) != size+len(p.cfg.Dimensions)*sparse.DigestBytes {
		return fmt.Errorf("%w: snapshot step or size mismatch: got step %d (%d bytes), expected step %d", wire.ErrCorrupt, h.Version, h.PayloadBytes, x.version)
	}
	if err := p.r.Part(wire.Bytes(s.parametersOf(x))); err != nil {
		return err
	}
	return p.readDigests(x, s, int(h.PayloadBytes)-size)
}
