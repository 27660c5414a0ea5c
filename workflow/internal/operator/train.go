package operator

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var _ = register(Operator{
	Name: "train", position: 2,
	Traits:   Traits{Trains: true},
	Summary:  []string{"{versions} steps", "loss {loss}", "best model at step {best}"},
	Tunable:  []string{"optimizer.name", "optimizer.rate", "epochs", "batch", "model.trees.learning_rate", "model.trees.leaves", "model.trees.rounds"},
	Computes: true,
	Doc: "Train a model on sharded parameter servers. In the 'sync' and 'local' modes, training is deterministic: " +
		"the result depends only on the settings, the data and the seed, and is unaffected by failures or by the number of workers and servers.",
	Settings: ObjectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: Dataset}, Doc: "Training set."},
		Setting{Name: "validation", Type: Type{Kind: Dataset}, Doc: "Validation set on which the model is scored during training. The output is then the model with the best score instead of the last one. Requires mode 'sync' or 'local'."},
		Setting{Name: "validate_every", Type: Type{Kind: Integer, Range: Between(1, 1<<31)}, Doc: "Training steps between validations. Each validation also writes a checkpoint. Default: an interval that yields 20 validations, or fewer if they would read more than a quarter as many records as training does."},
		Setting{Name: "patience", Type: Type{Kind: Integer, Range: Between(1, 1<<31)}, Doc: "Early stopping: stop after this many consecutive validations without an improvement on the best score. For trees it counts rounds. Default: 50 for trees, otherwise no early stopping."},
		Setting{Name: "score", Type: OneOf(slices.Concat(labelScores, rankScores)...), Doc: "Validation metric that selects the best model; see the outputs of the evaluate operator. Default: log_loss for classification, rmse for regression, auc for ranking, ndcg@10 with a catalog. A language model is always scored by its loss."},
		Setting{Name: "from", Type: Type{Kind: Model}, Doc: "Warm start: an earlier model to continue training from, such as clicks@champion. Write 'clicks@champion or none' to train from scratch if that model does not exist yet. Only the new data is needed, because the model keeps its parameters and its preprocessing. Columns, categorical values and classes can be added or removed, but the settings under 'model' must stay the same. A PyTorch module cannot gain classes or lose columns."},
		Setting{Name: "optimizer_state", Type: Type{Kind: Boolean}, Doc: "For a warm start ('from'): also restore the optimizer's per-parameter state, update count and learning rate schedule. Requires mode 'sync'. Default: true if the optimizer is the same, because a fresh optimizer takes large initial steps that undo much of what the model has learned."},
		Setting{Name: "again", Type: Type{Kind: Boolean}, Doc: "For a warm start ('from'): also train on records that the earlier model has learned. By default they are skipped so that they do not count twice, also in other files, and a job without new records is rejected."},
		changedDataSetting,
		refitSetting,
		Setting{Name: "model", Type: modelType, Doc: "Model architecture. Without 'layers', the model is linear: softmax, logistic or linear regression, depending on the label."},
		catalogSetting,
		negativesSetting,
		trainEnvironmentSetting,
		instructionSetSetting,
		Setting{Name: "optimizer", requiredUnless: hasTrees, Type: optimizerType, Doc: "Optimizer and its hyperparameters. Required unless the model has 'trees'."},
		Setting{Name: "no_decay", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 100}, Doc: "For a PyTorch module: parameters whose names contain one of these strings, such as [bias, norm], are exempt from the optimizer's 'weight_decay' and 'l2'. Each string must match a trained parameter."},
		Setting{Name: "table", Type: tableType, Doc: "Embedding table for categorical features."},
		embeddingsSetting,
		gangSetting("replicas"),
		gangSetting("partitions"),
		gangSetting("workers"),
		gangSetting("servers"),
		gangSetting("copies"),
		gangSetting("rebalance"),
		Setting{Name: "batch", Default: 32, Type: Type{Kind: Integer, Range: Between(1, 1<<20)}, Doc: "Batch size per replica: the number of records that one replica processes in one training step."},
		Setting{Name: "accumulate", Type: Type{Kind: Integer, Range: Between(1, 1<<10)}, Doc: "Gradient accumulation for a PyTorch module: number of micro-batches of 'batch' records that a replica computes in one training step. A step then covers batch × accumulate × replicas records, and needs the memory of one micro-batch. Default: 1."},
		Setting{Name: "epochs", Default: 10, Type: Type{Kind: Integer, Range: Between(1, 1<<20)}, Doc: "Number of passes over the training set."},
		stopAfterSetting,
		Setting{Name: "order", Default: "shuffled", Type: OneOf("shuffled", "file"), Doc: "Order of the records in an epoch: reshuffled for every epoch, or file order."},
		gangSetting("checkpoint_every"),
		gangSetting("checkpoint_interval"),
		gangSetting("checkpoint_keep"),
		gangSetting("checkpoint_history"),
		gangSetting("clip_norm"),
		gangSetting("non_finite"),
		Setting{
			Name: "mode", Default: ModeSync, Type: OneOf(ModeSync, ModeLocal, ModeSSP, ModeAsync),
			Doc: "Synchronization between replicas. 'sync' sums their gradients in every training step. 'local' (local SGD) trains each replica " +
				"independently and averages the parameters periodically, which reduces network traffic and is also deterministic. 'async' " +
				"applies each gradient on arrival, and 'ssp' (stale synchronous parallel) does so with bounded staleness. With 'async' and " +
				"'ssp', replicas do not wait for stragglers in every step, but the result depends on timing.",
		},
		Setting{Name: "average_every", Type: Type{Kind: Integer, Range: Between(1, 1<<20)}, Doc: "For mode 'local': training steps between parameter averages. Each average counts as one update. Default: 8."},
		Setting{Name: "staleness", Type: Type{Kind: Integer, Range: Between(0, 1<<20)}, Doc: "For mode 'ssp': maximum number of training steps by which a replica can be ahead of the slowest one. Default: 4."},
		Setting{Name: "model_parallel", Type: parallelType, Doc: "Model parallelism: shard a dense model or a PyTorch module that is too large for one worker."},
		Setting{Name: "double_after", Alias: "speculate_after", Type: Type{Kind: Number, Range: AtLeast(1)}, Doc: "Speculative execution for stragglers. When a replica's training step takes this many times as long as those of an idle worker, the idle worker computes the same step too, and the first result is used. Use it on machines of different or varying speed. Default: off."},
		gangSetting("transfer_precision"),
		Setting{Name: "codec", Default: "none", Type: OneOf("none", "fp16", "bf16", "int8", "topk"), Doc: "Compression of each replica's gradient. In mode 'sync', 'transfer_precision' saves more. 'fp16' and 'bf16' halve the bytes sent, and 'int8' reduces them to a quarter. Their rounding changes the result, but training remains deterministic. 'topk' sends the largest 1% of the values and carries the rest over to later steps; it requires mode 'ssp' or 'async'."},
		Setting{Name: "verify_versions", Type: Type{Kind: Boolean}, Doc: "Update a running digest of the parameters after every training step, and store it in the checkpoints."},
		forkSetting,
	),
	Outputs: []Output{
		{Name: "model", Kind: Trained, Doc: "Trained model."},
		{Name: "digest", Kind: Text, Doc: "Digest of the parameters. Models with the same digest are bit-for-bit identical."},
		{Name: "loss", Kind: Number, Doc: "Mean loss of the last training step. In the modes async and ssp, its records are scored after their update, so it can be much lower than the logged loss."},
		{Name: "versions", Kind: Integer, Doc: "Number of training steps."},
		{Name: "rounds", Kind: Integer, Doc: "For trees: number of boosting rounds that were run."},
		{Name: "skipped", Kind: Integer, Doc: "Number of training steps that were skipped because the gradient was not finite."},
		{Name: "lost", Kind: Integer, Doc: "In the 'ssp' and 'async' modes: number of updates that were recomputed after a parameter server failed."},
		{Name: "score", Kind: Number, Doc: "Validation score of the model."},
		{Name: "best", Kind: Integer, Doc: "Training step, or round of trees, with the best validation score. The output model is from this step."},
		{Name: "segments", Kind: Integer, Doc: "For a stream: number of files."},
		{Name: "broken_segments", Kind: Integer, Doc: "For a stream: number of files that were skipped because they could not be read."},
		{Name: "rows", Kind: Integer, Doc: "Number of rows in the embedding table, one per learned categorical value."},
	},
	Gang:    []Place{{weirv1.Role_ROLE_WORKER, "workers"}, {weirv1.Role_ROLE_PS, "servers"}},
	Retries: 1, Restarts: 10, rule: trainRule, warn: warnOfGPUs,
})

// trainRule validates the settings of train, and fills in those that depend on the mode and the optimizer.
func trainRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	if setting, problem := combinationRule(config, with); problem != "" {
		return setting, problem
	}
	if setting, problem := catalogRule(config); problem != "" {
		return setting, problem
	}
	if hasTrees(config, with) {
		return treesRule(config, with)
	}
	if setting, problem := parallelRule(config, with); problem != "" {
		return setting, problem
	}
	maxWorkers := syntax.ToUint64(config["replicas"])
	limitName := "replicas"
	if shards := syntax.ToUint64(config["model_parallel"].(map[string]any)["shards"]); shards > 1 {
		maxWorkers, limitName = maxWorkers*shards, "replica shards"
	}
	if setting, problem := gangRule(config, with, maxWorkers, limitName); problem != "" {
		return setting, problem
	}
	if setting, problem := trainModelRule(config); problem != "" {
		return setting, problem
	}
	if setting, problem := trainEnvironmentRule(config); problem != "" {
		return setting, problem
	}
	setModeDefaults(config)
	if setting, problem := tableRule(config["table"]); problem != "" {
		return setting, problem
	}
	if setting, problem := embeddingsRule(config["embeddings"]); problem != "" {
		return setting, problem
	}
	optimizer, ok := config["optimizer"].(map[string]any)
	if !ok {
		return "", "" // The optimizer comes from another step.
	}
	return optimizerRule(optimizer)
}

// Defaults of the settings that are specific to a mode.
const (
	defaultAverageEvery = 8
	defaultStaleness    = 4
)

// setModeDefaults fills in the settings of the training mode.
func setModeDefaults(config map[string]any) {
	if config["mode"] == ModeLocal && config["average_every"] == nil {
		config["average_every"] = defaultAverageEvery
	}
	if config["mode"] == ModeSSP && config["staleness"] == nil {
		config["staleness"] = defaultStaleness
	}
}

// UnusedGPUs is the warning for a train step that reserves GPUs and cannot use them.
const UnusedGPUs = "resources.gpus: built-in layers use only CPUs, so the GPUs are reserved but unused; " +
	"remove 'gpus', or train a PyTorch module (docs/guides/pytorch.md)"

// warnOfGPUs warns if a train step reserves GPUs for built-in layers.
func warnOfGPUs(step syntax.Field, p *syntax.Reporter) {
	gpus := step.Value.Get("resources").Get("gpus")
	model := step.Value.Get("with").Get("model")
	if gpus != nil && gpus.Form == syntax.FormInteger && gpus.Text != "0" && model.Get("command") == nil && model.Get("class") == nil {
		p.Report(gpus.At, "%s", UnusedGPUs)
	}
}
