package edition

// Third is the edition of the rules in this file.
const Third Edition = 3

// KeptCheckpoints leaves the files in $WEIR_CHECKPOINTS alone unless the command commits its checkpoints by a rename.
// Before, all but the newest entry are deleted.
const KeptCheckpoints Edition = 3

// LazyLayersFromData initializes the lazy layers of a PyTorch module with training records, in evaluation mode. Before,
// it gets random numbers, which also enter its running averages.
const LazyLayersFromData Edition = 3

// Rules of the values in tables.
const (
	// TypedFormulas makes formulas and sort compare columns as what they hold: times as split reads them, and integers
	// exactly up to 64 bits. A value that does not fit is an error. Logarithms and powers have 64 bits, and "" is the
	// empty string. Before, dates are compared as strings, unreadable ones are missing, and all numbers are floats.
	TypedFormulas Edition = 3

	// RobustScaling has normalize: robust, whose features are clipped.
	RobustScaling Edition = 3
)

// Rules of workflows.
const (
	// InstalledSoftware makes agents report the interpreter and packages of a step, and decide by them whether a cached
	// result applies. Before, the step cache ignores what is installed.
	InstalledSoftware Edition = 3

	// ValueFiles lets a command receive values as files.
	ValueFiles Edition = 3

	// FollowedLinks stores the target of a symbolic link that leaves an output directory. Before, the link is stored.
	FollowedLinks Edition = 3

	// FailureValues has the references ${failure.step}, ${failure.reason}, ${run.number} and ${run.id}.
	FailureValues Edition = 3

	// PausedLoops lets successive halving pause and resume a custom training loop.
	PausedLoops Edition = 3
)

// Rules of warm starts.
const (
	// ChainedJobs makes training jobs that are chained by warm starts equal to one job. Admission counts, the age of
	// rows, random streams and the learning rate schedule continue, the history names every file, and known files are
	// skipped. A module whose inputs would move is refused. Before, only parameters and optimizer state continue.
	ChainedJobs Edition = 3

	// IncrementalData lets a split have no test set, and a label with a single value. Before, both are refused.
	IncrementalData Edition = 3

	// MissingPredictions makes predict write missing values where a prediction is not finite. Before, it writes NaN,
	// and the first class.
	MissingPredictions Edition = 3
)

// TensorControl sends an optim.Control with the gradients of programs. Tensors without a gradient are skipped, batch
// norm with momentum=None averages over all steps, and scripts send their hyperparameters, buffers, writes to parameters
// and loop state. Before, a missing gradient counts as 0, and the rest is ignored.
const TensorControl Edition = 3

// DriftBaseline makes a split record the distribution of each input in the schema, against which serving measures drift.
// Before, models have no baseline.
const DriftBaseline Edition = 3

// Rules of files and directories.
const (
	// TableDirectories reads a directory with its subdirectories, and a Delta Lake table by its log. Before, only the
	// files directly in a directory are read.
	TableDirectories Edition = 3

	// SniffedFiles infers title rows, decimal commas and thousands separators, reads .txt, .json, .xlsx and .zip files,
	// and adds partition columns and the columns of later files. Before, such files are refused or lose those columns.
	SniffedFiles Edition = 3

	// MoreMarkers also reads n/a and the other markers of pandas and of databases as missing values.
	MoreMarkers Edition = 3
)

// ExactKeys adds keys such as exact(version) to unique, group and join, and a warning when other keys merge spellings.
const ExactKeys Edition = 3
