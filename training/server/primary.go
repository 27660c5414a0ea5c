package server

import (
	"slices"

	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// follower is the primary's view of a backup or a joining copy.
type follower struct {
	task string
	// session is the index of the entry at which this follower's stream started. Frames carry it in Digest and
	// responses in Request, so that messages of earlier sessions or other primaries can be ignored (B6).
	session uint64
	// inSync means that responses wait for this copy, because it is listed or has caught up (B4).
	inSync bool
	// caughtUp means that, at joinPosition, a joining copy came close enough for the primary to wait for it. The copy has
	// joined once it holds that position, which covers every response that was sent without waiting for the copy.
	caughtUp, joined bool
	joinPosition     uint64
	// minLag is the smallest lag of a joining copy so far, and stuckAcks counts its acknowledgments since then.
	minLag, stuckAcks uint64
	// known means that the copy has reported its state: it holds all updates up to position, and can serve versions
	// from oldestVersion onward.
	known                   bool
	position, oldestVersion uint64
	streaming               bool   // receives the update stream
	lostReason              string // why it can no longer follow, or empty
	selfReported, full      bool   // see Event
}

// isReplicated reports whether all in-sync copies hold a position. A lost copy counts as in sync until an entry unlists
// it (B4), and so does a copy that has yet to report to a new primary (B5).
func (p *Partition) isReplicated(position uint64) bool {
	for i := range p.followers {
		f := &p.followers[i]
		if f.inSync && (!f.known || f.position < position) {
			return false
		}
	}
	return true
}

// WaitsFor reports whether responses are blocked on an acknowledgment from task.
func (p *Partition) WaitsFor(task string) bool {
	f := p.followerOf(task)
	return f.inSync && f.lostReason == "" && (!f.known || f.position < p.position())
}

// Assign adopts a new copy list. strict is set for gangs without replication, in which every assignment invalidates all
// pending requests.
func (p *Partition) Assign(copies training.Copies, strict bool, out *Out) error {
	p.admission.grants = p.admission.grants[:0] // The assignment may have replaced a frozen worker that holds a grant.
	if copies.Fence != p.copies.Fence {
		p.preview.void()
	}
	if err := p.adopt(copies, strict, out); err != nil {
		return err
	}
	return p.admit(out)
}

func (p *Partition) adopt(copies training.Copies, strict bool, out *Out) error {
	wasPrimary, changed, oldPrimary := p.Leads(), p.copies.Fence != copies.Fence, p.copies.Primary()
	moved := copies.Moved(&p.copies)
	if p.drainingFrom != "" && !changed {
		return nil
	}
	p.copies = copies
	p.strict = strict
	p.drainingFrom = ""
	leads := p.Leads()
	if wasPrimary && !leads {
		p.handOver(out)
	}
	if leads && p.mustDrain(oldPrimary) {
		p.drainingFrom = oldPrimary
		return nil
	}
	if moved { // A change of primary ends all sessions, even if it was reverted: a copy may have dropped frames in between.
		p.source = 0
		p.session = 0
		p.followers = p.followers[:0]
	}
	if inherits := leads && !wasPrimary && copies.Inherited != (wire.Fence{}); inherits && p.inSyncFence != copies.Inherited {
		p.clear() // The old primary may have published updates that this copy lacks (B9).
	}
	if wasPrimary && leads && !changed && !strict {
		return nil // Only an entry that changes this list resolves a pending report or restarts a join.
	}
	if strict || (wasPrimary && !leads) {
		for _, r := range p.waiting {
			p.refuse(r.from, &r.header, r.lookup, out)
		}
		clear(p.waiting)
		p.waiting = p.waiting[:0]
		p.refuseOffers(out)
	}
	switch {
	case !copies.Has(p.cfg.Task):
		p.clear()
		return nil
	case !leads:
		if wasPrimary {
			p.abandon()
		}
		return nil
	case p.state == nil: // This copy was still joining, or was dropped to free memory.
		out.Events = append(out.Events, Event{Kind: Lost, Task: p.cfg.Task, Reason: "it was promoted without the latest update"})
		return nil
	case !wasPrimary:
		if err := p.promote(out); err != nil {
			return err
		}
	}
	p.syncFollowers(out)
	p.flushWaiting(out)
	return nil
}

// promote makes this copy the primary. It applies every complete update, because the old primary may have published it.
// An incomplete update is discarded; the workers resend their contributions (C4).
func (p *Partition) promote(out *Out) error {
	if err := p.CatchUp(out); err != nil {
		return err
	}
	invariant.Equal(len(p.unapplied), 0, "B2")
	p.incoming = nil
	p.snapshot = nil
	p.followers = p.followers[:0]
	p.nextPublished = 0
	p.needsSnapshot = false
	p.session = 0
	if p.state.CheckpointDue() || (p.async() && p.checkpointAt == p.state.Version() && p.checkpointAt > 0) {
		p.freeze(out) // The old primary may not have finished this checkpoint (B5).
	}
	return nil
}

// syncFollowers reconciles followers with the copy list. A new backup is offered the stream from the current position,
// and a new joining copy gets a snapshot first.
func (p *Partition) syncFollowers(out *Out) {
	var next []follower
	for _, task := range p.copies.Listed[1:] {
		f := p.followerOf(task)
		f.inSync = true
		next = append(next, f)
	}
	if task := p.copies.Joining; task != "" {
		f := p.followerOf(task)
		if f.lostReason != "" {
			f = follower{task: task}
		}
		next = append(next, f)
	}
	previous := p.followers
	p.followers = next
	for i := range p.followers {
		f := &p.followers[i]
		isJoining, isNew := f.task == p.copies.Joining, true
		for j := range previous {
			isNew = isNew && (previous[j].task != f.task || (previous[j].lostReason != "" && isJoining))
		}
		if isNew {
			f.session = p.copies.Fence.Index
		}
		switch {
		case f.lostReason != "":
			out.Events = append(out.Events, Event{Kind: Lost, Task: f.task, Reason: f.lostReason, SelfReported: f.selfReported, Full: f.full})
		case isJoining && isNew:
			out.Events = append(out.Events, Event{Kind: SnapshotNeeded, Task: f.task})
		case isJoining && f.joined: // The coordinators may have rejected the earlier report for its stale fence.
			p.reportInSync(f, out)
		case isNew:
			f.streaming = true
			p.send(f.task, &wire.Header{Type: training.FrameFollow, Version: p.position(), Request: p.originFence}, out)
		}
	}
	if invariant.Costly {
		for _, task := range p.copies.Listed[1:] {
			invariant.Check(p.followerOf(task).inSync, "B4")
		}
	}
}

// followerOf returns the state of a follower, or an initial state for an unknown task.
func (p *Partition) followerOf(task string) follower {
	for _, f := range p.followers {
		if f.task == task {
			return f
		}
	}
	return follower{task: task}
}

// abandon drops the state that only a primary has: the step in progress, with its borrowed gradients, and the frozen
// version.
func (p *Partition) abandon() {
	if p.state != nil {
		p.state.Abandon()
	}
	p.preview.void()
	p.reduced = shard.Update{}
	p.awaitingNorm = false
	p.releaseFrozen()
}

// clear drops this server's copy and frees its memory.
func (p *Partition) clear() {
	p.Close()
	p.state = nil
	p.layout = new(layout)
	p.snapshot = nil
	p.incoming = nil
	p.followers = nil
	p.unapplied = nil
	p.free = nil
	p.inSyncFence = wire.Fence{}
}

// HandleAck processes a follower's FrameAck or FrameNeedSnapshot.
func (p *Partition) HandleAck(task string, h *wire.Header, out *Out) {
	for i := range p.followers {
		f := &p.followers[i]
		if f.task != task || f.session != h.Request || f.lostReason != "" || !p.Leads() {
			continue
		}
		if h.Type == training.FrameNeedSnapshot {
			reason := "it cannot resume from its current state"
			full := h.Flags&training.FlagFull != 0
			if full {
				reason = "its server needs the memory for primary partitions"
			}
			f.selfReported = true
			f.full = full
			p.FailFollower(task, reason, out)
			return
		}
		f.known = true
		f.position = max(f.position, h.Version)
		f.oldestVersion = h.Digest
		if !f.inSync && !f.caughtUp && (p.mayJoin(f) || f.isStuck(p.position())) {
			f.caughtUp = true
			f.inSync = true
			f.joinPosition = p.position()
		}
		if f.caughtUp && !f.joined && f.position >= f.joinPosition {
			f.joined = true
			p.reportInSync(f, out)
		}
	}
	p.flushWaiting(out)
}

// reportInSync reports to the coordinators that a copy has joined. It also notifies the copy, because this server may
// fail before an entry lists it (B9).
func (p *Partition) reportInSync(f *follower, out *Out) {
	invariant.Check(f.inSync && f.position >= f.joinPosition, "B4")
	p.send(f.task, &wire.Header{Type: training.FrameInSync, Version: f.position}, out)
	out.Events = append(out.Events, Event{Kind: Joined, Task: f.task, Version: f.position})
}

// mayJoin reports whether a copy could take over: it holds the latest position and every version that a worker may
// still request. In ssp and async, where updates never pause, a small lag is allowed.
func (p *Partition) mayJoin(f *follower) bool {
	if p.async() {
		return f.position+2*uint64(p.cfg.Shard.Replicas) >= p.position()
	}
	return f.position >= p.position() && f.oldestVersion <= p.state.Oldest()
}

// maxStuckAcks is the number of acknowledgments without progress after which the primary starts to wait for a joining
// copy.
const maxStuckAcks = 8

// isStuck records an acknowledgment from a joining copy, and reports whether the copy can catch up only if the primary
// waits. That happens if the copy is slower than the job, or its round trip exceeds a step. A lagging copy has at least
// one update left to apply, so after catching up it has both retained versions (P3).
func (f *follower) isStuck(position uint64) bool {
	if f.position >= position {
		return false
	}
	if lag := position - f.position; f.minLag == 0 || lag < f.minLag {
		f.minLag = lag
		f.stuckAcks = 0
		return false
	}
	f.stuckAcks++
	return f.stuckAcks >= maxStuckAcks
}

// FailFollower records that a follower no longer receives the stream. Responses stay blocked until an assignment
// unlists it. Otherwise it could be promoted while it lacks published updates.
func (p *Partition) FailFollower(task, reason string, out *Out) {
	for i := range p.followers {
		if f := &p.followers[i]; f.task == task && f.lostReason == "" {
			f.lostReason = reason
			f.known = false
			out.Events = append(out.Events, Event{Kind: Lost, Task: task, Reason: reason, SelfReported: f.selfReported, Full: f.full})
		}
	}
}

// send sends a frame to a follower.
func (p *Partition) send(task string, h *wire.Header, out *Out, parts ...[]byte) {
	h.Fence = p.copies.Fence
	h.Lineage = p.cfg.Lineage
	h.Partition = p.index()
	h.Digest = p.followerOf(task).session
	out.Send(task, h, parts...)
}

// broadcast sends p.frame and p.parts to all streaming followers.
func (p *Partition) broadcast(out *Out) {
	for i := range p.followers {
		if f := &p.followers[i]; f.streaming && f.lostReason == "" {
			p.send(f.task, &p.frame, out, p.parts...)
		}
	}
}

// broadcastSum sends a block of the summed gradient while it is in the CPU cache.
func (p *Partition) broadcastSum(version uint64, first int, sum []float32, out *Out) {
	if len(sum) == 0 || len(p.followers) == 0 {
		return
	}
	p.frame = wire.Header{Type: training.FrameSum, Version: version, Lo: uint32(first)}
	p.parts = append(p.parts[:0], wire.Bytes(sum))
	end := first + len(sum)
	if p.format.Rounds() { // The sum is rounded already, so this loses nothing.
		p.rounded = sparse.Resize(p.rounded, p.format.Bytes(first, end))
		p.format.Encode(p.rounded, sum, first)
		p.frame.Flags = training.FlagRounded
		p.frame.Hi = uint32(end)
		p.parts[0] = p.rounded
	}
	p.broadcast(out)
}

// broadcastControl sends the control of an update, if it has one.
func (p *Partition) broadcastControl(version uint64, c *optim.Control, out *Out) {
	if c != nil {
		p.frame = wire.Header{Type: training.FrameUpdateControl, Version: version}
		p.parts = append(p.parts[:0], c.Encode(0, p.length()))
		p.broadcast(out)
	}
}

func (p *Partition) broadcastRows(version uint64, tables []shard.RowGradients, out *Out) {
	if len(tables) == 0 {
		return
	}
	p.lengths = p.lengths[:0]
	p.parts = append(p.parts[:0], nil)
	for i := range tables {
		t := &tables[i]
		p.lengths = append(p.lengths, uint64(len(t.Keys)))
		p.parts = append(p.parts, wire.Bytes(t.Keys), wire.Bytes(t.Counts), wire.Bytes(t.Values))
	}
	p.parts[0] = wire.Bytes(p.lengths)
	p.frame = wire.Header{Type: training.FrameRowSums, Version: version}
	p.broadcast(out)
}

// broadcastUpdate ends the update that p.frame describes. It includes the norms, so that any copy can resend them after
// a promotion (P4).
func (p *Partition) broadcastUpdate(part shard.NormTerm, total float64, workCounts []byte, out *Out) {
	p.norms = appendNorms(p.norms[:0], part, total)
	p.frame.Type = training.FrameUpdate
	p.parts = append(p.parts[:0], p.norms, workCounts)
	p.broadcast(out)
}

// A primary keeps applying updates until it learns of its successor, so it is usually ahead. With nondeterministic
// updates it could then not become a backup: each planned move would cost a snapshot and temporarily reduce redundancy.
// The successor therefore drains the old stream before it leads, and refuses workers meanwhile (B10).

// mustDrain reports whether this copy, now first on the list, must wait for the end of the former primary's stream.
func (p *Partition) mustDrain(oldPrimary string) bool {
	isFollowing := p.source != 0 && p.state != nil && !p.needsSnapshot
	return isFollowing && !p.deterministic() && oldPrimary != p.cfg.Task && slices.Contains(p.copies.Listed, oldPrimary)
}

// handOver ends the streams of a former primary. It notifies all followers, because any of them may have missed
// assignments and be waiting.
func (p *Partition) handOver(out *Out) {
	if p.deterministic() || p.strict {
		return
	}
	for i := range p.followers {
		p.send(p.followers[i].task, &wire.Header{Type: training.FrameHandOver}, out)
	}
}

// finishHandOver promotes this copy if it was draining the former primary's stream, which has now ended or
// disconnected.
func (p *Partition) finishHandOver(out *Out) error {
	if p.drainingFrom == "" {
		return nil
	}
	p.drainingFrom = ""
	p.source = 0
	if err := p.promote(out); err != nil {
		return err
	}
	p.syncFollowers(out)
	p.flushWaiting(out)
	return nil
}
