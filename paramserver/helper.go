package paramserver

import (
	"runtime"
	"sync/atomic"

	"github.com/weir-ml/weir/training/server"
)

// helpers are further goroutines for the frames of one connection. While one handles a partition, the reader continues
// with the next, so a single worker can use all of the server's CPUs (W1). Frames for the same partition stay in order.
type helpers []*helper

// busyWith returns the helper that has frames for a partition, or nil. Later frames must queue behind them.
func (all helpers) busyWith(p *partition) *helper {
	for _, h := range all {
		if h.last[p.index] > h.done.Load() {
			return h
		}
	}
	return nil
}

// free returns an idle helper, or nil if the connection already uses its share of the CPUs.
func (all *helpers) free(s *host) *helper {
	conns := max(s.conns.count(), 1)
	for i := range (runtime.GOMAXPROCS(0) - 1) / conns {
		if i == len(*all) {
			*all = append(*all, &helper{host: s})
		}
		if h := (*all)[i]; h.submitted == h.done.Load() {
			return h
		}
	}
	return nil
}

// stop stops the helpers, and returns the error of one of them, or else err.
func (all helpers) stop(err error) error {
	for _, h := range all {
		err = h.stop(err)
	}
	return err
}

// helper starts lazily, with its first frame. The reader owns all fields except done and err.
type helper struct {
	host      *host
	jobs      chan helperJob // the reader blocks when it is full
	barrier   chan struct{}  // receives a value for each barrier, which is a job without a partition
	exited    chan struct{}
	submitted uint64            // number of jobs so far
	last      map[uint32]uint64 // sequence number of each partition's latest job, from 1

	done atomic.Uint64
	err  error // valid after ended is closed
}

// helperJob is a frame for the helper to handle.
type helperJob struct {
	partition *partition
	frame     server.Frame
}

const (
	// minHelperBytes is the minimum push size for which waking the helper pays off.
	minHelperBytes = 32 << 10
	maxHelperJobs  = 64
)

// gradientBytes returns the decoded size of a push.
func gradientBytes(payload *server.Payload) int {
	values := len(payload.Dense)
	for i := range payload.Rows {
		values += len(payload.Rows[i].Values) + len(payload.Rows[i].Counts)
	}
	return 4 * values
}

// submit queues a frame. An error in handling it closes the connection.
func (h *helper) submit(p *partition, f *server.Frame, c *conn) {
	if h.jobs == nil {
		h.jobs = make(chan helperJob, maxHelperJobs)
		h.barrier = make(chan struct{})
		h.exited = make(chan struct{})
		h.last = make(map[uint32]uint64)
		go h.run(c) // stop waits for it.
	}
	h.submitted++
	h.last[p.index] = h.submitted
	h.jobs <- helperJob{p, *f}
}

// wait blocks until all submitted frames have been handled.
func (h *helper) wait() {
	h.submitted++
	h.jobs <- helperJob{}
	<-h.barrier
}

// stop stops the helper and returns its error, or else err.
func (h *helper) stop(err error) error {
	if h.jobs == nil {
		return err
	}
	close(h.jobs)
	<-h.exited
	if h.err != nil {
		return h.err
	}
	return err
}

func (h *helper) run(c *conn) {
	defer close(h.exited)
	var wakeups wakeList
	defer wakeups.wake()
	for e := range h.jobs {
		switch {
		case e.partition == nil:
			wakeups.wake()
			h.done.Add(1)
			h.barrier <- struct{}{}
			continue
		case h.err == nil:
			if h.err = h.host.handle(e.partition, &e.frame, &wakeups); h.err != nil {
				_ = c.Close() // stops the reader
			}
		case e.frame.Payload.Release != nil:
			e.frame.Payload.Release()
		}
		if len(h.jobs) == 0 {
			wakeups.wake()
		}
		h.done.Add(1)
	}
}
