package server

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// update is an entry of the replication stream, as a follower buffers it.
type update struct {
	header     wire.Header // the header of the update's last frame
	dense      []float32
	rows       []shard.RowGradients
	norm       norm
	total      float64
	workCounts []byte
	control    *optim.Control
}

func appendNorms(b []byte, part shard.NormTerm, total float64) []byte {
	return binary.LittleEndian.AppendUint64(part.Append(b), math.Float64bits(total))
}

// UpdateBuffer returns the memory into which to read the payload of a FrameSum, FrameRowSums or FrameSlot from the
// primary, unless it has training.FlagRounded. values is the number of float32 values in the payload.
func (p *Partition) UpdateBuffer(h *wire.Header, values int) (payload Payload, err error) {
	if h.Digest != p.session { // A deposed primary must not overwrite live buffers. Follow refuses its frame.
		return p.discardBuffer(h, values)
	}
	buffer, first := []float32(nil), int(h.Lo)
	switch h.Type {
	case training.FrameRowSums:
		return Payload{Rows: p.incomingUpdate(h.Version).rows}, nil
	case training.FrameSum:
		buffer = p.incomingUpdate(h.Version).dense
	case training.FrameSlot:
		if p.snapshot == nil || int(h.Hi) >= len(p.snapshot.slots) {
			return payload, fmt.Errorf("%w: received values for a snapshot that was never started", errProtocol)
		}
		buffer = p.snapshot.slots[h.Hi]
	}
	if first > len(buffer) || values > len(buffer)-first {
		return payload, fmt.Errorf("%w: the range [%d, %d) is outside partition %d, which has %d values",
			errProtocol, first, first+values, h.Partition, len(buffer))
	}
	return Payload{Dense: buffer[first : first+values]}, nil
}

// discardBuffer returns scratch memory for a payload that is ignored. The connection must stay usable, because it also
// carries the streams of other partitions.
func (p *Partition) discardBuffer(h *wire.Header, values int) (Payload, error) {
	if h.Type == training.FrameRowSums {
		return Payload{Rows: make([]shard.RowGradients, len(p.cfg.Shard.Tables))}, nil
	}
	if values > p.length() {
		return Payload{}, fmt.Errorf("%w: received %d values for partition %d, which has %d", errProtocol, values, h.Partition, p.length())
	}
	return Payload{Dense: make([]float32, values)}, nil
}

// incomingUpdate returns the buffer for the update to version.
func (p *Partition) incomingUpdate(version uint64) *update {
	if u := p.incoming; u != nil && u.header.Version == version {
		return u
	}
	if n := len(p.free); p.incoming == nil && n > 0 {
		p.incoming = p.free[n-1]
		p.free = p.free[:n-1]
	} else if p.incoming == nil {
		p.incoming = &update{dense: make([]float32, p.length()), rows: make([]shard.RowGradients, len(p.cfg.Shard.Tables))}
	}
	p.incoming.header = wire.Header{Version: version}
	p.incoming.control = nil
	return p.incoming
}

// Follow processes a replication frame from the primary.
func (p *Partition) Follow(f *Frame, out *Out) error {
	h := &f.Header
	if h.Type == training.FrameHandOver {
		if f.Task != p.drainingFrom {
			return nil
		}
		return p.finishHandOver(out)
	}
	if !p.acceptsStream(f) {
		p.refuse(f.From, h, nil, out)
		return nil
	}
	p.source = f.From
	switch h.Type {
	case training.FrameSum, training.FrameRowSums, training.FrameSlot:
		if h.Flags&training.FlagRounded != 0 {
			return p.receiveRounded(h, f.Payload.Bytes)
		}
		return nil // The payload was read directly into its destination.
	case training.FrameUpdateControl:
		control, err := optim.DecodeControl(f.Payload.Bytes, p.length())
		if err != nil {
			return fmt.Errorf("%w: %w", errProtocol, err)
		}
		p.incomingUpdate(h.Version).control = control
	case training.FrameInSync:
		p.inSyncFence = h.Fence
	case training.FrameFollow:
		p.incoming = nil
		if err := p.CatchUp(out); err != nil {
			return err
		}
		p.needsSnapshot = !p.canFollow(h.Version, h.Request)
		p.session = h.Digest
		invariant.Check(p.needsSnapshot || p.deterministic() || p.position() == h.Version, "B6")
		p.sendAck(f, !p.needsSnapshot, out)
	case training.FrameUpdate:
		invariant.Equal(h.Digest, p.session, "B6")
		part, rest, ok := shard.CutNormTerm(f.Payload.Bytes)
		if !ok || len(rest) < 8 {
			return fmt.Errorf("%w: received an update without gradient norms", errProtocol)
		}
		u := p.incomingUpdate(h.Version)
		u.header = *h
		u.workCounts = rest[8:]
		u.norm = norm{version: h.Version, part: part}
		u.total = math.Float64frombits(binary.LittleEndian.Uint64(rest))
		p.incoming = nil
		if p.needsSnapshot {
			p.free = append(p.free, u)
			return nil // The primary has been sent FrameNeedSnapshot.
		}
		p.unapplied = append(p.unapplied, u)
		if p.snapshot == nil && p.state != nil {
			p.sendAck(f, true, out)
			out.Behind = true
		}
	case training.FrameSnapshot, training.FrameTable, training.FrameSnapshotEnd:
		return p.receiveSnapshot(f, out)
	default:
		return fmt.Errorf("%w: unexpected frame type %d", errProtocol, h.Type)
	}
	return nil
}

// receiveRounded decodes a FrameSum, whose payload is not retained.
func (p *Partition) receiveRounded(h *wire.Header, payload []byte) error {
	first, end := int(h.Lo), int(h.Hi)
	if first > end || end > p.length() || len(payload) != p.format.Bytes(first, end) {
		return fmt.Errorf("%w: %d bytes for the range [%d, %d) of partition %d", errProtocol, len(payload), first, end, h.Partition)
	}
	p.format.Decode(p.incomingUpdate(h.Version).dense[first:end], payload, first)
	return nil
}

// acceptsStream reports whether a frame belongs to the current session or starts a valid one. A primary may not have
// received a newer list on which it is still first, so its fence may be old, but not older than its promotion.
func (p *Partition) acceptsStream(f *Frame) bool {
	h := &f.Header
	switch {
	case f.Task != cmp.Or(p.drainingFrom, p.copies.Primary()) || !p.copies.Has(p.cfg.Task):
		return false
	case h.Type == training.FrameFollow || h.Type == training.FrameSnapshot:
		return !h.Fence.Less(p.copies.Promoted)
	}
	return h.Digest == p.session
}

// canFollow reports whether this copy can continue the stream of a primary at position. If updates are deterministic,
// the copy may be ahead, because the primary will produce the same update again.
//
// Otherwise equal positions are not enough, since the copies may have reached them under different primaries. They also
// compare the origin of their latest update: the index of the fence under which it was made. A fence has one primary,
// so equal origins imply equal histories, as in Raft's log matching (B6).
func (p *Partition) canFollow(position, originFence uint64) bool {
	switch {
	case p.state == nil:
		return false
	case p.deterministic():
		return p.position() >= position
	}
	return p.position() == position && p.originFence == originFence
}

// deterministic reports whether recomputing an update yields the same bits.
func (p *Partition) deterministic() bool { return !p.async() && !p.cfg.Shard.Nondeterministic }

// sendAck reports to the primary which updates this copy holds or, if ok is false, that it needs a snapshot.
func (p *Partition) sendAck(f *Frame, ok bool, out *Out) {
	h := wire.Header{Type: training.FrameNeedSnapshot, Request: p.session, Partition: p.index(), Fence: p.copies.Fence}
	if ok {
		h.Type = training.FrameAck
		h.Version = p.position()
		h.Digest = p.oldestVersion
		if n := len(p.unapplied); n > 0 {
			h.Version = max(h.Version, p.unapplied[n-1].header.Version)
		}
	}
	out.Responses = append(out.Responses, Response{To: f.From, Header: h})
}

// DropBackup frees a backup copy so that the server has memory for its primaries (B8). It returns false if there is
// none to free.
func (p *Partition) DropBackup(out *Out) bool {
	if p.isFirst() || (p.state == nil && p.snapshot == nil) || p.source == 0 {
		return false
	}
	p.clear()
	p.needsSnapshot = true
	out.Responses = append(out.Responses, Response{To: p.source, Header: wire.Header{
		Type: training.FrameNeedSnapshot, Flags: training.FlagFull, Request: p.session, Partition: p.index(), Fence: p.copies.Fence,
	}})
	return true
}

// maxInFlight returns the number of updates by which an in-sync copy can lag. Only that many buffers are pooled, because
// a longer queue forms only behind a snapshot.
func (p *Partition) maxInFlight() int {
	if p.async() {
		return p.cfg.Shard.Replicas
	}
	return 2
}

// errGap reports that the stream skipped an update.
var errGap = errors.New("an update is missing")

// CatchUp applies the updates that this copy has received.
func (p *Partition) CatchUp(out *Out) error {
	if p.state == nil || p.snapshot != nil || len(p.unapplied) == 0 {
		return nil
	}
	defer func() {
		p.free = append(p.free, p.unapplied[:min(len(p.unapplied), max(p.maxInFlight()-len(p.free), 0))]...)
		clear(p.unapplied)
		p.unapplied = p.unapplied[:0]
	}()
	for _, u := range p.unapplied {
		h := &u.header
		switch {
		case h.Version <= p.position():
			continue // This copy applied the update as primary, or the snapshot included it.
		case p.async():
			gradient, rows := u.dense, u.rows // The state takes ownership of these buffers.
			u.dense = p.state.Buffer()
			u.rows = p.state.TableBuffer()
			err := p.applyAsync(shard.Contribution{
				Name: shard.Name{Subtree: shard.Subtree{Lo: int(h.Lo), Hi: int(h.Hi)}, Records: int(h.Records), Loss: h.Loss},
				Step: h.Request, Freeze: h.Flags&training.FlagFreeze != 0, Gradient: gradient, Tables: rows, Control: u.control,
			}, out)
			if err != nil {
				return err
			}
		case h.Version != p.state.Version()+1:
			return fmt.Errorf("partition %d: %w: received the update for step %d, but this copy is at step %d", p.index(), errGap, h.Version, p.state.Version())
		default:
			err := p.state.Apply(shard.Update{
				Version: h.Version, Gradient: u.dense, Tables: u.rows, Records: int(h.Records), Loss: h.Loss, Norm: u.total,
				Freeze: h.Flags&training.FlagFreeze != 0, Control: u.control,
			})
			if err != nil {
				return err
			}
			p.recordPoint(u.norm.part)
		}
		p.counts.add(u.workCounts)
		p.norm = u.norm
		p.originFence = h.Fence.Index
	}
	return nil
}
