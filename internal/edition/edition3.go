package edition

// Third is the edition of the rules in this file.
const Third Edition = 3

// KeptCheckpoints preserves the files in $WEIR_CHECKPOINTS unless the command commits its checkpoints by renaming.
// Earlier editions delete all but the newest entry.
const KeptCheckpoints Edition = 3

// SharedCheckpoints adds the "checkpoints" setting of a command.
const SharedCheckpoints Edition = 3

// LazyLayersFromData initializes the lazy layers of a PyTorch module with training records, in evaluation mode. Earlier
// editions use random inputs, which also enter the module's running averages.
const LazyLayersFromData Edition = 3

// Rules for PyTorch modules.
const (
	// FrozenBase stores a module's frozen tensors once, as its model.Base. Earlier editions treat them as running
	// averages that never move, so servers and checkpoints hold them as float32.
	FrozenBase Edition = 3

	// GPUTraining makes a training job that reserves GPUs compute on them, or fail. In earlier editions, a module
	// computes on the CPU, and scripts choose their devices themselves.
	GPUTraining Edition = 3
)

// Rules for table values.
const (
	// TypedFormulas makes formulas and sort compare columns by their content type: times as split parses them, and
	// integers exactly up to 64 bits. A value that does not fit is an error. Logarithms and powers use float64, and ""
	// is the empty string. In earlier editions, dates are compared as strings, unparsable dates are missing, and all
	// numbers are floats.
	TypedFormulas Edition = 3

	// RobustScaling adds normalize: robust, which clips features.
	RobustScaling Edition = 3
)

// Rules for workflows.
const (
	// InstalledSoftware makes agents report a step's interpreter and packages, which determine whether a cached result
	// is valid. In earlier editions, the step cache ignores installed software.
	InstalledSoftware Edition = 3

	// GangRecovery lets a command set "stall", and a range of processes.
	GangRecovery Edition = 3

	// ValueFiles lets a command receive values as files.
	ValueFiles Edition = 3

	// FollowedLinks stores the target of a symbolic link that points outside an output directory. Earlier editions
	// store the link.
	FollowedLinks Edition = 3

	// FailureValues adds the references ${failure.step}, ${failure.reason}, ${run.number} and ${run.id}.
	FailureValues Edition = 3

	// ListValues adds inputs of type list, and passes a list or mapping from an input or a loop to a command as JSON.
	ListValues Edition = 3

	// PausedLoops lets successive halving pause and resume a custom training loop.
	PausedLoops Edition = 3

	// AdaptiveSearch adds the search settings "sampler" and "prune".
	AdaptiveSearch Edition = 3
)

// Rules for warm starts.
const (
	// ChainedJobs makes a chain of warm-started training jobs equivalent to one job. Admission counts, row ages, random
	// streams and the learning rate schedule carry over, the history lists every file, and known files are skipped. A
	// module whose inputs would change position is rejected. Earlier editions carry over only parameters and optimizer
	// state.
	ChainedJobs Edition = 3

	// IncrementalData allows a split without a test set, and a label with a single value. Earlier editions reject both.
	IncrementalData Edition = 3

	// MissingPredictions makes predict write missing values for non-finite predictions. Earlier editions write NaN and
	// the first class.
	MissingPredictions Edition = 3
)

// TensorControl sends an optim.Control with the gradients of programs. Tensors without a gradient are skipped, batch
// norm with momentum=None averages over all steps, and scripts send their hyperparameters, buffers, parameter writes
// and loop state. Earlier editions treat a missing gradient as 0 and ignore the rest.
const TensorControl Edition = 3

// DriftBaseline makes a split record the distribution of each input in the schema, against which serving measures
// drift. Models of earlier editions have no baseline.
const DriftBaseline Edition = 3

// Rules for files and directories.
const (
	// TableDirectories reads directories recursively, and a Delta Lake table through its transaction log. Earlier
	// editions read only the top-level files.
	TableDirectories Edition = 3

	// SniffedFiles infers title rows, decimal commas and thousands separators, reads .txt, .json, .xlsx and .zip files,
	// and adds partition columns and the columns of later files. Earlier editions reject such files or drop those
	// columns.
	SniffedFiles Edition = 3

	// MoreMarkers also reads n/a and the other markers of pandas and of databases as missing values.
	MoreMarkers Edition = 3
)

// ExactKeys adds keys such as exact(version) to unique, group and join, and a warning when other keys merge spellings.
const ExactKeys Edition = 3

// PythonEnvironments adds the setting python, with which a step and its model run in an environment that is built from
// a lock.
const PythonEnvironments Edition = 3

// RawRecords lets a split keep text columns unparsed and read a directory of files as records, and makes Weir call the
// methods prepare and finish of a PyTorch module. Earlier editions reject such data and ignore those methods.
const RawRecords Edition = 3

// Images adds the "image" setting, with which a step runs in a container image of its choice.
const Images Edition = 3

// StepVariables adds the "environment" setting of train and the "mlflow" setting of command.
const StepVariables Edition = 3

// Features for tables and their models.
const (
	// Trees adds gradient-boosted trees as a model of the train operator.
	Trees Edition = 3

	// ImportedModels lets evaluate, compare and predict read any model that Weir can serve, and Python operators return
	// fitted models. Earlier editions accept only models that Weir has trained.
	ImportedModels Edition = 3

	// Reports makes evaluate write a report, and adds the decision threshold of a model.
	Reports Edition = 3

	// KeptColumns adds the setting keep of deploy.
	KeptColumns Edition = 3

	// FeedbackLabels adds the "labels" setting of deploy, and data of the form deployment:NAME.
	FeedbackLabels Edition = 3

	// Notifications adds the "notify" setting of workflows and of deploy.
	Notifications Edition = 3

	// ReferenceTables adds the "reference" setting of export.
	ReferenceTables Edition = 3

	// ColumnRoles adds the "weight" and "group" settings of split.
	ColumnRoles Edition = 3

	// KeptMissing adds missing: keep, with which missing numbers reach the model.
	KeptMissing Edition = 3

	// Catalogs adds retrieval models: the "catalog" and "negatives" settings of train, and data without a label.
	Catalogs Edition = 3

	// Folds adds stratified splits and cross-validation.
	Folds Edition = 3
)

// Streams lets a training job follow a source that gains files.
const Streams Edition = 3

// BooleanNumbers reads the text true and false as 1 and 0 in a numeric column. Earlier editions reject such records, or
// skip them as bad records.
const BooleanNumbers Edition = 3

// SeveralLabels lets a split have a list of labels, for multi-task models. It also lets a PyTorch module return a
// dictionary, and its loss take a batch.
const SeveralLabels Edition = 3

// Rules for ranking data.
const (
	// ListPooling adds the categories sum(), mean() and "as".
	ListPooling Edition = 3

	// ListGaps makes a missing value keep its position in a list that a program receives. Earlier editions drop it.
	ListGaps Edition = 3

	// Downsampling adds the "downsample" setting of split.
	Downsampling Edition = 3

	// RankingMetrics adds the "metrics" setting of evaluate, the same metrics in the compare operator, and groups that
	// are not inputs.
	RankingMetrics Edition = 3
)

// LogicalTime adds references such as ${run.time}, and the top-level fields catch_up and deadline.
const LogicalTime Edition = 3
