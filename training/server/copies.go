package server

import (
	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// follower is another copy, as the primary sees it.
type follower struct {
	task string
	// session is that in which it follows: the number of the entry by which it began. All frames between both carry it, as Digest and as the Request
	// of answers. What belongs to an earlier one, or to that of another primary, does not count.
	session uint64
	// counts says that nothing is answered that it lacks: it is listed, or the coordinators hear that it has joined (B4).
	counts bool
	// caughtUp says that a joining copy came close enough to count, at position from. It has joined when it holds that position, too: all that
	// was answered without it.
	caughtUp, joined bool
	from             uint64
	// leastLag is the closest that a joining copy has come to the newest position, and stuck how often it has answered since.
	leastLag, stuck uint64
	// known says that it has told what it holds: everything up to position held, and it can give every version from since on.
	known       bool
	held, since uint64
	streams     bool   // it gets the stream of updates
	lost        string // why it cannot follow any more; empty if it can
	said, full  bool   // see Event
}

// covers reports whether all copies that count hold a position.
func (p *Partition) covers(position uint64) bool {
	for i := range p.followers {
		f := &p.followers[i]
		if f.lost != "" && planted.Is(planted.WaitsNoMore) {
			continue
		}
		if !f.known && planted.Is(planted.PromotedPublishes) {
			continue
		}
		if f.counts && (!f.known || f.held < position) {
			return false
		}
	}
	return true
}

// WaitsFor reports whether answers wait until a follower says what it holds.
func (p *Partition) WaitsFor(task string) bool {
	f := p.known(task)
	return f.counts && f.lost == "" && (!f.known || f.held < p.position())
}

// Assign puts other copies into force. strict is set for a gang in which every change concerns everybody.
func (p *Partition) Assign(copies training.Copies, strict bool, out *Out) error {
	led, changed, former := p.Leads(), p.copies.Fence != copies.Fence, p.copies.Primary()
	moved := copies.Moved(&p.copies)
	if p.awaited != "" && !changed {
		return nil
	}
	p.copies, p.strict, p.awaited = copies, strict, ""
	leads := p.Leads()
	if led && !leads {
		p.handOver(out)
	}
	if leads && p.awaits(former) {
		p.awaited = former
		return nil
	}
	if moved { // Sessions end with their primary, even if that is back: some copy may have dropped frames meanwhile.
		p.source, p.session, p.followers = 0, 0, p.followers[:0]
	}
	if inherits := leads && !led && copies.Inherited != (wire.Fence{}); inherits && p.vouched != copies.Inherited && !planted.Is(planted.AnyHeir) {
		p.clear() // Its primary may have answered with more than it has.
	}
	if led && leads && !changed && !strict {
		return nil // Only an entry about these copies says what became of a report, and may let one begin again.
	}
	if strict || led && !leads {
		for _, r := range p.waiting {
			p.refuse(r.from, &r.header, r.lookup, out)
		}
		clear(p.waiting)
		p.waiting = p.waiting[:0]
	}
	switch {
	case !copies.Has(p.cfg.Task):
		p.clear()
		return nil
	case !leads:
		if led {
			p.abandon()
		}
		return nil
	case p.state == nil: // It was still joining, or had given up its copy.
		out.Events = append(out.Events, Event{Kind: Lost, Task: p.cfg.Task, Reason: "it was promoted without the latest update"})
		return nil
	case !led:
		if err := p.promote(out); err != nil {
			return err
		}
	}
	p.lead(out)
	p.release(out)
	return nil
}

// promote begins to speak with workers. What this copy holds is applied, and nothing of it is dropped; what has not arrived whole will come again
// from those who made it.
func (p *Partition) promote(out *Out) error {
	if planted.Is(planted.DropsStaged) {
		p.held = p.held[:0]
	}
	if err := p.CatchUp(out); err != nil {
		return err
	}
	if p.arriving != nil && planted.Is(planted.HalfApplied) {
		copy(p.state.Newest().Data, p.arriving.dense)
	}
	p.arriving, p.snapshot, p.followers, p.shown, p.unfit, p.session = nil, nil, p.followers[:0], 0, false, 0
	if p.state.Wished() || p.async() && p.wish == p.state.Version() && p.wish > 0 {
		p.freeze(out) // Whoever was writing it may be gone.
	}
	return nil
}

// lead brings the list of followers up to date. One that is new gets the stream from here on: from its own state if that fits, or from a snapshot.
func (p *Partition) lead(out *Out) {
	var next []follower
	for _, task := range p.copies.Listed[1:] {
		f := p.known(task)
		f.counts = true
		next = append(next, f)
	}
	if task := p.copies.Joining; task != "" {
		f := p.known(task)
		if f.lost != "" {
			f = follower{task: task}
		}
		next = append(next, f)
	}
	before := p.followers
	p.followers = next
	for i := range p.followers {
		f := &p.followers[i]
		joins, isNew := f.task == p.copies.Joining, true
		for j := range before {
			isNew = isNew && (before[j].task != f.task || before[j].lost != "" && joins)
		}
		if isNew {
			f.session = p.copies.Fence.Index
		}
		switch {
		case f.lost != "":
			out.Events = append(out.Events, Event{Kind: Lost, Task: f.task, Reason: f.lost, Said: f.said, Full: f.full})
		case joins && isNew:
			out.Events = append(out.Events, Event{Kind: Sends, Task: f.task})
		case joins && f.joined: // The coordinators may have refused the report, since it was about other copies.
			p.vouch(f, out)
		case isNew:
			f.streams = true
			p.send(f.task, &wire.Header{Type: training.FrameFollow, Version: p.position(), Request: p.origin}, out)
		}
	}
}

// known returns what the primary knows of a follower.
func (p *Partition) known(task string) follower {
	for _, f := range p.followers {
		if f.task == task {
			return f
		}
	}
	return follower{task: task}
}

// abandon drops what only a primary has: the training step in progress, with the gradients that were lent for it, and the frozen version.
func (p *Partition) abandon() {
	if p.state != nil {
		p.state.Abandon()
	}
	p.reduced, p.unsettled = shard.Update{}, false
	p.letGo()
}

// clear frees everything: this server has no copy any more.
func (p *Partition) clear() {
	p.Close()
	p.state, p.layout, p.snapshot, p.arriving = nil, new(layout), nil, nil
	p.followers, p.held, p.free, p.vouched = nil, nil, nil, wire.Fence{}
}

// Heard takes what a follower says: FrameHeld or FrameUnfit.
func (p *Partition) Heard(task string, h *wire.Header, out *Out) {
	for i := range p.followers {
		f := &p.followers[i]
		if f.task != task || f.session != h.Request && !planted.Is(planted.AnySession) || f.lost != "" || !p.Leads() {
			continue
		}
		if h.Type == training.FrameUnfit {
			reason, full := "it cannot resume from its current state", h.Flags&training.FlagFull != 0
			if full {
				reason = "its server needs the memory for primary partitions"
			}
			f.said, f.full = true, full
			p.Lose(task, reason, out)
			return
		}
		f.known, f.held, f.since = true, max(f.held, h.Version), h.Digest
		if !f.counts && !f.caughtUp && (p.mayJoin(f) || f.isStuck(p.position())) {
			f.caughtUp, f.counts, f.from = true, !planted.Is(planted.JoiningIgnored), p.position()
		}
		if f.caughtUp && !f.joined && f.held >= f.from {
			f.joined = true
			p.vouch(f, out)
		}
	}
	p.release(out)
}

// vouch tells the coordinators that a copy has joined. The copy hears it too: this server may die before an entry lists it (B9).
func (p *Partition) vouch(f *follower, out *Out) {
	p.send(f.task, &wire.Header{Type: training.FrameVouch, Version: f.held}, out)
	out.Events = append(out.Events, Event{Kind: Joined, Task: f.task, Version: f.held})
}

// mayJoin reports whether a copy can do all that this one can: it has the newest position, or almost if there are new ones all the time, and every
// version that somebody may still ask for.
func (p *Partition) mayJoin(f *follower) bool {
	if p.async() {
		return f.held+2*uint64(p.cfg.Shard.Replicas) >= p.position()
	}
	return f.held >= p.position() && f.since <= p.state.Oldest()
}

// stuckAnswers is after how many answers that bring a joining copy no closer its primary begins to wait for it.
const stuckAnswers = 8

// isStuck takes an answer of a joining copy, and reports whether it will not catch up by itself: it is slower than the training, or its answers
// take longer than a step. It has at least one update to apply, and has both versions then.
func (f *follower) isStuck(position uint64) bool {
	if f.held >= position {
		return false
	}
	if lag := position - f.held; f.leastLag == 0 || lag < f.leastLag {
		f.leastLag, f.stuck = lag, 0
		return false
	}
	f.stuck++
	return f.stuck >= stuckAnswers
}

// Lose notes that a follower does not get the stream any more. Answers wait until an assignment takes it off the list: a new primary that was
// chosen before might lack them otherwise.
func (p *Partition) Lose(task, reason string, out *Out) {
	for i := range p.followers {
		if f := &p.followers[i]; f.task == task && f.lost == "" {
			f.lost, f.known = reason, false
			out.Events = append(out.Events, Event{Kind: Lost, Task: task, Reason: reason, Said: f.said, Full: f.full})
		}
	}
}

// send gives a frame to a follower.
func (p *Partition) send(task string, h *wire.Header, out *Out, parts ...[]byte) {
	h.Fence, h.Lineage, h.Partition, h.Digest = p.copies.Fence, p.cfg.Lineage, p.index(), p.known(task).session
	out.Send(task, h, parts...)
}

// announce gives the frame in hand to all followers that get the stream.
func (p *Partition) announce(out *Out) {
	for i := range p.followers {
		if f := &p.followers[i]; f.streams && f.lost == "" {
			p.send(f.task, &p.frame, out, p.parts...)
		}
	}
}

// announceSum sends a piece of the summed gradient while it is in the cache.
func (p *Partition) announceSum(version uint64, first int, sum []float32, out *Out) {
	if len(sum) > 0 {
		p.frame, p.parts = wire.Header{Type: training.FrameSum, Version: version, Lo: uint32(first)}, append(p.parts[:0], wire.Bytes(sum))
		p.announce(out)
	}
}

// announceControl sends the control of an update, if it has one.
func (p *Partition) announceControl(version uint64, c *optim.Control, out *Out) {
	if c != nil {
		p.frame, p.parts = wire.Header{Type: training.FrameUpdateControl, Version: version}, append(p.parts[:0], c.Encode(0, p.length()))
		p.announce(out)
	}
}

func (p *Partition) announceRows(version uint64, tables []shard.RowGradients, out *Out) {
	if len(tables) == 0 {
		return
	}
	p.lengths, p.parts = p.lengths[:0], append(p.parts[:0], nil)
	for i := range tables {
		t := &tables[i]
		p.lengths = append(p.lengths, uint64(len(t.Keys)))
		p.parts = append(p.parts, wire.Bytes(t.Keys), wire.Bytes(t.Counts), wire.Bytes(t.Values))
	}
	p.parts[0], p.frame = wire.Bytes(p.lengths), wire.Header{Type: training.FrameRowSums, Version: version}
	p.announce(out)
}

// announceUpdate completes the update that the frame in hand describes. Its norms travel with it, so that any copy can tell them again (P4).
func (p *Partition) announceUpdate(part, total float64, work []byte, out *Out) {
	p.norms = appendNorms(p.norms[:0], part, total)
	p.frame.Type, p.parts = training.FrameUpdate, append(p.parts[:0], p.norms, work)
	p.announce(out)
}
