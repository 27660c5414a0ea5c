// Package worker implements the worker's side of the training protocol: which requests to send, how to handle
// responses, broken connections and new assignments, and when to rejoin. Start with Worker.
//
// The package is a pure state machine, without goroutines, locks, clocks or sockets. paramserver.Client performs its
// I/O, and package sim drives it in simulations.
package worker

import (
	"slices"

	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// Config configures a Worker.
type Config struct {
	// Task is the worker's task ID in assignments.
	Task string
	// Async selects ssp or async mode, in which a pull may return a version up to Staleness older than requested.
	Async     bool
	Staleness uint64
	// Shards maps each partition to its model-parallel shard; nil without model parallelism.
	Shards []int
}

// Kind is the type of an Event.
type Kind uint8

// Begin, Computed and Queried each start a round of requests to the partitions. The previous round must have ended with
// Out.Done or Out.Join.
const (
	// Assigned delivers the assignment Gang. It is ignored unless it is newer than the current one.
	Assigned Kind = 1 + iota
	// Begin joins the job: the worker finds the version that all partitions can serve, and pulls it.
	Begin
	// Computed pushes Contributions for the step that read the last pulled version, and pulls the next version.
	Computed
	// Queried sends Query. A training.FramePull with Contributions to the preceding step is the general form of
	// Computed.
	Queried
	// Connected reports that the server From now reads gradients from, and writes parameters to, the worker's shared
	// memory.
	Connected
	// Responded delivers the response Header from the server From. The caller has checked Expects and stored the
	// payload. For a refusal, it has first delivered the enclosed assignment as Assigned.
	Responded
	// Unresolved delivers the response Header to a pull, from which the caller could not obtain the values (B11).
	Unresolved
	// Broken reports that the connection to From has closed and its frames in flight are lost.
	Broken
)

// Event is an input to Worker.Next.
type Event struct {
	Kind          Kind
	Gang          *training.Gang
	Query         Query
	Contributions []Contribution // unchanged until Out.Done or Out.Join
	Freeze        bool           // requests a checkpoint of the version that the contributions produce (H1)
	From          string
	Header        wire.Header
	Marks         []uint64 // from training.FrameMarksReply: steps per replica, then the number of rolled-back updates
}

// Query is a request that is sent to a range of partitions.
type Query struct {
	Type    wire.Type
	Flags   uint16
	Version uint64
	Records uint32
	// [First, End) is the range of partitions; End 0 means all.
	First, End int
}

// Contribution describes the gradient of a subtree of replicas.
type Contribution struct {
	shard.Subtree
	// Shard is the model-parallel shard that the gradient belongs to.
	Shard   int
	Records int
	Loss    float64
}

// Out holds the actions that result from an event. The caller owns and reuses it.
type Out struct {
	// Requests must be sent, in order per server.
	Requests []Request
	// Done reports that all partitions have responded. After Begin or Computed, the worker has all parameters of
	// Worker.Version.
	Done bool
	// Join reports that the worker must rejoin with Begin before it computes. The round in progress is aborted, unless
	// Done is set too: then it completed, and the worker's replicas have changed.
	Join bool
	// Move reports that a replaced or disconnected server may still access the shared memory (W3). The caller must
	// close the connections to all servers that share it, and move the contents to new memory. Requests repeats the
	// pending requests to those servers.
	Move bool
	// Help lists replicas taken over from other workers. The worker computes them as extra work in the current step,
	// and owns them from the next (AS2).
	Help []uint32
}

func (o *Out) reset() { *o = Out{Requests: o.Requests[:0], Help: o.Help[:0]} }

// Request is a frame for a server. The caller chooses how to transfer the payload, and sets ResponseOffset, Digest
// and training.FlagReuseKeys.
type Request struct {
	To     string
	Header wire.Header
	// Contribution is the index of a push's gradient in Event.Contributions, or -1 for a query.
	Contribution int
	// Whole marks a pull whose values must come from the primary itself.
	Whole bool
}

// Worker is the protocol state of one worker. It is not safe for concurrent use.
type Worker struct {
	cfg      Config
	gang     *training.Gang
	replicas []uint32 // replica indices at the last Begin

	phase         phase
	version       uint64 // last version that was pulled completely
	query         Query
	contributions []Contribution
	freeze        bool
	parts         []part
	pending       int // number of partitions that have not responded
	request       uint64
	sharesMemory  map[string]bool // servers that share memory with this worker

	lowest, highest []uint64 // marks, see Marks
}

type phase uint8

const (
	idle     phase = iota
	querying       // a query outside the training step
	joining        // determining the common version
	reading        // pulling a version
)

// part tracks the latest request to one partition.
type part struct {
	to       string // server that received the request
	request  uint64
	pending  bool // no response yet
	response wire.Header
}

// New returns a worker without an assignment.
func New(cfg Config) *Worker { return &Worker{cfg: cfg, sharesMemory: make(map[string]bool)} }

// Gang returns the current assignment, or nil before the first.
func (w *Worker) Gang() *training.Gang { return w.gang }

// Version returns the version that was pulled last.
func (w *Worker) Version() uint64 { return w.version }

// Query returns the latest query.
func (w *Worker) Query() *Query { return &w.query }

// Pending reports whether a partition has yet to respond.
func (w *Worker) Pending(partition int) bool { return w.parts[partition].pending }

// Response returns the header of a partition's latest response.
func (w *Worker) Response(partition int) *wire.Header { return &w.parts[partition].response }

// Marks returns each replica's lowest and highest mark across the partitions, as of the latest Begin or marks query.
// Marks exist only in ssp and async (M1).
func (w *Worker) Marks() (lowest, highest []uint64) { return w.lowest, w.highest }

// Replicas returns the replica indices that an assignment gives to a task, in ascending order.
func Replicas(g *training.Gang, task string) []uint32 {
	if g != nil {
		for _, member := range g.GetWorkers() {
			if member.GetTaskId() == task {
				return member.GetIndices()
			}
		}
	}
	return nil
}

// Gained returns the replica indices that a task has in after but not in before.
func Gained(before, after *training.Gang, task string) []uint32 {
	previous := Replicas(before, task)
	return slices.DeleteFunc(slices.Clone(Replicas(after, task)), func(index uint32) bool { return slices.Contains(previous, index) })
}

// Next processes an event and overwrites out with the resulting actions.
func (w *Worker) Next(e *Event, out *Out) {
	out.reset()
	switch e.Kind {
	case Assigned:
		w.assign(e.Gang, out)
	case Begin:
		w.replicas = Replicas(w.gang, w.cfg.Task)
		w.phase = joining
		w.contributions = nil
		if w.cfg.Async {
			w.startQuery(Query{Type: training.FrameMarks, Records: e.Query.Records}, out)
		} else {
			w.startQuery(Query{Type: training.FrameNewest}, out)
		}
	case Computed:
		w.phase = reading
		w.contributions = e.Contributions
		w.freeze = e.Freeze
		w.startQuery(Query{Type: training.FramePull, Version: w.version + 1}, out)
	case Queried:
		w.phase = querying
		w.contributions = e.Contributions
		w.freeze = e.Freeze
		if e.Query.Type == training.FramePull {
			w.phase = reading
		}
		w.startQuery(e.Query, out)
	case Connected:
		w.sharesMemory[e.From] = true
	case Responded:
		w.handleResponse(e, out)
	case Unresolved:
		if w.Expects(&e.Header) {
			w.repeatPull(int(e.Header.Partition), out)
		}
	case Broken:
		w.handleDisconnect(e.From, out)
	}
}

// startQuery sends q to each partition in its range.
func (w *Worker) startQuery(q Query, out *Out) {
	if q.End == 0 {
		q.End = len(w.parts)
	}
	w.query = q
	w.pending = 0
	if q.Type == training.FrameMarks {
		w.lowest = w.lowest[:0]
		w.highest = w.highest[:0]
	}
	for p := q.First; p < q.End; p++ {
		w.parts[p].pending = true
		w.pending++
		w.send(p, out)
	}
	if w.pending == 0 {
		w.complete(out)
	}
}

// send appends the frames for one partition: the contributions, then the query. All carry the partition's fence (B7)
// and the same request ID, so a refusal of any of them matches the pending request.
func (w *Worker) send(p int, out *Out) {
	part, copies := &w.parts[p], &w.gang.Partitions[p]
	w.request++
	part.to = copies.Primary()
	part.request = w.request
	if part.to == "" {
		return // The next assignment will name a primary.
	}
	h := wire.Header{Request: w.request, Fence: copies.Fence, Lineage: w.gang.GetLineage(), Partition: uint32(p)}
	for i := range w.contributions {
		c := &w.contributions[i]
		if w.cfg.Shards != nil && c.Shard != w.cfg.Shards[p] {
			continue
		}
		push := h
		push.Type = training.FramePush
		push.Version = w.query.Version - 1
		push.Lo = uint32(c.Lo)
		push.Hi = uint32(c.Hi)
		push.Records = uint32(c.Records)
		push.Loss = c.Loss
		push.Flags = w.query.Flags & training.FlagStandIn
		if w.freeze && c.Lo == 0 {
			push.Flags |= training.FlagFreeze
		}
		out.Requests = append(out.Requests, Request{To: part.to, Header: push, Contribution: i})
	}
	h.Type = w.query.Type
	h.Flags = w.query.Flags
	h.Version = w.query.Version
	h.Records = w.query.Records
	out.Requests = append(out.Requests, Request{To: part.to, Header: h, Contribution: -1})
}

// repeatPull requests a version again. It is published, so the partition needs no contribution.
func (w *Worker) repeatPull(p int, out *Out) {
	w.send(p, out)
	if n := len(out.Requests); n > 0 {
		out.Requests = append(out.Requests[:0], out.Requests[n-1])
		out.Requests[0].Whole = true
	}
}

// Expects reports whether a response matches a pending request. The caller discards other responses, which are stale.
func (w *Worker) Expects(h *wire.Header) bool {
	return int(h.Partition) < len(w.parts) && w.parts[h.Partition].pending && w.parts[h.Partition].request == h.Request
}

func (w *Worker) handleResponse(e *Event, out *Out) {
	h := &e.Header
	if !w.Expects(h) {
		return
	}
	switch h.Type {
	case training.FrameRefused:
		w.send(int(h.Partition), out)
		return
	case training.FrameGone:
		w.abort(out)
		out.Join = true
		return
	case training.FrameMarksReply:
		w.mergeMarks(e.Marks)
	}
	part := &w.parts[h.Partition]
	part.pending = false
	part.response = *h
	w.pending--
	if w.pending == 0 {
		w.complete(out)
	}
}

// complete advances the phase after all partitions have responded.
func (w *Worker) complete(out *Out) {
	switch w.phase {
	case joining:
		w.phase = reading
		w.startQuery(Query{Type: training.FramePull, Version: w.commonVersion()}, out)
		return
	case reading:
		if invariant.Costly {
			for p := w.query.First; p < w.query.End; p++ {
				invariant.Check(!w.parts[p].pending, "C3")
			}
		}
		w.version = w.query.Version
		out.Join = !slices.Equal(w.replicas, Replicas(w.gang, w.cfg.Task))
	}
	w.phase = idle
	out.Done = true
}

// commonVersion returns the version to resume from: the lowest of all partitions (P3) or, in ssp and async, the lowest
// mark of this worker's replicas.
func (w *Worker) commonVersion() uint64 {
	if !w.cfg.Async {
		version := w.parts[0].response.Version
		for p := range w.parts {
			version = min(version, w.parts[p].response.Version)
		}
		return version
	}
	version := uint64(training.Unbounded)
	for _, r := range w.replicas {
		version = min(version, w.lowest[r])
	}
	return version
}

// mergeMarks folds one partition's marks into lowest and highest.
func (w *Worker) mergeMarks(marks []uint64) {
	marks = marks[:len(marks)-1]
	if len(w.lowest) == 0 {
		w.lowest = append(w.lowest, marks...)
		w.highest = append(w.highest, marks...)
		return
	}
	for i, mark := range marks {
		w.lowest[i] = min(w.lowest[i], mark)
		w.highest[i] = max(w.highest[i], mark)
	}
}

// assign adopts a newer assignment. It interrupts only the requests that the change affects (AS2).
func (w *Worker) assign(next *training.Gang, out *Out) {
	old := w.gang
	if old != nil && !training.Newer(next.Assignment, old.Assignment) {
		return
	}
	w.gang = next
	if old == nil {
		w.parts = make([]part, len(next.Partitions))
		return
	}
	if old.GetLineage() != next.GetLineage() {
		w.abort(out)
		out.Join = true
		return
	}
	if w.cfg.Async && !slices.Equal(Replicas(old, w.cfg.Task), Replicas(next, w.cfg.Task)) {
		w.abort(out) // A pending pull may be waiting for the very replicas that this worker gains, which would deadlock.
		out.Join = true
		return
	}
	if !w.cfg.Async {
		out.Help = append(out.Help, Gained(old, next, w.cfg.Task)...)
	}
	for p := range w.parts {
		if part := &w.parts[p]; part.pending && part.to != next.Partitions[p].Primary() {
			w.abandonServer(part.to, out)
		}
	}
	w.resend(out, func(part *part, p int) bool { return part.to != next.Partitions[p].Primary() })
	if invariant.Costly {
		for p := range w.parts {
			invariant.Check(!w.parts[p].pending || w.parts[p].to == next.Partitions[p].Primary(), "AS2")
		}
	}
}

// handleDisconnect resends the pending requests to a server.
func (w *Worker) handleDisconnect(from string, out *Out) {
	for p := range w.parts {
		if w.parts[p].pending && w.parts[p].to == from {
			w.abandonServer(from, out)
		}
	}
	delete(w.sharesMemory, from)
	w.resend(out, func(part *part, _ int) bool { return part.to == from })
}

// abandonServer is called when a server's response is no longer awaited. It requests a move if that server may still
// access the shared memory (W3).
func (w *Worker) abandonServer(server string, out *Out) {
	if w.sharesMemory[server] {
		out.Move = true
	}
}

// resend repeats the pending requests for which lost returns true and, if the memory moves, those to all servers that
// shared it.
func (w *Worker) resend(out *Out, lost func(part *part, p int) bool) {
	for p := range w.parts {
		part := &w.parts[p]
		if part.pending && (lost(part, p) || (out.Move && w.sharesMemory[part.to])) {
			w.send(p, out)
		}
	}
	if out.Move {
		clear(w.sharesMemory)
	}
}

// abort ends the round in progress. Servers on this machine may still write their responses to the shared memory.
func (w *Worker) abort(out *Out) {
	for p := range w.parts {
		part := &w.parts[p]
		if part.pending {
			w.abandonServer(part.to, out)
		}
		part.pending = false
	}
	if out.Move {
		clear(w.sharesMemory)
	}
	w.phase = idle
	w.pending = 0
}
