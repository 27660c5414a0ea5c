package paramserver

import (
	"runtime"
	"sync/atomic"

	"github.com/weir-ml/weir/training/server"
)

// helper is a second goroutine for the frames of one connection. While it handles those for one partition, the reader goes on with the
// next: so one worker has two processors of its server at work. Frames for the same partition keep their order.
//
// It begins with the first frame that is worth it. All fields but done and err belong to the reader.
type helper struct {
	host    *host
	work    chan errand   // holds what a worker may send at once; then the reader waits
	reached chan struct{} // gets a value for each errand without a partition
	ended   chan struct{}
	given   uint64            // errands so far
	last    map[uint32]uint64 // the newest one for each partition, counted from 1

	done atomic.Uint64
	err  error // to be read after ended
}

// errand is a frame to handle.
type errand struct {
	partition *partition
	frame     server.Frame
}

const (
	// helpedBytes of a push are worth to wake somebody.
	helpedBytes = 32 << 10
	maxErrands  = 64
)

// gradientBytes is the size of a push as it is worked on, wherever it lies and however it has travelled.
func gradientBytes(payload *server.Payload) int {
	values := len(payload.Dense)
	for i := range payload.Rows {
		values += len(payload.Rows[i].Values) + len(payload.Rows[i].Counts)
	}
	return 4 * values
}

// has reports whether frames for a partition are with the helper: then later ones must follow them.
func (h *helper) has(p *partition) bool { return h.last[p.index] > h.done.Load() }

// isFree reports whether the helper has nothing to do, and there may be a processor for it: connections have one each at first.
func (h *helper) isFree() bool {
	return h.given == h.done.Load() && h.host.peers.count() < runtime.GOMAXPROCS(0)
}

// give hands a frame over. An error in it ends the connection.
func (h *helper) give(p *partition, f *server.Frame, c *conn) {
	if h.work == nil {
		h.work, h.reached, h.ended = make(chan errand, maxErrands), make(chan struct{}), make(chan struct{})
		h.last = make(map[uint32]uint64)
		go h.run(c) // end waits for it
	}
	h.given++
	h.last[p.index] = h.given
	h.work <- errand{p, *f}
}

// wait returns when everything that was given has been handled.
func (h *helper) wait() {
	h.given++
	h.work <- errand{}
	<-h.reached
}

// end returns the error of the helper, and otherwise that of the reader.
func (h *helper) end(err error) error {
	if h.work == nil {
		return err
	}
	close(h.work)
	<-h.ended
	if h.err != nil {
		return h.err
	}
	return err
}

func (h *helper) run(c *conn) {
	defer close(h.ended)
	var woken wakeList
	defer woken.wake()
	for e := range h.work {
		switch {
		case e.partition == nil:
			woken.wake()
			h.done.Add(1)
			h.reached <- struct{}{}
			continue
		case h.err == nil:
			if h.err = h.host.handle(e.partition, &e.frame, &woken); h.err != nil {
				_ = c.Close() // ends the reader
			}
		case e.frame.Payload.GiveBack != nil:
			e.frame.Payload.GiveBack()
		}
		if len(h.work) == 0 {
			woken.wake()
		}
		h.done.Add(1)
	}
}
