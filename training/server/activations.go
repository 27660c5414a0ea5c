package server

import (
	"fmt"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

const (
	// maxActivationBytes bounds what a server keeps for the model groups in one training step.
	maxActivationBytes = 4 << 30
	// partBytes is counted for each part besides its values, so that their number is bounded as well.
	partBytes = 256
)

// partName names a part within a training step.
type partName struct{ replica, shard, phase, round uint32 }

func nameOf(h *wire.Header) partName { return partName{h.Partition, h.Lo, h.Hi, h.Records} }

// part is what a shard has posted, or will post.
type part struct {
	values  []byte // nil until it is there
	digest  uint64
	source  string // task that posted it
	waiting []request
}

// Activations keep what the shards of model groups have posted in the training step in progress. A worker that takes the place of
// another one finds there what it needs, and posts again what that one had posted: a second copy has the same bits, and is dropped.
//
// Whoever begins training step t has pulled version t from every partition. So nobody works on the step before any more, and its
// parts are forgotten. They have no copies: who finds nothing posts again.
type Activations struct {
	fence wire.Fence // frames with an older one may be meant for another server
	step  uint64
	parts map[partName]*part
	bytes int64
}

// NewActivations returns an empty value.
func NewActivations() *Activations { return &Activations{parts: make(map[partName]*part)} }

// Assign tells those who wait under an older fence that another assignment is in force.
func (a *Activations) Assign(fence wire.Fence, out *Out) {
	a.fence = fence
	a.drop(func(r *request) bool {
		out.Answers = append(out.Answers, Answer{
			To: r.from, Refused: true, Header: wire.Header{Type: training.FrameRefused, Request: r.header.Request, Partition: r.header.Partition},
		})
		return true
	})
}

// Handle takes FramePost, whose payload is its own, or FrameTake. An error ends the training.
func (a *Activations) Handle(f *Frame, out *Out) error {
	h := &f.Header
	r := request{from: f.From, header: *h}
	switch {
	case h.Fence.Less(a.fence):
		out.Answers = append(out.Answers, Answer{
			To: f.From, Refused: true, Header: wire.Header{Type: training.FrameRefused, Request: h.Request, Partition: h.Partition},
		})
		return nil
	case h.Type == training.FramePost:
		if a.begin(h.Version, out) {
			if err := a.keep(f, out); err != nil {
				return err
			}
		}
		r.reply(out, wire.Header{Type: training.FramePosted}, nil)
		return nil
	case !a.begin(h.Version, out):
		r.gone(out)
		return nil
	}
	if p := a.at(nameOf(h)); p.values != nil {
		r.taken(p, out)
	} else {
		p.waiting = append(p.waiting, r)
	}
	return nil
}

// begin forgets older steps if a frame belongs to a newer one. It reports whether the frame is of the step in progress.
func (a *Activations) begin(step uint64, out *Out) bool {
	if step > a.step {
		for _, p := range a.parts {
			for i := range p.waiting {
				p.waiting[i].gone(out)
			}
		}
		clear(a.parts)
		a.step, a.bytes = step, 0
	}
	return step == a.step
}

// at returns the part with this name, which may not be there yet.
func (a *Activations) at(name partName) *part {
	p := a.parts[name]
	if p == nil {
		p = &part{}
		a.parts[name] = p
		a.bytes += partBytes
	}
	return p
}

// keep takes in a part, and answers all who wait for it.
func (a *Activations) keep(f *Frame, out *Out) error {
	h, values := &f.Header, f.Payload.Bytes
	p := a.at(nameOf(h))
	if p.values != nil {
		if h.Digest != 0 && p.digest != h.Digest {
			return fmt.Errorf("shard %d of replica %d, training step %d: %w: task %s computed checksum %016x, but task %s computed %016x; one of the nodes has faulty memory or a faulty CPU",
				h.Lo, h.Partition, h.Version, shard.ErrMismatch, p.source, p.digest, f.Task, h.Digest)
		}
		return nil
	}
	if a.bytes += int64(len(values)); a.bytes > maxActivationBytes {
		return fmt.Errorf("the shards exchange too much data in training step %d (more than %d bytes); use smaller batches or more servers", h.Version, int64(maxActivationBytes))
	}
	p.values, p.digest, p.source = values, h.Digest, f.Task
	for i := range p.waiting {
		p.waiting[i].taken(p, out)
	}
	p.waiting = nil
	return nil
}

func (r *request) taken(p *part, out *Out) {
	r.reply(out, wire.Header{Type: training.FrameTaken, Digest: p.digest}, p.values)
}

// drop lets go of the requests that are not wanted any more.
func (a *Activations) drop(unwanted func(r *request) bool) {
	for _, p := range a.parts {
		kept := p.waiting[:0]
		for i := range p.waiting {
			if !unwanted(&p.waiting[i]) {
				kept = append(kept, p.waiting[i])
			}
		}
		clear(p.waiting[len(kept):])
		p.waiting = kept
	}
}

// Forget drops the requests of a connection that has ended.
func (a *Activations) Forget(peer training.Peer) {
	a.drop(func(r *request) bool { return r.from == peer })
}
