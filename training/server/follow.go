package server

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// update is one of the stream, as it arrives.
type update struct {
	header  wire.Header // of its last frame
	dense   []float32
	rows    []shard.RowGradients
	norm    norm
	total   float64
	work    []byte
	control *optim.Control
}

const normsBytes = 16

func appendNorms(b []byte, part, total float64) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, math.Float64bits(part)), math.Float64bits(total))
}

// PlaceUpdate gives memory for the payload of a frame from the primary that has numbers: FrameSum, FrameRowSums or FrameSlot. values is how many
// there are.
func (p *Partition) PlaceUpdate(h *wire.Header, values int) (payload Payload, err error) {
	if h.Digest != p.session && !planted.Is(planted.AnySession) { // A primary that was replaced may write nothing here. Follow refuses its frame.
		return p.placeNowhere(h, values)
	}
	room, first := []float32(nil), int(h.Lo)
	switch h.Type {
	case training.FrameRowSums:
		return Payload{Rows: p.arrives(h.Version).rows}, nil
	case training.FrameSum:
		room = p.arrives(h.Version).dense
	case training.FrameSlot:
		if p.snapshot == nil || int(h.Hi) >= len(p.snapshot.slots) {
			return payload, fmt.Errorf("%w: received values for a snapshot that was never started", errMisled)
		}
		room = p.snapshot.slots[h.Hi]
	}
	if first > len(room) || values > len(room)-first {
		return payload, fmt.Errorf("%w: the range [%d, %d) is outside partition %d, which has %d values", errMisled, first, first+values, h.Partition, len(room))
	}
	return Payload{Dense: room[first : first+values]}, nil
}

// placeNowhere gives memory that nothing reads. The connection goes on: it has the streams of other partitions, too.
func (p *Partition) placeNowhere(h *wire.Header, values int) (Payload, error) {
	if h.Type == training.FrameRowSums {
		return Payload{Rows: make([]shard.RowGradients, len(p.cfg.Shard.Tables))}, nil
	}
	if values > p.length() {
		return Payload{}, fmt.Errorf("%w: received %d values for partition %d, which has %d", errMisled, values, h.Partition, p.length())
	}
	return Payload{Dense: make([]float32, values)}, nil
}

// arrives returns the update that a frame belongs to.
func (p *Partition) arrives(version uint64) *update {
	if u := p.arriving; u != nil && u.header.Version == version {
		return u
	}
	if n := len(p.free); p.arriving == nil && n > 0 {
		p.arriving, p.free = p.free[n-1], p.free[:n-1]
	} else if p.arriving == nil {
		p.arriving = &update{dense: make([]float32, p.length()), rows: make([]shard.RowGradients, len(p.cfg.Shard.Tables))}
	}
	p.arriving.header, p.arriving.control = wire.Header{Version: version}, nil
	return p.arriving
}

// Follow takes a frame of the primary.
func (p *Partition) Follow(f *Frame, out *Out) error {
	h := &f.Header
	if h.Type == training.FrameHandOver {
		if f.Task != p.awaited {
			return nil
		}
		return p.succeed(out)
	}
	if !p.heeds(f) {
		p.refuse(f.From, h, nil, out)
		return nil
	}
	p.source = f.From
	switch h.Type {
	case training.FrameSum, training.FrameRowSums, training.FrameSlot:
		return nil // It lies where it belongs.
	case training.FrameUpdateControl:
		control, err := optim.DecodeControl(f.Payload.Bytes, p.length())
		if err != nil {
			return fmt.Errorf("%w: %w", errMisled, err)
		}
		p.arrives(h.Version).control = control
	case training.FrameVouch:
		p.vouched = h.Fence
	case training.FrameFollow:
		p.arriving = nil
		if err := p.CatchUp(out); err != nil {
			return err
		}
		p.unfit, p.session = !p.fits(h.Version, h.Request), h.Digest
		p.confirm(f, !p.unfit, out)
	case training.FrameUpdate:
		if len(f.Payload.Bytes) < normsBytes {
			return fmt.Errorf("%w: received an update without gradient norms", errMisled)
		}
		u := p.arrives(h.Version)
		u.header, u.work = *h, f.Payload.Bytes[normsBytes:]
		u.norm = norm{version: h.Version, part: math.Float64frombits(binary.LittleEndian.Uint64(f.Payload.Bytes))}
		u.total = math.Float64frombits(binary.LittleEndian.Uint64(f.Payload.Bytes[8:]))
		p.arriving = nil
		if p.unfit {
			p.free = append(p.free, u)
			return nil // The primary will hear of it.
		}
		p.held = append(p.held, u)
		if p.snapshot == nil && p.state != nil {
			p.confirm(f, true, out)
			out.Behind = true
		}
	case training.FrameSnapshot, training.FrameTable, training.FrameWhole:
		return p.takeSnapshot(f, out)
	default:
		return fmt.Errorf("%w: unexpected frame type %d", errMisled, h.Type)
	}
	return nil
}

// heeds reports whether a frame belongs to the stream that this copy follows, or begins one. A primary may not have heard yet of a newer list on
// which it is still the first: so its fence may be old, but not older than its promotion.
func (p *Partition) heeds(f *Frame) bool {
	h := &f.Header
	switch {
	case f.Task != cmp.Or(p.awaited, p.copies.Primary()) || !p.copies.Has(p.cfg.Task):
		return false
	case h.Type == training.FrameFollow || h.Type == training.FrameSnapshot:
		return !h.Fence.Less(p.copies.Promoted) || planted.Is(planted.MissesMoves)
	}
	return h.Digest == p.session || planted.Is(planted.AnySession)
}

// fits reports whether this copy can go on with the stream of a primary that is at a position. It may be ahead by an update that the primary lacks:
// the same one comes again, if a gradient has the same bits whenever it is computed.
//
// Otherwise the position alone says nothing: each of the two may have got there by updates of another primary. So both compare the origin of their
// newest update, which is the entry under whose fence it was made. A fence has one primary, so with that update all before it are the same (B6).
func (p *Partition) fits(position, origin uint64) bool {
	switch {
	case p.state == nil:
		return false
	case p.repeats() || planted.Is(planted.KeepsTail):
		return p.position() >= position
	}
	return p.position() == position && p.origin == origin
}

// repeats reports whether an update has the same bits whenever it is made.
func (p *Partition) repeats() bool { return !p.async() && !p.cfg.Shard.Unrepeatable }

// confirm tells the primary what this copy holds, or that it cannot follow.
func (p *Partition) confirm(f *Frame, fits bool, out *Out) {
	h := wire.Header{Type: training.FrameUnfit, Request: p.session, Partition: p.index(), Fence: p.copies.Fence}
	if fits {
		h.Type, h.Version, h.Digest = training.FrameHeld, p.position(), p.since
		if n := len(p.held); n > 0 {
			h.Version = max(h.Version, p.held[n-1].header.Version)
		}
	}
	out.Answers = append(out.Answers, Answer{To: f.From, Header: h})
}

// GiveUp frees the copy of a server that needs its memory for partitions of its own. It reports false if there is none.
func (p *Partition) GiveUp(out *Out) bool {
	if p.isFirst() || p.state == nil && p.snapshot == nil || p.source == 0 {
		return false
	}
	p.clear()
	p.unfit = true
	out.Answers = append(out.Answers, Answer{To: p.source, Header: wire.Header{
		Type: training.FrameUnfit, Flags: training.FlagFull, Request: p.session, Partition: p.index(), Fence: p.copies.Fence,
	}})
	return true
}

// mostInFlight is how many updates a copy that counts can lack. More wait only behind a snapshot, so their memory is not kept.
func (p *Partition) mostInFlight() int {
	if p.async() {
		return p.cfg.Shard.Replicas
	}
	return 2
}

// errGap says that the stream skips an update.
var errGap = errors.New("an update is missing")

// CatchUp applies the updates that this copy holds.
func (p *Partition) CatchUp(out *Out) error {
	if p.state == nil || p.snapshot != nil || len(p.held) == 0 {
		return nil
	}
	defer func() {
		p.free = append(p.free, p.held[:min(len(p.held), max(p.mostInFlight()-len(p.free), 0))]...)
		clear(p.held)
		p.held = p.held[:0]
	}()
	for _, u := range p.held {
		h := &u.header
		switch {
		case h.Version <= p.position():
			continue // It has made this one itself, or got it by the snapshot.
		case p.async():
			gradient, rows := u.dense, u.rows // They belong to the state from here on.
			u.dense, u.rows = p.state.Buffer(), p.state.TableBuffer()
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
			p.note()
		}
		p.counts.add(u.work)
		p.norm, p.origin = u.norm, h.Fence.Index
	}
	return nil
}
