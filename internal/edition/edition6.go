package edition

// Forks in edition 6.
const (
	// RefitSkips adds the fork.original setting, with which a refit leaves out the records that the original step
	// skipped. It also allows forking the refit itself.
	RefitSkips Edition = 6
	// RefitPhases makes a refit disregard the settings that a fork changed only after the best validated step.
	RefitPhases Edition = 6
	// RescaledLabels standardizes a numeric label again if a record that is skipped from the start distorts its scale.
	RescaledLabels Edition = 6
	// DebugForks is the setting debug in the history of a fork.
	DebugForks Edition = 6
	// ForkedTableRate is the setting table_rate in the history of a fork.
	ForkedTableRate Edition = 6
	// ForkReplays lets a fork start without the checkpoint of the best model so far. Its lead worker requests a replay if
	// that model is still the best in the end.
	ForkReplays Edition = 6
	// Resharding lets a fork or a retry change the number of shards. Two more things no longer depend on that number: the
	// loss that a built-in pipeline reports, and the counts of missed updates that a warm start inherits.
	Resharding Edition = 6
)

// GPUs in edition 6.
const (
	// GPUFootprints moves a script or a pipeline shard only to a GPU on which it is known to fit.
	GPUFootprints Edition = 6
	// OwnGPU makes the GPU of a script its default device.
	OwnGPU Edition = 6
	// RequestedTF32 keeps a module's request for TF32, and makes it part of the numerics class.
	RequestedTF32 Edition = 6
	// GPUInference runs a trained module on the GPUs of a step. The step cache distinguishes steps with and without GPUs.
	GPUInference Edition = 6
)

// Rules of edition 6.
const (
	// UnfinishedFiles makes a warm start treat a job's files as new if the job's model dates from before the end of the
	// first epoch.
	UnfinishedFiles Edition = 6
	// QuantizedBase adds the frozen parameters of tensor subclasses, with their scales, to a new model.Base. Earlier editions
	// treat them as running averages.
	QuantizedBase Edition = 6
)

// DeploymentIsolation makes gateways use a separate secret for each pool, and pods enforce the scope of a deployment. It adds
// the image of a deploy step.
const DeploymentIsolation Edition = 6

// ReproducibleCommands adds the settings "reproducible" and "fork" of a command.
const ReproducibleCommands Edition = 6

// Model parallelism in edition 6.
const (
	// SharedWeights allows weights that are tied across the stages of a pipeline, and makes its frozen ones a model.Base.
	SharedWeights Edition = 6
	// ExactNorms makes the gradient norm independent of the number of shards.
	ExactNorms Edition = 6
	// ShardedValidation and ShardedWarmStarts allow "validation" and "from" with several shards. Only the compiler of
	// release 1.0.0 refuses them; its tasks would mistake the sharded parameters for the unsharded ones.
	ShardedValidation Edition = 6
	ShardedWarmStarts Edition = 6
)
