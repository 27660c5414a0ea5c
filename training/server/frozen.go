package server

import (
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// Frozen is a snapshot of a version that is being checkpointed.
type Frozen struct {
	*shard.Frozen
	hashing *shard.Hashing // nil once digests is complete
	digests []byte         // table digests, which workers may read with the parameters
}

// Frozen returns the latest version that is being checkpointed, or nil.
func (p *Partition) Frozen() *Frozen { return p.frozen }

// freeze snapshots the latest version for a checkpoint. It supersedes an older snapshot that is still being written.
func (p *Partition) freeze(out *Out) {
	p.releaseFrozen()
	p.frozen = &Frozen{Frozen: p.state.Freeze(), hashing: p.state.BeginHashing()}
	p.frozen.hash()
	out.Events = append(out.Events, Event{Kind: Froze, Version: p.frozen.Version})
}

// hashRows is the number of rows that one call hashes for a snapshot. They take less than a millisecond.
const hashRows = 2048

// hash continues the table digests, and reports whether they are complete.
func (f *Frozen) hash() bool {
	if f.hashing != nil {
		if digests, isDone := f.hashing.Continue(hashRows); isDone {
			f.hashing, f.digests = nil, encodeDigests(digests)
		}
	}
	return f.hashing == nil
}

// HashFrozen continues the table digests of a snapshot (H8). After a Froze event, the caller must call it until it
// returns false.
func (p *Partition) HashFrozen(f *Frozen, out *Out) (more bool) {
	if p.frozen != f {
		return false
	}
	if !f.hash() {
		return true
	}
	p.flushWaiting(out)
	return false
}

// respondDigests responds with the table digests of the latest version. A request with FlagFreeze accepts a refusal
// while the snapshot of that version is being hashed, because its sender can wait for the snapshot instead.
func (p *Partition) respondDigests(f *Frame, out *Out) {
	h := &f.Header
	isDeferred := h.Flags&training.FlagFreeze != 0 && p.frozen != nil && p.frozen.Version == h.Version && !p.frozen.hash()
	if h.Version != p.state.Version() || isDeferred {
		p.reply(f, out, wire.Header{Type: training.FrameGone, Version: h.Version}, nil)
		return
	}
	p.reply(f, out, wire.Header{Type: training.FrameDigests, Version: h.Version}, encodeDigests(p.state.Digests()))
}

func encodeDigests(digests []sparse.Digest) (encoded []byte) {
	for _, d := range digests {
		encoded = d.Append(encoded)
	}
	return encoded
}

func (p *Partition) releaseFrozen() {
	if p.frozen != nil {
		if p.frozen.hashing != nil {
			p.frozen.hashing.Close()
		}
		p.frozen.Close()
		p.frozen = nil
	}
}

// Committed releases the frozen version if a committed checkpoint covers it.
func (p *Partition) Committed(version uint64) {
	if p.frozen != nil && p.frozen.Version <= version {
		p.releaseFrozen()
	}
}

// respondFrozen responds with the frozen parameters. It returns false if the version is yet to be frozen or hashed.
func (p *Partition) respondFrozen(r *request, out *Out) bool {
	h := &r.header
	if p.frozen != nil && p.frozen.Version == h.Version {
		if p.frozen.hashing != nil {
			return false
		}
		values := p.frozen.Parameters()
		out.Responses = append(out.Responses, Response{
			To: r.from, Header: wire.Header{Type: training.FrameValues, Request: h.Request, Version: h.Version, Partition: p.index()},
			Values: values, Dense: wire.Bytes(values.Data), Bytes: p.frozen.digests,
		})
		return true
	}
	if p.async() && p.checkpointAt == h.Version && h.Version > p.state.Version() {
		return false
	}
	r.replyGone(out)
	return true
}
