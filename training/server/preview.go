package server

import (
	"slices"

	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// Previews keep a slow link busy in both directions (C10). Without them, a step has two phases: gradients flow to the
// server, and only then do parameters flow back. But the first values of the next version depend only on the first values
// of the gradients. So once every replica's push has arrived or begun to arrive, the primary adds the prefix that all of
// them have delivered, and streams that sum to its followers. It applies the optimizer to a copy of that range, and sends
// the new values to the viewers: the workers that accept previews. Each such message is a preview.
//
// A preview commits nothing. When the pushes are complete, the partition applies the whole step as usual. Its response to a
// pull then omits the values that the viewer already has, and carries a checksum; a worker whose values do not match pulls
// again. If one of the pushes is aborted or replaced, or the followers change, the primary forgets its previews and sends
// everything.

// preview is the part of the next version that a primary has sent while the last pushes were still arriving (C10). It is
// void unless exactly those pushes complete the step, under the same followers.
type preview struct {
	version  uint64
	arriving []arrivingPush
	viewers  []pushID // pushes whose senders accept previews
	streamed []pushID // pushes that were still arriving at the first preview
	summed   int      // values whose sums the followers have
	shown    int      // values that the viewers have
	unshown  []byte   // the values between shown and summed
}

// minShownUnits makes a preview for workers about 100 KB. Smaller ones gain little, and slow down the pushes on a long link.
const minShownUnits = 6

// pushID identifies the frames that one connection sends for one pull.
type pushID struct {
	from    training.Peer
	request uint64
}

type arrivingPush struct {
	pushID
	shard.Contribution
	arrived int
}

func idOf(f *Frame) pushID { return pushID{f.From, f.Header.Request} }

// void discards the record of the previews that were sent. The responses and the update will then carry all values.
func (v *preview) void() {
	clear(v.arriving)
	*v = preview{arriving: v.arriving[:0], viewers: v.viewers[:0], streamed: v.streamed[:0]}
}

// enter registers a push, and returns its index in preview.arriving, or -1 if the push is new.
func (p *Partition) enter(f *Frame) int {
	v := &p.preview
	id, name := idOf(f), nameOf(f)
	i := slices.IndexFunc(v.arriving, func(a arrivingPush) bool { return a.pushID == id && a.Name == name })
	if v.version != f.Header.Version+1 || (i < 0 && v.summed > 0) { // All replicas were accounted for, so this push may replace an earlier push.
		v.void()
		v.version, i = f.Header.Version+1, -1
	}
	needed := uint16(training.FlagPreviews)
	if p.format.Rounds() {
		needed |= training.FlagHasPrevious
	}
	if f.Header.Flags&needed == needed && !slices.Contains(v.viewers, id) {
		v.viewers = append(v.viewers, id)
	}
	return i
}

// arrive records that a push is complete.
func (p *Partition) arrive(f *Frame) {
	if i := p.enter(f); i >= 0 {
		p.preview.arriving = slices.Delete(p.preview.arriving, i, i+1)
	}
}

// abort forgets the incomplete pushes of a connection.
func (v *preview) abort(from training.Peer) {
	if slices.ContainsFunc(v.arriving, func(a arrivingPush) bool { return a.from == from }) {
		v.void()
	}
}

// sentTo returns how many values of a version a pull has received in previews.
func (v *preview) sentTo(r *request, version uint64) int {
	if v.version == version && slices.Contains(v.viewers, pushID{r.from, r.header.Request}) {
		return v.shown
	}
	return 0
}

// Arriving reports that the first values of a push's dense gradient are in its payload, while the rest is still being
// read. Calling it is optional, and is worthwhile if reading takes long. Handle or Disconnect must follow.
func (p *Partition) Arriving(f *Frame, values int, out *Out) {
	h, v := &f.Header, &p.preview
	if p.state == nil || p.async() || !p.acceptsFence(h.Fence) || h.Version != p.state.Version() {
		return
	}
	i := p.enter(f)
	if i < 0 {
		i = len(v.arriving)
		v.arriving = append(v.arriving, arrivingPush{pushID: idOf(f), Contribution: contributionOf(f)})
	}
	v.arriving[i].arrived = values
	parts := make([]shard.Contribution, len(v.arriving))
	for i := range v.arriving {
		parts[i], values = v.arriving[i].Contribution, min(values, v.arriving[i].arrived)
	}
	end, payload := p.state.Preview(parts, v.summed, values, func(first int, sum []float32) { p.broadcastSum(v.version, first, sum, out) })
	for i := 0; i < len(v.arriving) && v.summed == 0 && end > 0; i++ {
		v.streamed = append(v.streamed, v.arriving[i].pushID)
	}
	v.summed, v.unshown = end, append(v.unshown, payload...)
	if end-v.shown >= minShownUnits*p.cfg.Shard.PreviewUnit() {
		p.show(end, v.unshown, p.format.Rounds(), out)
	}
}

// showRest sends the viewers the rest of the version that was just produced, if it must wait for the followers.
func (p *Partition) showRest(out *Out) {
	if v := &p.preview; v.summed > 0 && v.version == p.state.Version() && !p.isReplicated(v.version) {
		values := p.state.Newest()
		defer p.state.Release(values)
		payload := values.ChangeOf(p.format, v.shown, p.length())
		isChange := payload != nil
		if !isChange {
			payload = wire.Bytes(values.Data[v.shown:])
		}
		p.show(p.length(), slices.Clone(payload), isChange, out)
	}
}

// show sends the viewers their next values, and takes ownership of the payload.
func (p *Partition) show(end int, payload []byte, isChange bool, out *Out) {
	invariant.Check(p.Leads(), "C10")
	v := &p.preview
	h := wire.Header{Type: training.FramePreview, Version: v.version, Partition: p.index(), Lo: uint32(v.shown), Hi: uint32(end)}
	if isChange {
		h.Flags = training.FlagRounded
	}
	for _, viewer := range v.viewers {
		h.Request = viewer.request
		out.Responses = append(out.Responses, Response{To: viewer.from, Header: h, Bytes: payload})
	}
	v.shown, v.unshown = end, nil
}
