package server

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"sort"

	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// defaultWindow keeps a server's link busy while a grant and its push make their round trip.
const defaultWindow = 4

// MaxGradients returns how many gradients a partition needs memory for: those in the window, the first missing one, one
// sum per level of the tree, and the sum being made.
func MaxGradients(replicas int) int { return defaultWindow + 2 + bits.Len(uint(replicas-1)) }

// admission decides which workers may send their gradients now, so that a partition's memory does not depend on the
// number of workers (C7). It admits them in the order of the reduction tree, so that few partial sums must be held (C6).
type admission struct {
	window int
	root   shard.Subtree
	// mask swaps the halves of some nodes of the tree. It differs between partitions, because otherwise all partitions
	// would wait for the links of the same few workers.
	mask   int
	offers []offer // waiting, in the order of admission
	grants []offer // granted, but not pushed yet
	taken  []shard.Subtree
}

// offer is a push that was announced with training.FrameOffer.
type offer struct {
	request
	shard.Name
	rank int // orders the waiting offers
}

func (o *offer) isStandIn() bool { return o.header.Flags&training.FlagStandIn != 0 }

func newAdmission(cfg *Config) admission {
	s := &cfg.Shard
	return admission{window: cmp.Or(cfg.Window, defaultWindow), root: shard.Subtree{Hi: s.Replicas}, mask: s.Partition * s.Replicas / max(s.Partitions, 1)}
}

// position returns the place at which a subtree starts in the order of admission.
func (a *admission) position(s shard.Subtree) int {
	return (s.Lo ^ a.mask) &^ (1<<bits.Len(uint(s.Hi-s.Lo-1)) - 1)
}

// enqueue adds an offer. In ssp and async no gradients are held, so offers are admitted in the order of arrival. A
// duplicate for an earlier step must not wait at all, because the step in progress needs the duplicate's sender.
func (p *Partition) enqueue(f *Frame) error {
	a := &p.admission
	o := offer{request: request{from: f.From, header: f.Header}, Name: nameOf(f), rank: -1}
	switch step := f.Header.Version; {
	case o.Lo >= o.Hi || o.Hi > a.root.Hi || (step > p.state.Version() && !p.async()):
		return fmt.Errorf("%w: an offer of %v for step %d after step %d", errProtocol, o.Subtree, step+1, p.state.Version())
	case step == p.state.Version() && !p.async() && !o.isStandIn():
		o.rank = a.position(o.Subtree)
	}
	a.offers = slices.Insert(a.offers, sort.Search(len(a.offers), func(i int) bool { return a.offers[i].rank > o.rank }), o)
	return nil
}

// observe drops the grant that a frame uses, and the offers and grants of its sender's earlier requests.
func (a *admission) observe(from training.Peer, h *wire.Header) {
	isPush := h.Type == training.FramePush
	subtree := shard.Subtree{Lo: int(h.Lo), Hi: int(h.Hi)}
	a.forget(func(o *offer) bool {
		return o.from == from && (o.header.Request < h.Request || (isPush && o.header.Request == h.Request && o.Subtree == subtree))
	})
}

func (a *admission) forget(matches func(*offer) bool) {
	for _, list := range [...]*[]offer{&a.offers, &a.grants} {
		for i := len(*list) - 1; i >= 0; i-- {
			if matches(&(*list)[i]) {
				*list = slices.Delete(*list, i, i+1)
			}
		}
	}
}

// hasRoom reports whether an offer to the step in progress can be granted, given the contributions that the step holds.
func (a *admission) hasRoom(o *offer, held []shard.Contribution) bool {
	own, first := a.position(o.Subtree), a.firstMissing(held)
	if own <= first {
		return true
	}
	if o.isStandIn() { // The sender may be the worker that computes the first missing replica next.
		return !slices.ContainsFunc(a.grants, func(g offer) bool { return g.isStandIn() })
	}
	ahead := 0
	for i := range held {
		if held[i].UsesMemory() && a.position(held[i].Subtree) > first {
			ahead++
		}
	}
	for i := range a.grants {
		a.taken = append(a.taken, a.grants[i].Subtree)
		if a.position(a.grants[i].Subtree) > first {
			ahead++
		}
	}
	// Half of the window is reserved for the replicas that are next in order, whose share is soon free again.
	next, _ := a.firstOutside(a.root)
	return ahead < a.window/2 || (own <= next && ahead < a.window)
}

// firstMissing returns the position of the first replica that the step lacks. It leaves the held subtrees in a.taken.
func (a *admission) firstMissing(held []shard.Contribution) int {
	a.taken = a.taken[:0]
	for i := range held {
		a.taken = append(a.taken, held[i].Subtree)
	}
	first, _ := a.firstOutside(a.root)
	return first
}

// firstOutside returns the position of the first replica of a node that is not in a.taken.
func (a *admission) firstOutside(node shard.Subtree) (position int, found bool) {
	if slices.ContainsFunc(a.taken, func(s shard.Subtree) bool { return s.Lo <= node.Lo && node.Hi <= s.Hi }) {
		return 0, false
	}
	if node.Hi-node.Lo == 1 {
		return a.position(node), true
	}
	first, second := node.Split()
	if a.position(second) < a.position(first) {
		first, second = second, first
	}
	position, found = a.firstOutside(first)
	if found {
		return position, true
	}
	return a.firstOutside(second)
}

// admit grants the offers that fit, and instructs the senders of duplicates to omit them. An error is
// shard.ErrMismatch.
func (p *Partition) admit(out *Out) (err error) {
	a := &p.admission
	for i := 0; i < len(a.offers); {
		o := &a.offers[i]
		duplicate, hasRoom := false, len(a.grants) < a.window
		if !p.async() {
			duplicate, err = p.state.IsDuplicate(o.header.Version, &o.Name)
			if err != nil {
				return err
			}
			hasRoom = duplicate || a.hasRoom(o, p.state.Accepted())
			if invariant.Costly && !hasRoom { // The first missing replica never waits.
				invariant.Check(a.position(o.Subtree) > a.firstMissing(p.state.Accepted()), "C7")
			}
		}
		if !hasRoom && !o.isStandIn() {
			break // No later offer fits either.
		}
		if !hasRoom {
			i++
			continue
		}
		grant := wire.Header{Type: training.FrameGrant, Version: o.header.Version, Lo: o.header.Lo, Hi: o.header.Hi}
		if duplicate {
			grant.Flags = training.FlagDuplicate
		} else {
			a.grants = append(a.grants, *o)
			invariant.Check(!p.async() || len(a.grants) <= a.window, "C7")
		}
		o.reply(out, grant, nil)
		a.offers = slices.Delete(a.offers, i, i+1)
	}
	return nil
}

// refuseOffers rejects the waiting offers, whose senders have no other request that could be refused.
func (p *Partition) refuseOffers(out *Out) {
	for i := range p.admission.offers {
		o := &p.admission.offers[i]
		p.refuse(o.from, &o.header, nil, out)
	}
	p.admission.offers = p.admission.offers[:0]
}

// missing answers training.FrameMissing.
func (p *Partition) missing(h *wire.Header) []uint32 {
	missing := p.state.Missing(h.Version)
	if h.Flags&training.FlagStandIn == 0 {
		return missing
	}
	return slices.DeleteFunc(missing, func(r uint32) bool {
		return slices.ContainsFunc(p.admission.offers, func(o offer) bool { return o.header.Lo <= r && r < o.header.Hi })
	})
}
