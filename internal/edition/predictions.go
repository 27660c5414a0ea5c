package edition

// Predictions in edition 8.
const (
	// OverflowPool serves an undeployed version in a separate process if it needs a program, or does not fit beside the
	// deployed versions.
	OverflowPool Edition = 8
	// RawPredictions makes a predict step write the outputs of an imported model that is neither a classifier nor a
	// regressor. Earlier editions refuse such a model.
	RawPredictions Edition = 8
)
