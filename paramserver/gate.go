package paramserver

import (
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/worker"
)

// gate is the worker.Gate of a connected peer during an exchange.
type gate struct {
	peer     *peer
	exchange *exchange
}

func (g *gate) IsComputing() bool             { return g.peer.client.isComputing() }
func (g *gate) IsFinal(partition uint32) bool { return g.peer.client.early.final[partition].Load() }
func (g *gate) SharesMemory() bool            { return g.peer.memory != nil }

func (g *gate) MustOffer(r *worker.Request) bool {
	p, contributions := g.peer, g.exchange.contributions
	c, s := &contributions[r.Contribution], p.viewOf(r)
	staysHere := p.memory != nil && p.vectors != nil && p.cfg.Codec == codec.None && len(c.Tables) == 0
	if staysHere || p.conn.Flags&training.FlagAdmits == 0 {
		return false
	}
	values := s.end - s.first
	if c.Integers != nil {
		values = 2 * len(c.Integers[s.partition])
	}
	for i := range c.Tables {
		values += (len(c.Tables[i].Values) + 3*len(c.Tables[i].Keys)) / s.partitions
	}
	return worker.NeedsRoom(len(p.assignment.GetWorkers()), len(contributions), 4*values*len(contributions))
}

// grant releases the push that a server has capacity for.
func (p *peer) grant(h *wire.Header, x *exchange) {
	p.cfg.Faults.At(fault.Granted, x.version-1)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.outbox.Grant(h)
	wait.Notify(p.released)
}
