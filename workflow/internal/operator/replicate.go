package operator

import (
	"errors"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// ReplicateConfig holds the settings of the replicate operator, which runs a custom training loop. The script of
// replica 0 can write further outputs as a JSON object to the file $WEIR_OUTPUTS.
type ReplicateConfig struct {
	// Command, Environment, Files and Code are as in CommandConfig. Files are taken from replica 0.
	Command     []string          `json:"command"`
	Environment map[string]string `json:"environment,omitempty"`
	Files       map[string]string `json:"files,omitempty"`
	Code        string            `json:"code,omitempty"`
	// The remaining fields are as in the settings of train.
	Replicas        int     `json:"replicas,omitempty"`
	Partitions      int     `json:"partitions,omitempty"`
	Workers         int     `json:"workers,omitempty"`
	Servers         int     `json:"servers,omitempty"`
	Copies          int     `json:"copies,omitempty"`
	Rebalance       *bool   `json:"rebalance,omitempty"`
	CheckpointEvery int     `json:"checkpoint_every,omitempty"`
	CheckpointKeep  int     `json:"checkpoint_keep,omitempty"`
	ClipNorm        float64 `json:"clip_norm,omitempty"`
	NonFinite       string  `json:"non_finite,omitempty"`

	TransferPrecision      string `json:"transfer_precision,omitempty"`
	InstructionSet         string `json:"instruction_set,omitempty"`
	CheckpointEveryWritten bool   `json:"checkpoint_every_written,omitempty"`
	CheckpointHistory      bool   `json:"checkpoint_history,omitempty"`
	CheckpointIntervalMS   int64  `json:"checkpoint_interval,omitempty"`
	// AcceptLostState is as in CommandConfig.
	AcceptLostState bool `json:"accept_lost_state,omitempty"`
	// A skipped step of a Fork runs and keeps its number, but its gradient is discarded.
	Fork *Fork `json:"fork,omitempty"`
}

// Loop is the part of a training job's settings that the script declares.
type Loop struct {
	Optimizer optim.Spec `json:"optimizer"`
	// Steps is the number of training steps of each replica.
	Steps int `json:"steps"`
}

// MaxLoopSteps bounds Loop.Steps, so that the number of records, steps times replicas, fits in an int.
const MaxLoopSteps = 1 << 40

// Training returns the settings of the equivalent training job. Each step of a replica counts as one record, regardless
// of its real batch size.
func (c *ReplicateConfig) Training(l Loop, layout *model.Layout, by edition.Edition) (TrainConfig, error) {
	if l.Steps < 1 || l.Steps > MaxLoopSteps {
		return TrainConfig{}, fmt.Errorf("the script declares %d training steps; the step count must be between 1 and 2^40", l.Steps)
	}
	if err := l.Optimizer.Validate(); err != nil {
		return TrainConfig{}, err
	}
	if len(layout.Tensors) == 0 {
		return TrainConfig{}, errors.New("the script has no parameters to train")
	}
	config := TrainConfig{
		Data:      dataloader.Dataset{Records: l.Steps * c.Replicas, Schema: model.Schema{Edition: by}},
		Model:     model.Spec{Program: &model.Program{Command: c.Command, Folder: c.Code, Layout: layout}},
		Optimizer: l.Optimizer, Mode: ModeSync, Batch: 1, Epochs: 1, Order: "file",
		Replicas: c.Replicas, Partitions: c.Partitions, Workers: c.Workers, Servers: c.Servers, Copies: c.Copies,
		CheckpointEvery: c.CheckpointEvery, CheckpointKeep: c.CheckpointKeep, ClipNorm: c.ClipNorm, NonFinite: c.NonFinite,
		CheckpointEveryWritten: c.CheckpointEveryWritten, CheckpointIntervalMS: c.CheckpointIntervalMS, TransferPrecision: c.TransferPrecision,
	}
	config.Optimizer.Schedule = config.Optimizer.Schedule.Over(uint64(l.Steps))
	if err := settings.OfTask(c, &config.Data).Conflict(); err != nil {
		return config, err
	}
	if c.Fork == nil {
		return config, nil
	}
	config.Fork = &Fork{Earlier: c.Fork.Earlier, Inspect: c.Fork.Inspect, Debug: c.Fork.Debug}
	return config, c.Fork.normalize()
}

var replicateOutputs = []Output{
	{Name: "model", Kind: Trained, Doc: "Trained parameters."},
	{Name: "digest", Kind: Text, Doc: "Digest of all parameters. Identical training jobs produce the same digest."},
	{Name: "loss", Kind: Number, Doc: "Mean loss of the last training step, if the script reports it."},
	{Name: "versions", Kind: Integer, Doc: "Number of training steps."},
	{Name: "skipped", Kind: Integer, Doc: "Number of training steps that were skipped; see the 'non_finite' setting."},
}

var _ = register(Operator{
	Name: "replicate", position: 11,
	Traits:  Traits{Trains: true, CustomLoop: true},
	Summary: []string{"{versions} steps", "loss {loss}"},
	Doc: "Run a training script that has its own training loop and data loading. The script runs once per replica, " +
		"and weir.DistributedOptimizer or weir.kv() aggregates the replicas' updates on sharded parameter servers. " +
		"After a failure, a restarted script resumes at the training step that the other replicas have reached. See docs/guides/custom-loops.md.",
	Settings: ObjectOf(
		Setting{Name: "command", Required: true, Type: Type{Kind: List, Items: &Type{Kind: Text, JSON: true}, AtLeast: 1}, Doc: "Program and arguments, such as [python3, loop.py]. The command is not run in a shell."},
		Setting{Name: "environment", Type: Type{Kind: Map, Items: &Type{Kind: Text, JSON: true}}, Doc: "Environment variables, in addition to PATH, HOME, LANG and TZ."},
		Setting{Name: "files", Type: Type{Kind: Map, Items: &Type{Kind: Text}, AtMost: 1000}, Doc: "Files and directories that the script outputs, such as {network: net.onnx}. They are taken from replica 0. An export step can register such a file as a model."},
		Setting{Name: "code", Type: Type{Kind: Text}, Doc: "Directory to copy into the script's work directory, relative to the workflow file. It works like the 'code' setting of the command operator. Default: the workflow's directory."},
		gangSetting("replicas"), gangSetting("partitions"), gangSetting("workers"), gangSetting("servers"), gangSetting("copies"), gangSetting("rebalance"),
		gangSetting("checkpoint_every"), gangSetting("checkpoint_interval"), gangSetting("checkpoint_keep"), gangSetting("checkpoint_history"),
		gangSetting("clip_norm"), gangSetting("non_finite"), gangSetting("transfer_precision"), instructionSetSetting, forkSetting,
		Setting{
			Name: "accept_lost_state", Since: edition.LostState, Early: true, Type: Type{Kind: Boolean},
			Doc: "Continue with a note instead of failing if a resumed loop has lost state, such as the position of a DataLoader. " +
				"A retry that adds this setting keeps the checkpoint.",
		},
	),
	Outputs:     replicateOutputs,
	OpenOutputs: true,
	Gang:        []Place{{Role: weirv1.Role_ROLE_WORKER, Count: "workers"}, {Role: weirv1.Role_ROLE_PS, Count: "servers"}},
	Retries:     1, Restarts: 10, rule: replicateRule,
})

func replicateRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	if setting, problem := combinationRule(config, with); problem != "" {
		return setting, problem
	}
	files, _ := config["files"].(map[string]any)
	for _, output := range replicateOutputs {
		if _, collides := files[output.Name]; collides {
			return "files", fmt.Sprintf("files: the training job has its own output %q; give the file another name, such as %[1]s_file", output.Name)
		}
	}
	return gangRule(config, with, syntax.ToUint64(config["replicas"]), "replicas")
}
