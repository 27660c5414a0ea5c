package sim

import (
	"slices"
	"time"

	"github.com/weir-ml/weir/training/worker"
)

// process is a simulated server or worker process, which is running, frozen or dead. All its external effects go
// through do, so that a fault can take effect between any two of them.
type process struct {
	*world
	id       string // task ID
	node     string
	dead     bool
	frozen   int      // number of active freezes
	deferred []func() // actions to run when it resumes
	links    []*link
	// onDisconnect is called when a connection has closed.
	onDisconnect func(l *link)
}

// do runs f now if the process is running, on resumption if it is frozen, and never if it is dead.
func (p *process) do(f func()) {
	switch {
	case p.dead:
	case p.frozen > 0:
		p.deferred = append(p.deferred, f)
	default:
		f()
	}
}

// doAfter calls do(f) after d.
func (p *process) doAfter(d time.Duration, f func()) { p.after(d, func() { p.do(f) }) }

// kill stops a process immediately and closes its connections.
func (p *process) kill() {
	if p.dead {
		return
	}
	p.dead = true
	p.deferred = nil
	for _, l := range p.links {
		l.close()
	}
}

// freeze pauses a process for d. Its connections stay open.
func (p *process) freeze(d time.Duration) {
	if p.dead {
		return
	}
	p.frozen++
	p.after(d, func() {
		p.frozen--
		if p.frozen > 0 || p.dead {
			return
		}
		deferred := p.deferred
		p.deferred = nil
		for i, f := range deferred {
			if p.frozen > 0 || p.dead { // The previous action triggered another fault.
				p.deferred = append(p.deferred, deferred[i:]...) // The interrupted work finishes first, as it would under a lock.
				return
			}
			f()
		}
	})
}

// link is a connection. Messages arrive in order, and those in flight are lost when it breaks.
type link struct {
	id     uint64 // the same at both ends
	ends   [2]*process
	broken bool
	traffic
	arrival [2]time.Duration // arrival time of the last message, by receiver
	written [2]time.Duration // time of the last write, by sender
	// client is the worker's client that uses the connection.
	client *client
	outbox worker.Outbox
	server string // the server that the client's frames are for
	// previews has the values that the worker has received ahead of the responses, by partition.
	previews map[uint32][]float32
	// onReply receives the response on a connection that has only one request.
	onReply func(*reply)
	// relay is the worker that a client has connected to in place of the server. route is set once the relay has accepted
	// the connection. It is also set on the relay's own connection to the server.
	relay *simWorker
	route *simRoute
	// waiting has the frames that a server defers until it has a newer assignment, and sharedMemory the buffers for
	// responses, by request ID.
	waiting      []func()
	sharedMemory map[uint64]*memory
}

// unix reports whether both ends are on one node, and so use a Unix socket and shared memory.
func (l *link) unix() bool { return l.ends[0].node == l.ends[1].node }

// connect opens a connection from one process to another.
func (w *world) connect(from, to *process) *link {
	w.connections++
	l := &link{id: w.connections, ends: [2]*process{from, to}}
	from.links = append(from.links, l)
	if to != from { // A worker connects to its own relay too.
		to.links = append(to.links, l)
	}
	if to.dead {
		w.after(time.Millisecond, l.close) // The connection is refused after a delay.
	}
	return l
}

// other returns the process at the other end.
func (l *link) other(p *process) *process {
	if l.ends[0] == p {
		return l.ends[1]
	}
	return l.ends[0]
}

// send runs onArrival at the other end after a delay, unless the connection breaks first.
func (l *link) send(from *process, onArrival func()) { l.sendFrame(from, false, onArrival) }

// sendFrame is send for a frame that may have a payload.
func (l *link) sendFrame(from *process, hasPayload bool, onArrival func()) {
	from.do(func() {
		if l.broken {
			return
		}
		side, to := 0, l.other(from)
		if l.ends[1] == to {
			side = 1
		}
		l.arrival[side] = max(l.arrival[side], l.transmit(from, side, hasPayload)+from.delay())
		from.after(l.arrival[side]-from.now, func() {
			if !l.broken { // A message that has arrived is processed even if the connection closes afterward.
				to.do(onArrival)
			}
		})
	})
}

// queue runs write after all earlier writes on the connection. If the connection breaks first, it runs onDrop, which
// may be nil.
func (l *link) queue(from *process, write, onDrop func()) {
	side := 0
	if l.ends[1] == from {
		side = 1
	}
	l.written[side] = max(l.written[side], from.now+from.jitter(0, 20*time.Microsecond))
	from.after(l.written[side]-from.now, func() {
		from.do(func() {
			if !l.broken {
				write()
			} else if onDrop != nil {
				onDrop()
			}
		})
	})
}

// close breaks a connection. Each live end notices after a delay.
func (l *link) close() {
	if l.broken {
		return
	}
	l.broken = true
	for _, p := range l.ends {
		p.links = removeLink(p.links, l)
		p.doAfter(p.delay(), func() { p.onDisconnect(l) })
	}
}

func removeLink(links []*link, l *link) []*link {
	return slices.DeleteFunc(slices.Clone(links), func(other *link) bool { return other == l })
}
