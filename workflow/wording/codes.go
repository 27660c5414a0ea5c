package wording

// The phrases of events and of deployment histories. A name and the order of its arguments are part of the log format,
// and so is a stored wording. To reword a phrase, add or edit its displayed wording.

// Runs and steps.
var (
	RunState       = define("run.state", "^run %e", "")
	RunFailure     = define("run.failure", ": step %s: %v", "")
	RunNotStarted  = define("run.not-started", "^run could not start: %v", "")
	RunPriority    = define("run.priority", "^run has the priority %s", "run priority was set to %s")
	RunReplaced    = define("run.replaced", "^run is replaced by a later trigger", "")
	NeverSatisfied = define("run.never-satisfied", "^its dependency can never be met", "")
	JobHeld        = define("job.held", "^run was held", "")
	JobReleased    = define("job.released", "^run was released", "")
	JobSuspended   = define("job.suspended", "^run was suspended", "")
	JobResumed     = define("job.resumed", "^run was resumed", "")
	JobSignaled    = define("job.signaled", "^run was sent %s", "")
	JobUpdated     = define("job.updated", "^run was updated", "")
	JobRequeued    = define("job.requeued", "^run was requeued", "")
	ByUser         = define("by", " by %s", "")
	Reason         = define("reason", "%r", "")
	StepState      = define("step.state", "^%s %e%r", "")
	StepNote       = define("step.note", "^%s %v", "")
	StepPreempted  = define("step.preempted", "^%s is preempted", "")
	StepResized    = define("step.resized", "^%s restarts from its checkpoint %v", "")
	StepStartsOver = define("step.starts-over", "^%s begins anew, since other settings were given: %v",
		"%s restarts from scratch because these settings changed: %v")
	NextRound      = define("loop.round", "^%s lets the best %d of %d runs go on to %v", "%s continues the best %d of %d runs to %v")
	ChildState     = define("loop.child", "^%s run %d %e", "")
	ChildScore     = define("loop.score", " with %s %s", "")
	ChildPruned    = define("loop.pruned", "^%s run %d was pruned: %v", "")
	MemoryRaised   = define("memory.raised", "^%s reserves %d MiB per %s to fit its model", "")
	MemoryShort    = define("memory.short", "^%s may run out of memory, because the cluster cannot provide the %d MiB per %s that its model needs", "")
	MemoryDoubled  = define("memory.doubled", "ran out of memory with the default of %d MiB; it restarts with %d MiB, which costs no attempt", "")
	SegmentWarning = define("stream.warning", "^%s warns: %v", "")
	SegmentBroken  = define("stream.broken", "^%s skips the broken segment %d: %v", "")
	StreamRewound  = define("stream.rewound", "^%s returns to step %d to train without the segments %v", "")
	LossSpike      = define("stream.spike", "^%s has a loss spike: ", "")
	SegmentLoss    = define("stream.loss", "segment %d has a loss of %s, against %s for those before it", "")
	StepSpike      = define("training.spike", "^%s has a loss spike at step %d: %s, against %s before", "")
	StepSkipped    = define("training.skipped", "^%s skipped step %d, because its gradient was not finite", "")
	SeeRecords     = define("training.records", "; to see the cause, run 'weir run records %d --at %d'", "")
	SeeStepRecords = define("training.step-records", "; to see the cause, run 'weir run records %d --step %s --at %d'", "")
	LastSpike      = define("training.last-spike", "; later spikes are not reported", "")
	StepWarning    = define("training.warning", "^%s has a warning: %v", "")
	ReplayDiffers  = define("training.replay-differs", "^%s differs from its record: %v", "")
)

// Processes. Most of these phrases follow Process.
var (
	Process        = define("task", "^%s %d on %s ", "")
	Started        = define("task.started", "^%s %d runs on %s", "")
	OutOfMemory    = define("task.out-of-memory", "ran out of memory%r", "")
	Killed         = define("task.killed", "was killed by %s%r", "")
	Exited         = define("task.exited", "exited with code %d%o", "")
	Ended          = define("task.ended", "ended", "")
	Reported       = define("task.reported", "%v", "") // the report of an agent or of the leader
	Late           = define("task.late", ": others do its work$", "; its work was reassigned")
	Responsive     = define("task.responsive", "answers again after %s", "is responding again after %s")
	Reassigned     = define("task.reassigned", "; others do its work$", "; its work was reassigned")
	Replicated     = define("task.replicated", "; others have copies of its partitions$", "; other servers have copies of its partitions")
	Rejected       = define("task.rejected", "^%s %d cannot run on %s: %v", "")
	RejectedToo    = define("task.rejected-too", "; %v could not start it either", "")
	Requeued       = define("task.requeued", "; it is requeued, which costs no attempt", "; it is requeued without using an attempt")
	SparePreempted = define("task.spare-preempted", "^spare %s %d on %s is preempted", "")
	Relieved       = define("task.relieved", ": it keeps %d replica(s), and the others take the rest", "")
	Recovered      = define("task.recovered", ": it gets its replicas back", "")
	SameException  = define("task.same-exception", "; an earlier start raised the same exception after step %d, so a restart cannot help", "")
	SameFailure    = define("task.same-failure",
		"; %d processes in its place ended like this, all at version %d$", "; this task has failed the same way %d times, always at step %d")
	NotRepeated = define("task.not-repeated",
		"; it is not started again, since it may have done a part of its work: give the step restarts or retries if that does no harm$",
		"; it is not restarted, because it may have had side effects; set 'restarts' or 'retries' on the step if it is safe to repeat")
)

// Assignments and checkpoints.
var (
	Hosted            = define("hosted", "%d replica(s) and %d partition(s) in one process", "")
	Assigned          = define("assignment", "%d replica(s) on %d worker(s), %d partition(s) on %d server(s)", "")
	AssignedOnce      = define("assignment.single", "^%d replicas on %d workers, %d partitions on %d servers", "")
	AssignedShards    = define("assignment.single-shards", "^%d replicas of %d shards on %d workers, %d partitions on %d servers", "")
	Shards            = define("assignment.shards", "^%d shards of ", "")
	Copies            = define("assignment.copies", ", %d copies of each", "")
	RolledBack        = define("assignment.rolled-back", "^all partitions again, from version %d", "all partitions are restored from step %d")
	Resumed           = define("assignment.resumed", ", from version %d", ", resuming from step %d")
	Checkpoint        = define("checkpoint", "^%s has a checkpoint of version %d", "%s saved a checkpoint at step %d")
	CommandSaved      = define("checkpoint.saved", "^%s has saved its state, checkpoint %d", "%s saved checkpoint %d")
	CommandCommit     = define("checkpoint.committed", "^%s committed step %d as checkpoint %d", "")
	CheckpointSkip    = define("checkpoint.skipped", "^%s failed before it saved again; its next start skips checkpoint %d, which may be incomplete", "")
	CheckpointCorrupt = define("checkpoint.corrupt",
		"^the checkpoint of version %d is damaged, %s has that of version %d: %v", "the checkpoint at step %d is corrupt, so %s falls back to step %d: %v")
)

// The history of a deployment.
var (
	Promoted     = define("deploy.promoted", "^promoted%r", "")
	Rollback     = define("deploy.rollback", "^taken back version %d%r", "rollback from version %d%r")
	Candidate    = define("deploy.candidate", "^to be tried beside version %d", "candidate for a rollout against version %d")
	AliasMoved   = define("deploy.alias", "^%s names it now$", "%s now points to this version")
	FollowedStep = define("deploy.checkpoint", "^checkpoint %s", "")
	Replaced     = define("deploy.replaced", "^version %d is deployed", "")
	Superseded   = define("deploy.superseded", "^version %d was deployed meanwhile", "superseded by version %d")
	Shadows      = define("deploy.shadows", "^gets copies of %s % of the requests", "shadows %s% of the requests")
	Receives     = define("deploy.receives", "^gets %s % of the requests", "receives %s% of the requests")
	ShadowShare  = define("deploy.shadow-share", "^copies of %s % of the requests", "")
	Share        = define("deploy.share", "^%s % of the requests", "")
)

// Phrases in failures, exits and step notes. Those fields are plain text in every format, because agents, package
// workflow and failure handlers read and write them.
var (
	Timeout      = define("timeout", "took longer than its timeout", "")
	Stalled      = define("stalled", "^stalled: %v", "")
	RankDiffers  = define("stalled.differs", "^stalled: %c; rank %d on %s differs", "")
	RankStopped  = define("stalled.stopped", "^stalled: %c; rank %d on %s is stopped", "")
	FailedByExit = define("failure.exit", "%s %d on %s exited with code %d: ", "")
)
