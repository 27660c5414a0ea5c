package rules

// Chains is the rule of format 12. For chains of warm starts, a run moves a name only forward, runs that continue a name take
// turns, a rollback rejects its version, and a worker can revise its training job. That added everything in chain.proto, the entry
// TurnStart, and the fields that refer to them. The format also corrects these defaults:
//
//   - A sweep ranks folds by their mean; see Child.candidate.
//   - A condition fails on a doubtful metric, also on one from a parent or a child run; see Child.doubts and Run.doubts.
//   - A job with planned faults can be hosted.
//   - A job rolls back if its latest checkpoint is damaged.
//   - A new node that cannot isolate teams is closed to user code.
//   - An old run keeps its outputs and final checkpoints; see RunArchive.thinned.
//   - Removing a user can revoke her join tokens.
//   - A failure records that a checkpoint is lost; see Exit.lost_checkpoint.
//   - The workers of a step that does not train count as one loss if they die together.
//   - A run of an edition before 8 is marked as not exact.
const Chains Rule = 12
