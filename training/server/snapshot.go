package server

import (
	"encoding/json"
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// A joining copy receives a snapshot of the partition, taken as for a checkpoint, and all later updates. It queues the
// updates until the snapshot is complete (B6).

// Snapshot is the sender's state of a snapshot transfer.
type Snapshot struct {
	frozen  *shard.Frozen
	task    string
	session uint64 // see follower.session
	done    bool

	slot, offset int // next values to send
	table, row   int // next rows to send
	values       []float32
	rows         sparse.Rows
}

// snapshotHeader is the metadata of a snapshot.
type snapshotHeader struct {
	Skipped       uint64   `json:"skipped,omitempty"`
	Chain         [32]byte `json:"chain"`
	Marks         []uint64 `json:"marks,omitempty"`
	Counts        []byte   `json:"counts,omitempty"`
	Points        []byte   `json:"points,omitempty"`
	CheckpointAt  uint64   `json:"wish,omitempty"`
	CheckpointDue bool     `json:"wished,omitempty"` // the copy may be promoted before the checkpoint of this version is written (B5)
	Origin        uint64   `json:"origin,omitempty"`

	Missed  map[int]uint64 `json:"missed,omitempty"`
	Partial shard.Totals   `json:"begun,omitzero"`
	// NormVersion, NormPart and NormExact are the results of Partition.Norm, which the copy resends if it is promoted (P4).
	NormVersion uint64 `json:"norm_version,omitempty"`
	NormPart    uint64 `json:"norm_part,omitempty"` // float64 bits, because JSON cannot represent NaN
	NormExact   []byte `json:"norm_exact,omitempty"`
	// NormsAfter and Norms are the encoded NormHistory.
	NormsAfter uint64 `json:"norms_after,omitempty"`
	Norms      []byte `json:"norms,omitempty"`
}

// snapshotValues is the number of values per snapshot frame. It is a multiple of the block size; see shard.Frozen.
const snapshotValues = 1 << 16

// SnapshotFor starts a snapshot transfer to a follower, which receives all updates from now on.
func (p *Partition) SnapshotFor(task string, out *Out) (*Snapshot, error) {
	points := make([]byte, 0, PointBytes*len(p.points))
	for i := 0; i < len(p.points); i += MaxPointsBytes / PointBytes {
		points = append(points, EncodePoints(p.points[i:], 0)...)
	}
	p.preview.void() // The new follower lacks the sums sent in previews.
	f := p.state.Freeze()
	s := &Snapshot{task: task, frozen: f}
	header, err := json.Marshal(snapshotHeader{
		Skipped: f.Skipped, Chain: f.Chain, Marks: f.Marks, Counts: p.counts.Encode(), Points: points, Partial: f.Partial, Missed: f.Missed,
		CheckpointAt: p.checkpointAt, CheckpointDue: p.state.CheckpointDue(), Origin: p.originFence,
		NormVersion: p.norm.version, NormPart: math.Float64bits(p.norm.part.Rounded), NormExact: []byte(p.norm.part.Exact),
		NormsAfter: p.history.After, Norms: p.history.Encode(),
	})
	if err != nil {
		return nil, err
	}
	for i := range p.followers {
		if p.followers[i].task == task {
			p.followers[i].streaming = true
			s.session = p.followers[i].session
		}
	}
	p.send(task, &wire.Header{Type: training.FrameSnapshot, Version: f.Version, Records: uint32(f.Records), Loss: f.Loss}, out, header)
	return s, nil
}

// SendNext sends the next frame of a snapshot. It returns false if the transfer has finished or is obsolete.
func (p *Partition) SendNext(s *Snapshot, out *Out) (more bool, err error) {
	f := s.frozen
	switch {
	case s.done:
		return false, nil
	case !p.Leads() || p.followerOf(s.task).lostReason != "" || p.followerOf(s.task).session != s.session || p.copies.Joining != s.task:
		s.end()
		return false, nil
	case s.slot < f.Slots():
		n := min(snapshotValues, p.length()-s.offset)
		s.values = sparse.Resize(s.values, n)
		if !f.Read(s.values, s.slot, s.offset) {
			s.end()
			return false, fmt.Errorf("partition %d: the snapshot was aborted", p.index())
		}
		h := wire.Header{Type: training.FrameSlot, Version: f.Version, Hi: uint32(s.slot), Lo: uint32(s.offset)}
		s.offset += n
		if s.offset == p.length() {
			s.slot++
			s.offset = 0
		}
		p.send(s.task, &h, out, wire.Bytes(s.values))
	case s.table < f.NumTables():
		table := s.table
		s.row, err = f.Rows(&s.rows, table, s.row, snapshotValues/(f.Width(table)+6)+1)
		if err != nil {
			s.end()
			return false, err
		}
		if s.row == 0 {
			s.table++
		}
		p.sendRows(s.task, f, table, &s.rows, out)
	default:
		p.send(s.task, &wire.Header{Type: training.FrameSnapshotEnd, Version: f.Version}, out)
		s.end()
	}
	return true, nil
}

func (s *Snapshot) end() {
	s.done = true
	s.frozen.Close()
}

func (p *Partition) sendRows(task string, f *shard.Frozen, table int, rows *sparse.Rows, out *Out) {
	h := wire.Header{Type: training.FrameTable, Version: f.Version, Lo: uint32(table), Hi: uint32(len(rows.Keys)), Records: uint32(rows.Width)}
	p.send(task, &h, out, wire.Bytes(rows.Keys), wire.Bytes(rows.Counts), wire.Bytes(rows.Used), wire.Bytes(rows.Values))
}

// incomingSnapshot is the receiver's state of a snapshot transfer. The dense values arrive first, then the rows.
type incomingSnapshot struct {
	initial shard.State
	slots   [][]float32      // the slots of initial
	state   *shard.Partition // nil before the first row
}

// partition returns the partition to restore rows into. It must not be called before all dense values have arrived.
func (s *incomingSnapshot) partition(cfg shard.Config) (state *shard.Partition, err error) {
	if s.state == nil {
		s.state, err = shard.New(cfg, s.initial)
	}
	return s.state, err
}

// receiveSnapshot processes the frames of a snapshot other than FrameSlot, which is read in place.
func (p *Partition) receiveSnapshot(f *Frame, out *Out) error {
	h := &f.Header
	if h.Type == training.FrameSnapshot {
		return p.beginSnapshot(f)
	}
	if p.snapshot == nil {
		return fmt.Errorf("%w: received part of a snapshot that was never started", errProtocol)
	}
	state, err := p.snapshot.partition(p.cfg.Shard)
	if err != nil {
		return err
	}
	if h.Type == training.FrameTable {
		if int(h.Lo) >= len(p.snapshot.initial.Tables) {
			return fmt.Errorf("%w: snapshot table index %d is out of range (%d tables)", errProtocol, h.Lo, len(p.snapshot.initial.Tables))
		}
		rows, err := decodeRows(h, f.Payload.Bytes)
		if err != nil {
			return err
		}
		return state.Restore(int(h.Lo), &rows)
	}
	p.state = state
	p.snapshot = nil
	p.oldestVersion = h.Version
	if err := p.CatchUp(out); err != nil {
		return err
	}
	p.sendAck(f, true, out)
	return nil
}

func (p *Partition) beginSnapshot(f *Frame) error {
	var head snapshotHeader
	if err := json.Unmarshal(f.Payload.Bytes, &head); err != nil {
		return fmt.Errorf("%w: snapshot header: %w", errProtocol, err)
	}
	p.clear()
	p.needsSnapshot = false
	p.session = f.Header.Digest
	initial := shard.Initial(p.cfg.Shard, make([]float32, p.length()))
	initial.Version = f.Header.Version
	initial.Records = int(f.Header.Records)
	initial.Loss = f.Header.Loss
	initial.Skipped = head.Skipped
	initial.Missed = head.Missed
	initial.Marks = head.Marks
	initial.Chain = head.Chain
	initial.Partial = head.Partial
	initial.CheckpointDue = head.CheckpointDue
	p.snapshot = &incomingSnapshot{initial: initial, slots: initial.Slots}
	p.norm = norm{version: head.NormVersion, part: shard.NormTerm{Rounded: math.Float64frombits(head.NormPart), Exact: string(head.NormExact)}}
	p.checkpointAt = head.CheckpointAt
	p.originFence = head.Origin
	p.points = nil
	p.history = DecodeNormHistory(head.NormsAfter, head.Norms)
	p.counts = make(Counts)
	p.counts.add(head.Counts)
	for b := head.Points; len(b) >= PointBytes; b = b[PointBytes:] {
		p.points = append(p.points, DecodePoint(b))
	}
	return nil
}

// decodeRows reads the payload of FrameTable.
func decodeRows(h *wire.Header, b []byte) (rows sparse.Rows, err error) {
	n, width := int(h.Hi), int(h.Records)
	if rowBytes := 3*8 + 4*width; n != len(b)/rowBytes || len(b)%rowBytes != 0 {
		return rows, fmt.Errorf("%w: payload size mismatch: expected %d rows with %d values each, got %d bytes", errProtocol, n, width, len(b))
	}
	rows = sparse.Rows{Keys: make([]uint64, n), Counts: make([]uint64, n), Used: make([]uint64, n), Width: width, Values: make([]float32, n*width)}
	for _, part := range [][]byte{raw.Bytes(rows.Keys), raw.Bytes(rows.Counts), raw.Bytes(rows.Used), raw.Bytes(rows.Values)} {
		copy(part, b)
		b = b[len(part):]
	}
	return rows, nil
}
