package paramserver

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/worker"
)

// request adds a frame. How its payload travels is decided here.
func (p *peer) request(x *exchange, r *worker.Request, s *slice) {
	h := r.Header
	if r.Contribution >= 0 {
		c := &x.contributions[r.Contribution]
		if c.Control != nil { // It has a frame of its own, so that the gradient can stay in shared memory.
			control := h
			control.Type = training.FrameControl
			p.w.Frame(&control, c.Control.Encode(s.first, s.end))
		}
		p.payload.encoder.chance.Stream = h.Version*uint64(p.assignment.GetReplicas()) + uint64(c.Lo)
		parts, named := p.payload.gradients(c, p.cfg.Dimensions, s)
		h.Digest = digestOf(parts...)
		if named {
			h.Flags |= training.FlagNamed
			p.payload.withoutKeys()
		}
		if p.mayPlace() && p.payload.placeGradients(p.w) {
			h.Flags |= training.FlagPlaced
		}
		p.w.Frame(&h, p.payload.parts...)
		return
	}
	var payload [][]byte
	switch h.Type {
	case training.FramePull:
		if s.placed = false; len(x.tables) > 0 {
			p.payload.keys(x.tables, s)
			s.placed = p.mayPlace() && p.payload.placeRows(p.w, x.tables, p.cfg.Dimensions, s)
			payload = p.payload.parts
		}
		if s.placed {
			h.Flags |= training.FlagPlaced
		}
		h.Room = p.w.RoomFor(wire.Bytes(s.of(x)), p.size(s))
		if !s.held {
			h.Flags |= training.FlagEmpty
		}
	case training.FrameRead:
		first := max(x.first, s.first) - s.first
		h.Lo, h.Hi = uint32(first), uint32(first+len(s.overlap(x)))
	case training.FramePost:
		h.Lo, h.Hi, h.Records, h.Digest = x.part.shard, x.part.phase, x.part.round, x.digest
		payload = append(p.payload.parts[:0], wire.Bytes(x.parameters))
	case training.FrameTake:
		h.Lo, h.Hi, h.Records = x.part.shard, x.part.phase, x.part.round
	}
	p.w.Frame(&h, payload...)
}

// mayPlace reports whether the server can be told where rows lie in shared memory. Those of a gang without copies may be of an earlier release.
func (p *peer) mayPlace() bool { return p.memory != nil && len(p.assignment.GetCopies()) > 0 }

// size is that of the answer's payload to a pull, in bytes.
func (p *peer) size(s *slice) int {
	size := 0
	if s.held {
		size = 4 * (s.end - s.first)
	}
	if s.placed {
		return size
	}
	for i, rows := range s.rows {
		size += 4 * (rows[1] - rows[0]) * p.cfg.Dimensions[i]
	}
	return size
}

// take handles an answer.
func (p *peer) take(x *exchange, h *wire.Header) error {
	s := p.find(h)
	if s == nil {
		return p.r.Discard() // It is late.
	}
	switch {
	case h.Type == training.FrameRefused:
		return p.refused(h)
	case h.Type == training.FrameGone:
		return errors.Join(ErrGone, p.r.Discard())
	case h.Type == training.FrameValues && x.request == training.FramePull:
		if err := p.values(x, s, h); err != nil {
			return err
		}
	case h.Type == training.FrameValues && x.request == training.FrameFrozen:
		if err := p.frozen(x, s, h); err != nil {
			return err
		}
	case h.Type == training.FrameLacking && x.request == training.FrameMissing && h.PayloadBytes <= 4*p.assignment.GetReplicas() && h.PayloadBytes%4 == 0:
		s.missing = make([]uint32, h.PayloadBytes/4)
		if err := p.r.Payload(wire.Bytes(s.missing)); err != nil {
			return err
		}
	case h.Type == training.FrameMarked && x.request == training.FrameMarks:
		if err := p.marks(s, h); err != nil {
			return err
		}
	case h.Type == training.FrameDigests && x.request == training.FrameDigest:
		if err := p.digests(x, s, int(h.PayloadBytes)); err != nil {
			return err
		}
	case h.Type == training.FrameTaken && x.request == training.FrameTake && int(h.PayloadBytes) == 4*len(x.parameters):
		if err := p.r.Payload(wire.Bytes(x.parameters)); err != nil {
			return err
		}
	case h.Type == training.FrameRange && x.request == training.FrameRead && int(h.PayloadBytes) == 4*len(s.overlap(x)):
		if err := p.r.Payload(wire.Bytes(s.overlap(x))); err != nil {
			return err
		}
	case h.Type == training.FramePosted && x.request == training.FramePost, h.Type == training.FrameVersion && x.request == training.FrameNewest:
		if err := p.r.Discard(); err != nil {
			return err
		}
	case h.Type == training.FrameCounted && x.request == training.FrameCounts && h.PayloadBytes <= maxCountsBytes:
		b := make([]byte, h.PayloadBytes)
		if err := p.r.Payload(b); err != nil {
			return err
		}
		if err := decodeCounts(b, x.counts); err != nil {
			return err
		}
	case h.Type == training.FramePointed && x.request == training.FramePoints && h.PayloadBytes <= server.MaxPointsBytes:
		b := make([]byte, h.PayloadBytes)
		err := p.r.Payload(b)
		if err == nil {
			*x.points, err = decodePoints(b, x.version)
		}
		if err != nil {
			return err
		}
	default:
		return fmt.Errorf("%w: received a response of type %d to a request of type %d", wire.ErrCorrupt, h.Type, x.request)
	}
	p.note(s, h)
	return nil
}

// values reads the answer to a pull into the memory of the caller.
func (p *peer) values(x *exchange, s *slice, h *wire.Header) error {
	if size := p.size(s); !p.mayAnswer(x, h.Version) || int(h.PayloadBytes) != size {
		return fmt.Errorf("%w: parameter response mismatch: got step %d (%d bytes), expected step %d (%d bytes)", wire.ErrCorrupt, h.Version, h.PayloadBytes, x.version, size)
	}
	err := p.r.Part(wire.Bytes(s.of(x)))
	for i := 0; i < len(s.rows) && !s.placed && err == nil; i++ {
		err = p.r.Part(wire.Bytes(s.rowsOf(x.tables, i, p.cfg.Dimensions[i])))
	}
	return err
}

// rowsOf returns the caller's memory for the rows that it has asked of a partition.
func (s *slice) rowsOf(tables []Rows, table, dimension int) []float32 {
	return tables[table].Values[s.rows[table][0]*dimension : s.rows[table][1]*dimension]
}

// of returns what the caller has of a partition's values; nothing if this worker does not hold them.
func (s *slice) of(x *exchange) []float32 {
	if !s.held {
		return nil
	}
	return x.parameters[s.place:][:s.end-s.first]
}

// overlap returns the memory of the values to read that lie in a partition.
func (s *slice) overlap(x *exchange) []float32 {
	first, end := max(x.first, s.first), min(x.first+len(x.parameters), s.end)
	if first >= end {
		return nil
	}
	return x.parameters[first-x.first : end-x.first]
}

// mayAnswer reports whether a pull may get a version.
func (p *peer) mayAnswer(x *exchange, version uint64) bool {
	if !p.cfg.Async || x.last {
		return version == x.version
	}
	return version+p.cfg.Staleness >= x.version
}

// digests reads the digests of all tables, which are the last bytes of a payload.
func (p *peer) digests(x *exchange, s *slice, size int) error {
	n := len(p.cfg.Dimensions)
	if size != n*sparse.DigestBytes {
		return fmt.Errorf("%w: invalid digest size: %d bytes for %d tables", wire.ErrCorrupt, size, n)
	}
	encoded := make([]byte, size)
	if err := p.r.Part(encoded); err != nil {
		return err
	}
	digests := make([]sparse.Digest, n)
	for i := range digests {
		var err error
		if digests[i], err = sparse.DecodeDigest(encoded[i*sparse.DigestBytes:][:sparse.DigestBytes]); err != nil {
			return err
		}
	}
	x.digests[s.partition] = digests
	return nil
}

func (p *peer) refused(h *wire.Header) error {
	if h.PayloadBytes > maxAssignmentBytes {
		return fmt.Errorf("%w: invalid assignment size: %d bytes", wire.ErrCorrupt, h.PayloadBytes)
	}
	b := make([]byte, h.PayloadBytes)
	if err := p.r.Payload(b); err != nil {
		return err
	}
	a := &weirv1.Assignment{}
	if err := proto.Unmarshal(b, a); err != nil {
		return fmt.Errorf("%w: invalid assignment: %w", wire.ErrCorrupt, err)
	}
	if got, want := a.GetPartitions(), p.assignment.GetPartitions(); got != want {
		return fmt.Errorf("%w: the assignment has %d partitions, expected %d", wire.ErrCorrupt, got, want)
	}
	return &ReassignedError{Assignment: a}
}
