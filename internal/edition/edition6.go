package edition

// Rules of edition 6.
const (
	// UnfinishedFiles keeps a job's files new for a warm start if its model is from before the end of the first epoch.
	UnfinishedFiles Edition = 6
)
