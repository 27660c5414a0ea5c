package jobgen

// An option is a list of assignments, separated by semicolons. Each has a path in the workflow's steps, without "with",
// and a value in YAML. <a|b> stands for one of these values, drawn for each job; the draw must not decide whether the job
// is valid. Paths that begin with "data" plant bad records.
type option string

// Kind is a kind of model.
type Kind struct {
	Name string
	// defaults is the simplest job of this kind. Options override its values.
	defaults option
	// own lists the options that only this kind has.
	own []option
}

const (
	regression = "split.label: amount; split.predict: number; "
	descent    = "train.optimizer.name: sgd; train.optimizer.rate: 0.02; train.replicas: 2; train.batch: 4; "
	validated  = "split.validation: 0.15; train.validation: '${steps.split.validation}'; "
	warm       = "train.from: '${steps.earlier.model}'; "
	classes    = "split.label: click; split.predict: class; "
	replicated = "train.replicas: <3|4>; "
	dense      = "{type: dense, units: 32, activation: tanh}"
	wide       = "{type: dense, units: 256, activation: tanh}"
)

// The kinds of model. Module and Loop need PyTorch, and Plugin needs the program of examples/experts.
var (
	Network = Kind{"network", regression + descent + "train.model.layers: [" + dense + ", " + dense + "]", []option{
		"train.model.layers: []",
		"train.model.layers: [" + dense + ", {type: batch_norm}, " + dense + "]",
		"train.model.layers: [" + dense + ", {type: dropout, rate: 0.2}, " + dense + "]",
	}}
	// Wide is large enough for overlap and relays (C8, C9). A relay has a real socket, so it cannot run in virtual time.
	// Its rate is smaller in proportion to its width, or it could diverge without a planted record.
	Wide      = Kind{"wide", regression + descent + "train.optimizer.rate: 0.0025; train.model.layers: [" + wide + ", " + wide + "]", nil}
	Embedding = Kind{"embedding", regression + descent + "split.categories: [user, item]; train.model.factors: 4", []option{
		"train.model.layers: [" + dense + "]",
		"split.categories: [user, item, each(tags)]",
		classes + "train.model.loss: ranking; train.model.group: user",
	}}
	Trees = Kind{"trees", regression + "train.model.trees: {rounds: 6, leaves: 4, min_leaf_rows: 5}; train.replicas: 2", []option{
		"train.model.trees: {rounds: 8, leaves: 3, min_leaf_rows: 5, row_fraction: 0.7, feature_fraction: 0.5}",
		"split.categories: [user, item]",
		"split.categories: [user, item, each(tags)]",
	}}
	Retrieval = Kind{"retrieval", descent + "split.categories: [user, item]; train.catalog.by: item; train.model.factors: 4; predict.top: 3", []option{
		"train.negatives.batch: true",
	}}
	Module = Kind{"module", regression + descent + "train.model.class: 'nets:Net'", []option{
		"train.model.arguments.dropout: 0.2",
		// Only the built module shows that it has embeddings, so its task refuses local SGD and sharding.
		"split.categories: [user, item]; train.model.arguments.embeds: true; train.embeddings.wide.optimizer: {name: <ftrl|adagrad>, rate: 0.05}; " +
			"train.mode: sync; train.model_parallel: {shards: 1}",
		// Only the built module shows that it has running averages, so its task refuses topk and pipelines.
		"train.model.arguments.batch_norm: true; train.codec: <none|bf16>; train.model_parallel: {shards: 1}",
	}}
	Plugin = Kind{"plugin", classes + descent + "train.model.command: [./experts, experts]; train.model.arguments.experts: 2", nil}
	Loop   = Kind{"loop", "train.command: [python3, loop.py, '${inputs.data}', one-loop]; train.replicas: 2", []option{
		"train.command: [python3, loop.py, '${inputs.data}', loop-per-epoch]",
		"train.command: [python3, loop.py, '${inputs.data}', per-replica]",
	}}
)

// InProcess lists the kinds that can run in virtual time.
var InProcess = []Kind{Network, Embedding, Trees, Retrieval}

// options are tried with every kind. Each row of the table in training/settings needs at least one.
var options = []option{
	// The data.
	"data.spike: true; split.normalize: none",
	"data.overflow: true; split.normalize: none; train.non_finite: skip",
	"data.missing: true; split.missing: mean",
	classes,
	"split.weight: importance",
	"split.follow: true",
	"split.follow: true; split.window: 48",
	"train.order: file",
	"train.batch: <3|8>",
	"train.accumulate: 2",
	"train.epochs: <1|3>",
	"train.stop_after: <7|12|25>",

	// The model.
	"train.catalog.by: item; train.catalog.repeats: true",
	"train.negatives.samples: 5",
	"train.environment: {GREETING: hello}",
	"train.instruction_set: portable", // Every machine has it.
	"train.code: .",
	"train.files: {weights: weights.txt}",
	"train.accept_lost_state: true",

	// Optimization.
	"train.optimizer.name: <momentum|adam>",
	"train.optimizer.name: <adagrad|ftrl>",
	"train.optimizer.schedule: {name: cosine, warm_up: <0|3>}",
	"train.optimizer.schedule: {name: step, steps: 6, factor: 0.5}",
	"train.optimizer.weight_decay: 0.01; train.no_decay: [bias]",
	"train.table.optimizer: {name: <adam|rowwise_adagrad>, rate: 0.05}",
	"train.table.admit_after: 2; train.table.expire_after: 9",
	"train.table.precision: <fp16|bf16>",
	"train.embeddings: {}", // Module has the option with settings.
	"train.clip_norm: <0.1|2>",

	// Validation.
	validated,
	validated + "train.validate_every: <2|4|5>",
	validated + "train.patience: <1|3>",
	validated + classes + "train.score: accuracy",

	// Earlier jobs.
	warm,
	warm + "train.optimizer_state: false",
	warm + "train.again: true; train.changed_data: train",
	"final.refit: '${steps.train.model}'; final.data: '${steps.split.all}'",
	"train.fork.skip_steps: [{first: 2, last: 2}]",
	"train.fork.skip_records: [{record: <1|17>}]",

	// Distribution.
	"train.mode: local; train.average_every: <2|3>",
	"train.mode: ssp; train.staleness: <0|2>",
	"train.mode: async",
	"train.replicas: 1",
	"train.partitions: <3|4|7>",
	"train.model_parallel: {split: layers, shards: 2}",
	"train.model_parallel: {split: pipeline, shards: 2, micro_batches: 2}",
	"train.codec: <fp16|bf16|int8>",
	"train.mode: async; train.codec: topk",
	"train.transfer_precision: <bf16|int8>",

	// Processes.
	replicated + "train.workers: <1|3>",
	"train.servers: 3; train.copies: <1|2|3>",
	"train.rebalance: false",
	"train.double_after: 2",

	// Checkpoints.
	"train.checkpoint_every: <1|3|7>",
	"train.checkpoint_interval: 1s",
	"train.checkpoint_keep: 1",
	"train.checkpoint_history: true",
	"train.verify_versions: true",
}

// fatalOverflow ends a job early, so that job covers no pair.
const fatalOverflow option = "data.overflow: true; split.normalize: none; train.non_finite: fail"
