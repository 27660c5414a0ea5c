package edition

// Scripts in edition 9.
const (
	// LostState makes a command whose restore has lost state start over or stop, unless it has the setting accept_lost_state.
	// A custom loop stops. The checkpoints of a reproducible script also hold its hidden directories. Earlier editions
	// continue, and mark the run or add a note.
	LostState Edition = 9
	// AttributedScores gives a script that saves several models the metrics of its best one. A sweep, a condition or an export
	// fails instead of using a metric that may describe another model. Earlier editions warn.
	AttributedScores Edition = 9
)
