package edition

// The scores of commands in edition 8.
const (
	// SavedScores gives the metrics of a command the values of the model that it has saved, and records the extremes of
	// their curves. A script reports a step_loss that is not finite, and each TensorBoard writer that shares a tag with
	// another gets a metric of its own. Earlier editions use the last values, and the last finite step_loss.
	SavedScores Edition = 8
	// CurveScores lets "best" rank trials by min(NAME) or max(NAME).
	CurveScores Edition = 8
	// GuardedScripts lets the ranks of a reproducible script share what their audits cannot read, and delete the checkpoints
	// that Trainer deletes on rank 0. The script reports its exception, and a checkpoint from which it cannot continue.
	GuardedScripts Edition = 8
)
