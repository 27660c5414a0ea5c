// Package rules lists the rules of each log format, and holds what all transitions of the state machine share: the
// reasons for rejecting an entry, and the handling of bounded lists. Package state explains how to add a rule.
package rules

// Rule is a feature gate for state transitions. Its value is the format that introduced the behavior. A transition
// tests it with Entry.Has or state.Machine.Has, and keeps the old behavior if the rule is not in force (F2).
type Rule uint32

// First is always in force.
const First Rule = 1

// Rules introduced by format 2.
const (
	// OwnSettings: a retried training job resumes from its checkpoint only if its settings are unchanged, apart
	// from process counts and checkpointing. Otherwise it starts from scratch. A checkpoint that was being committed
	// during the retry is ignored.
	OwnSettings Rule = 2
	// ServedDigest: a replica is ready only when it serves the desired digest. Without the rule, another model with
	// the same version number qualifies.
	ServedDigest Rule = 2
	// Wear: the restart count resets when a training job passes its highest version, processes that die together
	// count once, and a crash loop at one version fails the attempt. A task whose process never started does not count
	// as a loss.
	Wear Rule = 2
	// Damage: a corrupt checkpoint is permanently replaced by the previous one. A checkpoint of an earlier lineage
	// is ignored, because it may be a repeated commit of the corrupt one.
	Damage Rule = 2
	// NodesReturn: the processes of a disconnected node keep their slots until they are replaced, and continue if
	// it reconnects first. Without the rule, they are lost when the lease expires. It added Node.away_since,
	// Node.stopped, NodeLost.stopped and Exit.with_node.
	NodesReturn Rule = 2
	// Reservation: the resources reserved for a deployment's replicas can change while they serve. It added the
	// entry Reservation.
	Reservation Rule = 2
)

// Rules introduced by format 3.
const (
	// Children: steps can start child runs (in rounds, with halving), run after failures and have a time limit, and
	// a run can continue after a failure. This depends on fields of runs and steps that earlier formats lack, so the
	// leader sets them only under this rule. It added the entries ChildRuns and tick.
	Children Rule = 3
	// Restarts: lost processes are replaced with exponential backoff, except in training jobs. A command that is
	// lost with its node restarts only if its step has restarts or retries, because it may not be idempotent.
	Restarts Rule = 3
	// Archive: finished runs leave the state once their records are stored, and return when an entry modifies them.
	// Without the rule, the newest thousand stay and older ones are discarded.
	Archive Rule = 3
	// Reuse: a queued step can finish with outputs from the step cache. It added the entry Reuses.
	Reuse Rule = 3
	// Names: versions of models, datasets and workflows have aliases, lineage and numbers that are never reused,
	// and schedules start runs. It added the entries for both.
	Names Rule = 3
	// NewValues: steps accept values that earlier releases would reject in the middle of a run, such as a table in
	// place of a dataset. The leader accepts specs with features newer than the first edition only under this rule.
	NewValues Rule = 3
	// Best: the best-scoring checkpoint of a training job is retained regardless of its age. It added
	// Checkpoint.best.
	Best Rule = 3
	// Pools: deployments share processes, and a version becomes current once enough processes have loaded it.
	// Without the rule, each deployment has dedicated processes that are updated one by one. A deploy in progress at
	// the upgrade becomes an exchange. It added the entries for pools, load results and scaling.
	Pools Rule = 3
	// Packs: a setting of any type accepts a reference to a value or file in the blob store. The leader sets
	// Run.packs, which enables such values, only under this rule.
	Packs Rule = 3
	// Rollouts: a candidate version can be rolled out beside the current one, and deployments can change without a
	// run. A deploy step that replaces a version waits until the leader has compared the two. It added the entries
	// Deploys and DeploymentChanges.
	Rollouts Rule = 3
	// Logged: external programs can log runs without a workflow, and add to other runs. It added the entry RunLog
	// and Run.logged.
	Logged Rule = 3
	// Drain: nodes can be drained and removed. It added the entry NodeChange, Node.drained_at and
	// Node.drained_until.
	Drain Rule = 3
	// Saved: commands report checkpoints in TaskStatus.saved. A command with a checkpoint restarts after a node
	// failure regardless of its step's settings, because saving one declares that it can resume and safely repeat later
	// work. Each newer checkpoint resets its restart count.
	Saved Rule = 3
)

// Rules introduced by format 4.
const (
	// Access: the state holds access control. It added the entries for tokens, users and joins, and all fields of
	// ClusterState.access.
	Access Rule = 4
	// Recovery: a cluster can be restored from a backup or from one surviving coordinator. It added the entry
	// Recovery.
	Recovery Rule = 4
	// Secrets: the state holds the secrets of teams, and steps list the ones that they need. It added the entry
	// SecretsChange.
	Secrets Rule = 4
	// TLS: coordinators have certificates and connect to each other only over TLS. It added the entry TrustChange.
	TLS Rule = 4
	// Engines: a node can represent the machines of an engine. Its tasks keep their slots longer while it is
	// disconnected, because they run, or stay queued, without its agent. It added Node.engine and Node.largest.
	Engines Rule = 4
	// Placing: processes get exclusive GPUs and other devices, steps select nodes by label, and the processes of a
	// command can run as a gang. It added Resources.gpus and devices, Node.labels, NodeChange.labels, Step.where,
	// Step.gang and the fields derived from them.
	Placing Rule = 4
	// Teams: runs, deployments, schedules and names belong to teams, and an entry proposed for a team can modify
	// only that team's objects. It added Entry.team and the entry ShareNameRequest.
	Teams Rule = 4
)

// Rules introduced by format 5.
const (
	// Copies: partitions are replicated, so a training job survives the loss of a server without a rollback, and
	// partitions can move while it runs. It added Assignment.copies, Task.copies and the entry CopyReport.
	Copies Rule = 5
	// Late: an unresponsive process of a training job is assigned no work until it responds again. It added the
	// entry TaskLate, Task.late_since and Task.lapses.
	Late Rule = 5
	// DrainReasons: a drained node records the reason and the user. It added Node.drain_reason and drained_by.
	DrainReasons Rule = 5
	// Jobs: runs can be batch jobs or job arrays, be held, and depend on other runs. It added Run.job, Step.job,
	// TaskStatus.job and the entry JobsChange.
	Jobs Rule = 5
	// Preempt: steps can be preempted and requeued, and training jobs can have spare workers. It added the entry
	// Preemptions, TaskDelivery.yielded, TaskGroup.most and the preemption fields of steps and tasks.
	Preempt Rule = 5
	// Queue: runs have priorities, the state holds the queue settings and past usage, and tasks record how they
	// were scheduled. It added the entries for those, Run.priority, Step.per_node and whole_nodes, and the scheduling
	// fields of Placement.
	Queue Rule = 5
)

// Rules introduced by format 6.
const (
	// Scopes: an admin decides which buckets steps read with the cluster's credentials. It added Access.buckets,
	// AccessChange.buckets and Team.ownership_recorded. Since a run reads shared data through its names, it also added
	// RunRetry.names and Schedule.names. A deployment cannot use, or take the name of, a model that its team may not use.
	Scopes Rule = 6
	// NodeHealth: a node that fails a health probe is quarantined, and a task that its node cannot start is placed
	// again at no cost. It added Node.fault, NodeChange.health, Exit.node_fault and rejected, Task.rejected_by and
	// requeues, and Resources.disk_bytes.
	NodeHealth Rule = 6
	// LogArchive: the log is archived in the blob store, run and version numbers are reserved there before they are
	// assigned, and a restore skips what may have been assigned or fired. It added everything in logarchive.proto.
	LogArchive Rule = 6
	// Store: ended runs can be removed, and teams can have a quota in the blob store. It adds ClusterState.store
	// and the entries RunRemoval, RunsPurged and SetStoreQuotaRequest.
	Store Rule = 6
	// Links: only one end of a failed link is set aside. The server with the last copy of a partition is never set aside
	// while it can reach the leader. It added TaskLate.peer, TaskLate.last_copy and Exit.failed_link.
	Links Rule = 6
	// ScheduleOwners: a schedule is suspended when its owner loses the role that it needs. It added
	// Schedule.authority, Schedule.suspended and the entry ScheduleOwner.
	ScheduleOwners Rule = 6
	// CrossTeamPreemption: QueueSettings.cross_team_preemption exists, and a new cluster starts with it restricted.
	CrossTeamPreemption Rule = 6
	// Founding: the state records which release founded the cluster.
	Founding Rule = 6
	// LateParent: a logged run can be nested in another one after it was created. It added RunLog.parent.
	LateParent Rule = 6
	// KeptSettings: a deploy keeps the settings that it does not specify, and records changed settings in the
	// deployment's history.
	KeptSettings Rule = 6
	// Layouts: a version can be served in the column and class order of its predecessor, and the request log can keep
	// further columns. It added Layout and DeploymentSettings.keep_columns.
	Layouts Rule = 6
	// AliasExport: exporting a registered version under its own name with an alias only moves the alias.
	AliasExport Rule = 6
	// Flow: runs record the format under which they were submitted, in Run.log_format. In such runs an empty loop
	// succeeds, failure handlers can read what failed, and steps record their software, which is part of the cache key.
	// A schedule that cannot start records a failed run. It added software.proto, Run.start_error and RunRetry.fresh.
	// Step.python and Step.image require it too, as every setting of edition 3 does.
	Flow Rule = 6
	// LargeLoops: a loop with more than a thousand items keeps its rows in the blob store, and a loop can tolerate
	// failures. It added Children.pages and max_failures, and the entry LoopChange.
	LargeLoops Rule = 6
	// Stall: agents report idle commands, and a command whose processes are all idle is noted or restarted. It added
	// stall.proto, Step.stall_ms and Step.notes.
	Stall Rule = 6
	// Search: a loop can choose and stop its trials by the results of earlier ones. It added search.proto,
	// Child.pruned and recorded, and Run.pruned and replays.
	Search Rule = 6
	// ElasticCommands: a command gang can have a range of sizes. It added Preemption.grows.
	ElasticCommands Rule = 6
	// GatewayWait: a deploy step keeps running after its change is committed, until the leader reports in a Deploys
	// entry that the gateways have switched or that the wait has timed out.
	GatewayWait Rule = 6
	// Approvals: approve and alias steps exist, and have no processes. It added approval.proto, Step.needs_approval,
	// Run.editors and RunRetry.editor.
	Approvals Rule = 6
	// Memory: a default memory reservation grows if the step's model needs more. It added TaskGroup.memory_grows
	// and Exit.needed_memory_bytes.
	Memory Rule = 6
	// CommandProgress: only progress resets the restart count of a command, and a shared checkpoint that may be
	// incomplete is skipped once. It added Step.command_progress, Checkpoint.shared and committed_step.
	CommandProgress Rule = 6
	// Notify: the events of runs, schedules and deployments are written to the outboxes of webhook destinations. It
	// added everything in notify.proto.
	Notify Rule = 6
	// Streams: a training job can read a growing list of files. It added everything in stream.proto.
	Streams Rule = 6
	// Labels: a deployment can have labels, and keeps following a training job during an A/B test. It added
	// DeploymentSettings.labels and labeled, and Trial.next and previous.
	Labels Rule = 6
	// Shards: the replicas of a deployment can divide the embedding table among several processes. It added
	// Deployment.shards, Exchange.shards and PoolSize.shards.
	Shards Rule = 6
	// LogicalTime: runs have a logical time and can have a deadline, and schedules can catch up and backfill. It added
	// logicaltime.proto, backfill.proto, Schedule.catch_up and the deadline fields.
	LogicalTime Rule = 6
)

// Rules introduced by format 7.
const (
	// Subtrees: the workers of one node get neighboring replicas, in ranges that are aligned with the summation tree.
	// Without the rule, replicas are divided evenly in slot order. See training.DivideReplicas.
	Subtrees Rule = 7
	// EvenBackups: a lineage starts with its backups evenly divided. Without the rule, the number of copies per server
	// can differ by two until the next assignment. See training.BalanceBackups.
	EvenBackups Rule = 7
	// Interleaved: a lineage on several nodes starts with neighboring partitions on different servers. Without the
	// rule, each server leads a contiguous range. See training.Interleave.
	Interleaved Rule = 7
	// Intervals: the intervals of a schedule continue across a change of its triggers, and every trigger that starts
	// no run is recorded and notified. The overlap policy and the deadline do not drop the triggers of a backfill. It
	// added Drop and the fields from Schedule.drops on.
	Intervals Rule = 7
	// StandingDecisions: a user who triggers or backfills a schedule is an author of its runs, and an approval that
	// is skipped in a child run skips the steps that it guards. It added Run.triggered_by and Step.skipped_approval.
	StandingDecisions Rule = 7
	// StreamAccounts: segments can have warnings, checkpoints report the losses of segments, a deployment can hold its
	// checkpoint after a loss spike, and a restore adopts a stream's checkpoint only with its segments.
	StreamAccounts Rule = 7
	// LateChoices: a step can start with a setting value that edition 4 added, such as the tweedie loss.
	LateChoices Rule = 7
	// DeployWarnings: the leader's warning about a deploy becomes a note. It added Deploying.warning.
	DeployWarnings Rule = 7
	// SkippedRounds: after a restore, the next round of a command gang has a number that no process can have had. It
	// added Step.skipped_rounds.
	SkippedRounds Rule = 7
	// DriftSettings: a deployment can set the drift threshold of a column, or mute it. It added DeploymentSettings.drift.
	DriftSettings Rule = 7
	// Stragglers: processes report their timing, and replicas and workers move away from slow ones. It added
	// Entry.straggler and Task.straggler.
	Stragglers Rule = 7
	// RestartNotes: every restart of a command gang adds a note to its step. It added EVENT_KIND_RESTARTED.
	RestartNotes Rule = 7
	// Codes: events and deployment histories store codes with arguments instead of sentences. See package wording.
	Codes Rule = 7
	// RollbackUsers: the history of a deployment names the user who ended a rollout.
	RollbackUsers Rule = 7
)

// Rules introduced by format 8.
const (
	// NonFiniteConditions: a step whose condition uses NaN or an infinity as a number fails with a reason that names the
	// value. Without the rule, the reason is a mismatch of types.
	NonFiniteConditions Rule = 8
	// ServeURL: the endpoint that a deploy step outputs is the URL that operators have set for the gateways, if any.
	ServeURL Rule = 8
	// OutdatedIntervals: a backfill can be limited to outdated intervals. It added Backfill.outdated.
	OutdatedIntervals Rule = 8
	// ReplacedRuns: a schedule notifies when "overlap: replace" cancels its run, and adds an event to the run.
	ReplacedRuns Rule = 8
	// EvenScaling: a scale-down removes processes from the nodes that have the most. Without the rule, it removes the
	// highest slots. It added TaskGroup.vacated.
	EvenScaling Rule = 8
	// Spot: an agent can drain its node's training before it stops, and parameter servers can have their own node
	// selector and be spread over a label. It added Node.stopping_since, NodeChange.stopping, TaskGroup.where and spread,
	// and Task.zone.
	Spot Rule = 8
	// Footprints: replicas move only to workers in whose memory they fit, and scripts that start slowly wait for a
	// replacement first. It added Entry.footprint, Step.footprint and Step.awaits_replacement_until.
	Footprints Rule = 8
	// OneRaise: the default memory of a role is raised once for all of its tasks, and a script that runs out of memory
	// before the first training step gets four times as much. Without the rule, each task doubles its own memory.
	OneRaise Rule = 8
	// Forks: a training job can start from a checkpoint of another run, which retains the checkpoint while the fork needs
	// it. A retry keeps the steps that its change does not affect, and treats an added setting as a change. It added
	// Run.fork and checkpoint_history.
	Forks Rule = 8
	// Spikes: a worker reports the training steps whose loss spikes. It added Entry.spikes, Step.spikes and EVENT_KIND_SPIKE.
	Spikes Rule = 8
	// BucketWrites: a grant can allow writing to a bucket. It added BucketGrant.write.
	BucketWrites Rule = 8
	// SpareNodes: with one copy per partition, servers on nodes without workers get more partitions. Without the rule,
	// all servers get the same number. See training.FavorSpareNodes.
	SpareNodes Rule = 8
)

// Rules introduced by format 9.
const (
	// Journals: the agent of a reproducible command reports findings, and such a command keeps a history of checkpoints. It
	// added Step.reproducible, Step.verdicts and TaskStatus.findings.
	Journals Rule = 9
	// Deadlocks: the loss of a process records whether it ended a deadlock. It added Exit.deadlock.
	Deadlocks Rule = 9
	// FailedGPUs: a hardware error of a GPU is never a permanent failure, and its run avoids that GPU. A node's GPUs can be
	// withheld. It added Exit.gpu_failure, Run.excluded_gpus, Node.withheld_gpus, and NodeChange.withhold_gpu and release_gpu.
	FailedGPUs Rule = 9
	// DeploymentIsolation: a deployment with user code gets its own processes, scope and secret, and can have an image.
	// Serving processes can hand over to their successors. It added Access.isolates_deployments, the generations of
	// processes, Servings.user_code and Servings.successors.
	DeploymentIsolation Rule = 9
	// AvailableEndpoint: the endpoint of a deploy step avoids gateways that do not respond. It added Deploying.gateway.
	AvailableEndpoint Rule = 9
	// ForkReplays: a fork returns to step 0 if its best model precedes the checkpoint that it inherited, and was not kept. It
	// added CheckpointDamage.replay_lineage.
	ForkReplays Rule = 9
	// VerifiedReplays: a training job compares the steps that it repeats with their records. It added Entry.replay,
	// Step.replay, Fork.record and EVENT_KIND_WARNING.
	VerifiedReplays Rule = 9
	// TaskWarnings: a training job can add to Step.notes while it runs. It added Entry.warnings.
	TaskWarnings Rule = 9
)

// Rules introduced by format 10.
const (
	// Audits: after an incomplete restore or a differing replay, a reproducible command starts over or is marked as not
	// exact. It added Replay.start_over, CommandProgress.resumption, Step.not_exact and Run.not_exact, and also
	// Exit.last_step, Fork.earlier_code and ParentRecord.revision.
	Audits Rule = 10
	// ClockJumps: a ScheduleInstant can rewind a schedule that a wrong clock has moved into the future, and expired tokens
	// stay in the state for at least a day.
	ClockJumps Rule = 10
	// Rehearsals: a restore can create a separate cluster that starts nothing on its own. It added Recovery.rehearsal.
	Rehearsals Rule = 10
	// UnfiredFaults: a reproducible command warns of injected faults that never fired. It added Exit.fault_step and
	// Step.fired_faults.
	UnfiredFaults Rule = 10
	// WorkingCopies: a run records where its code comes from, and warns of code from outside its upload. It added
	// CodeFolder.origin, TaskStatus.working_copies and Step.working_copies.
	WorkingCopies Rule = 10
	// StateDigests: coordinators compare their states. It added Entry.hash_state, which changes only the index.
	StateDigests Rule = 10
	// DrainNotices: at the deadline of a drain, a reproducible command is preempted instead of lost, so that it can save.
	DrainNotices Rule = 10
	// MergedOutputs: any rank of a command gang can report the merged files of all ranks. It added
	// TaskStatus.merge_warnings.
	MergedOutputs Rule = 10
	// LoopScopes: the run of a workflow file reads its own inputs and steps even if its caller passes values of the same
	// names, a condition reads each.NAME as a reference does, and a loop over a mapping that a step has output fails.
	LoopScopes Rule = 10
	// LostLogs: a step notes that a part of its log was not stored. It added TaskStatus.lost_log_lines.
	LostLogs Rule = 10
	// KeptResults: a retry keeps the outputs that it replaces until it has new ones, and a run can outlive its checkpoints.
	// It added Step.earlier_outputs, Run.earlier_outputs and Entry.remove_checkpoints.
	KeptResults Rule = 10
	// ScriptResults: the metrics of a command count like its outputs, a task can replace a parameter of its run, and a pushed
	// model can name its run. It added Step.metrics, TaskStatus.metrics, Reuse.metrics, RunLog.task_id and NamedVersion.run_id.
	ScriptResults Rule = 10
)

// Rules introduced by format 11.
const (
	// OverflowPool: a second pool without a deployment serves undeployed versions.
	OverflowPool Rule = 11
	// ServingLosses: a pool or deployment records its lost processes. It added Deployment.losses and
	// ServingStatus.runtime_exits.
	ServingLosses Rule = 11

	// SavedScores: a step records the curves behind its metrics. A sweep can rank by their best values, and warns if its
	// scores may not describe the saved models. It added the fields metric_summaries, Child.curve_best and
	// Child.score_origin.
	SavedScores Rule = 11

	// KeptModels: Entry.remove_checkpoints applies even if a model version keeps a checkpoint of the run from expiring.
	KeptModels Rule = 11

	// Hosting: a training job on one node can run as a single process. It added Step.may_host, Step.hosting, Task.hosting and
	// TaskGroup.cpu_grows.
	Hosting Rule = 11

	// ScriptFailures: a reproducible command starts over if it cannot continue from its checkpoint, and a repeated exception
	// ends its default restarts. It added RestoreAudit.unusable, StartOver.unusable, Exit.exception, CommandProgress.exception
	// and Step.has_default_restarts.
	ScriptFailures Rule = 11

	// RevokedJoinTokens: AccessChange.remove_token also applies to a join token.
	RevokedJoinTokens Rule = 11

	// StoredRotations: the internal secret access.EarlierSecrets exists.
	StoredRotations Rule = 11

	// StoreEvacuations: Weir's own processes leave a node that cannot use the blob store.
	StoreEvacuations Rule = 11

	// Experiments: a step records the hyperparameters of its script, and a run the project of its code. A training job records the
	// step at which it lost a process, and warns of injected faults that never fired. It added the fields hyperparameters and
	// CodeOrigin.project.
	Experiments Rule = 11
)
