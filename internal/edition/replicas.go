package edition

// Custom training loops in edition 6.
const (
	// LoopFiles stores the output files of a custom training loop with its versions, and restores them after a restart.
	LoopFiles Edition = 6
	// SummedState is optim.Control.Summed, with which every replica of a script can store state.
	SummedState Edition = 6
)
