package edition

// Rules of edition 5.
const (
	// SeenRecords makes an export store fingerprints of a model's training records, and makes the compare operator leave
	// those records out.
	SeenRecords Edition = 5
	// SmallChecks makes one process check a module for the whole job, with no more records in a call than a batch has.
	SmallChecks Edition = 5
	// EveryStep makes a synchronous job record the exact loss and the gradient norm of every training step.
	EveryStep Edition = 5
	// BareParquet makes a table include the files without an extension that begin like Parquet.
	BareParquet Edition = 5
)

// Features of edition 5.
const (
	// Refits adds the "refit" setting of train, and the "all" output of split.
	Refits Edition = 5
	// LanguageModels adds the "unlabeled" setting of split, and the "accumulate" and "no_decay" settings of train.
	LanguageModels Edition = 5
	// SparseScoring is the setting zero_as_missing of the operators that run a model file.
	SparseScoring Edition = 5
	// ServerPlacement adds the "where" and "spread" settings of resources.servers.
	ServerPlacement Edition = 5
	// CheckpointInterval is the setting checkpoint_interval of train and replicate.
	CheckpointInterval Edition = 5
	// Forks adds the "fork", "stop_after" and "checkpoint_history" settings, and lets a job start from another job's
	// checkpoint.
	Forks Edition = 5
	// TransferPrecision is the setting transfer_precision of train and replicate.
	TransferPrecision Edition = 5
	// ModulePipelines is model_parallel for a PyTorch module that names its stages.
	ModulePipelines Edition = 5
	// BucketOutputs allows a bucket URL in the "to" setting.
	BucketOutputs Edition = 5
)
