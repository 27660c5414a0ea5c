package training

import "github.com/weir-ml/weir/internal/transport/wire"

// The frames between workers and servers. A server begins, with a challenge. After the hello every frame of a worker carries a fence and a
// lineage. Every request has one answer of the same request id; a push has none unless it is refused, since the answer to the pull of the
// next version says more.
const (
	FrameChallenge = wire.Challenge + iota // server: payload is a nonce
	FrameHello                             // worker: payload is a proof of the secret, then the worker's task id
	FramePush                              // worker: a contribution to training step Version; payload is its gradient, see package paramserver
	FramePull                              // worker: asks for the values of Version, and waits for them; payload are keys of rows
	FrameNewest                            // worker: asks for the newest version of a partition
	FrameDigest                            // worker: asks for the digests of the tables at Version, which must be the newest
	FrameCounts                            // worker: asks how many leaves were counted by worker
	FramePing                              // worker: asks whether the server lives

	FrameValues  // server: payload are the values of Version, then the rows asked for; Records and Loss are of the step that made it
	FrameVersion // server: Version is the newest one, after Records training steps that changed nothing
	FrameDigests // server: payload has a sparse.Digest for each table
	FrameCounted // server: payload has pairs of worker index (uint32) and leaves (uint64)
	FramePong    // server
	FrameGone    // server: Version has left the window
	FrameRefused // server: the frame's fence is old; payload is the newer assignment without its secret

	FrameMissing // worker: asks which replicas have not contributed to training step Version
	FrameLacking // server: payload has them, uint32

	FrameNorm      // server to server: asks for the norm of the gradient that makes Version; Loss is Partition's squared part of it
	FrameNormTotal // the answer: Loss is the squared norm over all partitions

	// Of trainings whose replicas do not wait for each other (M1). There a push of replica r is applied at once, and the answer to a pull may
	// be older than Version by the staleness of the training.
	FrameMarks  // worker: asks how many training steps of each replica are in the partition; Records is the number of updates it saw disappear
	FrameMarked // server: payload has that number for each replica, then what all workers saw disappear, uint64
	FrameFrozen // worker: asks for Version as it goes into a checkpoint, and waits for it; the answer is FrameValues with the tables' digests
)

// Frames of trainings whose model is divided. The shards of a model group are carried by any workers, which do not know each other:
// what they have to say to each other goes through the server that the number of their replica chooses. A part is named by the
// training step it belongs to (Version), the replica (Partition), the shard that posts it (Lo), a phase (Hi) and a round (Records).
const (
	FramePost   wire.Type = 0x40 + iota // worker: a part; payload are its values, and Digest is theirs, or 0 if a copy may have others
	FramePosted                         // server: the answer to it
	FrameTake                           // worker: asks for a part, and waits for it
	FrameTaken                          // server: payload are its values
	FrameRead                           // worker: asks for the values [Lo, Hi) of a partition at Version
	FrameRange                          // server: payload has them
)

// The server with partition 0 keeps how the loss went since the lineage began. Whoever carries replica 0 writes that down now and then:
// a worker that takes the place of another one misses nothing, and a lineage begins with a version up to which it was written.
const (
	FramePoints  wire.Type = 0x60 + iota // worker: asks for the points behind Version, of partition 0
	FramePointed                         // server: payload has them
)

// Frames with an optim.Control, which only training jobs with the rule edition.TensorControl send.
const (
	FrameControl       wire.Type = 0x70 + iota // worker: payload is the control of the push that follows
	FrameUpdateControl                         // primary: payload is the control of the update to Version
)

// Frames between the copies of a partition, server to server. Their Version is a position in the partition's stream of updates: the version
// that an update makes, or in the modes ssp and async the number of updates up to it.
const (
	FrameFollow   wire.Type = 0x20 + iota // primary: the receiver follows from Version on; the update to that was made under the fence of entry Request
	FrameSum                              // primary: payload are values of the summed gradient, from place Lo on
	FrameRowSums                          // primary: payload is the sum for rows, as in a push without a codec
	FrameUpdate                           // primary: the update is complete; payload has its norms and whose work it is
	FrameHeld                             // follower: everything up to Version is in its memory; it can give every version from Digest on
	FrameUnfit                            // follower: it cannot go on from Version, and needs a snapshot
	FrameVouch                            // primary: under the frame's fence it answers nothing that the receiver, a joining copy, lacks
	FrameHandOver                         // former primary: its stream ends here

	FrameSnapshot // primary: a snapshot of Version begins; payload has what is small of it
	FrameSlot     // primary: payload are values of slot Hi, from place Lo on
	FrameTable    // primary: payload are rows of table Lo
	FrameWhole    // primary: the snapshot is complete
)

const (
	// FlagFreeze marks a push of replica 0: the version that its step makes is to become a checkpoint. It comes back with the values
	// of that version.
	FlagFreeze = 1
	// FlagNamed marks a push of gradients for the rows that the sender has pulled last from the partition, all of them: their keys are
	// left out.
	FlagNamed = 4
	// FlagLast marks a pull of a training's last version: it takes no staleness, and the version is to become a checkpoint.
	FlagLast = 2
	// FlagEmpty marks a pull of a partition whose values the worker does not need. It has to know that they are there (C3).
	FlagEmpty = 8
	// FlagFull marks FrameUnfit of a server that has no memory for copies.
	FlagFull = 16
	// FlagPlaced marks a push or a pull whose rows lie in memory that the worker shares: it names their places, and no values of rows travel (W2).
	FlagPlaced = 32
)
