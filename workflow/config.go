package workflow

import (
	"encoding/json"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// SplitConfig holds the settings of the split operator.
type SplitConfig struct {
	// Data is a file, directory or glob; see dataloader.FormatOf.
	Data string `json:"data"`
	// Read overrides what is inferred about the files.
	Read dataloader.ReadOptions `json:"read,omitzero"`
	// Header names the columns of CSV files without a header row.
	Header []string `json:"header,omitempty"`
	// Label is the column to predict. Other columns are numeric features, unless they are ignored or categorical.
	Label string `json:"label"`
	// Predict is "class" or "number". Empty means classes, unless the label has many distinct numbers, which is an
	// error.
	Predict string `json:"predict,omitempty"`
	// Classes are the values of the label. A record with any other value is invalid.
	Classes []string `json:"classes,omitempty"`
	// Test is the path or glob of a separate test set.
	Test string `json:"test,omitempty"`
	// Holdout is the fraction of the records that forms the test set, in [0, 1).
	Holdout float64 `json:"holdout,omitempty"`
	// HoldOut selects those records: "random" or "last".
	HoldOut string `json:"hold_out,omitempty"`
	// Validation is the fraction of the records that forms the validation set; 0 for none.
	Validation float64 `json:"validation,omitempty"`
	// Threshold converts a numeric label into two classes.
	Threshold *float32 `json:"threshold,omitempty"`
	// Ignore lists the columns that are not features.
	Ignore []string `json:"ignore,omitempty"`
	// Zone is the time zone of the time functions in Categories.
	Zone string `json:"zone,omitempty"`
	// Categories are the categorical features; see model.ParseCategory.
	Categories []string `json:"categories,omitempty"`
	// Missing specifies the imputation of missing numbers by column; see dataloader.Description.
	Missing map[string]string `json:"missing,omitempty"`
	// MissingValues are the strings that mark a missing value; nil for the default list.
	MissingValues []string `json:"missing_values,omitzero"`
	// MissingIndicator adds features that mark the imputed values.
	MissingIndicator bool `json:"missing_indicator,omitempty"`
	// Normalize is "standard" (mean 0 and standard deviation 1 over the training set), "together" (the same over all
	// features jointly) or "none".
	Normalize string `json:"normalize,omitempty"`
	// Robust stands for normalize: robust. Coordinators of earlier releases check the settings again when a step starts;
	// they pass an unknown setting on, but reject an unknown choice.
	Robust bool `json:"robust,omitempty"`
	// BadRecords is the maximum number of unreadable records to skip.
	BadRecords int `json:"bad_records,omitempty"`
}

// Config holds the settings of a training job, with references resolved and defaults filled in.
type TrainConfig struct {
	Data      dataloader.Dataset `json:"data"`
	Model     model.Spec         `json:"model"`
	Optimizer optim.Spec         `json:"optimizer"`
	// Table configures the embedding table of the categorical features.
	Table shard.TableSpec `json:"table,omitzero"`
	// Replicas is R, the number of logical data-parallel workers. It affects the result.
	Replicas int `json:"replicas,omitempty"`
	// Partitions is P, the number of slices of the parameters. It can affect the result.
	Partitions int `json:"partitions,omitempty"`
	// Workers and Servers are the numbers of processes. They do not affect the result.
	Workers int `json:"workers,omitempty"`
	Servers int `json:"servers,omitempty"`
	// Copies is the number of servers that hold each partition; 0 leaves the choice to CopiesWanted.
	Copies int `json:"copies,omitempty"`
	// ModelParallel shards the model of every replica.
	ModelParallel model.Parallel `json:"model_parallel,omitzero"`
	// Batch is the number of records per replica and training step.
	Batch int `json:"batch,omitempty"`
	// Epochs is the number of passes over the data.
	Epochs int `json:"epochs,omitempty"`
	// Order is the order of the records in an epoch: "shuffled" or "file".
	Order string `json:"order,omitempty"`
	// CheckpointEvery is the number of training steps between checkpoints. Checkpoints are also written on a timer and
	// after the last step.
	CheckpointEvery int `json:"checkpoint_every,omitempty"`
	// CheckpointKeep is the number of recent checkpoints to keep.
	CheckpointKeep int `json:"checkpoint_keep,omitempty"`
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
	// DoubleAfter enables speculative execution: a worker also computes the replicas of others that take this many
	// times as long as its own. 0 disables it.
	DoubleAfter float64 `json:"double_after,omitempty"`
	// Codec is the gradient compression: "none" (or empty), "fp16", "bf16", "int8" or "topk".
	Codec string `json:"codec,omitempty"`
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
	// VerifyVersions keeps a running digest of every version in the checkpoints.
	VerifyVersions bool `json:"verify_versions,omitempty"`
	// EarlierEpochs is dataloader.Plan.EarlierEpochs. A warm start sets it.
	EarlierEpochs uint64 `json:"-"`
}

// DecodeConfig decodes the settings of a training job, and fits its learning rate schedules to the length of the job.
func DecodeTrain(settings string) (TrainConfig, error) {
	var c TrainConfig
	if err := json.Unmarshal([]byte(settings), &c); err != nil {
		return c, fmt.Errorf("decode the training settings: %w", err)
	}
	if plan := c.Plan(0); plan.Validate() == nil {
		for _, o := range []*optim.Spec{&c.Optimizer, &c.Table.Optimizer} {
			o.Schedule = o.Schedule.Over(plan.Steps())
		}
	}
	return c, nil
}

// SetData replaces the dataset of decoded settings. A schedule that spans the job is fitted to its new length.
func (c *TrainConfig) SetData(data dataloader.Dataset) {
	steps := c.Plan(0).Steps()
	c.Data = data
	for _, o := range []*optim.Spec{&c.Optimizer, &c.Table.Optimizer} {
		open := o.Schedule
		if open.Steps = 0; open.Over(steps) == o.Schedule {
			o.Schedule = open.Over(c.Plan(0).Steps())
		}
	}
}

// Plan returns the assignment of records to replicas and training steps.
func (c *TrainConfig) Plan(seed uint64) dataloader.Plan {
	return dataloader.Plan{
		Records: c.Data.Records, Replicas: c.Replicas, Batch: c.Batch, Epochs: c.Epochs,
		Seed: seed, InOrder: c.Order == "file", Chunk: c.Data.Chunk(), EarlierEpochs: c.EarlierEpochs,
	}
}

// The values of Config.Mode.
const (
	ModeSync  = "sync"  // Every training step sums the gradients of all replicas.
	ModeLocal = "local" // Replicas train independently, and their parameters are averaged periodically.
	ModeSSP   = "ssp"   // Each gradient is a separate update, with bounded staleness.
	ModeAsync = "async" // Each gradient is a separate update, and replicas never wait.
)

// EvaluateConfig holds the settings of the evaluate operator.
type EvaluateConfig struct {
	Data  dataloader.Dataset `json:"data"`
	Model model.Trained      `json:"model"`
	// Slices are categorical features (see model.ParseCategory) whose values are also scored separately.
	Slices []string `json:"slices,omitempty"`
}

// ExportConfig holds the settings of the export operator.
type ExportConfig struct {
	Model model.Trained `json:"model"`
	// Name is the model's name in the registry.
	Name string `json:"name"`
	// Alias, if set, is moved to the new version.
	Alias string `json:"alias,omitempty"`
}

// NoCode is the value of the setting "code" that gives a command an empty work directory.
const NoCode = "none"

// CommandConfig holds the settings of the command operator. The command writes its outputs as a JSON object to the file
// $WEIR_OUTPUTS.
type CommandConfig struct {
	// Command is the program and its arguments; no shell is involved.
	Command []string `json:"command"`
	// Environment adds variables to PATH, HOME, LANG and TZ.
	Environment map[string]string `json:"environment,omitempty"`
	// Files maps output names to the files and directories that the command creates.
	Files map[string]string `json:"files,omitempty"`
	// ValueFiles maps file names to contents, which are written to the work directory before the command starts.
	ValueFiles map[string]string `json:"value_files,omitempty"`
	// Code is the directory to copy into the work directory, relative to the workflow file. It is empty for the
	// workflow's directory, or NoCode.
	Code string `json:"code,omitempty"`
	// Processes is the size of the command's gang; 0 for a single process that is not part of one.
	Processes int `json:"processes,omitempty"`
	// Sbatch is set if the program is a Slurm batch script; see Step.job.
	Sbatch bool `json:"sbatch,omitempty"`
}
