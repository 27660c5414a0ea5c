package fault

// Point is a named place in the work of a process, at which a planned fault happens. Names never change: plans of people have them.
type Point string

// The points of parameter servers. Most come with a version: the one that is made, given or kept there.
const (
	// Published is older than the others and the default of all plans.
	Published Point = "published"

	ServerStarted      Point = "server-started"
	AssignmentReceived Point = "assignment-received"
	PartitionsLoaded   Point = "partitions-loaded"
	AssignmentInForce  Point = "assignment-in-force"
	PeerConnected      Point = "peer-connected"
	PullReceived       Point = "pull-received"
	Pulled             Point = "pulled"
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

// The points of workers. Each comes with the version that the training step reads, if nothing else is said.
const (
	WorkerStarted    Point = "worker-started"
	RecordsOpened    Point = "records-opened"
	ReplicasReceived Point = "replicas-received"
	ServersConnected Point = "servers-connected"
	VersionFound     Point = "version-found"
	VersionRead      Point = "version-read"
	Computed         Point = "computed"
	Pushing          Point = "pushing"
	PushedHalf       Point = "pushed-half"
	Pushed           Point = "pushed"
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

// The points of agents.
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
)

// The points of coordinators.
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
	Agent       Role = "agent"
	Coordinator Role = "coordinator"
)

// Place is a point with what people should know of it.
type Place struct {
	Point Point  `json:"point"`
	Roles []Role `json:"roles"`
	// Says completes the sentence "here the process …".
	Says string `json:"says"`
	// Only names the trainings that reach it; empty for all.
	Only string `json:"only,omitempty"`
}

// In reports whether processes of a role reach the point.
func (p Place) In(role Role) bool {
	for _, r := range p.Roles {
		if r == role {
			return true
		}
	}
	return false
}

// WithCopies marks the points of trainings whose partitions have copies.
const WithCopies = copies

const (
	copies  = "with copies"
	sparse  = "with categories"
	clipped = "with clip_norm or skip-step"
	divided = "with model_parallel"
)

// Places returns all points, in the order of the work.
func Places() []Place { return places }

var places = []Place{
	{Published, []Role{Server, Worker}, "has a version for the first time: a server has made it, a worker has read it whole", ""},

	{ServerStarted, []Role{Server}, "has started, and no coordinator knows it yet", ""},
	{AssignmentReceived, []Role{Server}, "has heard of an assignment and done nothing about it", ""},
	{PartitionsLoaded, []Role{Server}, "has its partitions, from a checkpoint or from the initialised model", ""},
	{AssignmentInForce, []Role{Server}, "works under a new assignment", ""},
	{PeerConnected, []Role{Server}, "has greeted a worker or another server", ""},
	{PullReceived, []Role{Server}, "was asked for a version", ""},
	{Pulled, []Role{Server}, "has answered a pull", ""},
	{PushPlaced, []Role{Server}, "knows where a contribution will lie, and has read nothing of it", ""},
	{PushReceived, []Role{Server}, "has a contribution whole and has not counted it", ""},
	{PushCounted, []Role{Server}, "has counted a contribution that was not the last one", ""},
	{Reduced, []Role{Server}, "has all contributions of a training step", ""},
	{NormSent, []Role{Server}, "has told the norm of its part of the gradient", clipped},
	{NormReceived, []Role{Server}, "knows the norm of the gradient, and has updated nothing", clipped},
	{UpdateBegun, []Role{Server}, "has sent nothing of a reduced update yet", copies},
	{UpdateHalfSent, []Role{Server}, "has sent a part of a reduced update to its followers", copies},
	{UpdateSent, []Role{Server}, "has sent a reduced update to its followers, and none has confirmed it", copies},
	{Applied, []Role{Server}, "has computed a version that nobody else has seen", ""},
	{Held, []Role{Server}, "knows that all copies hold a version, and has answered nobody", copies},
	{Answered, []Role{Server}, "has answered all workers with a new version", ""},
	{RowsRead, []Role{Server}, "has answered with rows of a table", sparse},
	{RowsChanged, []Role{Server}, "has changed rows of a table", sparse},
	{RowsSpilled, []Role{Server}, "has written rows to its disk", "with tables on disk"},

	{UpdateHalfReceived, []Role{Server}, "has a part of a reduced update of another server", copies},
	{UpdateReceived, []Role{Server}, "has a reduced update whole and has told nobody", copies},
	{UpdateConfirmed, []Role{Server}, "has confirmed an update and has not applied it", copies},
	{UpdateFollowed, []Role{Server}, "has applied the update of another server", copies},
	{SnapshotAsked, []Role{Server}, "was asked for a partition by a copy that joins", copies},
	{SnapshotHalfSent, []Role{Server}, "has sent a part of a partition to a copy that joins", copies},
	{SnapshotSent, []Role{Server}, "has sent a partition to a copy that joins", copies},
	{SnapshotReceived, []Role{Server}, "has a partition whole and follows no update yet", copies},
	{CopyJoined, []Role{Server}, "can give every version that may be asked for, and has told its primary", copies},
	{CopyReported, []Role{Server}, "has told the coordinators that a copy counts", copies},
	{CopyListed, []Role{Server}, "has heard that one of its copies is listed", copies},
	{CopyGivenUp, []Role{Server}, "has told the coordinators that a copy does not count any more", copies},
	{Promoted, []Role{Server}, "has become the primary of a partition and has published nothing", copies},
	{MovedAway, []Role{Server}, "has heard that another server is the primary of its partition now", copies},

	{CheckpointFrozen, []Role{Server}, "has frozen a version for a checkpoint", ""},
	{ChunkWritten, []Role{Server}, "has stored a chunk of a checkpoint", ""},
	{PartWritten, []Role{Server}, "has stored its part of a checkpoint and has told nobody", ""},
	{PartReported, []Role{Server}, "has told the coordinators of its part of a checkpoint", ""},
	{CheckpointLearned, []Role{Server}, "has heard that a checkpoint is committed", ""},
	{ActivationPosted, []Role{Server}, "has taken activations of a part of the model", divided},
	{ActivationTaken, []Role{Server}, "has given activations to another part of the model", divided},

	{WorkerStarted, []Role{Worker}, "has started, and no coordinator knows it yet", ""},
	{RecordsOpened, []Role{Worker}, "has opened its records", ""},
	{ReplicasReceived, []Role{Worker}, "has heard which replicas it carries", ""},
	{ServersConnected, []Role{Worker}, "has reached a parameter server", ""},
	{VersionFound, []Role{Worker}, "knows which version all servers have, and has not read it", ""},
	{VersionRead, []Role{Worker}, "has read the version at which it begins", ""},
	{Computed, []Role{Worker}, "has computed its gradients and sent nothing", ""},
	{Pushing, []Role{Worker}, "is about to send its gradients", ""},
	{PushedHalf, []Role{Worker}, "has sent its gradients to some servers", ""},
	{Pushed, []Role{Worker}, "has sent all its gradients and has no answer", ""},
	{AnsweredHalf, []Role{Worker}, "has the new version of some servers", ""},
	{StepEnded, []Role{Worker}, "has ended a training step and has told nobody", ""},
	{CheckpointWished, []Role{Worker}, "carries replica 0, and has decided that the next version becomes a checkpoint", ""},
	{DigestComputed, []Role{Worker}, "carries replica 0, and has computed the digest of a checkpoint", ""},
	{DigestReported, []Role{Worker}, "carries replica 0, and has told the coordinators the digest of a checkpoint", ""},
	{ProgressTold, []Role{Worker}, "carries replica 0, and has told how far the training is", ""},
	{PointsCollected, []Role{Worker}, "carries replica 0, and has fetched the losses of past versions", ""},
	{PointsWritten, []Role{Worker}, "carries replica 0, and has stored the losses of past versions", ""},
	{VersionScored, []Role{Worker}, "carries replica 0, and has scored a version on records that nothing learns from", "with validation"},
	{LastVersion, []Role{Worker}, "carries replica 0, and has reached the last version, before it is a checkpoint", ""},
	{OutputsMade, []Role{Worker}, "carries replica 0, and has made the outputs of the step and has delivered none", ""},
	{StoodIn, []Role{Worker}, "has computed a replica of a worker that is late", "with double_after"},

	{AgentStarted, []Role{Agent}, "has started, and no coordinator knows it yet", ""},
	{AgentJoined, []Role{Agent}, "has introduced itself to the leader", ""},
	{OrderReceived, []Role{Agent}, "has heard of new tasks and started none", ""},
	{FolderMade, []Role{Agent}, "has made the folder of a task", ""},
	{TaskStarted, []Role{Agent}, "has started a process and has told nobody", ""},
	{TaskEnded, []Role{Agent}, "has seen a process end and has told nobody", ""},
	{StatusReported, []Role{Agent}, "has told how a task is, and nobody has confirmed it", ""},
	{StatusKept, []Role{Agent}, "has heard that the end of a task is recorded", ""},
	{LogStored, []Role{Agent}, "has stored a piece of a log", ""},

	{CoordinatorStarted, []Role{Coordinator}, "has opened its log and has no peers yet", ""},
	{LeadershipBegun, []Role{Coordinator}, "leads and has decided nothing", ""},
	{EntryProposed, []Role{Coordinator}, "is about to propose an entry", ""},
	{EntryWritten, []Role{Coordinator}, "has entries on its disk that are not committed", ""},
	{EntryCommitted, []Role{Coordinator}, "knows that an entry is committed and has not applied it", ""},
	{EntryApplied, []Role{Coordinator}, "has applied an entry and has told nobody", ""},
	{SnapshotTaken, []Role{Coordinator}, "has written a snapshot of the state", ""},
	{StepPlaced, []Role{Coordinator}, "has chosen nodes for a step and has not proposed them", ""},
	{TaskJoined, []Role{Coordinator}, "has heard the first words of a task", ""},
	{AssignmentSent, []Role{Coordinator}, "has sent an assignment to some of its tasks", ""},
	{ReportReceived, []Role{Coordinator}, "has a report of a task and has done nothing about it", ""},
	{AccusationHeard, []Role{Coordinator}, "has heard that a task does not answer", ""},
	{ManifestWritten, []Role{Coordinator}, "has stored a checkpoint that is not committed", ""},
	{ManifestCommitted, []Role{Coordinator}, "has committed a checkpoint and has told nobody", ""},
}

// Find returns the place of a point.
func Find(point Point) (Place, bool) {
	for _, place := range places {
		if place.Point == point {
			return place, true
		}
	}
	return Place{}, false
}
