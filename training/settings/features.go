package settings

import "slices"

// Feature is a property of a training job that some rule refers to.
type Feature struct {
	// Name is the noun phrase for the feature in messages and in the manual.
	Name string
	// Setting is the path of the setting at which a problem with the feature is reported.
	Setting string
}

// Presence is what is known about one feature of a job.
type Presence uint8

const (
	// Unknown means that the feature depends on the output of a step, on the data or on a module that is not built yet.
	Unknown Presence = iota
	// Absent means that the job does not have the feature.
	Absent
	// Present means that it does.
	Present
)

// Features is what is known about a job. A feature without an entry is Unknown.
type Features map[Feature]Presence

// Has reports whether a feature is known to be present.
func (f Features) Has(feature Feature) bool { return f[feature] == Present }

// Learn records whether a feature is present.
func (f Features) Learn(feature Feature, isPresent bool) { f[feature] = presentIf(isPresent) }

// Stated returns a feature that is present if the workflow explicitly specifies the setting, even with its default value.
func Stated(setting string) Feature {
	if setting == "double_after" {
		return Feature{"'speculate_after'", setting}
	}
	return Feature{"'" + setting + "'", setting}
}

// The kinds of model.
var (
	Network    = define("a built-in network", "model", isNetwork)
	Trees      = define("a model of trees", "model.trees", isSet)
	Module     = define("a PyTorch module", "model.class", isSet)
	Plugin     = define("a model plugin", "model.command", isSet)
	Catalog    = define("a catalog", "catalog", isSet)
	CustomLoop = define("a custom loop", "command", isSet)
)

// The parts of a model.
var (
	Layers          = define("'layers'", "model.layers", hasMoreItemsThan(0))
	Factors         = define("'factors'", "model.factors", exceeds(0))
	Pairs           = define("'pairs: true'", "model.pairs", is(true))
	Monotone        = define("'monotone'", "model.monotone", hasMoreItemsThan(0))
	Offset          = define("'offset'", "model.offset", isSet)
	LabelWeights    = define("'label_weights'", "model.label_weights", hasMoreItemsThan(0))
	ModelGroup      = define("'model.group'", "model.group", isSet)
	RunningAverages = define("running averages (batch_norm)", "model", hasBatchNorm)
	EmbeddingTable  = defineForJob("an embedding table (categorical columns)", "model", hasEmbeddingTable)
	InstructionSet  = define("instruction_set", "instruction_set", isSet)
	Variables       = define("a variable in 'environment'", "environment", hasMoreItemsThan(0))
)

// Losses and scores.
var (
	ChosenLoss       = define("'loss'", "model.loss", isSet)
	RegressionLoss   = define("a regression loss", "model.loss", is("mse", "poisson", "tweedie", "quantile"))
	ClassLoss        = define("a classification loss", "model.loss", is("cross_entropy", "ranking"))
	RankingLoss      = define("the ranking loss", "model.loss", is("ranking"))
	GroupLoss        = defineForJob("a loss that compares the records of a group", "model.loss", hasGroupLoss)
	Validation       = define("a validation set", "validation", isSet)
	RegressionScore  = define("score 'rmse'", "score", is("rmse"))
	ProbabilityScore = define("score 'log_loss' or 'accuracy'", "score", is("log_loss", "accuracy"))
	AUCScore         = define("score 'auc'", "score", is("auc"))
	GroupScore       = define("score 'group_auc'", "score", is("group_auc"))
	RetrievalScore   = define("a retrieval score", "score", is("ndcg@10", "recall@10", "recall@100", "mrr"))
)

// Optimization.
var (
	Optimizer           = define("an optimizer", "optimizer.name", isSet)
	CumulativeOptimizer = define("the optimizer adagrad or ftrl", "optimizer.name", is("adagrad", "ftrl"))
	OpenDecay           = define("a cosine schedule without 'steps'", "optimizer.schedule", decaysUntilTheEnd)
	OpenTableDecay      = define("a table's cosine schedule without 'steps'", "table.optimizer.schedule", decaysUntilTheEnd)
	Accumulation        = define("accumulate", "accumulate", exceeds(1))
	EmbeddingSettings   = define("embeddings", "embeddings", isSet)
	NoDecay             = define("no_decay", "no_decay", hasMoreItemsThan(0))
	Clipping            = define("clip_norm", "clip_norm", isSet)
	SkipNonFinite       = define("'non_finite: skip'", "non_finite", is("skip"))
)

// Distribution.
var (
	Sync           = define("mode 'sync'", "mode", is("sync", nil))
	Local          = define("mode 'local'", "mode", is("local"))
	SSP            = define("mode 'ssp'", "mode", is("ssp"))
	Async          = define("mode 'async'", "mode", is("async"))
	Sharding       = define("model_parallel", "model_parallel.shards", exceeds(1))
	ModulePipeline = defineForJob("a module that is trained as a pipeline", "model_parallel.split", isModulePipeline)
	MicroBatches   = defineForJob("a module's pipeline with several micro-batches", "model_parallel.micro_batches", hasMicroBatches)
	Speculation    = define("speculate_after", "double_after", isSet)
	Codec          = define("a codec", "codec", is("fp16", "bf16", "int8", "topk"))
	TopK           = define("codec 'topk'", "codec", is("topk"))
	LowPrecision   = define("transfer_precision", "transfer_precision", is("bf16", "int8"))
	VerifyVersions = define("verify_versions", "verify_versions", is(true))
)

// Where a job starts and ends.
var (
	WarmStart         = define("a warm start ('from')", "from", namesModel)
	OptimizerState    = define("'optimizer_state: true'", "optimizer_state", is(true))
	EarlierTrees      = defineForJob("an earlier model of trees", "from", inEarlierJob(Trees))
	EarlierPipeline   = defineForJob("an earlier model that was trained as a pipeline", "from", inEarlierJob(ModulePipeline))
	OtherLayers       = defineForJob("an earlier model with other layers", "from", hasOtherLayers)
	SameData          = defineForJob("the earlier model's training set", "from", repeatsData)
	EarlierEpoch      = defineForJob("an earlier model that completed an epoch", "from", completedEpoch)
	EarlierValidation = defineForJob("an earlier model that was chosen by validation", "from", inEarlierJob(Validation))
	Again             = define("'again: true'", "again", is(true))
	Fork              = define("a fork", "fork", isSet)
	SkippedRecords    = define("skipping records", "fork.skip_records", hasMoreItemsThan(0))
	StopAfter         = define("stop_after", "stop_after", isSet)
	Halving           = defineForJob("successive halving", "data", func(job Job) Presence { return presentIf(job.IsHalved) })
)

// These features describe the data. Their paths refer to the split step's settings.
var (
	Stream        = defineForSplit("a stream", "follow", is(true))
	Window        = defineForSplit("a stream's 'window'", "window", isSet)
	Categories    = defineForSplit("categorical columns", "categories", hasMoreItemsThan(0))
	Lists         = defineForSplit("a category that is a list", "categories", hasList)
	SharedRows    = defineForSplit("a category that shares rows ('as')", "categories", sharesRows)
	Elapsed       = defineForSplit("elapsed()", "categories", hasElapsed)
	RawText       = defineForSplit("raw text", "text", isSet)
	Weights       = defineForSplit("record weights", "weight", hasText)
	Downsampling  = defineForSplit("downsampling", "downsample", hasMoreItemsThan(0))
	Groups        = defineForJob("'group' in the split step", "validation", hasValidationGroups)
	Positives     = defineForSplit("data with positive records only", "positives", is(true))
	Unlabeled     = defineForSplit("data without a label", "unlabeled", is(true))
	SeveralLabels = defineForSplit("several labels", "labels", isSet)
	ManyClasses   = defineForSplit("more than two classes", "classes", listsManyClasses)
	NumericLabel  = defineForJob("a numeric label", "data", hasOneLabel("number"))
	ClassLabel    = defineForJob("a label with classes", "data", hasOneLabel("class", nil))
	KeptMissing   = defineForJob("'missing: keep'", "data", keepsMissing)
	ItemCategory  = defineForJob("a category for the column 'catalog.by'", "catalog.by", hasItemCategory)
)

// These features describe how the settings of a job fit the settings of its split step.
var (
	ValidationShare    = defineForJob("'validation' in the split step", "validation", hasValidationShare)
	FirstNumeric       = defineForJob("several labels of which the first is numeric", "data", startsWithNumericLabel)
	FirstClass         = defineForJob("several labels of which the first has classes", "data", startsWithClassLabel)
	WeightedNonLabel   = defineForJob("a name that is not a label", "model.label_weights", weighsNonLabel)
	MonotoneNonFeature = defineForJob(nonFeature, "model.monotone", constrainsNonFeature)
	OffsetNonFeature   = defineForJob(nonFeature, "model.offset", offsetsByNonFeature)
	LogOfNonFeature    = defineForJob("the logarithm of "+nonFeature, "model.offset", offsetsByLogOfNonFeature)
	OtherGroup         = defineForJob("another 'group' in the split step", "model.group", hasOtherGroup)
	GroupCategory      = defineForJob("a category for the model's group", "model.group", hasGroupCategory)
	AllKeptMissing     = defineForJob("'missing: keep' for all columns", "data", keepsAllMissing)
)

const nonFeature = "a label, an ignored column or a categorical column"

// definition tells how to find a feature in a job.
type definition struct {
	Feature
	detect func(Job) Presence
}

// definitions is modified only while the package is initialized.
var definitions []definition

// define defines a feature that follows from one setting of the training step.
func define(name, setting string, detect func(value) Presence) Feature {
	return defineForJob(name, setting, func(job Job) Presence { return detect(job.setting(setting)) })
}

// defineForSplit defines a feature that follows from one setting of the split step.
func defineForSplit(name, setting string, detect func(value) Presence) Feature {
	return defineForJob(name, "data", func(job Job) Presence { return detect(job.splitSetting(setting)) })
}

// defineForJob defines a feature that follows from several parts of a job.
func defineForJob(name, setting string, detect func(Job) Presence) Feature {
	feature := Feature{name, setting}
	definitions = append(definitions, definition{feature, detect})
	return feature
}

// AllFeatures returns all features except those that Stated returns.
func AllFeatures() (features []Feature) {
	for _, d := range definitions {
		features = append(features, d.Feature)
	}
	return features
}

// Job is what a caller knows about a training job. Settings are decoded JSON, as a compiled step stores them, and may
// contain references to other steps. The features that follow from a nil field are Unknown.
type Job struct {
	// Settings holds the settings of the train or replicate step.
	Settings map[string]any
	// Stated names the settings that the workflow states, as opposed to defaults.
	Stated []string
	// Split holds the settings of the split step whose training set the job reads.
	Split map[string]any
	// ValidationSplit holds the settings of the split step whose "validation" output is the job's validation set.
	ValidationSplit map[string]any
	// Earlier holds the settings of the job whose model a warm start continues.
	Earlier map[string]any
	// RepeatsData is set if the earlier job is known to read the same training set.
	RepeatsData bool
	// IsHalved is set if the job is a trial of successive halving.
	IsHalved bool
}

// Of returns the features of a job.
func Of(job Job) Features {
	known := make(Features, len(definitions)+len(table))
	for _, d := range definitions {
		known[d.Feature] = d.detect(job)
	}
	if job.Stated != nil {
		for _, s := range table {
			known.Learn(Stated(s.Name), slices.Contains(job.Stated, s.Name))
		}
	}
	return known
}
