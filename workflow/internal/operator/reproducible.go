package operator

import (
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
)

// ScriptHistory is the setting "fork" of a reproducible command.
type ScriptHistory struct {
	SkipSteps  []dataloader.StepRange `json:"skip_steps,omitempty"`
	RateScales []RateScale            `json:"rate_scales,omitempty"`
	// Numbering is 2 if steps are counted as in encoding.ScriptNumbering, and 0 or 1 if they are counted as before it.
	Numbering int `json:"numbering,omitempty"`
}

// RateScale multiplies all learning rates of a script in the steps after one step.
type RateScale struct {
	After  uint64  `json:"after"`
	Factor float64 `json:"factor"`
}

var reproducibleSetting = Setting{
	Name: "reproducible", Early: true, Type: Type{Kind: Boolean},
	Doc: "Make a PyTorch script deterministic, resume it exactly after a failure, and verify the steps that it repeats. " +
		"Such a step can be forked at any training step. It implies 'checkpoints: shared'. See docs/guides/reproducible-scripts.md.",
}

var startOverSetting = Setting{
	Name: "start_over_within", Early: true, Type: Type{Kind: Duration, Range: Between(0, 30*24*3_600_000)},
	Doc: "After a restore that has lost state, a reproducible script starts over once if the steps up to its checkpoint " +
		"took less than this. Otherwise it fails, and keeps its checkpoint. With 0, it never starts over. Default: 10m.",
}

var acceptLostStateSetting = Setting{
	Name: "accept_lost_state", Since: edition.LostState, Early: true, Type: Type{Kind: Boolean},
	Doc: "Continue instead of failing if a restore has lost state, such as the position in the data, and the script does not start over. " +
		"The run of a reproducible script is then marked as not exact. A retry that adds this setting keeps the checkpoint.",
}

var commandForkSetting = func() Setting {
	step := Type{Kind: Integer, Range: Between(0, MaxLoopSteps)}
	listOf := func(t Type) Type { return Type{Kind: List, Items: &t, AtMost: MaxForkItems} }
	return Setting{
		Name: "fork", Optional: true,
		Doc: "The history of a forked script. 'weir run fork' writes it, so that the workflow alone reproduces the result.",
		Type: ObjectOf(
			Setting{Name: "skip_steps", Doc: "Training steps whose updates are left out.", Type: listOf(ObjectOf(
				Setting{Name: "first", Required: true, Type: step, Doc: "First step."},
				Setting{Name: "last", Required: true, Type: step, Doc: "Last step."},
			))},
			Setting{Name: "rate_scales", Doc: "Changes of all learning rates. Their factors multiply.", Type: listOf(ObjectOf(
				Setting{Name: "after", Required: true, Type: step, Doc: "Last step without the change."},
				Setting{Name: "factor", Required: true, Type: Type{Kind: Number, Range: AtLeast(0)}, Doc: "Factor of the rates."},
			))},
			Setting{
				Name: "numbering", Unlisted: true, Type: Type{Kind: Integer, Range: Between(1, 2)},
				Doc: "How the parent counted its training steps: 1 as in release 1.1.0, or 2 as in later releases. Default: 1.",
			},
		),
	}
}()

// reproducibleRule rejects the settings with which a command cannot be reproducible.
func reproducibleRule(config map[string]any) (setting, problem string) {
	isReproducible := config["reproducible"] == true
	processes, _ := config["processes"].(string)
	switch {
	case !isReproducible && config["fork"] != nil:
		return "fork", "fork: only a reproducible command applies it; add 'reproducible: true'"
	case !isReproducible && config["instruction_set"] != nil:
		return "instruction_set", "instruction_set: only a reproducible command applies it; add 'reproducible: true'"
	case !isReproducible && config["start_over_within"] != nil:
		return "start_over_within", "start_over_within: only a reproducible command applies it; add 'reproducible: true'"
	case isReproducible && config["sbatch"] == true:
		return "reproducible", "reproducible: a Slurm batch script cannot share its checkpoint directory; use 'processes' instead of 'sbatch'"
	case isReproducible && strings.Contains(processes, ".."):
		return "processes", "processes: an elastic size changes the batches, so the result cannot be reproducible; use a fixed number"
	}
	return "", ""
}
