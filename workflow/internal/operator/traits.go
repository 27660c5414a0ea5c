package operator

// Traits describe what an operator does. Code outside the operator definitions branches on traits and never on an
// operator's name, so that a feature covers every operator to which it applies.
//
// The replicated state machine reads traits. Changing those of a released operator changes the meaning of existing log
// entries, and therefore needs a new state.Rule.
type Traits struct {
	// Trains marks a training job: a gang of workers and parameter servers that writes checkpoints, logs metrics,
	// records its goodput and can be the subject of a drill or of successive halving.
	Trains bool
	// CustomLoop marks a training job whose loop, data and optimizer come from a user's script. Its settings are a
	// ReplicateConfig instead of a TrainConfig, and its checkpoints hold parameters but no model that can be served.
	CustomLoop bool
	// RunsCommand marks an operator whose processes are a user's program, which also defines the outputs.
	RunsCommand bool
	// ReadsTables marks an operator whose settings "data", "test", "join" and "tables" can name table files.
	ReadsTables bool
	// WritesTable marks an operator whose output "table" is named by its setting "to". If that is a bucket URL, the step
	// also copies the table there, and so has a side effect.
	WritesTable bool
	// Validates marks an operator that fails because of the data that it reads, so the fix is in an earlier step.
	Validates bool
	// Queries marks an operator that runs a SQL query. Its settings are a SQLConfig.
	Queries bool
	// Spills marks an operator whose temporary files can be as large as its data. Its $TMPDIR is in the agent's work
	// directory, which is on a disk and is cleaned up however the process ends.
	Spills bool
	// Splits marks an operator that turns a table into datasets. Its settings are a SplitConfig. Datasets contain the
	// paths of their files, so the paths are part of the cache key.
	Splits bool
	// Scores marks an operator that scores a model on the held-out records in its setting "data".
	Scores bool
	// Compares marks a scoring operator whose outputs are relative to a baseline, and so are not metrics of the run.
	Compares bool
	// Predicts marks an operator that needs the predictions of the model in its setting "model", which a language model
	// lacks.
	Predicts bool
	// Exports marks an operator whose output "model" is added to the model registry under its setting "name".
	Exports bool
	// Deploys marks an operator that creates or updates a deployment. Its settings are a DeployConfig.
	Deploys bool
	// Approves marks an operator that waits for a user's decision.
	Approves bool
	// MovesAlias marks an operator that points an alias at a registered version.
	MovesAlias bool
	// SideEffects marks an operator that changes something outside its run. Reproducing a run does not repeat such a
	// step, and a loop with successive halving must not contain one.
	SideEffects bool
}

// BuiltInLoop reports whether the operator trains with Weir's own loop, so that its settings are a TrainConfig.
func (t Traits) BuiltInLoop() bool { return t.Trains && !t.CustomLoop }

// Processless reports whether the replicated state machine performs the operator's steps, so that they have no gang.
func (t Traits) Processless() bool { return t.Approves || t.MovesAlias }

// TraitsOf returns the traits of the built-in operator with the given name. An unknown operator has no traits.
func TraitsOf(name string) Traits {
	if o := Named(name); o != nil {
		return o.Traits
	}
	return Traits{}
}
