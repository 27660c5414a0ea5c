// Package worker implements the worker's side of the training protocol: which requests to send, how to handle
// responses, broken connections and new assignments, and when to rejoin. Start with Worker.
//
// It has no goroutine, lock, clock or socket. Its shell is paramserver.Client, which moves bytes; package sim drives it without any.
package worker

import (
	"slices"

	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// Config is what a worker knows of itself.
type Config struct {
	// Task is its name in assignments.
	Task string
	// Async says that replicas do not wait for each other. A pull may then get a version that is older than the wanted one by up to Staleness.
	Async     bool
	Staleness uint64
	// Shards has the shard of a divided model to which each partition belongs; nil for a model that is whole.
	Shards []int
}

// Kind says what has happened.
type Kind uint8

// Begin, Computed and Asked ask all partitions something. They come when nothing else is under way: Out.Done or Out.Join has ended what was before.
const (
	// Assigned: Gang is an assignment. An older one than that in force changes nothing.
	Assigned Kind = 1 + iota
	// Begin: the worker joins the others. It finds out which version it can read everywhere, and reads it.
	Begin
	// Computed: Contributions belong to the training step that begins with the version read last.
	Computed
	// Asked: the worker wants to know Question. One of type training.FramePull, with Contributions to the training step before, is Computed in full.
	Asked
	// Connected: the server From shares memory with the worker from now on. It reads gradients and writes parameters there.
	Connected
	// Answered: Header came from From, and its payload is in its place. Expects was asked before. The payload of a refusal is an assignment, which
	// comes before by an event of its own.
	Answered
	// Broken: the connection to From has ended, with all that was on its way.
	Broken
)

// Event is something that happens to a worker.
type Event struct {
	Kind          Kind
	Gang          *training.Gang
	Question      Question
	Contributions []Contribution // unchanged until Out.Done or Out.Join
	Freeze        bool           // the version that the contributions make is to become a checkpoint (H1)
	From          string
	Header        wire.Header
	Marks         []uint64 // of an answer of type training.FrameMarked: steps by replica, then what was lost
}

// Question is what a worker wants to know of partitions.
type Question struct {
	Type    wire.Type
	Flags   uint16
	Version uint64
	Records uint32
	// First and End bound the partitions that are asked; End 0 means all.
	First, End int
}

// Contribution names the gradient of a subtree of replicas.
type Contribution struct {
	shard.Subtree
	// Shard is the one of a divided model whose parameters the gradient is for.
	Shard   int
	Records int
	Loss    float64
}

// Out is what follows from an event. It is the caller's, and used again.
type Out struct {
	// Requests are to be sent, in this order for each server.
	Requests []Request
	// Done says that all that was asked is answered. After Begin and Computed the parameters are whole, of the version Worker.Version.
	Done bool
	// Join says that the worker has to join the others anew, by Begin, before it computes. What was under way is over: answered if Done says so, too.
	// Then the worker carries other replicas than before.
	Join bool
	// Move says that a server which was replaced, or whose connection broke, may still read or write the memory that the worker has lent (W3).
	// The shell moves it with all that it holds, after it has ended the connections to all servers that had it. Requests has what they were asked.
	Move bool
	// Help has replicas that others have lost, and that now are this worker's. It computes them too for the training step in hand, before it takes
	// them into its own part.
	Help []uint32
}

func (o *Out) reset() { *o = Out{Requests: o.Requests[:0], Help: o.Help[:0]} }

// Request is a frame to a server. How its payload travels is the shell's business, with Room, Digest and training.FlagNamed.
type Request struct {
	To     string
	Header wire.Header
	// Contribution is the place of what a push brings among those of the event; −1 for a question.
	Contribution int
}

// Worker is the state of a worker's half. Calls are serial.
type Worker struct {
	cfg     Config
	gang    *training.Gang
	carried []uint32 // the indices of this worker; those of the last Begin

	phase         phase
	version       uint64 // that was read whole last
	question      Question
	contributions []Contribution
	freeze        bool
	parts         []part
	open          int // partitions that have not answered
	request       uint64
	unix          map[string]bool // servers that share memory with this worker

	lowest, highest []uint64 // marks, see Marks
}

type phase uint8

const (
	idle    phase = iota
	asking        // something besides the training step
	joining       // which version others have
	reading       // a version
)

// part is a partition as the worker sees it.
type part struct {
	to      string // whom it has asked
	request uint64
	open    bool // there is no answer
	answer  wire.Header
}

// New returns a worker that knows no assignment yet.
func New(cfg Config) *Worker { return &Worker{cfg: cfg, unix: make(map[string]bool)} }

// Gang is the assignment in force; nil before the first.
func (w *Worker) Gang() *training.Gang { return w.gang }

// Version is the one that was read last.
func (w *Worker) Version() uint64 { return w.version }

// Question is what partitions were asked last.
func (w *Worker) Question() *Question { return &w.question }

// Open reports whether a partition has not answered.
func (w *Worker) Open(partition int) bool { return w.parts[partition].open }

// Answer returns the header by which a partition has answered last.
func (w *Worker) Answer(partition int) *wire.Header { return &w.parts[partition].answer }

// Marks says how many training steps of each replica all partitions have, and how many some partition has, when Begin or such a question was
// answered last. Only replicas that do not wait for each other have marks.
func (w *Worker) Marks() (lowest, highest []uint64) { return w.lowest, w.highest }

// Carried returns the indices that an assignment gives to a task, in ascending order.
func Carried(g *training.Gang, task string) []uint32 {
	if g != nil {
		for _, member := range g.GetWorkers() {
			if member.GetTaskId() == task {
				return member.GetIndices()
			}
		}
	}
	return nil
}

// Gained returns the indices that a task has in an assignment and did not have in the one before.
func Gained(before, after *training.Gang, task string) []uint32 {
	had := Carried(before, task)
	return slices.DeleteFunc(slices.Clone(Carried(after, task)), func(index uint32) bool { return slices.Contains(had, index) })
}

// Next says what follows from an event.
func (w *Worker) Next(e *Event, out *Out) {
	out.reset()
	switch e.Kind {
	case Assigned:
		w.assign(e.Gang, out)
	case Begin:
		w.carried = Carried(w.gang, w.cfg.Task)
		w.phase, w.contributions = joining, nil
		if w.cfg.Async {
			w.ask(Question{Type: training.FrameMarks, Records: e.Question.Records}, out)
		} else {
			w.ask(Question{Type: training.FrameNewest}, out)
		}
	case Computed:
		w.phase, w.contributions, w.freeze = reading, e.Contributions, e.Freeze
		w.ask(Question{Type: training.FramePull, Version: w.version + 1}, out)
	case Asked:
		w.phase, w.contributions, w.freeze = asking, e.Contributions, e.Freeze
		if e.Question.Type == training.FramePull {
			w.phase = reading
		}
		w.ask(e.Question, out)
	case Connected:
		w.unix[e.From] = true
	case Answered:
		w.answered(e, out)
	case Broken:
		w.broken(e.From, out)
	}
}

// ask sends a question to all whom it concerns.
func (w *Worker) ask(q Question, out *Out) {
	if q.End == 0 {
		q.End = len(w.parts)
	}
	w.question, w.open = q, 0
	if q.Type == training.FrameMarks {
		w.lowest, w.highest = w.lowest[:0], w.highest[:0]
	}
	for p := q.First; p < q.End; p++ {
		w.parts[p].open = true
		w.open++
		w.send(p, out)
	}
	if w.open == 0 {
		w.complete(out)
	}
}

// send adds the frames for one partition: contributions, then the question. All carry the fence of that partition (B7), and the same number, so
// that the refusal of one is known as such.
func (w *Worker) send(p int, out *Out) {
	part, copies := &w.parts[p], &w.gang.Partitions[p]
	w.request++
	part.to, part.request = copies.Primary(), w.request
	if part.to == "" {
		return // The next assignment names one.
	}
	h := wire.Header{Request: w.request, Fence: copies.Fence, Lineage: w.gang.GetLineage(), Partition: uint32(p)}
	for i := range w.contributions {
		c := &w.contributions[i]
		if w.cfg.Shards != nil && c.Shard != w.cfg.Shards[p] {
			continue
		}
		push := h
		push.Type, push.Version = training.FramePush, w.question.Version-1
		push.Lo, push.Hi, push.Records, push.Loss = uint32(c.Lo), uint32(c.Hi), uint32(c.Records), c.Loss
		if w.freeze && c.Lo == 0 {
			push.Flags = training.FlagFreeze
		}
		out.Requests = append(out.Requests, Request{To: part.to, Header: push, Contribution: i})
	}
	h.Type, h.Flags, h.Version, h.Records = w.question.Type, w.question.Flags, w.question.Version, w.question.Records
	out.Requests = append(out.Requests, Request{To: part.to, Header: h, Contribution: -1})
}

// Expects reports whether an answer belongs to what is under way. Others are late: their payload is skipped, and nobody is told of them.
func (w *Worker) Expects(h *wire.Header) bool {
	return int(h.Partition) < len(w.parts) && w.parts[h.Partition].open && w.parts[h.Partition].request == h.Request
}

func (w *Worker) answered(e *Event, out *Out) {
	h := &e.Header
	if !w.Expects(h) {
		return
	}
	switch h.Type {
	case training.FrameRefused:
		w.send(int(h.Partition), out)
		return
	case training.FrameGone:
		w.leave(out)
		out.Join = true
		return
	case training.FrameMarked:
		w.mark(e.Marks)
	}
	part := &w.parts[h.Partition]
	part.open, part.answer = false, *h
	if w.open--; w.open == 0 {
		w.complete(out)
	}
}

// complete goes on when all have answered.
func (w *Worker) complete(out *Out) {
	switch w.phase {
	case joining:
		w.phase = reading
		w.ask(Question{Type: training.FramePull, Version: w.common()}, out)
		return
	case reading:
		w.version = w.question.Version
		out.Join = !slices.Equal(w.carried, Carried(w.gang, w.cfg.Task))
	}
	w.phase, out.Done = idle, true
}

// common is the version with which this worker can go on.
func (w *Worker) common() uint64 {
	if !w.cfg.Async {
		version := w.parts[0].answer.Version
		for p := range w.parts {
			version = min(version, w.parts[p].answer.Version)
		}
		return version
	}
	version := uint64(training.Unbounded)
	for _, r := range w.carried {
		version = min(version, w.lowest[r])
	}
	return version
}

// mark takes what a partition says of the steps that it has.
func (w *Worker) mark(marks []uint64) {
	marks = marks[:len(marks)-1]
	if len(w.lowest) == 0 {
		w.lowest, w.highest = append(w.lowest, marks...), append(w.highest, marks...)
		return
	}
	for i, mark := range marks {
		w.lowest[i], w.highest[i] = min(w.lowest[i], mark), max(w.highest[i], mark)
	}
}

// assign puts a newer assignment into force. It interrupts only what it changes.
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
	if old.GetLineage() != next.GetLineage() || planted.Is(planted.InterruptsAll) {
		w.leave(out)
		out.Join = true
		return
	}
	if w.cfg.Async && !slices.Equal(Carried(old, w.cfg.Task), Carried(next, w.cfg.Task)) {
		w.leave(out) // It may wait for a step of the very replicas that it gets.
		out.Join = true
		return
	}
	if !w.cfg.Async {
		out.Help = append(out.Help, Gained(old, next, w.cfg.Task)...)
	}
	for p := range w.parts {
		if part := &w.parts[p]; part.open && part.to != next.Partitions[p].Primary() {
			w.lose(part.to, out)
		}
	}
	w.again(out, func(part *part, p int) bool { return part.to != next.Partitions[p].Primary() })
}

// broken sends again what a server was asked and has not answered.
func (w *Worker) broken(from string, out *Out) {
	for p := range w.parts {
		if w.parts[p].open && w.parts[p].to == from {
			w.lose(from, out)
		}
	}
	delete(w.unix, from)
	w.again(out, func(part *part, _ int) bool { return part.to == from })
}

// lose notes that a server will not answer, but may still use the memory of this worker.
func (w *Worker) lose(server string, out *Out) {
	if w.unix[server] && !planted.Is(planted.KeepsRoom) {
		out.Move = true
	}
}

// again asks some partitions once more, and if the memory moves all that shared it.
func (w *Worker) again(out *Out, lost func(part *part, p int) bool) {
	for p := range w.parts {
		part := &w.parts[p]
		if part.open && (lost(part, p) || out.Move && w.unix[part.to]) {
			w.send(p, out)
		}
	}
	if out.Move {
		clear(w.unix)
	}
}

// leave ends what is under way. Servers of this machine may still write where they were to put their answers.
func (w *Worker) leave(out *Out) {
	for p := range w.parts {
		part := &w.parts[p]
		if part.open {
			w.lose(part.to, out)
		}
		part.open = false
	}
	if out.Move {
		clear(w.unix)
	}
	w.phase, w.open = idle, 0
}
