package server

import (
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// Frame is a received frame whose payload has been read.
type Frame struct {
	From training.Peer
	// Task is the sender.
	Task    string
	Header  wire.Header
	Payload Payload
}

// Payload is the decoded payload of a frame, in memory from PushBuffer or borrowed from the sender.
type Payload struct {
	// Dense holds all or part of a gradient.
	Dense []float32
	// Integers replaces Dense in a push to a partition with a shard.Reducer.
	Integers []int64
	// Rows has the row gradients of each table.
	Rows []shard.RowGradients
	// Borrowed means that the sender owns the gradient. It is valid until Handle returns or, if Release is set, until
	// Release is called.
	Borrowed bool
	Release  func()
	// Lookup has the rows that a pull requests; nil for a model without tables.
	Lookup *Lookup
	// Pulled is the pull whose keys a push reuses (training.FlagReuseKeys), or nil if the push has its own keys.
	Pulled *Lookup
	// Control accompanies a push. It may be nil.
	Control *optim.Control
	// Bytes is the raw payload of other frames.
	Bytes []byte
}

// Lookup holds the keys that a pull requests, and the destination for their rows.
type Lookup struct {
	Names []shard.Names
	Into  [][]float32
	// Shared means that Into is the worker's shared memory, so the response omits the rows.
	Shared bool
	// Free, if not nil, is called when the response has been sent or dropped, and the memory can be reused.
	Free func()

	readIn *layout // layout to which the locations cached in Names refer
}

// Sent returns the rows to include in the response. l may be nil.
func (l *Lookup) Sent() [][]float32 {
	if l == nil || l.Shared {
		return nil
	}
	return l.Into
}

func (l *Lookup) free() {
	if l != nil && l.Free != nil {
		l.Free()
	}
}

// layout identifies the row locations of one state. A state restored from a snapshot may store the same rows elsewhere.
// Layouts are compared by address, so the type must not be zero-sized.
type layout struct{ _ byte }

// Out collects the results of a call. The caller owns and reuses it, so that a training step does not allocate.
type Out struct {
	Responses []Response
	Events    []Event
	// Send queues a frame for another server, in order. It must copy the data that it retains, and must not block.
	Send func(task string, h *wire.Header, parts ...[]byte)
	// Behind reports that this copy has unapplied updates. The caller should send the responses first and then call
	// CatchUp.
	Behind bool
}

// Reset empties o for the next call.
func (o *Out) Reset() {
	clear(o.Responses)
	clear(o.Events)
	o.Responses = o.Responses[:0]
	o.Events = o.Events[:0]
	o.Behind = false
}

// Response is a frame to send in reply to a request.
type Response struct {
	To     training.Peer
	Header wire.Header
	// Refused means that the payload must be the current assignment.
	Refused bool
	// The payload is Dense, then Lookup.Sent(), then Bytes. Dense is a part of Values, which are borrowed until Done.
	Dense  []byte
	Values *shard.Values
	Lookup *Lookup
	Bytes  []byte
	// Room is the shared memory location that the request specified for the payload; see wire.Header.
	Room uint64
}

// EventKind is the type of an Event.
type EventKind uint8

const (
	// Published means that all in-sync copies hold Version, so it can be read. One event may cover several versions.
	Published EventKind = iota
	// Froze means that the latest version must be checkpointed; see Partition.Frozen.
	Froze
	// NormReady means that an update waits for the global norm. Norm is this partition's term.
	NormReady
	// Joined means that Task is in sync, and responses now wait for it.
	Joined
	// Lost means that Task can no longer follow. Nothing is published until an assignment unlists it.
	Lost
	// SnapshotNeeded means that Task needs a snapshot; see Partition.SnapshotFor.
	SnapshotNeeded
)

// Event is a state change that the caller must act on or report.
type Event struct {
	Kind    EventKind
	Version uint64
	Norm    shard.NormTerm
	Task    string
	Reason  string
	// SelfReported means that Task reported the loss, so it is alive. Full means that it has no memory for backups.
	SelfReported, Full bool
}
