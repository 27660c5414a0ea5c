package server

import (
	"slices"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// Norms finds the norm of the gradient over all partitions, for a training with a shard.Guard (P4). Every server tells the one with partition 0
// the parts of its own partitions; that one adds them up and answers. Only then is the next version made. Parts are named by version and
// partition, so one that is told again does no harm.
type Norms struct {
	wanted  []bool // partitions whose parts this server collects: its own, or all if it has partition 0
	version uint64 // that is to be made; 0 before the first
	parts   []float64
	known   []bool
	settled bool
	total   float64
	asking  []request // of other servers
}

// NewNorms returns one that has heard nothing yet.
func NewNorms(partitions int) *Norms {
	return &Norms{wanted: make([]bool, partitions), parts: make([]float64, partitions), known: make([]bool, partitions)}
}

// Assign says which partitions this server leads from now on. Each of them tells its part again by Add: whoever added them up may be gone.
func (n *Norms) Assign(leads []uint32) {
	clear(n.wanted)
	all := false
	for _, p := range leads {
		n.wanted[p] = true
		all = all || p == 0
	}
	for i := range n.wanted {
		n.wanted[i] = n.wanted[i] || all
	}
}

// Add takes the part of a partition in the step that makes a version. from is the server that asks for the total, or 0.
func (n *Norms) Add(version uint64, partition uint32, part float64, from training.Peer, h *wire.Header, out *Out) {
	if version > n.version {
		n.version, n.settled = version, false
		clear(n.known)
		n.asking = n.asking[:0]
	}
	if version < n.version {
		return // A copy that was long on its way: its sender has made the version.
	}
	n.known[partition], n.parts[partition] = true, part
	if from == 0 {
		n.settled = false // A partition that came here after the round still needs the total. The same parts give the same one again.
	} else {
		// Several may ask for a partition: one that was its primary, and its successor.
		n.asking = append(n.asking, request{from: from, header: *h})
	}
	if n.settled {
		n.answer(out)
	}
}

// Complete returns all parts if none is missing and the total is not known.
func (n *Norms) Complete() (version uint64, parts []float64, ok bool) {
	if n.version == 0 || n.settled {
		return 0, nil, false
	}
	for i, wanted := range n.wanted {
		if wanted && !n.known[i] {
			return 0, nil, false
		}
	}
	return n.version, n.parts, true
}

// Total adds them up, in the server that has all.
func Total(parts []float64) float64 { return shard.TotalNorm(parts) }

// Settle ends the round and tells all who asked. It reports false if the total is of another one.
func (n *Norms) Settle(version uint64, total float64, out *Out) bool {
	if version != n.version || n.settled {
		return false
	}
	n.total, n.settled = total, true
	n.answer(out)
	return true
}

func (n *Norms) answer(out *Out) {
	for i := range n.asking {
		r := &n.asking[i]
		r.reply(out, wire.Header{Type: training.FrameNormTotal, Version: r.header.Version, Loss: n.total}, nil)
	}
	n.asking = n.asking[:0]
}

// Forget drops what a connection has asked for.
func (n *Norms) Forget(peer training.Peer) {
	n.asking = slices.DeleteFunc(n.asking, func(r request) bool { return r.from == peer })
}
