package server

import (
	"fmt"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

const (
	// maxActivationBytes bounds the activations that a server buffers in one training step.
	maxActivationBytes = 4 << 30
	// partBytes is the overhead charged per part, which also bounds the number of parts.
	partBytes = 256
)

// partKey identifies a part within a training step.
type partKey struct{ replica, shard, phase, round uint32 }

func partKeyOf(h *wire.Header) partKey { return partKey{h.Partition, h.Lo, h.Hi, h.Records} }

// part is one message of a shard, possibly not yet posted.
type part struct {
	values  []byte // nil until posted
	digest  uint64
	source  string // task that posted it
	waiting []request
}

// Activations relays the activations of model-parallel shards during the current training step. A replacement worker
// finds its inputs here and reposts its predecessor's outputs; duplicates are identical and are dropped.
//
// A worker that starts step t has pulled version t from every partition, so step t-1 is complete and its parts can be
// discarded. Parts are not replicated: workers repost them if they are lost.
type Activations struct {
	fence wire.Fence // frames with an older fence may be meant for another server
	step  uint64
	parts map[partKey]*part
	bytes int64
	limit int64
}

// NewActivations returns an empty relay. tieBytes is what tied tensors add to a step, whatever the size of its batches.
func NewActivations(tieBytes int64) *Activations {
	return &Activations{parts: make(map[partKey]*part), limit: maxActivationBytes + tieBytes}
}

// Assign adopts a new fence and refuses all waiting requests.
func (a *Activations) Assign(fence wire.Fence, out *Out) {
	a.fence = fence
	a.dropWaiting(func(r *request) bool {
		out.Responses = append(out.Responses, Response{
			To: r.from, Refused: true, Header: wire.Header{Type: training.FrameRefused, Request: r.header.Request, Partition: r.header.Partition},
		})
		return true
	})
}

// Handle processes a FramePost, whose payload it retains, or a FrameFetch. An error fails the training job.
func (a *Activations) Handle(f *Frame, out *Out) error {
	h := &f.Header
	r := request{from: f.From, header: *h}
	switch {
	case h.Fence.Less(a.fence):
		out.Responses = append(out.Responses, Response{
			To: f.From, Refused: true, Header: wire.Header{Type: training.FrameRefused, Request: h.Request, Partition: h.Partition},
		})
		return nil
	case h.Type == training.FramePost:
		if a.advanceTo(h.Version, out) {
			if err := a.store(f, out); err != nil {
				return err
			}
		}
		r.reply(out, wire.Header{Type: training.FramePosted}, nil)
		return nil
	case !a.advanceTo(h.Version, out):
		r.replyGone(out)
		return nil
	}
	if p := a.partFor(partKeyOf(h)); p.values != nil {
		r.replyPart(p, out)
	} else {
		p.waiting = append(p.waiting, r)
	}
	return nil
}

// advanceTo discards the current step if step is newer. It reports whether step is now the current one.
func (a *Activations) advanceTo(step uint64, out *Out) bool {
	if step > a.step {
		for _, p := range a.parts {
			for i := range p.waiting {
				p.waiting[i].replyGone(out)
			}
		}
		clear(a.parts)
		a.step = step
		a.bytes = 0
	}
	return step == a.step
}

// partFor returns the part with the given key, creating a placeholder if needed.
func (a *Activations) partFor(name partKey) *part {
	p := a.parts[name]
	if p == nil {
		p = &part{}
		a.parts[name] = p
		a.bytes += partBytes
	}
	return p
}

// store saves a posted part and responds to the requests that wait for it.
func (a *Activations) store(f *Frame, out *Out) error {
	h, values := &f.Header, f.Payload.Bytes
	p := a.partFor(partKeyOf(h))
	if p.values != nil {
		if h.Digest != 0 && p.digest != h.Digest {
			mismatch := &shard.MismatchError{Tasks: [2]string{p.source, f.Task}, Digests: [2]uint64{p.digest, h.Digest}}
			return fmt.Errorf("shard %d of replica %d, training step %d: %w", h.Lo, h.Partition, h.Version+1, mismatch)
		}
		return nil
	}
	a.bytes += int64(len(values))
	if a.bytes > a.limit {
		return fmt.Errorf("the shards exchange too much data in training step %d (more than %d bytes); use smaller batches or more servers",
			h.Version+1, a.limit)
	}
	p.values = values
	p.digest = h.Digest
	p.source = f.Task
	for i := range p.waiting {
		p.waiting[i].replyPart(p, out)
	}
	p.waiting = nil
	return nil
}

func (r *request) replyPart(p *part, out *Out) {
	r.reply(out, wire.Header{Type: training.FrameFetched, Digest: p.digest}, p.values)
}

// dropWaiting removes the waiting requests for which shouldDrop returns true.
func (a *Activations) dropWaiting(shouldDrop func(r *request) bool) {
	for _, p := range a.parts {
		kept := p.waiting[:0]
		for i := range p.waiting {
			if !shouldDrop(&p.waiting[i]) {
				kept = append(kept, p.waiting[i])
			}
		}
		clear(p.waiting[len(kept):])
		p.waiting = kept
	}
}

// Disconnect drops the requests of a closed connection.
func (a *Activations) Disconnect(peer training.Peer) {
	a.dropWaiting(func(r *request) bool { return r.from == peer })
}
