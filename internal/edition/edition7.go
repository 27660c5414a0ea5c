package edition

// Reproducible commands in edition 7.
const (
	// AuditedScripts makes a script audit each restore, with checkpoint format 2 and the collectives and seeding that
	// belong to it. Its agent can start it over, and reports injected faults. It adds the setting start_over_within.
	AuditedScripts Edition = 7
	// ScriptNumbering does not count the dummy update of PyTorch's get_state_dict as a step, and counts an update of
	// DeepSpeed once. It adds the setting numbering to the history of a fork.
	ScriptNumbering Edition = 7
	// RevisedScripts lets the fork of a script restore a checkpoint that was saved with other code or arguments.
	RevisedScripts Edition = 7
	// CapturedMetrics reports a script's TensorBoard scalars, and what its framework logs outside the training loop.
	CapturedMetrics Edition = 7
)

// The code of steps in edition 7.
const (
	// UploadedImports makes a step import editable packages from its uploaded code, and report the other working copies.
	UploadedImports Edition = 7
	// Repositories adds the setting links, and the option --repository of the Python package.
	Repositories Edition = 7
)

// Files of commands in edition 7.
const (
	// WholeDirectories adds the names and contents of all files in a command's input directories to its cache key.
	WholeDirectories Edition = 7
	// MergedOutputs merges the shards that all ranks of a gang have saved into its outputs. It adds the setting rank_files.
	MergedOutputs Edition = 7
	// SavedModels imports the directories of save_pretrained, and state dicts. It adds the settings path, class and arguments
	// to export.
	SavedModels Edition = 7
)

// AwaitedReplicas makes a custom training loop succeed only after the scripts of all its replicas have exited. Earlier
// editions wait for those of the lead worker, and then kill the others.
const AwaitedReplicas Edition = 7

// CheckedRefits adds the original model to the model that a refit outputs, so that an export can compare the two.
const CheckedRefits Edition = 7
