// Package relay adds the gradients of a node's workers, so that the node pushes and pulls each partition once (C9).
// Start with Route, which stands between those workers and one server on another machine.
//
// Without a relay, each worker of a node would send its own gradient over the node's link, and receive its own copy of the
// same parameters. Instead, the first worker hosts a relay, which looks like a local server to all of them. For each
// partition, the relay holds the pushes of a training step until every worker that pushed in the previous step has pushed
// again. It adds them, sends the sum with a single pull, and copies the response to each worker.
//
// The result does not change, because the relay performs only additions that the server would have performed: it adds
// complete subtrees of the fixed tree over the replicas (C2). If the node's replicas form several subtrees, it sends one
// sum for each. A push that the relay did not wait for is sent separately, which only costs bandwidth.
//
// A route takes no part in recovery. After any failure, its connections are closed, and each worker resends its own
// gradient directly (C4). The package is a pure state machine: package paramserver performs its I/O, and package sim
// drives it in simulations.
package relay

import (
	"errors"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/worker"
)

// Host returns the worker that runs the relay for the node of a task, or "" if the node needs none.
func Host(g *training.Gang, task string) string {
	i := slices.IndexFunc(g.GetWorkers(), func(m *weirv1.Member) bool { return m.GetTaskId() == task })
	if i < 0 || g.GetWorkers()[i].GetNode() == "" {
		return ""
	}
	host := ""
	for _, m := range g.GetWorkers() {
		if m.GetNode() != g.GetWorkers()[i].GetNode() || len(m.GetIndices()) == 0 {
			continue
		}
		if host != "" {
			return host
		}
		host = m.GetTaskId()
	}
	return ""
}

// ErrRefused reports that the server has a newer assignment, which each worker must learn of directly from the server.
var ErrRefused = errors.New("the server refused a relayed frame")

// Route is the state of a relay for one server. It is not safe for concurrent use.
type Route struct {
	gang       *training.Gang
	owners     map[string]bool // tasks that have replicas
	partitions []partition
	formats    []codec.Format
	adder      shard.Adder

	outbox    worker.Outbox
	sums      []*Sum // by Request.Contribution
	queries   map[uint64]waiter
	lastQuery uint64
}

// Sum is the payload of a push to the server.
type Sum struct {
	Gradient []float32
	Control  *optim.Control
	Scan     shard.Scan
	inUse    bool
}

// Frame is a frame from a worker.
type Frame struct {
	From   training.Peer
	Task   string
	Header wire.Header
	// Gradient and Control belong to a push. The gradient is borrowed until a response to the sender's pull, or until
	// Disconnect.
	Gradient []float32
	Control  *optim.Control
}

// Response is a frame for a worker. Values is valid until the next call, and goes to the shared memory at Room.
type Response struct {
	To     training.Peer
	Header wire.Header
	Values []float32
	Room   uint64
}

// partition is what a route knows about one partition of its server.
type partition struct {
	senders   []sender
	batch     []Frame  // pushes that wait for the pushes of other workers
	waiters   []waiter // pulls that wait for the server
	requested []uint64 // versions that the server has yet to send

	// values holds the version described by latest, unless latest.Type is 0. Workers that are still computing pull that
	// version later.
	values []float32
	latest wire.Header
}

// sender is a connection that has pushed. The route expects as many replicas from it as in the step before.
type sender struct {
	peer             training.Peer
	task             string
	step             uint64
	pushed, expected uint32 // replicas in step
}

// waiter is a request that the server has yet to respond to.
type waiter struct {
	from   training.Peer
	header wire.Header
}

// NewRoute returns a route for the lineage of an assignment. formats has one entry per partition, or is nil if the job
// does not round.
func NewRoute(g *training.Gang, formats []codec.Format) *Route {
	r := &Route{formats: formats, partitions: make([]partition, len(g.Partitions)), owners: make(map[string]bool), queries: make(map[uint64]waiter)}
	r.Assign(g)
	return r
}

// Assign adopts a newer assignment of the same lineage. The route stops waiting for the workers that the new assignment
// has replaced.
func (r *Route) Assign(g *training.Gang) {
	r.gang = g
	clear(r.owners)
	for _, m := range g.GetWorkers() {
		if len(m.GetIndices()) > 0 {
			r.owners[m.GetTaskId()] = true
		}
	}
	r.advanceAll()
}

// Handle processes a worker's frame, and appends any response. After an error its connection must be closed.
func (r *Route) Handle(f *Frame, responses []Response) ([]Response, error) {
	h := &f.Header
	if h.Lineage != r.gang.GetLineage() || int(h.Partition) >= len(r.partitions) {
		return responses, fmt.Errorf("the relay has no partition %d in lineage %d", h.Partition, h.Lineage)
	}
	p := &r.partitions[h.Partition]
	switch h.Type {
	case training.FramePush:
		if subtree := subtreeOf(h); !subtree.IsNode(int(r.gang.GetReplicas())) {
			return responses, fmt.Errorf("invalid push of %v", subtree)
		}
		p.enter(f, h.Version).pushed += h.Hi - h.Lo
		if !p.has(h.Version + 1) {
			p.batch = append(p.batch, *f)
		}
	case training.FramePull:
		if h.Version > 0 {
			p.enter(f, h.Version-1).expected = 0 // A pull follows all pushes.
		}
		w := (waiter{f.From, *h})
		if p.latest.Type != 0 && p.latest.Version == h.Version {
			responses = append(responses, w.response(p.latest, p.values))
		} else {
			p.waiters = append(p.waiters, w)
		}
	default:
		r.lastQuery++
		r.queries[r.lastQuery] = waiter{f.From, *h}
		query := *h
		query.Request = r.lastQuery
		r.outbox.Add(worker.Request{Header: query, Contribution: -1})
	}
	r.advance(p)
	return responses, nil
}

func subtreeOf(h *wire.Header) shard.Subtree { return shard.Subtree{Lo: int(h.Lo), Hi: int(h.Hi)} }

// has reports whether a version is known to be published, so that gradients for it are useless.
func (p *partition) has(version uint64) bool { return p.latest.Version >= version }

// enter returns the sender of a frame about a training step.
func (p *partition) enter(f *Frame, step uint64) *sender {
	i := slices.IndexFunc(p.senders, func(s sender) bool { return s.peer == f.From })
	if i < 0 {
		i = len(p.senders)
		p.senders = append(p.senders, sender{peer: f.From, task: f.Task, step: step})
	}
	if s := &p.senders[i]; s.step != step {
		s.step = step
		s.expected = s.pushed
		s.pushed = 0
	}
	return &p.senders[i]
}

// awaits reports whether more pushes for a training step are to come.
func (r *Route) awaits(p *partition, step uint64) bool {
	return slices.ContainsFunc(p.senders, func(s sender) bool {
		return r.owners[s.task] && ((s.step+1 == step && s.pushed > 0) || (s.step == step && s.pushed < s.expected))
	})
}

func (r *Route) advanceAll() {
	for i := range r.partitions {
		r.advance(&r.partitions[i])
	}
}

// advance queues the sums of the complete steps, and the pulls that no longer wait for a push.
func (r *Route) advance(p *partition) {
	for {
		i := slices.IndexFunc(p.batch, func(f Frame) bool { return !r.awaits(p, f.Header.Version) })
		if i < 0 {
			break
		}
		r.flush(p, p.batch[i].Header)
	}
	for _, w := range p.waiters {
		if !slices.ContainsFunc(p.batch, func(f Frame) bool { return f.Header.Version+1 == w.header.Version }) {
			r.pull(p, &w.header, w.header.Version)
		}
	}
	if invariant.Costly { // Each pull waits for the server, or for a push that a connected worker still owes.
		for _, w := range p.waiters {
			invariant.Check(slices.Contains(p.requested, w.header.Version) || r.awaits(p, w.header.Version-1), "C9")
		}
	}
}

// requestOf returns the request ID for the pull of a version, and for the pushes that precede the pull. The ID is greater
// than the IDs of queries and of earlier versions, so those requests do not cancel a waiting offer.
func requestOf(version uint64) uint64 { return 1<<63 | version }

// pull requests a version unless it was already requested. The header like supplies the partition and the fence.
func (r *Route) pull(p *partition, like *wire.Header, version uint64) {
	if slices.Contains(p.requested, version) {
		return
	}
	p.requested = append(p.requested, version)
	r.outbox.Add(worker.Request{Contribution: -1, Header: wire.Header{
		Type: training.FramePull, Request: requestOf(version), Fence: like.Fence, Lineage: like.Lineage, Partition: like.Partition, Version: version,
	}})
}

// flush queues the sums of all pushes for the step of h, and the pull of the next version.
func (r *Route) flush(p *partition, h wire.Header) {
	var pushes []shard.Contribution
	p.batch = slices.DeleteFunc(p.batch, func(f Frame) bool {
		if f.Header.Version != h.Version {
			return false
		}
		if f.Header.Fence.Less(h.Fence) { // The server must refuse the sum if it would refuse any part (B7).
			h.Fence = f.Header.Fence
		}
		pushes = append(pushes, shard.Contribution{
			Name:   shard.Name{Subtree: subtreeOf(&f.Header), Records: int(f.Header.Records), Loss: f.Header.Loss},
			Freeze: f.Header.Flags&training.FlagFreeze != 0, Gradient: f.Gradient, Control: f.Control,
		})
		return true
	})
	if r.formats != nil {
		r.adder.Format = r.formats[h.Partition]
	}
	covered := func(replica int) bool {
		return slices.ContainsFunc(pushes, func(c shard.Contribution) bool { return c.Lo <= replica && replica < c.Hi })
	}
	for _, node := range shard.Cover(int(r.gang.GetReplicas()), covered) {
		index, sum := r.takeSum(len(pushes[0].Gradient))
		total, scan := r.adder.Sum(node, pushes, sum.Gradient)
		push := wire.Header{
			Type: training.FramePush, Flags: training.FlagRelayed, Request: requestOf(h.Version + 1), Fence: h.Fence, Lineage: h.Lineage,
			Version: h.Version, Partition: h.Partition, Lo: uint32(node.Lo), Hi: uint32(node.Hi), Records: uint32(total.Records), Loss: total.Loss,
		}
		sum.Control = total.Control
		sum.Scan = scan
		if total.Freeze {
			push.Flags |= training.FlagFreeze
		}
		r.outbox.Add(worker.Request{Header: push, Contribution: index})
	}
	r.pull(p, &h, h.Version+1)
}

// takeSum returns an unused buffer and its index.
func (r *Route) takeSum(length int) (int, *Sum) {
	i := slices.IndexFunc(r.sums, func(s *Sum) bool { return !s.inUse && len(s.Gradient) == length })
	if i < 0 {
		i = len(r.sums)
		r.sums = append(r.sums, &Sum{Gradient: make([]float32, length)})
	}
	r.sums[i].inUse = true
	return i, r.sums[i]
}

// Take appends the frames that can be sent to the server now, as worker.Outbox.Take does.
func (r *Route) Take(frames []worker.Request, gate worker.Gate) []worker.Request {
	return r.outbox.Take(frames, gate)
}

// Payload returns the sum that a push or an offer describes. It is unchanged until Sent.
func (r *Route) Payload(push *worker.Request) *Sum { return r.sums[push.Contribution] }

// Sent frees the payload of a push that has been written.
func (r *Route) Sent(push *worker.Request) { r.sums[push.Contribution].inUse = false }

// Holds reports whether the memory returned by Buffer contains the given version.
func (r *Route) Holds(partition uint32, version uint64) bool {
	latest := &r.partitions[partition].latest
	return latest.Type != 0 && latest.Version == version
}

// Buffer returns the memory into which to read training.FrameValues before it is passed to Respond.
func (r *Route) Buffer(partition uint32, length int) []float32 {
	p := &r.partitions[partition]
	if len(p.values) != length {
		p.values = make([]float32, length)
	}
	p.latest.Type = 0 // Its values are about to be overwritten.
	return p.values
}

// Respond processes a frame from the server, and appends the responses to workers. The caller adds the payload of a
// response to a query. After an error all connections of the route must be closed.
func (r *Route) Respond(h *wire.Header, responses []Response) ([]Response, error) {
	if h.Type == training.FrameRefused || int(h.Partition) >= len(r.partitions) {
		return responses, ErrRefused
	}
	if w, ok := r.queries[h.Request]; ok {
		delete(r.queries, h.Request)
		return append(responses, w.response(*h, nil)), nil
	}
	if h.Type == training.FrameGrant {
		if omitted, ok := r.outbox.Grant(h); ok {
			r.Sent(&omitted)
		}
		return responses, nil
	}
	p, version := &r.partitions[h.Partition], h.Version
	var values []float32
	if h.Type == training.FrameValues {
		p.latest = *h
		values = p.values
		p.batch = slices.DeleteFunc(p.batch, func(f Frame) bool { return f.Header.Version < version }) // Their senders will overwrite them.
	}
	p.requested = slices.DeleteFunc(p.requested, func(v uint64) bool { return v == version })
	p.waiters = slices.DeleteFunc(p.waiters, func(w waiter) bool {
		if w.header.Version == version {
			responses = append(responses, w.response(*h, values))
		}
		return w.header.Version == version
	})
	r.advance(p)
	return responses, nil
}

func (w waiter) response(h wire.Header, values []float32) Response {
	h.Request = w.header.Request
	return Response{To: w.from, Header: h, Values: values, Room: w.header.ResponseOffset}
}

// Disconnect forgets a closed connection and the memory that it shared.
func (r *Route) Disconnect(peer training.Peer) {
	for i := range r.partitions {
		p := &r.partitions[i]
		p.senders = slices.DeleteFunc(p.senders, func(s sender) bool { return s.peer == peer })
		p.batch = slices.DeleteFunc(p.batch, func(f Frame) bool { return f.From == peer })
		p.waiters = slices.DeleteFunc(p.waiters, func(w waiter) bool { return w.from == peer })
	}
	r.advanceAll()
}
