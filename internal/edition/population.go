package edition

// Splits and scores in edition 9.
const (
	// SamplingByFile makes a random split of several files, and its downsampling, depend on the content of a record's file and
	// on the record's number in that file. Earlier editions use its number across all files, which changes with the other files.
	SamplingByFile Edition = 9
	// DownsampledTasks lets a split with several labels downsample by the first.
	DownsampledTasks Edition = 9
	// PopulationScores makes evaluate leave out the model's training records, scores a downsampled set as it was before, and
	// weights a table only by the step's own "weight". Earlier editions weight a table like the model's training data.
	PopulationScores Edition = 9
)
