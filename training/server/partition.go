// Package server implements the parameter server's side of the training protocol. Partition is one partition as one
// server has it: what becomes of a frame, who gets an answer and when, and which copies follow. Norms finds the norm
// over all partitions, and Activations keep what the shards of a divided model say to each other.
//
// A partition is a log: what changes it is one stream of updates, which the primary sends to all other copies, and the same stream makes the
// same bits. A copy holds an update when it has the whole of it in memory; it says so, and applies it afterwards. The primary applies at once.
// What waits are answers: nobody sees a position of the stream before all copies that count hold it (B3).
//
// All types are pure: they have no goroutine, lock, clock or socket. Calls to one value are serial; different ones may run at once.
package server

import (
	"errors"
	"fmt"
	"time"

	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// Config is what stays the same through the life of a partition.
type Config struct {
	// Task is that of this server.
	Task string
	// Lineage ends when all partitions go back to a checkpoint.
	Lineage uint32
	Shard   shard.Config
	// Staleness is how many versions a pull may be behind if replicas do not wait for each other.
	Staleness uint64
	// PointEvery is the number of versions between two points of the loss curve; 0 keeps none.
	PointEvery uint64
	// Now tells the time of these points.
	Now func() time.Time
}

// Partition is a partition as one server has it.
type Partition struct {
	cfg Config
	// copies are those in force. In a gang of an earlier release every change of the gang concerns everybody: strict.
	copies training.Copies
	strict bool

	state   *shard.Partition // nil while a snapshot of it arrives, and if this server has no copy
	layout  *layout          // of state
	origin  uint64           // of its newest update, see fits
	waiting []request
	frozen  *Frozen
	counts  Counts
	points  []Point

	// Of a primary.
	reduced   shard.Update // waits for its norm
	unsettled bool         // there is one
	norm      norm         // of the newest update
	followers []follower
	piecing   piecing
	frame     wire.Header // for followers; a field, since a local one would be allocated
	parts     [][]byte
	lengths   []uint64
	norms     []byte
	shown     uint64 // the first version without an event Published

	// Memory for the rows of reduced, see keepRows.
	keptRows   []shard.RowGradients
	keptValues [][]float32

	// Of a follower.
	source   training.Peer // connection of the primary; 0 while there is none
	awaited  string        // former primary whose stream this copy reads to its end before it leads; see handover.go
	arriving *update       // on its way
	held     []*update     // whole, and not applied yet
	free     []*update
	snapshot *arrival   // nil unless one arrives
	since    uint64     // oldest version that can be given, after a snapshot
	unfit    bool       // it cannot go on from what it has, and waits for a snapshot
	session  uint64     // in which it follows, as the primary numbers it
	vouched  wire.Fence // under which the primary has said that this copy has joined

	// If replicas do not wait for each other:
	wish uint64            // version that is to become a checkpoint; 0 if none
	lost map[string]uint64 // updates that went back with all partitions, as each worker counts them
}

// Frame is one that has arrived, with its payload in place.
type Frame struct {
	From training.Peer
	// Task has sent it.
	Task    string
	Header  wire.Header
	Payload Payload
}

// Payload is that of a frame: memory from Place, or the sender's.
type Payload struct {
	// Dense has a gradient, or a part of one.
	Dense []float32
	// Rows has the gradients for rows of each table.
	Rows []shard.RowGradients
	// Lent says that the gradient stays the sender's: until Handle returns, or if there is GiveBack until that is called.
	Lent     bool
	GiveBack func()
	// Lookup has the rows that a pull asks for; nil for a model without tables.
	Lookup *Lookup
	// Named is the pull whose rows a push has gradients for, see training.FlagNamed; nil if the push has its own keys.
	Named *Lookup
	// Control is that of a push; it may be nil.
	Control *optim.Control
	// Bytes are those of a payload that is small.
	Bytes []byte
}

// Lookup are rows that a pull asks for, and room for them.
type Lookup struct {
	Names []shard.Names
	Into  [][]float32
	// Placed says that Into is where the asker reads the rows. Then they are no part of the answer's payload.
	Placed bool
	// Free is called when the answer has left or will not: then the memory is the asker's again. It may be nil.
	Free func()

	readIn *layout // to which the places in Names refer
}

// layout stands for where the rows of one state lie. A state from a snapshot may have the same rows in other places. Only the address counts,
// so the type must have a size.
type layout struct{ _ byte }

// Out takes what follows from a call. It is the caller's and used again: a training step allocates nothing.
type Out struct {
	Answers []Answer
	Events  []Event
	// Send gives a frame to another server, behind all that was given to it before. It copies what it keeps, and never waits.
	Send func(task string, h *wire.Header, parts ...[]byte)
	// Behind says that this server holds updates that it has not applied. CatchUp does so when the answers are on their way.
	Behind bool
}

// Reset makes room for the next call.
func (o *Out) Reset() {
	clear(o.Answers)
	clear(o.Events)
	o.Answers, o.Events, o.Behind = o.Answers[:0], o.Events[:0], false
}

// Answer is a frame to whoever has asked.
type Answer struct {
	To     training.Peer
	Header wire.Header
	// Refused says that the payload is the assignment in force.
	Refused bool
	// The payload is Values, which are lent until Done, then the rows that Lookup sends, then Bytes.
	Values *shard.Values
	Lookup *Lookup
	Bytes  []byte
	// Room is the place for the payload that the asker has named, see wire.Header.
	Room uint64
}

// EventKind says what has happened.
type EventKind uint8

const (
	// Published: all copies hold Version, so it can be read. There is one event for several versions.
	Published EventKind = iota
	// Froze: the newest version is to become a checkpoint, see Partition.Frozen.
	Froze
	// Measured: an update waits for the norm over all partitions; Norm is its part.
	Measured
	// Joined: Task holds everything, and from now on nothing is answered that it lacks.
	Joined
	// Lost: Task cannot follow any more. Nothing is published until an assignment takes it off the list.
	Lost
	// Sends: Task needs a snapshot, see Partition.SnapshotFor.
	Sends
)

// Event is something that concerns more than those who have asked.
type Event struct {
	Kind    EventKind
	Version uint64
	Norm    float64
	Task    string
	Reason  string
	// Said says that Task has told of its loss itself, so it lives. Full says that it has no memory for copies.
	Said, Full bool
}

// request is a frame that waits for its answer.
type request struct {
	from     training.Peer
	header   wire.Header
	lookup   *Lookup
	position uint64 // that all copies must hold before it is answered
}

// New returns a partition with a state, or without one for a copy that will get a snapshot.
func New(cfg Config, state *shard.Partition) *Partition {
	p := &Partition{cfg: cfg, state: state, layout: new(layout), counts: make(Counts), lost: make(map[string]uint64)}
	p.piecing.send = func(first int, sum []float32) { p.announceSum(p.piecing.version, first, sum, p.piecing.out) }
	return p
}

func (p *Partition) index() uint32 { return uint32(p.cfg.Shard.Partition) }
func (p *Partition) async() bool   { return p.cfg.Shard.Async }

// Leads reports whether workers speak with this copy.
func (p *Partition) Leads() bool { return p.isFirst() && p.awaited == "" }

func (p *Partition) isFirst() bool { return p.copies.Primary() == p.cfg.Task }

// State is what the partition holds; nil while a snapshot arrives.
func (p *Partition) State() *shard.Partition { return p.state }

// position counts the updates that were applied: versions, unless replicas do not wait for each other.
func (p *Partition) position() uint64 {
	if p.async() {
		return p.state.Updates()
	}
	return p.state.Version()
}

// errMisled is returned for a frame that makes no sense here. The connection is of no further use.
var errMisled = errors.New("unexpected frame")

// Place gives memory for the payload of a push that is about to arrive. dense is false if the dense gradient stays in the sender's memory.
func (p *Partition) Place(dense bool) (payload Payload) {
	if p.state == nil {
		return Payload{Dense: make([]float32, p.length()), Rows: make([]shard.RowGradients, len(p.cfg.Shard.Tables))}
	}
	if dense {
		payload.Dense = p.state.Buffer()
	}
	payload.Rows = p.state.TableBuffer()
	return payload
}

func (p *Partition) length() int { return p.cfg.Shard.End - p.cfg.Shard.First }

// drop takes back the memory of a push that does not count.
func (p *Partition) drop(f *Frame) {
	if p.state == nil {
		if f.Payload.GiveBack != nil {
			f.Payload.GiveBack()
		}
		return
	}
	p.state.Drop(&shard.Contribution{Gradient: f.Payload.Dense, Lent: f.Payload.Lent, GiveBack: f.Payload.GiveBack, Tables: f.Payload.Rows})
}

// Handle takes a frame of a worker. An error ends the connection; shard.ErrMismatch, ErrNotFinite and ErrFull end the training.
func (p *Partition) Handle(f *Frame, out *Out) error {
	h := &f.Header
	if !p.takes(h.Fence) && !planted.Is(planted.OldFence) || p.state == nil {
		if h.Type == training.FramePush {
			p.drop(f)
		}
		p.refuse(f.From, h, f.Payload.Lookup, out)
		return nil
	}
	if err := p.CatchUp(out); err != nil {
		return err
	}
	switch h.Type {
	case training.FramePush:
		return p.push(f, out)
	case training.FramePull, training.FrameFrozen, training.FrameNewest, training.FrameMarks:
		if h.Flags&training.FlagLast != 0 {
			p.keepLast(h.Version, out)
		}
		if h.Type == training.FrameMarks {
			if !p.async() {
				return fmt.Errorf("%w: per-replica step counters were requested in a synchronous training job", errMisled)
			}
			p.lost[f.Task] = uint64(h.Records)
		}
		r := request{from: f.From, header: *h, lookup: f.Payload.Lookup, position: p.position()}
		if !p.respond(&r, out) {
			p.waiting = append(p.waiting, r)
		}
	case training.FrameDigest:
		if h.Version == p.state.Version() {
			p.answer(f, out, wire.Header{Type: training.FrameDigests, Version: h.Version}, p.digests())
		} else {
			p.answer(f, out, wire.Header{Type: training.FrameGone, Version: h.Version}, nil)
		}
	case training.FrameMissing:
		p.answer(f, out, wire.Header{Type: training.FrameLacking}, wire.Bytes(p.state.Missing(h.Version)))
	case training.FrameRead:
		return p.read(f, out)
	case training.FrameCounts:
		p.answer(f, out, wire.Header{Type: training.FrameCounted}, p.counts.Encode())
	case training.FramePoints:
		p.answer(f, out, wire.Header{Type: training.FramePointed}, EncodePoints(p.points, h.Version))
	default:
		return fmt.Errorf("%w: unexpected frame type %d", errMisled, h.Type)
	}
	return nil
}

// takes reports whether a worker's frame under this fence counts here. An older fence does if this copy has led ever since. Otherwise the frame may
// follow contributions that it dropped when it stopped leading. A worker that missed the entries in between sends them again only if it is refused (B7).
func (p *Partition) takes(fence wire.Fence) bool {
	if p.strict {
		return p.Leads() && !fence.Less(p.copies.Fence)
	}
	return p.Leads() && (!fence.Less(p.copies.Promoted) || planted.Is(planted.MissesMoves))
}

// answer replies to a frame with bytes.
func (p *Partition) answer(f *Frame, out *Out, h wire.Header, payload []byte) {
	h.Request, h.Partition = f.Header.Request, f.Header.Partition
	out.Answers = append(out.Answers, Answer{To: f.From, Header: h, Bytes: payload})
}

// refuse tells the sender of a frame that another assignment is in force.
func (p *Partition) refuse(to training.Peer, h *wire.Header, lookup *Lookup, out *Out) {
	lookup.free()
	out.Answers = append(out.Answers, Answer{
		To: to, Refused: true, Header: wire.Header{Type: training.FrameRefused, Request: h.Request, Partition: h.Partition},
	})
}

// Sent returns the rows that travel with the answer. l may be nil.
func (l *Lookup) Sent() [][]float32 {
	if l == nil || l.Placed {
		return nil
	}
	return l.Into
}

func (l *Lookup) free() {
	if l != nil && l.Free != nil {
		l.Free()
	}
}

// push takes a contribution. The last one of a training step makes the next version, unless that needs the norm of the whole gradient.
func (p *Partition) push(f *Frame, out *Out) error {
	h, payload := &f.Header, &f.Payload
	if payload.Named != nil && payload.Named.readIn != p.layout {
		for i := range payload.Rows {
			payload.Rows[i].Resize(len(payload.Rows[i].Keys), p.cfg.Shard.Tables[i].Dimension) // It keeps the content, and forgets the places.
		}
	}
	c := shard.Contribution{
		Name: shard.Name{
			Subtree: shard.Subtree{Lo: int(h.Lo), Hi: int(h.Hi)}, Records: int(h.Records), Loss: h.Loss, Digest: h.Digest, Source: f.Task,
		},
		Step: h.Version, Freeze: h.Flags&training.FlagFreeze != 0,
		Gradient: payload.Dense, Lent: payload.Lent, GiveBack: payload.GiveBack, Tables: payload.Rows, Control: payload.Control,
	}
	if p.async() {
		err := p.pushAsync(c, out)
		if errors.Is(err, shard.ErrPartlyIn) { // Its worker joins anew, reads the marks, and sends the other replicas one by one.
			p.answer(f, out, wire.Header{Type: training.FrameGone, Version: h.Version}, nil)
			return nil
		}
		return err
	}
	complete, err := p.state.Add(c)
	if err != nil || !complete {
		return err
	}
	u := p.state.Reduce()
	if p.cfg.Shard.Guard.Active() {
		p.state.Sum(&u)
		if len(u.Contributions) == 1 {
			p.keepRows(&u)
		}
		p.reduced, p.unsettled = u, true
		p.norm = norm{version: u.Version, part: u.SquaredNorm()}
		out.Events = append(out.Events, Event{Kind: Measured, Version: u.Version, Norm: p.norm.part})
		return nil
	}
	return p.apply(&u, out)
}

// keepRows copies the gradients for rows of an update that outlives the call. An update of a single contribution has that one's rows, which may be lent.
func (p *Partition) keepRows(u *shard.Update) {
	p.keptRows = append(p.keptRows[:0], u.Tables...)
	p.keptValues = sparse.Resize(p.keptValues, len(u.Tables))
	for i := range p.keptRows {
		p.keptValues[i] = append(p.keptValues[i][:0], p.keptRows[i].Values...)
		p.keptRows[i].Values = p.keptValues[i]
	}
	u.Tables = p.keptRows
}

// piecing sends the pieces of an update while it is applied.
type piecing struct {
	version uint64
	out     *Out
	send    func(first int, sum []float32) // made once
}

// norm is the part that an update has in the squared norm over all partitions. It is kept as long as the update is the newest: whoever adds the
// parts may have to ask again (P4).
type norm struct {
	version uint64
	part    float64
}

// Norm returns that part, for a server that begins to collect them again.
func (p *Partition) Norm() (version uint64, part float64) {
	if planted.Is(planted.NormForgotten) && !p.unsettled {
		return 0, 0
	}
	return p.norm.version, p.norm.part
}

// Settle makes the next version from the update that waits for the norm over all partitions.
func (p *Partition) Settle(version uint64, total float64, out *Out) error {
	if !p.unsettled || p.reduced.Version != version {
		return nil // It was made, or taken by another copy.
	}
	p.unsettled = false
	if err := p.state.Settle(&p.reduced, total); err != nil {
		return err
	}
	return p.apply(&p.reduced, out)
}

// apply makes the next version and sends the update to all who follow.
func (p *Partition) apply(u *shard.Update, out *Out) error {
	work, follows := p.countWork(u.Contributions), len(p.followers) > 0
	if follows {
		p.announceControl(u.Version, u.Control, out)
		p.announceRows(u.Version, u.Tables, out)
		p.piecing.version, p.piecing.out, u.Piece = u.Version, out, p.piecing.send
	}
	if err := p.state.Apply(*u); err != nil {
		return err
	}
	if p.origin = p.copies.Fence.Index; follows {
		u.Piece, p.piecing.out = nil, nil
		p.frame = wire.Header{Version: u.Version, Records: uint32(u.Records), Loss: u.Loss}
		if u.Freeze {
			p.frame.Flags = training.FlagFreeze
		}
		p.announceUpdate(p.norm.part, u.Norm, work, out)
	}
	p.note()
	if p.state.Wished() {
		p.freeze(out)
	}
	p.release(out)
	return nil
}

// release answers those who waited for what all copies hold by now.
func (p *Partition) release(out *Out) {
	if p.state == nil || !p.Leads() {
		return
	}
	if version, ok := p.published(); ok && version >= p.shown {
		p.shown = version + 1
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

// Done ends the loan of an answer: it has left, or its connection has ended.
func (p *Partition) Done(a *Answer) {
	if a.Values != nil && p.state != nil {
		p.state.Release(a.Values)
	}
	a.Lookup.free()
}

// Forget drops what a connection has asked for.
func (p *Partition) Forget(peer training.Peer, out *Out) error {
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
	if peer != p.source {
		return nil
	}
	p.source = 0
	return p.succeed(out)
}

// Close gives back what was lent, and frees what the partition keeps on disk. It makes no version after that.
func (p *Partition) Close() {
	p.abandon()
	if p.state != nil {
		p.state.Close()
	}
}
