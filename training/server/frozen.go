package server

import (
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// Frozen is a version that is on its way into a checkpoint.
type Frozen struct {
	*shard.Frozen
	digests []byte // of the tables, which workers may read with the parameters
}

// Frozen returns the newest version that is on its way into a checkpoint; nil if there is none.
func (p *Partition) Frozen() *Frozen { return p.frozen }

// freeze keeps the newest version. An older one that is still being written is superseded: its checkpoint can no longer be the newest.
func (p *Partition) freeze(out *Out) {
	p.letGo()
	p.frozen = &Frozen{Frozen: p.state.Freeze()}
	if p.async() {
		p.frozen.digests = p.digests()
	}
	out.Events = append(out.Events, Event{Kind: Froze, Version: p.frozen.Version})
}

func (p *Partition) letGo() {
	if p.frozen != nil {
		p.frozen.Close()
		p.frozen = nil
	}
}

// Committed lets go of a version that a checkpoint has made useless.
func (p *Partition) Committed(version uint64) {
	if p.frozen != nil && p.frozen.Version <= version {
		p.letGo()
	}
}

// respondFrozen answers with a version as it goes into a checkpoint.
func (p *Partition) respondFrozen(r *request, out *Out) bool {
	h := &r.header
	if p.frozen != nil && p.frozen.Version == h.Version {
		out.Answers = append(out.Answers, Answer{
			To: r.from, Header: wire.Header{Type: training.FrameValues, Request: h.Request, Version: h.Version, Partition: p.index()},
			Values: p.frozen.Parameters(), Bytes: p.frozen.digests,
		})
		return true
	}
	if p.async() && p.wish == h.Version && h.Version > p.state.Version() {
		return false
	}
	r.gone(out)
	return true
}
