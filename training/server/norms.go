package server

import (
	"slices"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// Norms computes the global gradient norm for a job with a shard.Guard (P4). Each server sends the partial norms of its
// partitions to the server with partition 0, which responds with the total. Only then is the update applied. Partial
// norms are keyed by version and partition, so resending one is idempotent.
type Norms struct {
	expected []bool // partitions to collect: this server's, or all if it has partition 0
	version  uint64 // version being produced; 0 before the first
	parts    []shard.NormTerm
	known    []bool
	settled  bool
	total    float64
	waiting  []request // requests of other servers
}

// NewNorms returns an empty collector.
func NewNorms(partitions int) *Norms {
	return &Norms{expected: make([]bool, partitions), parts: make([]shard.NormTerm, partitions), known: make([]bool, partitions)}
}

// Assign sets the partitions that this server leads. The caller must Add their partial norms again, because the
// previous collector may have failed.
func (n *Norms) Assign(leads []uint32) {
	clear(n.expected)
	all := false
	for _, p := range leads {
		n.expected[p] = true
		all = all || p == 0
	}
	for i := range n.expected {
		n.expected[i] = n.expected[i] || all
	}
}

// Add records a partition's squared norm for the update to version. from is the connection that requests the total, or
// 0 for a local partition.
func (n *Norms) Add(version uint64, partition uint32, part shard.NormTerm, from training.Peer, h *wire.Header, out *Out) {
	if version > n.version {
		n.version = version
		n.settled = false
		clear(n.known)
		n.waiting = n.waiting[:0]
	}
	if version < n.version {
		return // A delayed duplicate: its sender has already produced the version.
	}
	n.known[partition] = true
	n.parts[partition] = part
	if from == 0 {
		n.settled = false // A partition promoted here after the round still needs the total, and recomputing it gives the same value.
	} else {
		// Both a former primary and its successor may request the total for one partition.
		n.waiting = append(n.waiting, request{from: from, header: *h})
	}
	if n.settled {
		n.respond(out)
	}
}

// Complete returns the partial norms if all have arrived and the round is not settled.
func (n *Norms) Complete() (version uint64, parts []shard.NormTerm, ok bool) {
	if n.version == 0 || n.settled {
		return 0, nil, false
	}
	for i, expected := range n.expected {
		if expected && !n.known[i] {
			return 0, nil, false
		}
	}
	return n.version, n.parts, true
}

// Total adds the partial norms of all partitions.
func Total(parts []shard.NormTerm) float64 { return shard.AddNormTerms(parts) }

// Settle ends the round and sends the total to all waiting servers. It returns false if the total is for another
// version, or the round is already settled.
func (n *Norms) Settle(version uint64, total float64, out *Out) bool {
	if version != n.version || n.settled {
		return false
	}
	n.total = total
	n.settled = true
	n.respond(out)
	return true
}

func (n *Norms) respond(out *Out) {
	for i := range n.waiting {
		r := &n.waiting[i]
		r.reply(out, wire.Header{Type: training.FrameNormTotal, Version: r.header.Version, Loss: n.total}, nil)
	}
	n.waiting = n.waiting[:0]
}

// Disconnect drops the requests of a closed connection.
func (n *Norms) Disconnect(peer training.Peer) {
	n.waiting = slices.DeleteFunc(n.waiting, func(r request) bool { return r.from == peer })
}
