package training

import "github.com/weir-ml/weir/internal/transport/wire"

// Unbounded is the staleness of a training job whose replicas never wait.
const Unbounded = 1 << 62

// Frames between workers and servers. The server opens a connection with a challenge. After the hello, every frame from
// a worker carries a fence and a lineage. Each request gets one response with the same request ID. A push gets none
// unless it is refused, because the response to the next pull acknowledges it.
const (
	FrameChallenge = wire.Challenge + iota // server: payload is a nonce
	FrameHello                             // worker: payload is a proof of the secret, then the worker's task id; Version and Digest are a shard.RowMemory
	FramePush                              // worker: a contribution to training step Version; payload is the gradient, see package paramserver
	FramePull                              // worker: waits for the values of Version; payload has the keys of the requested rows
	FrameNewest                            // worker: requests the latest version of a partition
	FrameDigest                            // worker: requests the table digests at Version, which must be the latest
	FrameCounts                            // worker: requests the number of applied replica gradients per worker
	FramePing                              // worker: liveness probe

	FrameValues      // server: the values of Version, then the requested rows; Records and Loss describe the step that produced it
	FrameVersion     // server: Version is the latest version, Records the number of skipped training steps
	FrameDigests     // server: payload has a sparse.Digest for each table
	FrameCountsReply // server: payload has pairs of worker index (uint32) and leaves (uint64)
	FramePong        // server: response to FramePing
	FrameGone        // server: Version is no longer retained (P3)
	FrameRefused     // server: the frame's fence is stale; payload is the newer assignment without its secret

	FrameMissing      // worker: asks which replicas have not contributed to training step Version
	FrameMissingReply // server: payload lists those replicas as uint32

	FrameNorm      // server to server: requests the gradient norm for Version; Loss and the payload are the shard.NormTerm of Partition
	FrameNormTotal // response: Loss is the squared norm over all partitions

	// The following frames are for ssp and async (M1). There a push is applied on arrival, and the response to a pull
	// may lag behind Version by the staleness bound.
	FrameMarks      // worker: requests the number of applied steps per replica; Records counts the updates that it saw rolled back
	FrameMarksReply // server: payload has the mark of each replica, then the total of rolled-back updates, as uint64
	FrameFrozen     // worker: waits for the checkpoint snapshot of Version; the response is FrameValues with the table digests
)

// Frames for model parallelism. The shards of a model group can run on any workers, which have no connections to each
// other. They exchange activations through a server selected by their replica index. Each part is identified by the
// training step (Version), the replica (Partition), the posting shard (Lo), a phase (Hi) and a round (Records).
const (
	FramePost    wire.Type = 0x40 + iota // worker: payload has a part's values; Digest is their checksum, or 0 if a duplicate may differ
	FramePosted                          // server: acknowledges FramePost
	FrameFetch                           // worker: waits for a part
	FrameFetched                         // server: payload has the part's values
	FrameRead                            // worker: requests the values [Lo, Hi) of a partition at Version
	FrameRange                           // server: payload has those values
)

// The server with partition 0 keeps the loss curve of the current lineage, and the worker with replica 0 persists it
// periodically. A replacement worker therefore misses no point, and a new lineage starts at a version up to which the
// curve is persisted.
const (
	FramePoints      wire.Type = 0x60 + iota // worker: requests the points after Version from partition 0
	FramePointsReply                         // server: payload has those points

	// Only jobs that record every step send these (P9).
	FrameNorms      // worker: requests a partition's terms of the squared gradient norm after Version
	FrameNormsReply // server: payload has the terms of consecutive versions after Version, each a shard.NormTerm
)

// Frames with an optim.Control (P6).
const (
	FrameControl       wire.Type = 0x70 + iota // worker: payload is the control of the push that follows
	FrameUpdateControl                         // primary: payload is the control of the update to Version
)

// Frames for admission (C7). Workers send them only to a server whose challenge has FlagAdmits.
const (
	FrameOffer wire.Type = 0x80 + iota // worker: the header of a push that waits for room
	FrameGrant                         // server: the push of the replicas [Lo, Hi) may follow
)

// Frames for the shortcuts of a pull (B11, C10). Servers send them only to a worker that has requested them by setting a
// flag.
const (
	FramePublished wire.Type = 0xa0 + iota // primary: FrameValues with only the dense values [Lo, Hi); Digest is the checksum of all
	FramePreview                           // primary: payload has the values [Lo, Hi) of Version, which is not published yet
	FrameReadCopy                          // worker: requests the values of Version from any copy, which responds at once
)

// FrameRoute is the first frame after the hello on a connection to a relay (C9). Its payload is the server's task ID.
const FrameRoute wire.Type = 0x90

// Replication frames, from server to server. Version is a position in the partition's update stream: the version that
// an update produces or, in ssp and async, the number of updates so far.
const (
	FrameFollow       wire.Type = 0x20 + iota // primary: starts the stream after Version; Request is the fence index of the update at Version
	FrameSum                                  // primary: payload has values of the summed gradient, from offset Lo
	FrameRowSums                              // primary: payload has the summed row gradients, as in a push without a codec
	FrameUpdate                               // primary: ends an update; payload has its norms and per-worker counts
	FrameAck                                  // follower: holds all updates up to Version, and can serve versions from Digest onward
	FrameNeedSnapshot                         // follower: cannot continue from Version and needs a snapshot
	FrameInSync                               // primary: the receiver, a joining copy, is in sync under the frame's fence (B9)
	FrameHandOver                             // former primary: end of its stream

	FrameSnapshot    // primary: starts a snapshot of Version; payload has its metadata
	FrameSlot        // primary: payload has values of slot Hi, from offset Lo
	FrameTable       // primary: payload has rows of table Lo
	FrameSnapshotEnd // primary: the snapshot is complete
)

const (
	// FlagFreeze on a push of replica 0 requests a checkpoint of the version that the step produces. The response with
	// the values of that version echoes the flag. On FrameDigest, it accepts FrameGone while the snapshot is being hashed (H8).
	FlagFreeze = 1
	// FlagReuseKeys marks a push with gradients for exactly the rows that the sender last pulled from the partition.
	// The keys are omitted (W4).
	FlagReuseKeys = 4
	// FlagLast marks a pull of the final version. It allows no staleness and requests a checkpoint.
	FlagLast = 2
	// FlagEmpty marks a pull that only waits for the version to be published (C3) and needs no values.
	FlagEmpty = 8
	// FlagOnlyStored marks a pull in which a key without a row reads as zeros (S1).
	FlagOnlyStored = 16
	// FlagFull marks a FrameNeedSnapshot from a server that has no memory for backups.
	FlagFull = 16
	// FlagSharedRows marks a push or pull whose rows are in shared memory. The frame carries their addresses instead of
	// their values (W2).
	FlagSharedRows = 32
	// FlagAdmits marks the challenge of a server that handles FrameOffer.
	FlagAdmits = 64
	// FlagStandIn marks an offer on behalf of a slow or lost worker. On FrameMissing it omits the replicas whose offers
	// wait for admission (AS5).
	FlagStandIn = 128
	// FlagDuplicate marks a FrameGrant for a push that must be omitted, because the partition has those replicas.
	FlagDuplicate = 256
	// FlagRelayed marks a push with the sum of several workers' gradients.
	FlagRelayed = 512
	// FlagSilent marks the pong of a relay whose server does not respond.
	FlagSilent = 1024
	// FlagHasBackup marks a pull whose sender can read the values from a backup. It also marks the FramePublished that
	// directs the sender to the backup.
	FlagHasBackup = 2048
	// FlagPreviews marks a push whose sender accepts a FramePreview for the pull that follows. It also marks the
	// response to a pull if the primary has worked on the version while that sender's push was arriving.
	FlagPreviews = 4096
	// FlagHasPrevious marks a push or pull whose sender has the version before the requested one (P10).
	FlagHasPrevious = 8192
	// FlagRounded marks a frame whose dense values are in the job's codec.Format. In a FramePreview or FramePublished they
	// are a change to the previous version.
	FlagRounded = 16384
	// FlagFinite marks a push whose sender has checked the dense values, exactly as the partition would (C12).
	FlagFinite = 32768
)
