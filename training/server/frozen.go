package server

import (
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// Frozen is a snapshot of a version that is being checkpointed.
type Frozen struct {
	*shard.Frozen
	digests []byte // table digests, which workers may read with the parameters
}

// Frozen returns the latest version that is being checkpointed, or nil.
func (p *Partition) Frozen() *Frozen { return p.frozen }

// freeze snapshots the latest version for a checkpoint. It supersedes an older snapshot that is still being written.
func (p *Partition) freeze(out *Out) {
	p.releaseFrozen()
	p.frozen = &Frozen{Frozen: p.state.Freeze()}
	if p.async() {
		p.frozen.digests = p.digests()
	}
	out.Events = append(out.Events, Event{Kind: Froze, Version: p.frozen.Version})
}

func (p *Partition) releaseFrozen() {
	if p.frozen != nil {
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

// respondFrozen responds with the frozen parameters. It returns false if the version is yet to be frozen.
func (p *Partition) respondFrozen(r *request, out *Out) bool {
	h := &r.header
	if p.frozen != nil && p.frozen.Version == h.Version {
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
