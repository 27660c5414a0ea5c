package operator

import (
	"encoding/json"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/settings"
)

// TrainConfig holds the settings of a training job, with references resolved and defaults filled in.
type TrainConfig struct {
	Data      dataloader.Dataset `json:"data"`
	Model     model.Spec         `json:"model"`
	Optimizer optim.Spec         `json:"optimizer"`
	// Table configures the embedding table of the categorical features.
	Table optim.TableSpec `json:"table,omitzero"`
	// Embeddings configures single embeddings of a program.
	Embeddings training.Embeddings `json:"embeddings,omitempty"`
	// Catalog makes the model a retrieval model, and Negatives selects its negative examples.
	Catalog   *training.Catalog  `json:"catalog,omitempty"`
	Negatives training.Negatives `json:"negatives,omitzero"`
	// Replicas is R, the number of logical data-parallel workers. It affects the result.
	Replicas int `json:"replicas,omitempty"`
	// Partitions is P, the number of slices of the parameters. It can affect the result.
	Partitions int `json:"partitions,omitempty"`
	// Workers and Servers are the numbers of processes. They do not affect the result.
	Workers int `json:"workers,omitempty"`
	Servers int `json:"servers,omitempty"`
	// Copies is the number of servers that hold each partition; 0 leaves the choice to DesiredCopies.
	Copies int `json:"copies,omitempty"`
	// ModelParallel shards the model of every replica.
	ModelParallel model.Parallel `json:"model_parallel,omitzero"`
	// Batch is the number of records per micro-batch, and Accumulate the number of micro-batches per replica and training
	// step; 0 means 1.
	Batch      int `json:"batch,omitempty"`
	Accumulate int `json:"accumulate,omitempty"`
	// NoDecay exempts the tensors whose names contain one of its strings from weight decay.
	NoDecay []string `json:"no_decay,omitempty"`
	// Epochs is the number of passes over the data.
	Epochs int `json:"epochs,omitempty"`
	// Order is the order of the records in an epoch: "shuffled" or "file".
	Order string `json:"order,omitempty"`
	// CheckpointEvery is the number of training steps between checkpoints. Checkpoints are also written on a timer and
	// after the last step.
	CheckpointEvery int `json:"checkpoint_every,omitempty"`
	// CheckpointEveryWritten is set if the workflow explicitly sets checkpoint_every to DefaultCheckpointEvery. Earlier
	// releases ignore this field, and honor the interval whether or not it is explicit.
	CheckpointEveryWritten bool `json:"checkpoint_every_written,omitempty"`
	// CheckpointIntervalMS is the time between checkpoints; 0 derives it from their cost.
	CheckpointIntervalMS int64 `json:"checkpoint_interval,omitempty"`
	// CheckpointKeep is the number of recent checkpoints to keep.
	CheckpointKeep int `json:"checkpoint_keep,omitempty"`
	// CheckpointHistory also keeps older checkpoints, at growing intervals. Only the coordinators read it.
	CheckpointHistory bool `json:"checkpoint_history,omitempty"`
	// ClipNorm is the maximum norm of the mean gradient; a larger gradient is scaled down to it. 0 disables clipping.
	ClipNorm float64 `json:"clip_norm,omitempty"`
	// NonFinite is the action for a gradient that contains NaN or infinity, or whose squares do: "fail" (or empty)
	// fails the job, and "skip" skips the update.
	NonFinite string `json:"non_finite,omitempty"`
	// Mode is how replicas synchronize: ModeSync (or empty), ModeLocal, ModeSSP or ModeAsync.
	Mode string `json:"mode,omitempty"`
	// AverageEvery is the number of training steps between parameter averages in ModeLocal.
	AverageEvery int `json:"average_every,omitempty"`
	// Staleness is the number of training steps by which a replica may be ahead of the slowest one in ModeSSP.
	Staleness int `json:"staleness,omitempty"`
	// DoubleAfter enables speculative execution: a worker also computes another worker's replicas if they take this many
	// times as long as its own replicas. 0 disables it.
	DoubleAfter float64 `json:"double_after,omitempty"`
	// Rebalance is false if slow workers keep their replicas and nodes. Only the coordinators read it.
	Rebalance *bool `json:"rebalance,omitempty"`
	// Codec is the gradient compression: "none" (or empty), "fp16", "bf16", "int8" or "topk".
	Codec string `json:"codec,omitempty"`
	// TransferPrecision rounds what crosses the network in both directions: "fp32" (or empty), "bf16" or "int8".
	TransferPrecision string `json:"transfer_precision,omitempty"`
	// InstructionSet pins the kernels of the model's program: "avx512", "avx2", "portable", or empty for the node's default.
	InstructionSet string `json:"instruction_set,omitempty"`
	// Validation is the dataset on which versions are scored, and the best version becomes the output. Nil disables
	// validation.
	Validation *dataloader.Dataset `json:"validation,omitempty"`
	// ValidateEvery is the number of training steps between validations; 0 leaves the choice to ScoreEvery.
	ValidateEvery int `json:"validate_every,omitempty"`
	// Score names the metric that selects the best version; empty for the model's default.
	Score string `json:"score,omitempty"`
	// Patience is the number of consecutive validations without improvement after which training stops. 0 disables
	// early stopping.
	Patience int `json:"patience,omitempty"`
	// From is the model.Trained or model.Exported of a warm start; empty to train from scratch.
	From json.RawMessage `json:"from,omitempty"`
	// OptimizerState specifies whether a warm start also restores the optimizer state. Nil restores it if the optimizer
	// is the same.
	OptimizerState *bool `json:"optimizer_state,omitempty"`
	// Again makes a warm start also train on data that the earlier model was trained on.
	Again bool `json:"again,omitempty"`
	// ChangedData chooses what a warm start does with records that differ from those that the model has learned. If it is
	// empty, the job fails unless the data decides that.
	ChangedData string `json:"changed_data,omitempty"`
	// Learned lists records that the job treats as learned, although its base model does not list their files. The
	// coordinators set it.
	Learned *Learned `json:"learned,omitempty"`
	// Refit is the model that this job repeats on more data, or nil.
	Refit *model.Trained `json:"refit,omitempty"`
	// Fork is nil unless the job was forked from another job with a change.
	Fork *Fork `json:"fork,omitempty"`
	// StopAfter, if not 0, is the last training step.
	StopAfter uint64 `json:"stop_after,omitempty"`
	// VerifyVersions keeps a running digest of every version in the checkpoints.
	VerifyVersions bool `json:"verify_versions,omitempty"`
	// EarlierEpochs is dataloader.Plan.EarlierEpochs. A warm start sets it.
	EarlierEpochs uint64 `json:"-"`
	// Environment holds variables for the program of a custom model. The agent applies them.
	Environment map[string]string `json:"environment,omitempty"`
}

// DecodeTrain decodes the settings of a training job, and fits its learning rate schedules to the length of the job. It
// returns an error for settings that cannot be combined. The output files of other steps must have been replaced with paths.
func DecodeTrain(encoded string) (TrainConfig, error) {
	var c TrainConfig
	if err := json.Unmarshal([]byte(encoded), &c); err != nil {
		return c, fmt.Errorf("decode the training settings: %w", err)
	}
	if c.Catalog != nil {
		c.Model.Catalog = &c.Catalog.CatalogSpec
	}
	c.Data.Schema.Group = c.Model.GroupColumn(c.Data.Schema, c.Data.Schema.Group)
	if v := c.Validation; v != nil {
		v.Schema.Group = c.Model.GroupColumn(c.Data.Schema, v.Schema.Group)
	}
	if err := settings.OfTask(&c, &c.Data).Conflict(); err != nil {
		return c, err
	}
	if c.Refit != nil {
		if err := c.applyRefit(); err != nil {
			return c, err
		}
	}
	if plan := c.Plan(0); plan.Validate() == nil {
		for _, o := range []*optim.Spec{&c.Optimizer, &c.Table.Optimizer} {
			o.Schedule = o.Schedule.Over(c.ScheduleSteps())
		}
	}
	err := c.applyFork()
	return c, err
}

// SetData replaces the dataset of decoded settings. A schedule that spans the job is fitted to its new length.
func (c *TrainConfig) SetData(data dataloader.Dataset) {
	steps := c.ScheduleSteps()
	c.Data = data
	for _, o := range []*optim.Spec{&c.Optimizer, &c.Table.Optimizer} {
		open := o.Schedule
		open.Steps = 0
		if open.Over(steps) == o.Schedule {
			o.Schedule = open.Over(c.ScheduleSteps())
		}
	}
}

// Plan returns the assignment of records to replicas and training steps.
func (c *TrainConfig) Plan(seed uint64) dataloader.Plan {
	batch := c.Batch * max(c.Accumulate, 1)
	if c.Data.Stream != nil { // Only the size of a step is known in advance; see stream.Layout.
		return dataloader.Plan{Records: endlessRecords, Replicas: c.Replicas, Batch: batch, Epochs: 1, Seed: seed, EarlierEpochs: c.EarlierEpochs}
	}
	return dataloader.Plan{
		Records: c.Data.Records, Replicas: c.Replicas, Batch: batch, Epochs: c.Epochs,
		Seed: seed, InOrder: c.Order == "file", Chunk: c.Data.Chunk(), EarlierEpochs: c.EarlierEpochs, Skips: c.Fork.skips(),
	}
}

// The values of TrainConfig.Mode.
const (
	ModeSync  = "sync"  // Every training step sums the gradients of all replicas.
	ModeLocal = "local" // Replicas train independently, and their parameters are averaged periodically.
	ModeSSP   = "ssp"   // Each gradient is a separate update, with bounded staleness.
	ModeAsync = "async" // Each gradient is a separate update, and replicas never wait.
)

// A job counts training steps, which users see, and versions, which partitions publish. All counts below follow from
// the settings, so every process of a gang computes the same ones.

const (
	// maxPoints is the approximate number of loss values that a job records, which is enough for a chart of any width.
	maxPoints = 2000
	// endlessRecords stands in for the length of a stream. A streaming job records a loss value every streamPointEvery
	// versions.
	endlessRecords   = 1 << 56
	streamPointEvery = 50
	// maxValidations is the default number of validations. There are fewer if they would read more than
	// 1/validationWork as many records as training does.
	maxValidations = 20
	validationWork = 4
)

// PerVersion returns the number of training steps per version.
func (c *TrainConfig) PerVersion() uint64 {
	if c.Mode == ModeLocal {
		return uint64(max(c.AverageEvery, 1))
	}
	return 1
}

// Versions returns the number of versions that the job produces, unless it stops early.
func (c *TrainConfig) Versions() uint64 {
	plan := c.Plan(0)
	if plan.Validate() != nil {
		return 0
	}
	return (plan.Steps() + c.PerVersion() - 1) / c.PerVersion()
}

// VersionsOf returns the version at which the job pauses after 1/fraction of its length, or Versions if fraction is 0.
// With validation, it rounds up to a version that is scored anyway, because an extra score could change which version
// is finally selected.
func (c *TrainConfig) VersionsOf(fraction uint32) uint64 {
	all := c.Versions()
	if fraction == 0 {
		return all
	}
	interval := max(c.ScoreEvery(), 1) * uint64(fraction)
	return min((all+interval-1)/interval*max(c.ScoreEvery(), 1), all)
}

// RecordsEveryStep reports whether the job records the exact loss and the gradient norm of every training step.
func (c *TrainConfig) RecordsEveryStep() bool {
	isSync := c.Mode != ModeLocal && c.Mode != ModeSSP && c.Mode != ModeAsync
	return isSync && c.Data.Stream == nil && c.Model.Trees == nil
}

// PointEvery returns the number of versions between recorded learning rates and, unless the job records every step, loss
// values: 1, 2, 5, 10 and so on.
func (c *TrainConfig) PointEvery() uint64 {
	if c.Data.Stream != nil {
		return streamPointEvery
	}
	for unit := uint64(1); ; unit *= 10 {
		for _, factor := range [...]uint64{1, 2, 5} {
			if every := factor * unit; c.Versions() <= every*maxPoints {
				return every
			}
		}
	}
}

// ScoreEvery returns the number of versions between validations, or 0 without a validation set. The last version is
// always scored.
func (c *TrainConfig) ScoreEvery() uint64 {
	if c.Validation == nil {
		return 0
	}
	if c.ValidateEvery > 0 {
		return max(uint64(c.ValidateEvery)/c.PerVersion(), 1)
	}
	affordable := c.Data.Records * c.Epochs / (validationWork * max(c.Validation.Records, 1))
	times := uint64(min(max(affordable, 2), maxValidations))
	return max((c.Versions()+times-1)/times, 1)
}
