package worker

import (
	"slices"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
)

// These constants limit how much all workers together may send to a partition in one step without an offer (C7).
const (
	freePushes = 8
	freeBytes  = 1 << 20
)

// NeedsRoom reports whether one of a job's workers must offer its pushes to a partition, given the number of pushes and
// their total size in the server's memory.
func NeedsRoom(workers, pushes, bytes int) bool {
	return workers*pushes > freePushes && workers*bytes > freeBytes
}

// Gate reports the conditions under which an Outbox must hold a request back.
type Gate interface {
	// IsComputing reports whether the backward pass is still running. IsFinal then reports whether it has finished the
	// gradient of a partition (C8).
	IsComputing() bool
	IsFinal(partition uint32) bool
	// SharesMemory reports whether the server writes its responses to the memory that the computation reads.
	SharesMemory() bool
	// MustOffer reports whether a push needs a grant.
	MustOffer(r *Request) bool
}

// Outbox holds the requests for one connection until they may be sent. A query follows the pushes for its partition,
// but no request waits for another partition. The zero value is empty.
type Outbox struct {
	entries []entry
}

type entry struct {
	Request
	offered, granted bool
}

// Len returns the number of unsent requests.
func (o *Outbox) Len() int { return len(o.entries) }

// Add queues requests. Those for one partition must be adjacent, as in Out.Requests.
func (o *Outbox) Add(requests ...Request) {
	for i := range requests {
		o.entries = append(o.entries, entry{Request: requests[i]})
	}
}

// Clear drops all requests.
func (o *Outbox) Clear() { o.entries = o.entries[:0] }

// Retain drops the requests that w has completed or superseded.
func (o *Outbox) Retain(w *Worker) {
	o.entries = slices.DeleteFunc(o.entries, func(e entry) bool { return !w.Expects(&e.Header) })
}

// Grant processes a training.FrameGrant. If that makes a push unnecessary, it returns the push.
func (o *Outbox) Grant(h *wire.Header) (omitted Request, ok bool) {
	i := slices.IndexFunc(o.entries, func(e entry) bool {
		return e.offered && !e.granted && sameRequest(&e.Header, h) && e.Header.Lo == h.Lo && e.Header.Hi == h.Hi
	})
	switch {
	case i < 0:
	case h.Flags&training.FlagDuplicate == 0:
		o.entries[i].granted = true
	default:
		omitted, ok = o.entries[i].Request, true
		o.entries = slices.Delete(o.entries, i, i+1)
	}
	return omitted, ok
}

func sameRequest(a, b *wire.Header) bool { return a.Request == b.Request && a.Partition == b.Partition }

// Take appends the frames that can be sent now. In place of a push that needs a grant it appends an offer, once.
func (o *Outbox) Take(frames []Request, gate Gate) []Request {
	kept, computing := o.entries[:0], gate.IsComputing()
	for _, e := range o.entries {
		isPush := e.Header.Type == training.FramePush
		// The backward pass still writes this gradient, or reads the memory that the response would overwrite (C8).
		inUse := computing && (!gate.IsFinal(e.Header.Partition) || (!isPush && gate.SharesMemory()))
		followsPush := !isPush && len(kept) > 0 && sameRequest(&kept[len(kept)-1].Header, &e.Header)
		switch {
		case followsPush, inUse, e.offered && !e.granted:
		case isPush && !e.offered && gate.MustOffer(&e.Request):
			offer := e.Request
			offer.Header.Type = training.FrameOffer
			e.offered = true
			frames = append(frames, offer)
		default:
			frames = append(frames, e.Request)
			continue
		}
		kept = append(kept, e)
	}
	o.entries = kept
	return frames
}
