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

// simServer is a simulated parameter server. It drives server.Partition as package paramserver does, but without
// sockets.
type simServer struct {
	*process
	gang       *training.Gang
	partitions []*server.Partition // nil where this server has no copy
	norms      *server.Norms
	followers  map[string]*link // connections to other servers, by task
	collector  *link            // to the server with partition 0
	outs       []*server.Out    // pool
	leads      []uint32
	sender     *link // connection of the frame being handled
}

func (w *world) newServer(task, node string) *simServer {
	s := &simServer{
		process: &process{world: w, id: task, node: node}, followers: make(map[string]*link),
		partitions: make([]*server.Partition, w.model.partitions),
	}
	s.process.onDisconnect = s.disconnected
	w.servers[task] = s
	return s
}

// call runs do on a partition, checks the invariants, and acts on the results. Frames to other servers are sent during
// the call.
func (s *simServer) call(p int, done point, do func(*server.Partition, *server.Out) error) {
	part := s.partitions[p]
	if part == nil || s.dead {
		return
	}
	out, wasPrimary := s.out(p), part.Leads()
	if err := do(part, out); err != nil {
		s.handleError(p, err)
	}
	if !wasPrimary {
		s.checkPromoted(s, p)
	}
	s.checkCopy(s, p)
	s.reach(done, s.process)
	s.dispatch(p, out)
	out.Reset()
	s.outs = append(s.outs, out)
}

func (s *simServer) out(p int) *server.Out {
	out := &server.Out{}
	if n := len(s.outs); n > 0 {
		out = s.outs[n-1]
		s.outs = s.outs[:n-1]
	}
	out.Send = func(task string, h *wire.Header, parts ...[]byte) { s.sendTo(task, *h, parts) }
	return out
}

// handleError handles an error of a partition. A fatal gradient error is reported to the coordinators and ends the
// server.
func (s *simServer) handleError(p int, err error) {
	if errors.Is(err, shard.ErrNotFinite) || errors.Is(err, shard.ErrMismatch) {
		s.tracef("%s gives a verdict on partition %d: %v", s.id, p, err)
		fence := s.gang.Partitions[p].Fence
		s.do(func() {
			s.kill()
			s.control.deliver(func() {
				s.control.reportFailure(s.id, p, fence, err)
				s.control.proposeLoss(s.process) // The report takes effect when the process has exited.
			})
		})
		return
	}
	if s.sender == nil || errors.Is(err, shard.ErrFull) {
		s.violate("%s, partition %d: %v", s.id, p, err)
		return
	}
	// A stale sender may violate the protocol. Closing its connection makes it start over.
	s.tracef("%s gives up the connection to %s, partition %d: %v", s.id, s.sender.other(s.process).id, p, err)
	s.sender.close()
}

// dispatch sends the responses and handles the events in out.
func (s *simServer) dispatch(p int, out *server.Out) {
	for i := range out.Responses {
		s.reach(beforeRespond, s.process)
		s.writeResponse(p, out.Responses[i])
	}
	part := s.partitions[p]
	for _, e := range out.Events {
		fence := s.gang.Partitions[p].Fence
		switch e.Kind {
		case server.Published:
			s.recordProgress(e.Version)
			s.checkPublished(s, p, e.Version)
		case server.Froze:
			s.writeCheckpoint(p, part.Frozen())
		case server.NormReady:
			s.addLocalNorm(e.Version, uint32(p), e.Norm)
		case server.Joined:
			s.tracef("%s says that %s has joined partition %d with version %d", s.id, e.Task, p, e.Version)
			s.reach(beforeReport, s.process)
			s.do(func() { s.control.deliver(func() { s.control.report(p, fence, e) }) })
			s.reach(afterReport, s.process)
		case server.Lost:
			s.tracef("%s says that %s has lost partition %d: %s", s.id, e.Task, p, e.Reason)
			s.reach(beforeReport, s.process)
			s.do(func() { s.control.deliver(func() { s.control.report(p, fence, e) }) })
			s.reach(afterReport, s.process)
		case server.SnapshotNeeded:
			s.sendSnapshot(p, e.Task)
		}
	}
	if out.Behind {
		s.doAfter(s.delay(), func() {
			s.call(p, afterCatchUp, func(part *server.Partition, out *server.Out) error { return part.CatchUp(out) })
		})
	}
}

// assign adopts a newer assignment.
func (s *simServer) assign(g *training.Gang) {
	if s.gang != nil && !training.Newer(g.Assignment, s.gang.Assignment) {
		return
	}
	old := s.gang
	s.gang = g
	s.reach(beforeAssign, s.process)
	newLineage := old == nil || old.GetLineage() != g.GetLineage()
	var restored map[int]*shard.Partition
	if newLineage {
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
			s.call(p, afterAssign, func(part *server.Partition, out *server.Out) error { return part.Assign(copies, !g.Replicated, out) })
		}
		if !copies.Has(s.id) {
			s.partitions[p] = nil
		}
	}
	s.restartNorms()
	s.resumeDeferred()
}

// serve handles a worker's frame. fill copies its payload into place.
func (s *simServer) serve(from *link, task string, h wire.Header, fill func(*server.Partition, *server.Payload)) {
	if s.deferFrame(from, h, func() { s.serve(from, task, h, fill) }) {
		return
	}
	s.traceFrame(task, s.id, &h)
	p := int(h.Partition)
	s.recordCoverage(s, &h)
	if h.Lineage != s.gang.GetLineage() || s.partitions[p] == nil {
		s.refuse(from, h)
		return
	}
	s.call(p, afterHandle, func(part *server.Partition, out *server.Out) error {
		f := server.Frame{From: training.Peer(from.id), Task: task, Header: h}
		if fill != nil {
			fill(part, &f.Payload)
		}
		s.reach(beforeHandle, s.process)
		s.sender = from
		return part.Handle(&f, out)
	})
	s.sender = nil
}

// deferFrame queues a frame that was sent under an assignment that this server has not received yet. All later frames of
// the same connection are queued too. It reports whether it queued the frame.
func (s *simServer) deferFrame(from *link, h wire.Header, retry func()) bool {
	if s.canHandle(from, h) {
		return false
	}
	from.waiting = append(from.waiting, retry)
	return true
}

func (s *simServer) canHandle(from *link, h wire.Header) bool {
	switch {
	case s.gang == nil || s.gang.GetLineage() < h.Lineage || len(from.waiting) > 0:
		return false
	case h.Type == training.FrameNorm:
		return !training.FenceOf(s.gang.Fence).Less(h.Fence)
	}
	return !s.gang.Partitions[h.Partition].Fence.Less(h.Fence)
}

// resumeDeferred retries the frames that waited for an assignment.
func (s *simServer) resumeDeferred() {
	for _, l := range slices.Clone(s.links) {
		waiting := l.waiting
		l.waiting = nil
		for i, again := range waiting {
			again()
			if len(l.waiting) > 0 { // The frame needs an even newer assignment.
				l.waiting = append(l.waiting, waiting[i+1:]...)
				break
			}
		}
	}
}

// refuse rejects a frame for a partition that this server does not have.
func (s *simServer) refuse(to *link, h wire.Header) {
	header := wire.Header{Type: training.FrameRefused, Request: h.Request, Partition: h.Partition}
	s.respond(to, &reply{header: header, gang: s.gang})
}

// reply is a response in flight.
type reply struct {
	header wire.Header
	gang   *training.Gang // set for a refusal
	values []float32
	rows   [][]float32
	bytes  []byte
	// isUnresolved is set by a worker that has failed to obtain the values from elsewhere.
	isUnresolved bool
}

// respond delivers a response to the other end of a connection.
func (s *simServer) respond(to *link, r *reply) {
	receiver := to.other(s.process)
	to.sendFrame(s.process, r.header.Type == training.FrameValues || (r.header.Type == training.FramePublished && len(r.bytes) > 0), func() {
		isOfWorker := s.servers[receiver.id] == nil || to.client != nil || to.route != nil || to.onReply != nil
		if w := s.workers[receiver.id]; w != nil && isOfWorker {
			w.handleResponse(to, r)
		} else if other := s.servers[receiver.id]; other != nil {
			other.handleServerResponse(to, s.id, r)
		}
	})
}

// writeResponse queues a response on its connection. The values stay borrowed until it is written.
func (s *simServer) writeResponse(p int, resp server.Response) {
	var to *link
	for _, l := range s.links {
		if l.id == uint64(resp.To) {
			to = l
		}
	}
	part := s.partitions[p]
	if to == nil {
		part.Done(&resp)
		return
	}
	s.recordAck(s, &resp)
	r := &reply{header: resp.Header, bytes: resp.Bytes}
	if resp.Refused {
		r.gang = s.gang
	}
	if m := to.sharedMemory[resp.Room]; m != nil && resp.Room != 0 {
		s.writeShared(m, to, r, part, &resp)
		return
	}
	to.queue(s.process, func() {
		if resp.Header.Type == training.FramePublished {
			r.bytes = slices.Clone(resp.Dense)
		} else if resp.Values != nil {
			r.values = slices.Clone(resp.Values.Data)
		}
		if resp.Lookup != nil {
			for _, rows := range resp.Lookup.Into {
				r.rows = append(r.rows, slices.Clone(rows))
			}
		}
		part.Done(&resp)
		s.respond(to, r)
	}, func() { part.Done(&resp) })
}

// writeShared writes the values to the worker's shared memory, which already has the rows, and then sends the header.
func (s *simServer) writeShared(m *memory, to *link, r *reply, part *server.Partition, resp *server.Response) {
	delete(to.sharedMemory, resp.Room)
	first, end := s.model.span(int(resp.Header.Partition))
	half := (first + end) / 2
	drop := func() { part.Done(resp) }
	to.queue(s.process, func() {
		if resp.Values != nil {
			copy(m.values[first:half], resp.Values.Data)
		}
		s.reach(halfWritten, s.process)
		to.queue(s.process, func() {
			if resp.Values != nil {
				copy(m.values[half:end], resp.Values.Data[half-first:])
			}
			part.Done(resp)
			s.respond(to, r)
		}, drop)
	}, drop)
}

// sendTo sends a frame to another server.
func (s *simServer) sendTo(task string, h wire.Header, parts [][]byte) {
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
	if h.Type == training.FrameInSync {
		s.noticeSent[syncNotice{task, int(h.Partition), h.Fence}] = true
	}
	l.sendFrame(s.process, len(payload) > 0, func() { other.handleServerFrame(l, s.id, h, payload) })
}

// handleServerFrame handles a frame from another server.
func (s *simServer) handleServerFrame(from *link, task string, h wire.Header, payload []byte) {
	if s.deferFrame(from, h, func() { s.handleServerFrame(from, task, h, payload) }) {
		return
	}
	s.traceFrame(task, s.id, &h)
	if h.Type == training.FrameNorm {
		s.addRemoteNorm(from, h)
		return
	}
	p := int(h.Partition)
	s.recordCoverage(s, &h)
	if h.Lineage != s.gang.GetLineage() || s.partitions[p] == nil {
		s.refuse(from, h)
		return
	}
	s.call(p, afterFollow, func(part *server.Partition, out *server.Out) error {
		f := server.Frame{From: training.Peer(from.id), Task: task, Header: h}
		s.sender = from
		var err error
		switch {
		case h.Flags&training.FlagRounded != 0:
			f.Payload.Bytes = payload
		case h.Type == training.FrameSum, h.Type == training.FrameSlot:
			values := wire.Floats(payload)
			f.Payload, err = part.UpdateBuffer(&h, len(values))
			if err != nil {
				return err
			}
			copy(f.Payload.Dense, values)
		case h.Type == training.FrameRowSums:
			f.Payload, err = part.UpdateBuffer(&h, 0)
			if err != nil {
				return err
			}
			decodeRowSums(s.model, payload, f.Payload.Rows)
		default:
			f.Payload.Bytes = payload
		}
		if h.Type == training.FrameInSync && s.isListed(task, p) {
			s.noticeReceived[syncNotice{s.id, p, h.Fence}] = true
		}
		s.reach(beforeFollow, s.process)
		return part.Follow(&f, out)
	})
	s.sender = nil
}

// handleServerResponse handles a response from another server.
func (s *simServer) handleServerResponse(from *link, task string, r *reply) {
	h := r.header
	s.traceFrame(task, s.id, &h)
	s.recordCoverage(s, &h)
	switch h.Type {
	case training.FrameRefused: // The follower's stream now has a gap.
		if s.followers[task] == from && s.partitions[h.Partition] != nil {
			s.call(int(h.Partition), afterLose, func(part *server.Partition, out *server.Out) error {
				part.FailFollower(task, "it refuses the stream", out)
				return nil
			})
		}
	case training.FrameNormTotal:
		s.settle(h.Version, h.Loss)
	case training.FrameAck, training.FrameNeedSnapshot:
		if s.followers[task] != from || s.partitions[h.Partition] == nil {
			return
		}
		s.call(int(h.Partition), afterAck, func(part *server.Partition, out *server.Out) error {
			part.HandleAck(task, &h, out)
			return nil
		})
	}
}

// sendSnapshot sends a snapshot to a joining copy, frame by frame while training continues.
func (s *simServer) sendSnapshot(p int, task string) {
	part := s.partitions[p]
	var snapshot *server.Snapshot
	s.tracef("%s sends partition %d to %s", s.id, p, task)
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
			s.doAfter(s.delay(), next)
		}
	}
	s.doAfter(s.delay(), next)
}

// dropBackup frees one backup copy.
func (s *simServer) dropBackup() {
	for p := range s.partitions {
		dropped := false
		s.call(p, afterLose, func(part *server.Partition, out *server.Out) error {
			dropped = part.DropBackup(out)
			if dropped {
				s.tracef("%s gives up its copy of partition %d", s.id, p)
			}
			return nil
		})
		if dropped {
			return
		}
	}
}

// disconnected is called when a connection has closed.
func (s *simServer) disconnected(l *link) {
	peer := training.Peer(l.id)
	for p := range s.partitions {
		s.call(p, afterLose, func(part *server.Partition, out *server.Out) error { return part.Disconnect(peer, out) })
	}
	if s.norms != nil {
		s.norms.Disconnect(peer)
	}
	other := l.other(s.process).id
	if s.collector == l {
		s.collector = nil
		s.doAfter(time.Millisecond, s.sendNorms)
	}
	if s.followers[other] != l {
		return
	}
	delete(s.followers, other)
	for p := range s.partitions {
		s.call(p, afterLose, func(part *server.Partition, out *server.Out) error {
			part.FailFollower(other, "its connection ended", out)
			return nil
		})
	}
}

func (s *simServer) String() string { return fmt.Sprintf("%s on %s", s.id, s.node) }
