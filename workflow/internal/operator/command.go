package operator

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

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
	// Links maps paths in the work directory to the files and directories that appear there.
	Links map[string]string `json:"links,omitempty"`
	// Code is the directory to copy into the work directory, relative to the workflow file. It is empty for the
	// workflow's directory, or NoCode.
	Code string `json:"code,omitempty"`
	// Processes is the minimum size of the command's gang; 0 for a single process that is not part of one.
	Processes int `json:"processes,omitempty"`
	// Checkpoints is SharedCheckpoints, or empty if each process has its own checkpoint directory.
	Checkpoints string `json:"checkpoints,omitempty"`
	// RankFiles is the setting rank_files, or empty for its default.
	RankFiles string `json:"rank_files,omitempty"`
	// Reproducible makes the agent verify and resume a PyTorch script. It implies SharedCheckpoints.
	Reproducible bool `json:"reproducible,omitempty"`
	// AcceptLostState lets a script continue after a restore that has lost state.
	AcceptLostState bool `json:"accept_lost_state,omitempty"`
	// InstructionSet pins the kernels of a reproducible command. If it is empty, the libraries choose.
	InstructionSet string `json:"instruction_set,omitempty"`
	// Fork is the history of a forked script, or nil.
	Fork *ScriptHistory `json:"fork,omitempty"`
	// StallMS is the setting "stall" in milliseconds; see Step.stall_ms.
	StallMS int64 `json:"stall,omitempty"`
	// MLflow gives the command the address and token with which the MLflow client logs to its run.
	MLflow bool `json:"mlflow,omitempty"`
	// Sbatch is set if the program is a Slurm batch script; see Step.job.
	Sbatch bool `json:"sbatch,omitempty"`
}

// SharedCheckpoints is the value of CommandConfig.Checkpoints that makes the whole directory of the whole gang a
// checkpoint.
const SharedCheckpoints = "shared"

var _ = register(Operator{
	Name: "command", position: 6,
	Traits: Traits{RunsCommand: true},
	Doc: "Run a program. To produce outputs, write a JSON object to the file $WEIR_OUTPUTS. " +
		"To log metrics, append lines such as {\"step\": 10, \"loss\": 0.3} to the file $WEIR_METRICS. " +
		"To save a checkpoint, move finished files into the directory $WEIR_CHECKPOINTS with an atomic rename; " +
		"they are restored when the program is restarted.",
	Settings: ObjectOf(
		Setting{Name: "command", Required: true, Type: Type{Kind: List, Items: &Type{Kind: Text, JSON: true}, AtLeast: 1}, Doc: "Program and arguments. The command is not run in a shell."},
		Setting{Name: "environment", Type: Type{Kind: Map, Items: &Type{Kind: Text, JSON: true}}, Doc: "Environment variables, in addition to PATH, HOME, LANG and TZ."},
		Setting{Name: "files", Type: Type{Kind: Map, Items: &Type{Kind: Text}, AtMost: 1000}, Doc: "Files and directories that the command outputs, such as {table: out/clean.parquet}. A pattern such as table.* selects the one file that matches. A step that references the output, here ${steps.NAME.table}, receives a path on its own node."},
		valueFilesSetting, linksSetting, mlflowSetting,
		Setting{Name: "code", Type: Type{Kind: Text}, Doc: "Directory to copy into the command's work directory, relative to the workflow file, or 'none' for an empty work directory. In a Git repository, tracked files and untracked files that are not ignored are copied. Elsewhere, all files except dotfiles are copied. The workflow file, credential files and Weir's own directories are excluded. More than 64 MiB is an error. Each command has a separate work directory, which is deleted afterward. Default: the workflow's directory."},
		Setting{Name: "processes", Early: true, Type: Type{Kind: Elastic, Range: Between(1, 4096)}, Doc: "Number of processes to run together (gang scheduling), on one or more nodes. They find each other through RANK, WORLD_SIZE, MASTER_ADDR and MASTER_PORT, as torch.distributed expects. They start together; if one is lost, all restart from the last checkpoint. Outputs and files are taken from rank 0, with the shards of all ranks; see 'rank_files'. A range such as 2..8 makes the gang elastic: it starts with as many processes as fit, and changes its size by restarting from its checkpoint. See docs/guides/distributed-scripts.md."},
		Setting{Name: "checkpoints", Early: true, Type: OneOf(SharedCheckpoints), Doc: "With 'shared', $WEIR_CHECKPOINTS is one directory for all processes on a node, at the same path on every node and start. A checkpoint has all files of all nodes, and Weir deletes none of them. Use it for Hugging Face Trainer, Lightning, Accelerate and FSDP. Default: each process has its own directory, and that of rank 0 is restored for all; a restart fails if other ranks had files of their own."},
		rankFilesSetting,
		reproducibleSetting, startOverSetting, acceptLostStateSetting, instructionSetSetting, commandForkSetting,
		Setting{Name: "stall", Early: true, Type: Type{Kind: Duration, Range: Between(1000, 30*24*3_600_000)}, Doc: "Restart the command if none of its processes writes a metric, a log line or a checkpoint for this long, such as 10m. The run names the rank that differs from the others, with its stack. Each stall counts as a restart. Default: a gang that is idle for 10m is reported, but not restarted. See docs/guides/gang-recovery.md."},
		Setting{Name: "sbatch", Early: true, Type: Type{Kind: Boolean}, Doc: "Run the program as a Slurm batch script, whose path is relative to the workflow file. Its #SBATCH directives set the step's nodes, resources and time limit, unless the step sets them. The script receives the SLURM_* variables and starts its tasks with srun. See docs/guides/slurm.md."},
	),
	rule:        commandRule,
	OpenOutputs: true,
	Gang:        []Place{{Role: weirv1.Role_ROLE_COMMAND, Count: "processes"}},
})

var valueFilesSetting = Setting{
	Name: "value_files", Type: Type{Kind: Map, Items: &Type{Kind: Text, JSON: true}, AtMost: 1000},
	Doc: "Values that are written to files in the command's work directory before it starts, such as " +
		`{ids.json: "${steps.list.ids}"}. A string is written as it is, and any other value as JSON. ` +
		"Use it for values that may exceed the system's limit for an argument or variable, 128 KiB on Linux.",
}

func commandRule(config map[string]any, node *syntax.Node) (setting, problem string) {
	if config["checkpoints"] != nil && config["sbatch"] == true {
		return "checkpoints", "checkpoints: a Slurm batch script cannot share its checkpoint directory; " +
			"remove the setting, or use 'processes' instead of 'sbatch'"
	}
	if setting, problem := reproducibleRule(config); problem != "" {
		return setting, problem
	}
	if setting, problem := rankFilesRule(config); problem != "" {
		return setting, problem
	}
	if setting, problem := mlflowRule(config); problem != "" {
		return setting, problem
	}
	if setting, problem := linksRule(config); problem != "" {
		return setting, problem
	}
	return valueFilesRule(config, node)
}

// valueFilesRule rejects keys of value_files that are not plain file names.
func valueFilesRule(config map[string]any, _ *syntax.Node) (setting, problem string) {
	files, _ := config[valueFilesSetting.Name].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
			return valueFilesSetting.Name, fmt.Sprintf("value_files: %q is not a file name; write a name without '/', such as ids.json", name)
		}
	}
	return "", ""
}
