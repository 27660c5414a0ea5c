package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// serverSide is the shell around the partitions of one server: it does what package paramserver does, without sockets.
type serverSide struct {
	*process
	gang       *training.Gang
	partitions []*server.Partition // nil where this server has no copy
	norms      *server.Norms
	followers  map[string]*link // connections to other servers, by task
	collector  *link            // to the server with partition 0
	outs       []*server.Out    // free ones
	leads      []uint32
	speaker    *link // whose frame is in hand
}

func (w *world) newServer(task, node string) *serverSide {
	s := &serverSide{
		process: &process{world: w, id: task, node: node}, followers: make(map[string]*link),
		partitions: make([]*server.Partition, w.model.partitions),
	}
	s.process.lost = s.disconnected
	w.servers[task] = s
	return s
}

// call lets a partition do something, then does what follows from it. What it says to other servers leaves in the middle.
func (s *serverSide) call(p int, done point, do func(*server.Partition, *server.Out) error) {
	part := s.partitions[p]
	if part == nil || s.dead {
		return
	}
	out, led := s.out(p), part.Leads()
	if err := do(part, out); err != nil {
		s.fails(p, err)
	}
	if !led {
		s.promoted(s, p)
	}
	s.look(s, p)
	s.reach(done, s.process)
	s.follow(p, out)
	out.Reset()
	s.outs = append(s.outs, out)
}

func (s *serverSide) out(p int) *server.Out {
	out := &server.Out{}
	if n := len(s.outs); n > 0 {
		out, s.outs = s.outs[n-1], s.outs[:n-1]
	}
	out.Send = func(task string, h *wire.Header, parts ...[]byte) { s.sendTo(task, *h, parts) }
	return out
}

// fails ends a server whose partition cannot go on. A verdict about a gradient is for the coordinators.
func (s *serverSide) fails(p int, err error) {
	if errors.Is(err, shard.ErrNotFinite) || errors.Is(err, shard.ErrMismatch) {
		s.say("%s gives a verdict on partition %d: %v", s.id, p, err)
		fence := s.gang.Partitions[p].Fence
		s.do(func() {
			s.kill()
			s.control.hear(func() {
				s.control.verdict(s.id, p, fence, err)
				s.control.lost(s.process) // A verdict takes effect when its process has ended.
			})
		})
		return
	}
	if s.speaker == nil || errors.Is(err, shard.ErrFull) {
		s.violate("%s, partition %d: %v", s.id, p, err)
		return
	}
	// Whoever is behind may say what makes no sense here. Its connection ends, and it begins again.
	s.say("%s gives up the connection to %s, partition %d: %v", s.id, s.speaker.other(s.process).id, p, err)
	s.speaker.close()
	s.misled++
}

// follow sends answers and sees to events.
func (s *serverSide) follow(p int, out *server.Out) {
	for i := range out.Answers {
		s.reach(beforeAnswer, s.process)
		s.answer(p, out.Answers[i])
	}
	part := s.partitions[p]
	for _, e := range out.Events {
		fence := s.gang.Partitions[p].Fence
		switch e.Kind {
		case server.Published:
			s.publishedNow(e.Version)
			s.publishes(s, p, e.Version)
		case server.Froze:
			s.write(p, part.Frozen())
		case server.Measured:
			s.measured(e.Version, uint32(p), e.Norm)
		case server.Joined:
			s.say("%s says that %s has joined partition %d with version %d", s.id, e.Task, p, e.Version)
			s.reach(beforeReport, s.process)
			s.do(func() { s.control.hear(func() { s.control.report(p, fence, e) }) })
			s.reach(afterReport, s.process)
		case server.Lost:
			s.say("%s says that %s has lost partition %d: %s", s.id, e.Task, p, e.Reason)
			s.reach(beforeReport, s.process)
			s.do(func() { s.control.hear(func() { s.control.report(p, fence, e) }) })
			s.reach(afterReport, s.process)
		case server.Sends:
			s.sendSnapshot(p, e.Task)
		}
	}
	if out.Behind {
		s.later(s.delay(), func() {
			s.call(p, afterCatchUp, func(part *server.Partition, out *server.Out) error { return part.CatchUp(out) })
		})
	}
}

// assign puts a newer assignment into force.
func (s *serverSide) assign(g *training.Gang) {
	if s.gang != nil && !training.Newer(g.Assignment, s.gang.Assignment) {
		return
	}
	old := s.gang
	s.gang = g
	s.reach(beforeAssign, s.process)
	begins := old == nil || old.GetLineage() != g.GetLineage()
	var restored map[int]*shard.Partition
	if begins {
		for _, p := range s.partitions {
			if p != nil {
				p.Close()
			}
		}
		clear(s.partitions)
		s.norms = server.NewNorms(s.model.partitions)
		restored = s.restore(g)
	}
	s.leads = s.leads[:0]
	for p := range g.Partitions {
		copies := g.Partitions[p]
		if s.partitions[p] == nil && copies.Has(s.id) {
			cfg := s.config(p)
			cfg.Task = s.id
			s.partitions[p] = server.New(cfg, restored[p])
		}
		if copies.Primary() == s.id {
			s.leads = append(s.leads, uint32(p))
		}
	}
	for p := range g.Partitions {
		copies := g.Partitions[p]
		if s.partitions[p] != nil {
			s.call(p, afterAssign, func(part *server.Partition, out *server.Out) error { return part.Assign(copies, !g.Followed, out) })
		}
		if !copies.Has(s.id) {
			s.partitions[p] = nil
		}
	}
	s.beginNorms()
	s.goOn()
}

// serve takes a frame of a worker, whose payload has arrived.
func (s *serverSide) serve(from *link, task string, h wire.Header, fill func(*server.Partition, *server.Payload)) {
	if s.waits(from, h, func() { s.serve(from, task, h, fill) }) {
		return
	}
	s.frame(task, s.id, &h)
	p := int(h.Partition)
	s.cover(s, &h)
	if h.Lineage != s.gang.GetLineage() || s.partitions[p] == nil {
		s.refuse(from, h)
		return
	}
	s.call(p, afterHandle, func(part *server.Partition, out *server.Out) error {
		f := server.Frame{From: training.Peer(from.number), Task: task, Header: h}
		if fill != nil {
			fill(part, &f.Payload)
		}
		s.reach(beforeHandle, s.process)
		s.speaker = from
		return part.Handle(&f, out)
	})
	s.speaker = nil
}

// waits keeps a frame until this server knows the assignment under which it was sent, and all that come behind it.
func (s *serverSide) waits(from *link, h wire.Header, again func()) bool {
	knows := s.gang != nil && s.gang.GetLineage() >= h.Lineage
	if knows && h.Type == training.FrameNorm {
		knows = !training.FenceOf(s.gang.Fence).Less(h.Fence)
	} else if knows {
		knows = !s.gang.Partitions[h.Partition].Fence.Less(h.Fence)
	}
	if knows && len(from.waiting) == 0 {
		return false
	}
	from.waiting = append(from.waiting, again)
	return true
}

// goOn takes the frames that have waited for an assignment.
func (s *serverSide) goOn() {
	for _, l := range slices.Clone(s.links) {
		waiting := l.waiting
		l.waiting = nil
		for i, again := range waiting {
			again()
			if len(l.waiting) > 0 { // It waits for a still newer one.
				l.waiting = append(l.waiting, waiting[i+1:]...)
				break
			}
		}
	}
}

// refuse answers who has asked a server for a partition that it does not have.
func (s *serverSide) refuse(to *link, h wire.Header) {
	answer := wire.Header{Type: training.FrameRefused, Request: h.Request, Partition: h.Partition}
	s.respond(to, &reply{header: answer, gang: s.gang})
}

// reply is an answer on its way.
type reply struct {
	header wire.Header
	gang   *training.Gang // of a refusal
	values []float32
	rows   [][]float32
	bytes  []byte
}

// respond brings an answer to the other end of a connection.
func (s *serverSide) respond(to *link, r *reply) {
	receiver := to.other(s.process)
	to.send(s.process, func() {
		if w := s.workers[receiver.id]; w != nil {
			w.answered(to, r)
		} else if other := s.servers[receiver.id]; other != nil {
			other.heard(to, s.id, r)
		}
	})
}

// answer writes an answer when the connection is free for it. Until then values are lent.
func (s *serverSide) answer(p int, a server.Answer) {
	var to *link
	for _, l := range s.links {
		if l.number == uint64(a.To) {
			to = l
		}
	}
	part := s.partitions[p]
	if to == nil {
		part.Done(&a)
		return
	}
	s.confirms(s, &a)
	r := &reply{header: a.Header, bytes: a.Bytes}
	if a.Refused {
		r.gang = s.gang
	}
	if m := to.rooms[a.Room]; m != nil && a.Room != 0 {
		s.answerInto(m, to, r, part, &a)
		return
	}
	to.queue(s.process, func() {
		if a.Values != nil {
			r.values = slices.Clone(a.Values.Data)
		}
		if a.Lookup != nil {
			for _, rows := range a.Lookup.Into {
				r.rows = append(r.rows, slices.Clone(rows))
			}
		}
		part.Done(&a)
		s.respond(to, r)
	}, func() { part.Done(&a) })
}

// answerInto writes values to memory that a worker has lent, where rows lie already. Only then the header leaves.
func (s *serverSide) answerInto(m *memory, to *link, r *reply, part *server.Partition, a *server.Answer) {
	delete(to.rooms, a.Room)
	first, end := s.model.span(int(a.Header.Partition))
	half := (first + end) / 2
	drop := func() { part.Done(a) }
	to.queue(s.process, func() {
		if a.Values != nil {
			copy(m.values[first:half], a.Values.Data)
		}
		s.reach(halfWritten, s.process)
		to.queue(s.process, func() {
			if a.Values != nil {
				copy(m.values[half:end], a.Values.Data[half-first:])
			}
			part.Done(a)
			s.respond(to, r)
		}, drop)
	}, drop)
}

// sendTo gives a frame to another server.
func (s *serverSide) sendTo(task string, h wire.Header, parts [][]byte) {
	s.reach(beforePiece, s.process)
	other := s.servers[task]
	if other == nil || s.dead {
		return
	}
	l := s.followers[task]
	if l == nil {
		l = s.connect(s.process, other.process)
		s.followers[task] = l
	}
	payload := slices.Concat(parts...)
	h.Lineage = s.gang.GetLineage()
	if h.Type == training.FrameVouch {
		s.vouchSent[vouch{task, int(h.Partition), h.Fence}] = true
	}
	l.send(s.process, func() { other.update(l, s.id, h, payload) })
}

// update takes a frame of another server.
func (s *serverSide) update(from *link, task string, h wire.Header, payload []byte) {
	if s.waits(from, h, func() { s.update(from, task, h, payload) }) {
		return
	}
	s.frame(task, s.id, &h)
	if h.Type == training.FrameNorm {
		s.asked(from, h)
		return
	}
	p := int(h.Partition)
	s.cover(s, &h)
	if h.Lineage != s.gang.GetLineage() || s.partitions[p] == nil {
		s.refuse(from, h)
		return
	}
	s.call(p, afterFollow, func(part *server.Partition, out *server.Out) error {
		f := server.Frame{From: training.Peer(from.number), Task: task, Header: h}
		s.speaker = from
		var err error
		switch h.Type {
		case training.FrameSum, training.FrameSlot:
			values := wire.Floats(payload)
			if f.Payload, err = part.PlaceUpdate(&h, len(values)); err != nil {
				return err
			}
			copy(f.Payload.Dense, values)
		case training.FrameRowSums:
			if f.Payload, err = part.PlaceUpdate(&h, 0); err != nil {
				return err
			}
			decodeRowSums(s.model, payload, f.Payload.Rows)
		default:
			f.Payload.Bytes = payload
		}
		if h.Type == training.FrameVouch && s.counts(task, p) {
			s.vouchHeard[vouch{s.id, p, h.Fence}] = true
		}
		s.reach(beforeFollow, s.process)
		return part.Follow(&f, out)
	})
	s.speaker = nil
}

// heard takes what another server answers.
func (s *serverSide) heard(from *link, task string, r *reply) {
	h := r.header
	s.frame(task, s.id, &h)
	s.cover(s, &h)
	switch h.Type {
	case training.FrameRefused: // What was refused is missing there. The next assignment says why.
		if s.followers[task] == from && s.partitions[h.Partition] != nil {
			s.call(int(h.Partition), afterLose, func(part *server.Partition, out *server.Out) error {
				part.Lose(task, "it refuses the stream", out)
				return nil
			})
		}
	case training.FrameNormTotal:
		s.settle(h.Version, h.Loss)
	case training.FrameHeld, training.FrameUnfit:
		if s.followers[task] != from || s.partitions[h.Partition] == nil {
			return
		}
		s.call(int(h.Partition), afterHeard, func(part *server.Partition, out *server.Out) error {
			part.Heard(task, &h, out)
			return nil
		})
	}
}

// sendSnapshot brings a copy up to date, piece by piece while training goes on.
func (s *serverSide) sendSnapshot(p int, task string) {
	part := s.partitions[p]
	var snapshot *server.Snapshot
	s.say("%s sends partition %d to %s", s.id, p, task)
	s.call(p, afterSnapshot, func(part *server.Partition, out *server.Out) (err error) {
		snapshot, err = part.SnapshotFor(task, out)
		return err
	})
	var next func()
	next = func() {
		if s.partitions[p] != part {
			return
		}
		more := false
		s.call(p, afterSnapshot, func(part *server.Partition, out *server.Out) (err error) {
			more, err = part.SendNext(snapshot, out)
			return err
		})
		if more {
			s.later(s.delay(), next)
		}
	}
	s.later(s.delay(), next)
}

// giveUpCopy frees one copy of another server's partition.
func (s *serverSide) giveUpCopy() {
	for p := range s.partitions {
		gone := false
		s.call(p, afterLose, func(part *server.Partition, out *server.Out) error {
			if gone = part.GiveUp(out); gone {
				s.say("%s gives up its copy of partition %d", s.id, p)
			}
			return nil
		})
		if gone {
			return
		}
	}
}

// disconnected is called when a connection has ended.
func (s *serverSide) disconnected(l *link) {
	peer := training.Peer(l.number)
	for p := range s.partitions {
		s.call(p, afterLose, func(part *server.Partition, out *server.Out) error { return part.Forget(peer, out) })
	}
	if s.norms != nil {
		s.norms.Forget(peer)
	}
	other := l.other(s.process).id
	if s.collector == l {
		s.collector = nil
		s.later(time.Millisecond, s.tellNorms)
	}
	if s.followers[other] != l {
		return
	}
	delete(s.followers, other)
	for p := range s.partitions {
		s.call(p, afterLose, func(part *server.Partition, out *server.Out) error {
			part.Lose(other, "its connection ended", out)
			return nil
		})
	}
}

func (s *serverSide) String() string { return fmt.Sprintf("%s on %s", s.id, s.node) }
