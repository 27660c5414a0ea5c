// Package server implements the parameter server's side of the training protocol. Start with Partition, which is one
// server's copy of a partition: it handles frames, decides when to respond, and replicates updates. Norms computes the
// global gradient norm, and Activations relays data between model-parallel shards.
//
// A partition is a replicated log. The primary sends one stream of updates to the other copies, and the same stream
// produces the same state. A follower acknowledges an update once it has all of it in memory, and applies it afterward.
// The primary applies updates immediately but delays its responses, so no worker observes an update before all in-sync
// copies hold it (B3).
//
// The types use no goroutine, lock, clock or socket. Calls on one value must be serialized; different values are
// independent.
package server

import (
	"errors"
	"fmt"
	"time"

	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/shard"
)

// Config is the immutable configuration of a partition.
type Config struct {
	// Task is this server's task ID.
	Task string
	// Lineage changes when all partitions roll back to a checkpoint.
	Lineage uint32
	Shard   shard.Config
	// Staleness is the number of versions that a pull may lag in ssp and async.
	Staleness uint64
	// Window is the number of gradients that may be granted or held ahead of the first missing replica (C7); 0 means
	// defaultWindow.
	Window int
	// PointEvery is the number of versions between points of the loss curve; 0 records none.
	PointEvery uint64
	// KeepsNorms makes each partition keep its term of the squared gradient norm of recent versions (P9).
	KeepsNorms bool
	// Workers returns the index of each replica's worker, to which a relayed sum is credited. It may be nil.
	Workers func() []uint32
	// Now returns the timestamp for a point of the loss curve.
	Now func() time.Time
}

// Partition is one server's copy of a partition, as primary or as follower.
type Partition struct {
	cfg    Config
	format codec.Format
	// copies is the current copy list. For strict, see Assign.
	copies training.Copies
	strict bool

	state       *shard.Partition // nil while a snapshot is being received, or if this server has no copy
	layout      *layout          // identifies the row layout of state
	originFence uint64           // fence index of the latest update, see canFollow
	waiting     []request
	frozen      *Frozen
	counts      Counts
	points      []Point
	history     NormHistory

	// Primary state.
	admission     admission
	reduced       shard.Update // update that waits for the global norm
	awaitingNorm  bool         // whether reduced is valid
	norm          norm         // the norm of the latest update
	preview       preview
	followers     []follower
	blocks        blockSender
	frame         wire.Header // next frame for followers; a local variable would escape to the heap
	parts         [][]byte
	lengths       []uint64
	norms         []byte
	rounded       []byte
	nextPublished uint64 // first version without a Published event

	// Buffers for the rows of reduced, see keepRows.
	keptRows   []shard.RowGradients
	keptValues [][]float32

	// Follower state.
	source        training.Peer // connection from the primary, or 0
	drainingFrom  string        // former primary whose stream this copy drains before it leads; see mustDrain
	incoming      *update       // partially received
	unapplied     []*update     // complete but not yet applied
	free          []*update
	snapshot      *incomingSnapshot // snapshot being received, or nil
	oldestVersion uint64            // oldest version that can be served after a snapshot
	needsSnapshot bool              // this copy cannot continue from its state
	session       uint64            // current session, see follower.session
	inSyncFence   wire.Fence        // fence under which the primary reported this copy in sync (B9)

	// State for ssp and async.
	checkpointAt uint64            // version to checkpoint, or 0
	lostUpdates  map[string]uint64 // rolled-back updates, as counted by each worker
}

// request is a frame that waits for its response.
type request struct {
	from     training.Peer
	header   wire.Header
	lookup   *Lookup
	position uint64 // stream position that all in-sync copies must hold first
}

// New returns a partition with the given state, which is nil for a copy that will receive a snapshot.
func New(cfg Config, state *shard.Partition) *Partition {
	p := &Partition{cfg: cfg, format: cfg.Shard.Format(), state: state, layout: new(layout), counts: make(Counts), lostUpdates: make(map[string]uint64)}
	p.admission = newAdmission(&cfg)
	p.blocks.send = func(first int, sum []float32) {
		sent := 0
		if p.preview.version == p.blocks.version {
			sent = min(max(p.preview.summed-first, 0), len(sum))
		}
		p.broadcastSum(p.blocks.version, first+sent, sum[sent:], p.blocks.out)
	}
	return p
}

func (p *Partition) index() uint32 { return uint32(p.cfg.Shard.Partition) }
func (p *Partition) async() bool   { return p.cfg.Shard.Async }

// Leads reports whether this copy is the acting primary.
func (p *Partition) Leads() bool { return p.isFirst() && p.drainingFrom == "" }

func (p *Partition) isFirst() bool { return p.copies.Primary() == p.cfg.Task }

// State returns the partition's contents, or nil while a snapshot is being received.
func (p *Partition) State() *shard.Partition { return p.state }

// position returns the stream position: the version or, in ssp and async, the number of applied updates.
func (p *Partition) position() uint64 {
	if p.async() {
		return p.state.Updates()
	}
	return p.state.Version()
}

// errProtocol reports a frame that violates the protocol. The connection must be closed.
var errProtocol = errors.New("unexpected frame")

// PushBuffer returns the memory into which to read a push. dense is false if the dense gradient stays in the sender's
// memory.
func (p *Partition) PushBuffer(dense bool) (payload Payload) {
	if p.state == nil {
		return Payload{Dense: make([]float32, p.length()), Rows: make([]shard.RowGradients, len(p.cfg.Shard.Tables))}
	}
	if p.cfg.Shard.Reducer != nil {
		payload.Integers = p.state.IntegerBuffer()
	} else if dense {
		payload.Dense = p.state.Buffer()
	}
	payload.Rows = p.state.TableBuffer()
	return payload
}

func (p *Partition) length() int { return p.cfg.Shard.End - p.cfg.Shard.First }

// drop releases the memory of a rejected push.
func (p *Partition) drop(f *Frame) {
	if p.state == nil {
		if f.Payload.Release != nil {
			f.Payload.Release()
		}
		return
	}
	p.state.Drop(&shard.Contribution{
		Gradient: f.Payload.Dense, Integers: f.Payload.Integers, Borrowed: f.Payload.Borrowed, Release: f.Payload.Release, Tables: f.Payload.Rows,
	})
}

// Handle processes a frame from a worker. After an error the connection must be closed; shard.ErrMismatch, ErrNotFinite
// and ErrFull also fail the training job.
func (p *Partition) Handle(f *Frame, out *Out) error {
	h := &f.Header
	if h.Type == training.FrameReadCopy {
		return p.readCopy(f, out)
	}
	if !p.acceptsFence(h.Fence) || p.state == nil {
		if h.Type == training.FramePush {
			p.preview.abort(f.From)
			p.drop(f)
		}
		p.refuse(f.From, h, f.Payload.Lookup, out)
		return nil
	}
	if err := p.CatchUp(out); err != nil {
		return err
	}
	p.admission.observe(f.From, h)
	if err := p.serve(f, out); err != nil {
		return err
	}
	return p.admit(out)
}

// serve handles a frame that has passed the fence.
func (p *Partition) serve(f *Frame, out *Out) error {
	switch h := &f.Header; h.Type {
	case training.FramePush:
		return p.push(f, out)
	case training.FrameOffer:
		return p.enqueue(f)
	case training.FramePull, training.FrameFrozen, training.FrameNewest, training.FrameMarks:
		if h.Flags&training.FlagLast != 0 {
			p.checkpointLast(h.Version, out)
		}
		if h.Type == training.FrameMarks {
			if !p.async() {
				return fmt.Errorf("%w: per-replica step counters were requested in a synchronous training job", errProtocol)
			}
			p.lostUpdates[f.Task] = uint64(h.Records)
		}
		r := request{from: f.From, header: *h, lookup: f.Payload.Lookup, position: p.position()}
		if !p.respond(&r, out) {
			p.waiting = append(p.waiting, r)
		}
	case training.FrameDigest:
		p.respondDigests(f, out)
	case training.FrameMissing:
		p.reply(f, out, wire.Header{Type: training.FrameMissingReply}, wire.Bytes(p.missing(h)))
	case training.FrameRead:
		return p.read(f, out)
	case training.FrameCounts:
		p.reply(f, out, wire.Header{Type: training.FrameCountsReply}, p.counts.Encode())
	case training.FramePoints:
		p.reply(f, out, wire.Header{Type: training.FramePointsReply}, EncodePoints(p.points, h.Version))
	case training.FrameNorms:
		recent := p.history.after(h.Version)
		p.reply(f, out, wire.Header{Type: training.FrameNormsReply, Version: recent.After}, recent.Encode())
	default:
		return fmt.Errorf("%w: unexpected frame type %d", errProtocol, h.Type)
	}
	return nil
}

// acceptsFence reports whether a worker's frame with this fence is valid here. An older fence is valid if this copy has
// been the primary ever since. Otherwise the frame may depend on contributions that were dropped at the demotion, and a
// worker that missed those assignments resends them only if it is refused (B7).
func (p *Partition) acceptsFence(fence wire.Fence) bool {
	if p.strict {
		return p.Leads() && !fence.Less(p.copies.Fence)
	}
	return p.Leads() && !fence.Less(p.copies.Promoted)
}

// reply responds to a frame with a byte payload.
func (p *Partition) reply(f *Frame, out *Out, h wire.Header, payload []byte) {
	h.Request = f.Header.Request
	h.Partition = f.Header.Partition
	out.Responses = append(out.Responses, Response{To: f.From, Header: h, Bytes: payload})
}

// refuse rejects a frame and returns the current assignment to its sender.
func (p *Partition) refuse(to training.Peer, h *wire.Header, lookup *Lookup, out *Out) {
	lookup.free()
	out.Responses = append(out.Responses, Response{
		To: to, Refused: true, Header: wire.Header{Type: training.FrameRefused, Request: h.Request, Partition: h.Partition},
	})
}

// push adds a contribution. The last one of a training step produces the next version, unless the update must wait for
// the global norm.
func (p *Partition) push(f *Frame, out *Out) error {
	invariant.Check(p.Leads(), "AS1")
	h, payload := &f.Header, &f.Payload
	if payload.Pulled != nil && payload.Pulled.readIn != p.layout {
		for i := range payload.Rows {
			// Resize keeps the contents and drops the stale row locations.
			payload.Rows[i].Resize(len(payload.Rows[i].Keys), p.cfg.Shard.Tables[i].GradientDimension())
		}
	}
	c := contributionOf(f)
	if p.async() {
		err := p.pushAsync(c, out)
		if errors.Is(err, shard.ErrPartlyApplied) { // The worker rejoins, rereads the marks, and pushes its replicas separately.
			p.reply(f, out, wire.Header{Type: training.FrameGone, Version: h.Version}, nil)
			return nil
		}
		return err
	}
	if h.Version == p.state.Version() {
		p.arrive(f)
	} else {
		p.preview.abort(f.From)
	}
	complete, err := p.state.Add(c)
	if err != nil || !complete {
		return err
	}
	u := p.state.Reduce()
	return p.complete(&u, out)
}

// complete applies a reduced step, or keeps it until the global norm is known.
func (p *Partition) complete(u *shard.Update, out *Out) error {
	if p.cfg.Shard.Reducer != nil {
		if err := p.state.Combine(u); err != nil {
			return err
		}
	}
	if p.cfg.Shard.Guard.Active() {
		p.state.Retain(u)
		if len(u.Contributions) == 1 {
			p.keepRows(u)
		}
		p.reduced = *u
		p.awaitingNorm = true
		p.norm = norm{version: u.Version, part: p.state.NormTerm(u)}
		out.Events = append(out.Events, Event{Kind: NormReady, Version: u.Version, Norm: p.norm.part})
		return nil
	}
	return p.apply(u, out)
}

func contributionOf(f *Frame) shard.Contribution {
	h, payload := &f.Header, &f.Payload
	return shard.Contribution{
		Name: nameOf(f), Step: h.Version, Freeze: h.Flags&training.FlagFreeze != 0,
		Gradient: payload.Dense, Borrowed: payload.Borrowed, Release: payload.Release, Tables: payload.Rows, Control: payload.Control,
		Integers: payload.Integers, IsChecked: h.Flags&training.FlagFinite != 0,
	}
}

// nameOf returns the name of the contribution in a push or an offer.
func nameOf(f *Frame) shard.Name {
	h := &f.Header
	return shard.Name{
		Subtree: shard.Subtree{Lo: int(h.Lo), Hi: int(h.Hi)}, Records: int(h.Records), Loss: h.Loss, Digest: h.Digest,
		Source: f.Task, Relayed: h.Flags&training.FlagRelayed != 0,
	}
}

// keepRows copies the row gradients of an update that outlives the call. An update with a single contribution aliases
// that contribution's rows, which may be borrowed.
func (p *Partition) keepRows(u *shard.Update) {
	p.keptRows = append(p.keptRows[:0], u.Tables...)
	p.keptValues = sparse.Resize(p.keptValues, len(u.Tables))
	for i := range p.keptRows {
		p.keptValues[i] = append(p.keptValues[i][:0], p.keptRows[i].Values...)
		p.keptRows[i].Values = p.keptValues[i]
	}
	u.Tables = p.keptRows
}

// blockSender streams the blocks of an update to the followers while it is applied.
type blockSender struct {
	version uint64
	out     *Out
	send    func(first int, sum []float32) // allocated once
}

// norm is a partition's term of the squared global norm. It is retained while its update is the latest, because a new
// collector needs it again (P4).
type norm struct {
	version uint64
	part    shard.NormTerm
}

// Norm returns the partial norm of the latest update, to be resent to a new collector.
func (p *Partition) Norm() (version uint64, part shard.NormTerm) {
	return p.norm.version, p.norm.part
}

// Settle applies the update that waits for the global norm.
func (p *Partition) Settle(version uint64, total float64, out *Out) error {
	if !p.awaitingNorm || p.reduced.Version != version {
		return nil // The update was already applied, or another copy has taken over.
	}
	p.awaitingNorm = false
	if err := p.state.Settle(&p.reduced, total); err != nil {
		return err
	}
	return p.apply(&p.reduced, out)
}

// apply produces the next version and replicates the update.
func (p *Partition) apply(u *shard.Update, out *Out) error {
	workCounts := p.countWork(u.Contributions)
	hasFollowers := len(p.followers) > 0
	if hasFollowers {
		p.broadcastControl(u.Version, u.Control, out)
		p.broadcastRows(u.Version, u.Tables, out)
		p.blocks.version = u.Version
		p.blocks.out = out
		u.OnBlock = p.blocks.send
	}
	if p.cfg.KeepsNorms && !p.cfg.Shard.Guard.Active() {
		part, err := p.state.ApplyAndMeasure(*u)
		if err != nil {
			return err
		}
		p.norm = norm{version: u.Version, part: part}
	} else if err := p.state.Apply(*u); err != nil {
		return err
	}
	p.originFence = p.copies.Fence.Index
	if hasFollowers {
		u.OnBlock = nil
		p.blocks.out = nil
		p.frame = wire.Header{Version: u.Version, Records: uint32(u.Records), Loss: u.Loss}
		if u.Freeze {
			p.frame.Flags = training.FlagFreeze
		}
		p.broadcastUpdate(p.norm.part, u.Norm, workCounts, out)
	}
	p.showRest(out)
	p.recordPoint(p.norm.part)
	if p.state.CheckpointDue() {
		p.freeze(out)
	}
	p.flushWaiting(out)
	return nil
}

// flushWaiting publishes the replicated version and responds to the requests that no longer need to wait.
func (p *Partition) flushWaiting(out *Out) {
	if p.state == nil || !p.Leads() {
		return
	}
	if version, ok := p.publishedVersion(); ok && version >= p.nextPublished {
		p.nextPublished = version + 1
		out.Events = append(out.Events, Event{Kind: Published, Version: version})
	}
	waiting := p.waiting
	p.waiting = p.waiting[:0]
	for i := range waiting {
		if !p.respond(&waiting[i], out) {
			p.waiting = append(p.waiting, waiting[i])
		}
	}
	clear(waiting[len(p.waiting):])
}

// Done releases the memory of a response after it was sent or its connection closed.
func (p *Partition) Done(resp *Response) {
	if resp.Values != nil && p.state != nil {
		p.state.Release(resp.Values)
	}
	resp.Lookup.free()
}

// Disconnect drops the requests of a closed connection. If that was the former primary's stream, it finishes the
// handover.
func (p *Partition) Disconnect(peer training.Peer, out *Out) error {
	kept := p.waiting[:0]
	for _, r := range p.waiting {
		if r.from == peer {
			r.lookup.free()
			continue
		}
		kept = append(kept, r)
	}
	clear(p.waiting[len(kept):])
	p.waiting = kept
	p.preview.abort(peer)
	p.admission.forget(func(o *offer) bool { return o.from == peer }) // Otherwise the peer's grants would occupy the window forever (C7).
	if peer != p.source {
		return p.admit(out)
	}
	p.source = 0
	return p.finishHandOver(out)
}

// ReturnGradients is [shard.Partition.ReturnGradients].
func (p *Partition) ReturnGradients(task string) {
	if p.state != nil {
		p.state.ReturnGradients(task)
	}
}

// Close releases borrowed memory and the partition's files. The partition cannot be updated afterward.
func (p *Partition) Close() {
	p.abandon()
	if p.state != nil {
		p.state.Close()
	}
}
