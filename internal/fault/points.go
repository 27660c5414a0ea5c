package fault

import "slices"

// Point names an injection point in the code of a process. Users' plans refer to the names, so they never change.
type Point string

// The injection points of parameter servers. Most are reached with the version that is being computed, sent or stored.
const (
	// Published is the default point of a planned fault.
	Published Point = "published"

	ServerStarted      Point = "server-started"
	AssignmentReceived Point = "assignment-received"
	PartitionsLoaded   Point = "partitions-loaded"
	AssignmentInForce  Point = "assignment-in-force"
	PeerConnected      Point = "peer-connected"
	PullReceived       Point = "pull-received"
	Pulled             Point = "pulled"
	OfferReceived      Point = "offer-received"
	PushPlaced         Point = "push-placed"
	PushReceived       Point = "push-received"
	PushCounted        Point = "push-counted"
	Reduced            Point = "reduced"
	NormSent           Point = "norm-sent"
	NormReceived       Point = "norm-received"
	UpdateBegun        Point = "update-begun"
	UpdateHalfSent     Point = "update-half-sent"
	UpdateSent         Point = "update-sent"
	Applied            Point = "applied"
	Held               Point = "held"
	Answered           Point = "answered"
	RowsRead           Point = "rows-read"
	RowsChanged        Point = "rows-changed"
	RowsSpilled        Point = "rows-spilled"

	UpdateHalfReceived Point = "update-half-received"
	UpdateReceived     Point = "update-received"
	UpdateConfirmed    Point = "update-confirmed"
	UpdateFollowed     Point = "update-followed"
	SnapshotAsked      Point = "snapshot-asked"
	SnapshotHalfSent   Point = "snapshot-half-sent"
	SnapshotSent       Point = "snapshot-sent"
	SnapshotReceived   Point = "snapshot-received"
	CopyJoined         Point = "copy-joined"
	CopyReported       Point = "copy-reported"
	CopyListed         Point = "copy-listed"
	CopyGivenUp        Point = "copy-given-up"
	Promoted           Point = "promoted"
	MovedAway          Point = "moved-away"

	CheckpointFrozen  Point = "checkpoint-frozen"
	ChunkWritten      Point = "chunk-written"
	PartWritten       Point = "part-written"
	PartReported      Point = "part-reported"
	CheckpointLearned Point = "checkpoint-learned"
	ActivationPosted  Point = "activation-posted"
	ActivationTaken   Point = "activation-taken"
)

// The injection points of workers. Unless noted otherwise, each is reached with the version that the training step
// reads.
const (
	WorkerStarted    Point = "worker-started"
	RecordsOpened    Point = "records-opened"
	ReplicasReceived Point = "replicas-received"
	ServersConnected Point = "servers-connected"
	VersionFound     Point = "version-found"
	VersionRead      Point = "version-read"
	PushedEarly      Point = "pushed-early"
	Computed         Point = "computed"
	Pushing          Point = "pushing"
	Granted          Point = "granted"
	PushedHalf       Point = "pushed-half"
	Pushed           Point = "pushed"
	RelayReceived    Point = "relay-received"
	RelayAdded       Point = "relay-added"
	RelayPulled      Point = "relay-pulled"
	PreviewSent      Point = "preview-sent"
	ReadingBackup    Point = "reading-backup"
	AnsweredHalf     Point = "answered-half"
	StepEnded        Point = "step-ended"
	CheckpointWished Point = "checkpoint-wished"
	DigestComputed   Point = "digest-computed"
	DigestReported   Point = "digest-reported"
	ProgressTold     Point = "progress-told"
	PointsCollected  Point = "points-collected"
	PointsWritten    Point = "points-written"
	VersionScored    Point = "version-scored"
	LastVersion      Point = "last-version"
	OutputsMade      Point = "outputs-made"
	StoodIn          Point = "stood-in"
)

// The injection points of agents.
const (
	AgentStarted   Point = "agent-started"
	AgentJoined    Point = "agent-joined"
	OrderReceived  Point = "order-received"
	FolderMade     Point = "folder-made"
	TaskStarted    Point = "task-started"
	TaskEnded      Point = "task-ended"
	StatusReported Point = "status-reported"
	StatusKept     Point = "status-kept"
	LogStored      Point = "log-stored"
	Heartbeat      Point = "heartbeat"
)

// The injection points of commands, which their agents observe from outside.
const (
	Running Point = "running"
	Saving  Point = "saving"
)

// The injection points of coordinators.
const (
	CoordinatorStarted Point = "coordinator-started"
	LeadershipBegun    Point = "leadership-begun"
	EntryProposed      Point = "entry-proposed"
	EntryWritten       Point = "entry-written"
	EntryCommitted     Point = "entry-committed"
	EntryApplied       Point = "entry-applied"
	SnapshotTaken      Point = "snapshot-taken"
	StepPlaced         Point = "step-placed"
	TaskJoined         Point = "task-joined"
	AssignmentSent     Point = "assignment-sent"
	ReportReceived     Point = "report-received"
	AccusationHeard    Point = "accusation-heard"
	ManifestWritten    Point = "manifest-written"
	ManifestCommitted  Point = "manifest-committed"
)

// Role is the kind of process that reaches a point.
type Role string

const (
	Server      Role = "ps"
	Worker      Role = "worker"
	Command     Role = "command"
	Agent       Role = "agent"
	Coordinator Role = "coordinator"
)

// PointInfo documents an injection point for users.
type PointInfo struct {
	Point Point  `json:"point"`
	Roles []Role `json:"roles"`
	// Description completes the sentence "here the process …".
	Description string `json:"says"`
	// Only describes the training jobs that reach the point; it is empty if all do.
	Only string `json:"only,omitempty"`
}

// HasRole reports whether processes with the given role reach the point.
func (p PointInfo) HasRole(role Role) bool { return slices.Contains(p.Roles, role) }

// WithCopies is the PointInfo.Only value of points that require replicated partitions.
const WithCopies = copies

// InCommands is the PointInfo.Only value of points for drills of commands.
const InCommands = "commands"

const (
	copies            = "with copies"
	onlySparse        = "with categories"
	onlyAdmitted      = "with more than 8 large gradients per step"
	onlyRemote        = "with a large model and servers on other machines"
	onlyRelayed       = onlyRemote + ", and several workers on a node"
	onlyClipped       = "with clip_norm or skip-step"
	onlyModelParallel = "with model_parallel"
)

// AllPoints returns all injection points in execution order.
func AllPoints() []PointInfo { return points }

var points = []PointInfo{
	{Published, []Role{Server, Worker}, "reached a training step for the first time (a server computed the update, or a worker received all of it)", ""},

	{ServerStarted, []Role{Server}, "started, but has not registered with a coordinator", ""},
	{AssignmentReceived, []Role{Server}, "received an assignment, but has not acted on it", ""},
	{PartitionsLoaded, []Role{Server}, "loaded its partitions from a checkpoint or from the initialized model", ""},
	{AssignmentInForce, []Role{Server}, "switched to a new assignment", ""},
	{PeerConnected, []Role{Server}, "completed the handshake with a worker or another server", ""},
	{PullReceived, []Role{Server}, "received a pull request for parameters", ""},
	{Pulled, []Role{Server}, "responded to a pull", ""},
	{OfferReceived, []Role{Server}, "received a request for room for a gradient, but has not granted it", onlyAdmitted},
	{PushPlaced, []Role{Server}, "reserved a buffer for a gradient, but has not read it", ""},
	{PreviewSent, []Role{Server}, "sent workers a part of the new parameters, while a gradient is still arriving", onlyRemote + ", without clip_norm"},
	{PushReceived, []Role{Server}, "received a whole gradient, but has not accumulated it", ""},
	{PushCounted, []Role{Server}, "accumulated a gradient that is not the last of the step", ""},
	{Reduced, []Role{Server}, "received all gradients of a training step", ""},
	{NormSent, []Role{Server}, "sent the norm of its part of the gradient", onlyClipped},
	{NormReceived, []Role{Server}, "received the global gradient norm, but has not applied the update", onlyClipped},
	{UpdateBegun, []Role{Server}, "reduced an update, but has not sent it to the backups", copies},
	{UpdateHalfSent, []Role{Server}, "sent part of a reduced update to the backups", copies},
	{UpdateSent, []Role{Server}, "sent a reduced update to the backups, and none has acknowledged it", copies},
	{Applied, []Role{Server}, "computed new parameters, but has not published them", ""},
	{Held, []Role{Server}, "received acknowledgments from all copies, but has not responded to workers", copies},
	{Answered, []Role{Server}, "sent the new parameters to all workers", ""},
	{RowsRead, []Role{Server}, "responded with embedding rows", onlySparse},
	{RowsChanged, []Role{Server}, "updated embedding rows", onlySparse},
	{RowsSpilled, []Role{Server}, "wrote embedding rows to disk", "with tables on disk"},

	{UpdateHalfReceived, []Role{Server}, "received part of a reduced update from the primary", copies},
	{UpdateReceived, []Role{Server}, "received a whole reduced update, but has not acknowledged it", copies},
	{UpdateConfirmed, []Role{Server}, "acknowledged an update, but has not applied it", copies},
	{UpdateFollowed, []Role{Server}, "applied an update from the primary", copies},
	{SnapshotAsked, []Role{Server}, "received a snapshot request from a joining copy", copies},
	{SnapshotHalfSent, []Role{Server}, "sent part of a partition to a joining copy", copies},
	{SnapshotSent, []Role{Server}, "sent a whole partition to a joining copy", copies},
	{SnapshotReceived, []Role{Server}, "received a whole partition, but is not replicating updates yet", copies},
	{CopyJoined, []Role{Server}, "caught up, and notified its primary", copies},
	{CopyReported, []Role{Server}, "reported to the coordinators that a copy is in sync", copies},
	{CopyListed, []Role{Server}, "learned that one of its copies was added to the assignment", copies},
	{CopyGivenUp, []Role{Server}, "reported to the coordinators that a copy is out of sync", copies},
	{Promoted, []Role{Server}, "was promoted to primary of a partition, but has not published an update", copies},
	{MovedAway, []Role{Server}, "learned that another server is now the primary of its partition", copies},

	{CheckpointFrozen, []Role{Server}, "froze a snapshot of the parameters for a checkpoint", ""},
	{ChunkWritten, []Role{Server}, "stored a checkpoint chunk", ""},
	{PartWritten, []Role{Server}, "stored its checkpoint part, but has not reported it", ""},
	{PartReported, []Role{Server}, "reported its checkpoint part to the coordinators", ""},
	{CheckpointLearned, []Role{Server}, "learned that a checkpoint is committed", ""},
	{ActivationPosted, []Role{Server}, "received activations from a model shard", onlyModelParallel},
	{ActivationTaken, []Role{Server}, "forwarded activations to another model shard", onlyModelParallel},

	{WorkerStarted, []Role{Worker}, "started, but has not registered with a coordinator", ""},
	{RecordsOpened, []Role{Worker}, "opened its dataset", ""},
	{ReplicasReceived, []Role{Worker}, "received its assignment of replicas", ""},
	{ServersConnected, []Role{Worker}, "connected to a parameter server", ""},
	{VersionFound, []Role{Worker}, "found a step that is available on all servers, but has not read its parameters", ""},
	{VersionRead, []Role{Worker}, "read its starting parameters", ""},
	{PushedEarly, []Role{Worker}, "began to send a part of its gradients, and is still computing the rest", onlyRemote},
	{Computed, []Role{Worker}, "computed its gradients, but has not sent them", ""},
	{Pushing, []Role{Worker}, "is about to send its gradients", ""},
	{Granted, []Role{Worker}, "was granted room for a gradient, but has not sent it", onlyAdmitted},
	{PushedHalf, []Role{Worker}, "sent its gradients to some servers", ""},
	{Pushed, []Role{Worker}, "sent all its gradients, but has no response yet", ""},
	{RelayReceived, []Role{Worker}, "adds for its node, and received a worker's gradient", onlyRelayed},
	{RelayAdded, []Role{Worker}, "added its node's gradients, but has not sent the sum", onlyRelayed},
	{RelayPulled, []Role{Worker}, "received new parameters for its node, but has not passed them on", onlyRelayed},
	{ReadingBackup, []Role{Worker}, "learned of new parameters, but has not read them from the backup on its node", onlyRemote + ", and two copies"},
	{AnsweredHalf, []Role{Worker}, "received new parameters from some servers", ""},
	{StepEnded, []Role{Worker}, "finished a training step, but has not reported it", ""},
	{CheckpointWished, []Role{Worker}, "runs replica 0, and decided to checkpoint the next step", ""},
	{DigestComputed, []Role{Worker}, "runs replica 0, and computed a checkpoint's digest", ""},
	{DigestReported, []Role{Worker}, "runs replica 0, and reported a checkpoint's digest to the coordinators", ""},
	{ProgressTold, []Role{Worker}, "runs replica 0, and reported training progress", ""},
	{PointsCollected, []Role{Worker}, "runs replica 0, and fetched the losses of past steps", ""},
	{PointsWritten, []Role{Worker}, "runs replica 0, and stored the losses of past steps", ""},
	{VersionScored, []Role{Worker}, "runs replica 0, and evaluated the model on the validation set", "with validation"},
	{LastVersion, []Role{Worker}, "runs replica 0, and reached the last step, which is not checkpointed yet", ""},
	{OutputsMade, []Role{Worker}, "runs replica 0, and produced the step's outputs, but has not delivered them", ""},
	{StoodIn, []Role{Worker}, "speculatively computed a gradient on behalf of a straggler", "with speculate_after"},

	{Running, []Role{Command}, "is running", InCommands},
	{Saving, []Role{Command}, "or another rank on its node is writing a file to $WEIR_CHECKPOINTS", InCommands},

	{AgentStarted, []Role{Agent}, "started, but has not registered with a coordinator", ""},
	{AgentJoined, []Role{Agent}, "registered with the leader", ""},
	{OrderReceived, []Role{Agent}, "received new tasks, but has not started them", ""},
	{FolderMade, []Role{Agent}, "created a task's directory", ""},
	{TaskStarted, []Role{Agent}, "started a process, but has not reported it", ""},
	{TaskEnded, []Role{Agent}, "saw a process exit, but has not reported it", ""},
	{StatusReported, []Role{Agent}, "reported a task's status, but has no acknowledgment yet", ""},
	{StatusKept, []Role{Agent}, "learned that a task's exit is recorded", ""},
	{LogStored, []Role{Agent}, "stored a log chunk", ""},
	{Heartbeat, []Role{Agent}, "is about to send a heartbeat", InCommands},

	{CoordinatorStarted, []Role{Coordinator}, "opened its Raft log, but has no peers yet", ""},
	{LeadershipBegun, []Role{Coordinator}, "became the leader, but has made no decision yet", ""},
	{EntryProposed, []Role{Coordinator}, "is about to propose an entry", ""},
	{EntryWritten, []Role{Coordinator}, "wrote uncommitted entries to disk", ""},
	{EntryCommitted, []Role{Coordinator}, "learned that an entry is committed, but has not applied it", ""},
	{EntryApplied, []Role{Coordinator}, "applied an entry, but has not announced it", ""},
	{SnapshotTaken, []Role{Coordinator}, "wrote a snapshot of the state", ""},
	{StepPlaced, []Role{Coordinator}, "chose nodes for a step, but has not proposed the placement", ""},
	{TaskJoined, []Role{Coordinator}, "received a task's first message", ""},
	{AssignmentSent, []Role{Coordinator}, "sent an assignment to some of its tasks", ""},
	{ReportReceived, []Role{Coordinator}, "received a task's report, but has not acted on it", ""},
	{AccusationHeard, []Role{Coordinator}, "received a report that a task is unresponsive", ""},
	{ManifestWritten, []Role{Coordinator}, "stored a checkpoint, but has not committed it", ""},
	{ManifestCommitted, []Role{Coordinator}, "committed a checkpoint, but has not announced it", ""},
}

// Find returns the documentation of a point.
func Find(point Point) (PointInfo, bool) {
	for _, info := range points {
		if info.Point == point {
			return info, true
		}
	}
	return PointInfo{}, false
}
