package paramserver

import (
	"cmp"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/worker"
)

// writeRequest buffers one request frame, and chooses how to transfer its payload.
func (p *peer) writeRequest(x *exchange, r *worker.Request, s *partitionView) {
	h := r.Header
	if r.Contribution >= 0 {
		p.writePush(x, r, s)
		return
	}
	var payload [][]byte
	switch h.Type {
	case training.FramePull:
		s.sharedRows = false
		if len(x.tables) > 0 {
			p.payload.keys(x.tables, s)
			s.sharedRows = p.canShareRows() && p.payload.shareRows(p.w, x.tables, p.cfg.Dimensions, s)
			payload = p.payload.parts
			if x.tables[0].OnlyStored {
				h.Flags |= training.FlagOnlyStored
			}
		}
		if s.sharedRows {
			h.Flags |= training.FlagSharedRows
		}
		h.ResponseOffset = p.w.ResponseOffset(wire.Bytes(s.parametersOf(x)), p.pullSize(s))
		if !s.pullsValues {
			h.Flags |= training.FlagEmpty
		} else if !r.Whole {
			h.Flags |= p.shortcuts(h.Type, s, len(x.contributions) > 0)
		}
	case training.FrameRead:
		first := max(x.offset, s.first) - s.first
		h.Lo, h.Hi = uint32(first), uint32(first+len(s.overlap(x)))
	case training.FramePost:
		h.Lo = x.part.shard
		h.Hi = x.part.phase
		h.Records = x.part.round
		h.Digest = x.digest
		payload = append(p.payload.parts[:0], wire.Bytes(x.parameters))
	case training.FrameFetch:
		h.Lo, h.Hi, h.Records = x.part.shard, x.part.phase, x.part.round
	}
	p.w.Frame(&h, payload...)
}

// writePush buffers a push, or its offer.
func (p *peer) writePush(x *exchange, r *worker.Request, s *partitionView) {
	h, c := r.Header, &x.contributions[r.Contribution]
	p.payload.encoder.key.Stream = h.Version*uint64(p.assignment.GetReplicas()) + uint64(c.Lo)
	parts, reuseKeys := p.payload.gradients(c, s)
	var scan shard.Scan
	if len(c.Scans) == s.partitions && p.cfg.Codec == codec.None {
		scan = c.Scans[s.partition]
	}
	describePush(&h, scan, s.format, parts...)
	if h.Type == training.FrameOffer {
		p.w.Frame(&h)
		return
	}
	if !p.client.isComputing() { // An early push has no use for a control, because all its tensors have a gradient.
		p.writeControl(r.Header, c.Control, s.first, s.end)
	}
	if x.request == training.FramePull && s.pullsValues {
		h.Flags |= p.shortcuts(h.Type, s, true)
	}
	if p.isRemote() && s.format.Rounds() {
		parts[0] = p.payload.encoder.round(&h, s.format, wire.Floats(parts[0]))
	}
	if reuseKeys {
		h.Flags |= training.FlagReuseKeys
		p.payload.omitKeys()
	}
	if p.canShareRows() && p.payload.shareGradients(p.w) {
		h.Flags |= training.FlagSharedRows
	}
	p.w.Frame(&h, p.payload.parts...)
	p.pace(h.Version+1, int(h.PayloadBytes))
}

// writeControl buffers the control of a push for the values [first, end), if it has one. It is a separate frame so that
// the gradient can stay in shared memory.
func (p *peer) writeControl(push wire.Header, c *optim.Control, first, end int) {
	if c != nil {
		push.Type = training.FrameControl
		p.w.Frame(&push, c.Encode(first, end))
	}
}

// canShareRows reports whether rows can be passed by their shared memory location.
func (p *peer) canShareRows() bool { return p.memory != nil }

// pullSize returns the expected payload size of the response to a pull, in bytes.
func (p *peer) pullSize(s *partitionView) int {
	size := 0
	if s.pullsValues {
		size = 4 * (s.end - s.first)
	}
	if s.sharedRows {
		return size
	}
	for i, rows := range s.rows {
		size += 4 * (rows[1] - rows[0]) * p.cfg.Dimensions[i]
	}
	return size
}

// readResponse reads the payload of a response and completes its request.
func (p *peer) readResponse(x *exchange, h *wire.Header) error {
	s := p.find(h)
	if s == nil {
		return p.r.Discard() // The response is stale.
	}
	switch {
	case h.Type == training.FrameRefused:
		return p.readRefusal(h)
	case h.Type == training.FrameGrant:
		p.grant(h, x)
		return p.r.Discard()
	case h.Type == training.FrameGone:
		return errors.Join(ErrGone, p.r.Discard())
	case hasDense(h) && x.request == training.FramePull:
		if err := p.readValues(x, s, h); err != nil || h.Type == training.FramePreview {
			return err
		}
	case h.Type == training.FrameValues && x.request == training.FrameFrozen:
		if err := p.readFrozen(x, s, h); err != nil {
			return err
		}
	case h.Type == training.FrameMissingReply && x.request == training.FrameMissing && h.PayloadBytes <= 4*p.assignment.GetReplicas() && h.PayloadBytes%4 == 0:
		s.missing = make([]uint32, h.PayloadBytes/4)
		if err := p.r.Payload(wire.Bytes(s.missing)); err != nil {
			return err
		}
	case h.Type == training.FrameMarksReply && x.request == training.FrameMarks:
		if err := p.readMarks(s, h); err != nil {
			return err
		}
	case h.Type == training.FrameDigests && x.request == training.FrameDigest:
		if err := p.readDigests(x, s, int(h.PayloadBytes)); err != nil {
			return err
		}
	case h.Type == training.FrameFetched && x.fetched != nil && h.PayloadBytes%4 == 0:
		*x.fetched = sparse.Resize(*x.fetched, int(h.PayloadBytes/4))
		if err := p.r.Payload(wire.Bytes(*x.fetched)); err != nil {
			return err
		}
	case h.Type == training.FrameFetched && x.request == training.FrameFetch && int(h.PayloadBytes) == 4*len(x.parameters):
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
	case h.Type == training.FrameCountsReply && x.request == training.FrameCounts && h.PayloadBytes <= maxCountsBytes:
		b := make([]byte, h.PayloadBytes)
		if err := p.r.Payload(b); err != nil {
			return err
		}
		if err := decodeCounts(b, x.counts); err != nil {
			return err
		}
	case h.Type == training.FramePointsReply && x.request == training.FramePoints && h.PayloadBytes <= server.MaxPointsBytes:
		b := make([]byte, h.PayloadBytes)
		err := p.r.Payload(b)
		if err == nil {
			*x.points, err = decodePoints(b, x.version)
		}
		if err != nil {
			return err
		}
	case h.Type == training.FrameNormsReply && x.request == training.FrameNorms && h.PayloadBytes <= server.MaxNormsBytes && h.PayloadBytes%8 == 0:
		b := make([]byte, h.PayloadBytes)
		if err := p.r.Payload(b); err != nil {
			return err
		}
		x.norms[s.partition] = server.DecodeNormHistory(h.Version, b)
	default:
		return fmt.Errorf("%w: received a response of type %d to a request of type %d", wire.ErrCorrupt, h.Type, x.request)
	}
	p.completeRequest(s, h)
	return nil
}

// readValues reads the response to a pull, or a preview of it, into the caller's memory.
func (p *peer) readValues(x *exchange, s *partitionView, h *wire.Header) error {
	if !p.acceptsVersion(x, h.Version) {
		return fmt.Errorf("%w: parameter response mismatch: got step %d, expected step %d", wire.ErrCorrupt, h.Version, x.version)
	}
	previous := s.parametersOf(x)
	dst := previous
	if h.Lo == 0 || h.Flags&training.FlagHasBackup != 0 { // Otherwise the values go to the same buffer as the previews.
		s.isStaging = p.client.isComputing()
	}
	if s.isStaging {
		dst = p.client.early.staging[s.first:s.end]
	}
	if h.Type == training.FramePreview {
		return p.readDense(h, s.format, dst, previous, 0)
	}
	err := p.readDense(h, s.format, dst, previous, p.pullSize(s)-4*len(dst))
	if errors.Is(err, errUnresolved) {
		return cmp.Or(p.r.Discard(), err)
	}
	for i := 0; i < len(s.rows) && !s.sharedRows && err == nil; i++ {
		err = p.r.Part(wire.Bytes(s.rowsOf(x.tables, i, p.cfg.Dimensions[i])))
	}
	s.staged = s.isStaging && err == nil
	return err
}

// rowsOf returns the caller's memory for the rows requested from this partition.
func (v *partitionView) rowsOf(tables []Rows, table, dimension int) []float32 {
	return tables[table].Values[v.rows[table][0]*dimension : v.rows[table][1]*dimension]
}

// parametersOf returns the caller's memory for this partition's values, or nil if the worker does not hold them.
func (v *partitionView) parametersOf(x *exchange) []float32 {
	if !v.pullsValues {
		return nil
	}
	return x.parameters[v.offset:][:v.end-v.first]
}

// overlap returns the part of a Read's destination that falls in this partition.
func (v *partitionView) overlap(x *exchange) []float32 {
	first := max(x.offset, v.first)
	end := min(x.offset+len(x.parameters), v.end)
	if first >= end {
		return nil
	}
	return x.parameters[first-x.offset : end-x.offset]
}

// acceptsVersion reports whether a version is a valid response to the pull (M2).
func (p *peer) acceptsVersion(x *exchange, version uint64) bool {
	if !p.cfg.Async || x.last {
		return version == x.version
	}
	return version+p.cfg.Staleness >= x.version
}

// readDigests reads the table digests at the end of a payload.
func (p *peer) readDigests(x *exchange, s *partitionView, size int) error {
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

func (p *peer) readRefusal(h *wire.Header) error {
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
