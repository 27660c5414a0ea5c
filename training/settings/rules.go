package settings

// Each rule reads as a sentence: a feature, its relation to other features, the reason, and the fix. The reason completes
// "because". A caller that reports only one problem reports the first.

// conflicts are the rules of severity Conflict.
var conflicts = []Rule{
	// Kinds of model.
	{Catalog, excludes(Trees), "retrieval compares embeddings", "remove 'trees', and set 'factors'"},
	{Catalog, excludes(Local, Sharding), "its embedding table stays on the parameter servers", "use mode 'sync' without model_parallel"},
	{Local, excludes(Trees), allHistograms, "remove 'mode'"},
	{SSP, excludes(Trees), allHistograms, "remove 'mode'"},
	{Async, excludes(Trees), allHistograms, "remove 'mode'"},
	{Optimizer, excludes(Trees), noDescent, "write 'model: {trees: …}' in the train step itself, and remove 'optimizer'"},
	{Accumulation, requires(Module), "other models compute a batch at once", "remove it, and raise 'batch'"},
	{Accumulation, excludes(Catalog), "retrieval computes a batch at once", "remove it, and raise 'batch'"},
	{EmbeddingSettings, requires(Module, Plugin), "a built-in model has one table", "set 'table' instead"},
	{NoDecay, requires(Module), "it selects a module's parameters by name", "remove it"},
	{NoDecay, excludes(Catalog), "the towers have one weight decay", "remove it"},
	{Unlabeled, requires(Module), "the model must return its own loss", setLabel},
	{Unlabeled, excludes(Catalog), "the model must return its own loss", setLabel},

	// Model parallelism.
	{Sharding, requires(Sync), "the shards compute each training step together", "remove 'mode'"},
	{Speculation, excludes(Sharding), "another worker cannot compute a sharded replica", "remove speculate_after"},

	// Modes.
	{Clipping, excludes(Local, SSP, Async), "there is no global gradient", "use mode 'sync', or remove clip_norm"},
	{SkipNonFinite, excludes(SSP, Async), "the partitions are updated independently", useDeterministicMode},
	{Validation, excludes(SSP, Async), "the best model would depend on timing", "use mode 'sync' or 'local', or add an evaluate step"},
	{Halving, excludes(SSP, Async), "it requires deterministic training", useDeterministicMode},

	// Compression.
	{TopK, requires(SSP, Async), "a failure would lose the delayed part of each gradient", "change the mode, or use codec 'fp16', 'bf16' or 'int8'"},
	{LowPrecision, excludes(Local, SSP, Async), "it rounds the sum of a step's gradients", "use mode 'sync', or " + useCodec},
	{LowPrecision, excludes(Codec), "it already rounds the gradients", "remove 'codec'"},
	{LowPrecision, excludes(Sharding), "no worker holds the whole model", useCodec},

	// Scores of retrieval models.
	{RetrievalScore, requires(Catalog), "it ranks the catalog's items", "use auc or group_auc"},
	{RegressionScore, excludes(Catalog), "the score needs a label", useRetrievalScore},
	{ProbabilityScore, excludes(Catalog), "the score needs a label", useRetrievalScore},
	{AUCScore, excludes(Catalog), "the score needs a label", useRetrievalScore},
	{GroupScore, excludes(Catalog), "the score needs a label", useRetrievalScore},

	// Streams.
	{Stream, requires(Sync), "all replicas advance through its files together", "remove 'mode'"},
	{Trees, excludes(Stream), "every round reads all records", useFixedData},
	{Catalog, excludes(Stream), "its items must be known in advance", useFixedData},
	{Validation, excludes(Stream), "every record is scored before it is trained on", "remove 'validation'"},
	{Sharding, excludes(Stream), "no worker holds the whole model to score new records", useFixedData},
}

// lateConflicts are the rules of severity LateConflict.
var lateConflicts = []Rule{
	// Forks, and jobs that end early.
	{Fork, excludes(Trees), noSteps, "set the rounds in a new run instead"},
	{Fork, excludes(Stream), "a stream has no fixed order of steps", "remove a bad file with 'weir run retry --without'"},
	{Fork, excludes(Local), separateModels, "use mode 'sync'"},
	{Fork, excludes(SSP, Async), timedSteps, "use mode 'sync'"},
	{StopAfter, excludes(Trees), noSteps, "set rounds under model.trees instead"},
	{StopAfter, excludes(Stream), "a stream has no fixed order of steps", "remove it"},
	{StopAfter, excludes(Local), separateModels, "use mode 'sync', or lower 'epochs' instead"},
	{StopAfter, excludes(SSP, Async), timedSteps, "use mode 'sync', or lower 'epochs' instead"},
	{SkippedRecords, excludes(CustomLoop), "a custom loop loads its own records", "skip their steps instead"},

	// Warm starts.
	{WarmStart, requires(EarlierPipeline).given(ModulePipeline), storedByStage, "remove 'from', and load the earlier weights in the constructor"},
	{WarmStart, requires(ModulePipeline).given(EarlierPipeline), storedByStage, "set 'model_parallel: {split: pipeline, shards: 1}', or more shards"},
	{WarmStart, excludes(EarlierTrees), "training cannot continue from trees", "remove 'from'"},
	{WarmStart, excludes(OtherLayers), "its parameters would not fit", "set model.layers to match, or remove 'from'"},
	{WarmStart, requires(Again).given(SameData, EarlierEpoch), seenRecords, "set it, or train on new data"},

	// Streams.
	{Halving, excludes(Stream), "a stream has no length to divide", useFixedData},
	{OpenDecay, excludes(Stream), noEnd, "set the schedule's 'steps', or use another schedule"},
	{OpenTableDecay, excludes(Stream), noEnd, "set the schedule's 'steps', or use another schedule"},
	{Window, excludes(GroupLoss), "shuffling would separate these records", "remove it from the split step"},

	// Parts of the model.
	{TopK, excludes(RunningAverages), "their updates must not be delayed", "use layer_norm instead of batch_norm, or another codec"},
	{Local, excludes(EmbeddingTable), "it keeps all parameters in every worker", "use another mode"},
	{Sharding, excludes(EmbeddingTable), "the table is already sharded across the parameter servers", "remove model_parallel"},
	{MicroBatches, excludes(GroupLoss), "micro-batches would separate these records", "set 'micro_batches: 1', and remove 'accumulate'"},
	{Accumulation, excludes(GroupLoss), "micro-batches would separate these records", "remove it, and raise 'batch'"},

	// Columns.
	{Trees, excludes(Lists), "trees need one value per record", "remove the category from the split step, or train a network"},
	{Trees, excludes(SharedRows), "trees have no embedding rows", "remove 'as' from the category"},
	{Plugin, excludes(Weights), "a plugin cannot receive weights", "remove 'weight' from the split step"},
	{Plugin, excludes(Downsampling), "downsampled records have weights, which a plugin cannot receive", "remove 'downsample' from the split step"},
	{Catalog, requires(Positives), "each record is a query and the item that it chose", "select such records with a transform step, and remove 'label'"},
	{Catalog, requires(ItemCategory), "each item has an embedding", "add the column to 'categories' in the split step"},
	{Catalog, excludes(RawText), "the towers read only numbers and categories", useWords},
	{RawText, requires(Module), "the module's 'prepare' method tokenizes it", "set model.class, or " + useWords},
	{Elapsed, excludes(Module, Plugin, Catalog), "only built-in models without a catalog compute it", "remove it from 'categories' in the split step"},
	{KeptMissing, requires(Trees), noMissing, useMean},
	{Monotone, excludes(MonotoneNonFeature), numericOnly, useFeature},
	{Offset, excludes(OffsetNonFeature), numericOnly, useFeature},
	{ModelGroup, requires(GroupCategory).given(Network, OtherGroup), "the data has only one group column", "remove it, or add it to 'categories' in the split step"},
	{Factors, requires(Categories), "it is the size of their embeddings", "set 'categories' in the split step, or remove 'factors'"},
	{Layers, requires(Factors).given(Categories), "layers need embeddings for these columns", "set 'factors' (for example to 8)"},

	// Labels.
	{Positives, requires(Catalog), "the data has no label", "set 'label' in the split step, or 'catalog' in the train step"},
	{RegressionLoss, excludes(ClassLabel), "the loss needs a numeric label", "set 'predict: number' in the split step"},
	{ClassLoss, excludes(NumericLabel), "the loss needs classes", "use mse, or replace 'predict' by 'threshold' in the split step"},
	{RankingLoss, excludes(ManyClasses), "it ranks the second class above the first", "use cross_entropy"},
	{Monotone, excludes(ManyClasses), "it constrains one output", "remove 'monotone'"},
	{Pairs, excludes(ManyClasses, SeveralLabels), oneOutput, "pass the factors to 'layers', without 'pairs'"},
	{Factors, requires(Layers).given(ManyClasses), oneOutput, "add 'layers', or remove 'factors'"},
	{Factors, requires(Layers).given(SeveralLabels), oneOutput, "add 'layers', or remove 'factors'"},
	{Trees, excludes(SeveralLabels), "trees predict one label", "train one model per label, or use 'layers'"},
	{Plugin, excludes(SeveralLabels), "a plugin receives one label", "list one in the split step"},
	{ChosenLoss, excludes(SeveralLabels), "their losses follow from 'predict' in the split step", "remove it"},
	{ModelGroup, excludes(SeveralLabels), "records are ranked by one label", "remove it"},
	{LabelWeights, requires(SeveralLabels), "it weighs their losses against each other", "remove it"},
	{LabelWeights, excludes(WeightedNonLabel), "it weighs the losses of labels", "use the names under 'label' in the split step"},

	// Scores.
	{Validation, requires(ValidationShare), "the split produces none by default", "set 'validation: 0.1' there"},
	{RegressionScore, excludes(FirstClass), firstLabel, reorderLabels},
	{ProbabilityScore, excludes(FirstNumeric), firstLabel, reorderLabels},
	{AUCScore, excludes(FirstNumeric), firstLabel, reorderLabels},
	{GroupScore, excludes(FirstNumeric), firstLabel, reorderLabels},
	{RegressionScore, excludes(ClassLabel), "the score needs a numeric label", "remove 'score', or set 'predict: number' in the split step"},
	{ProbabilityScore, excludes(NumericLabel), "the score needs classes", "use rmse"},
	{AUCScore, excludes(NumericLabel), "the score needs classes", "use rmse"},
	{GroupScore, excludes(NumericLabel), "the score needs classes", "use rmse"},
	{ProbabilityScore, excludes(RankingLoss), "the predictions are not probabilities", "use auc or group_auc"},
	{GroupScore, requires(ModelGroup, Groups), "it compares the records of a group", "name the group's column, or use auc"},
}

// mistakes are the rules of severity Mistake.
var mistakes = []Rule{
	// Trees.
	{Stated("optimizer"), excludes(Trees), noDescent, "set the learning rate under model.trees instead"},
	{Stated("batch"), excludes(Trees), noSteps, "set row_fraction under model.trees instead"},
	{Stated("epochs"), excludes(Trees), "trees are trained in rounds", "set rounds under model.trees instead"},
	{Stated("from"), excludes(Trees), noWarmTrees, "remove it, and train on all the data"},
	{Stated("optimizer_state"), excludes(Trees), noWarmTrees, "remove it"},
	{Stated("again"), excludes(Trees), noWarmTrees, "remove it"},
	{Stated("validate_every"), excludes(Trees), "every round is validated", "remove it"},
	{Stated("score"), excludes(Trees), "the best round is the one with the lowest validation loss", "remove it"},
	{Stated("order"), excludes(Trees), noSteps, "remove it"},
	{Stated("accumulate"), excludes(Trees), noSteps, "remove it"},
	{Stated("table"), excludes(Trees), "trees have no embedding rows", "remove it"},
	{Stated("no_decay"), excludes(Trees), noDescent, "remove it"},
	{Stated("clip_norm"), excludes(Trees), noDescent, "remove it"},
	{Stated("non_finite"), excludes(Trees), noDescent, "remove it"},
	{Stated("codec"), excludes(Trees), noGradients, "remove it"},
	{Stated("transfer_precision"), excludes(Trees), noGradients, "remove it"},
	{Stated("double_after"), excludes(Trees), noGradients, "remove it"},
	{Stated("model_parallel"), excludes(Trees), "trees have no layers to shard", "remove it"},
	{Stated("average_every"), excludes(Trees), allHistograms, "remove it"},
	{Stated("staleness"), excludes(Trees), allHistograms, "remove it"},

	// Modes.
	{Stated("average_every"), requires(Local), "no other mode averages parameters", "set the mode, or remove it"},
	{Stated("staleness"), requires(SSP), "no other mode has such a bound", "set the mode, or remove it"},
	{CumulativeOptimizer, excludes(Local), "it accumulates state over the whole job, but every average resets it", "use sgd, momentum or adam"},
	{Speculation, excludes(SSP, Async), "workers do not wait for each other", "remove speculate_after"},
	{VerifyVersions, excludes(SSP, Async), "training is not deterministic", useDeterministicMode},
	{OptimizerState, requires(Sync).given(WarmStart), "other modes have no shared step count", "remove 'mode' or optimizer_state"},

	// Settings that refine another.
	{Stated("validate_every"), requires(Validation), "nothing else is scored", addValidation},
	{Stated("patience"), requires(Validation), "nothing else is scored", addValidation},
	{Stated("score"), requires(Validation), "nothing else is scored", addValidation},
	{Stated("optimizer_state"), requires(Stated("from")), "it applies only to a warm start", "set 'from' to the earlier model"},
	{Stated("changed_data"), requires(Stated("from")), "it applies only to a warm start", "set 'from' to the earlier model"},
	{Stated("again"), requires(Stated("from")), "it applies only to a warm start", "set 'from' to the earlier model"},
	{Stated("negatives"), requires(Catalog), "they are drawn from its items", "name the item's column, as in 'catalog: {by: item}'"},
	{Variables, requires(Module, Plugin, CustomLoop), "built-in models start no program", "remove it"},
	{InstructionSet, requires(Module, Plugin, CustomLoop), "built-in models use the best kernels of each node, with the same result", "remove it"},

	// The data.
	{Stated("epochs"), excludes(Stream), "its records are used once", "remove it"},
	{Stated("order"), excludes(Stream), "its records are used in order of arrival", "remove it"},
	{Stated("model_parallel"), excludes(Stream), "new records are scored with the whole model", "remove it"},
	{Stated("score"), excludes(Unlabeled), "such a model is scored by its loss", "remove it"},
}

// withoutEffect are the rules of severity NoEffect.
var withoutEffect = []Rule{
	{Stated("table"), requires(EmbeddingTable), "it configures that table's rows", "remove it, or set 'categories' in the split step"},
}

// risks are the rules of severity Risk.
var risks = []Rule{
	{AllKeptMissing, requires(Trees, CustomLoop), noMissing, useMean},
	{Offset, excludes(LogOfNonFeature), numericOnly, useFeature},
	{WarmStart, requires(Again).given(SameData, EarlierValidation), seenRecords, "set it, or train on new data"},
}

// Reasons that several rules share.
const (
	allHistograms  = "every split needs the histograms of all replicas"
	firstLabel     = "only the first label is scored"
	noDescent      = "trees are not trained by gradient descent"
	noEnd          = "a stream has no end for the learning rate to decay to"
	noGradients    = "trees exchange histograms, not gradients"
	noMissing      = "other models cannot compute with missing values"
	noSteps        = "trees have no steps with records of their own"
	noWarmTrees    = "trees cannot be warm started"
	numericOnly    = "it needs a numeric feature"
	oneOutput      = "pairwise products of factors yield one output"
	seenRecords    = "it skips the records that the model was trained on"
	separateModels = "the replicas have separate models between averages"
	storedByStage  = "a pipeline stores its parameters by stage"
	timedSteps     = "a step depends on timing and cannot be reached again"
)

// Fixes that several rules share.
const (
	addValidation        = "set 'validation: 0.1' in the split step, and add 'validation: ${steps.split.validation}' here"
	reorderLabels        = "remove 'score', or reorder 'label' in the split step"
	setLabel             = "set 'label' in the split step, or see docs/guides/language-models.md"
	useCodec             = "compress the gradients with 'codec' instead"
	useDeterministicMode = "use mode 'sync' or 'local'"
	useFeature           = "name another column, or remove it from 'ignore' or 'categories' in the split step"
	useFixedData         = "use a split without 'follow'"
	useMean              = "set 'missing: mean' in the split step, which suits trees too"
	useRetrievalScore    = "use ndcg@10, recall@10 or mrr"
	useWords             = "replace 'text' by 'categories: [words(COLUMN)]' in the split step"
)
