package operator

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var optimizerType = optimizerOf("sgd", "momentum", "adagrad", "adam", "ftrl")

// optimizerOf returns the type of an optimizer whose name is one of names.
func optimizerOf(names ...string) Type {
	return ObjectOf(
		Setting{Name: "name", Required: true, Type: OneOf(names...), Doc: "Optimization algorithm."},
		Setting{Name: "rate", Alias: "learning_rate", Required: true, Type: Type{Kind: Number, Range: greaterThan(0)}, Doc: "Learning rate."},
		Setting{Name: "momentum", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "Momentum factor, for the momentum optimizer only. Default: 0.9."},
		Setting{Name: "beta1", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "For adam: decay rate of the running mean of the gradient. Default: 0.9."},
		Setting{Name: "beta2", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "For adam: decay rate of the running mean of the squared gradient. Default: 0.999."},
		Setting{Name: "epsilon", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "Term that prevents division by zero. Default: 1e-10 for adagrad, 1e-8 for adam."},
		Setting{Name: "beta", Type: Type{Kind: Number, Range: greaterThan(0)}, Doc: "For ftrl: smoothing term that limits the initial learning rates. Default: 1."},
		Setting{Name: "l1", Type: Type{Kind: Number, Range: AtLeast(0)}, Doc: "L1 regularization strength, which drives unimportant parameters to exactly 0. For ftrl, a parameter stays 0 until its accumulated gradient exceeds this value. Default: 0."},
		Setting{Name: "l2", Type: Type{Kind: Number, Range: AtLeast(0)}, Doc: "L2 regularization strength: the weight of half the sum of the squared parameters in the loss. Default: 0."},
		Setting{Name: "weight_decay", Type: Type{Kind: Number, Range: AtLeast(0)}, Doc: "Decoupled weight decay: in each training step, every parameter decays toward 0 by this value times the learning rate, regardless of its gradient. With adam, this is AdamW."},
		Setting{Name: "schedule", Type: scheduleType, Doc: "Learning rate schedule."},
	)
}

var scheduleType = ObjectOf(
	Setting{Name: "name", Default: "constant", Type: OneOf("constant", "step", "cosine", "inverse_sqrt"), Doc: "Decay of the learning rate after the warmup."},
	Setting{Name: "warm_up", Type: Type{Kind: Integer, Range: Between(0, 1<<31)}, Doc: "Warmup: number of training steps over which the learning rate rises linearly to its full value."},
	Setting{Name: "steps", Type: Type{Kind: Integer, Range: Between(1, 1<<31)}, Doc: "For the 'step' schedule: number of training steps between decays. For the 'cosine' schedule: number of training steps until the learning rate reaches 0, by default the length of the training job."},
	Setting{Name: "factor", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "For the 'step' schedule: factor by which the learning rate is multiplied at each decay. Default: 0.1."},
)

// optimizerRule fills in the defaults of an optimizer, and rejects settings that it does not have. It skips an
// optimizer whose name comes from another step; the task validates it again.
func optimizerRule(optimizer map[string]any) (setting, problem string) {
	name, _ := optimizer["name"].(string)
	defaults, known := optim.Settings(name)
	if !known {
		return "", ""
	}
	for _, setting := range []string{"momentum", "beta1", "beta2", "epsilon", "beta"} {
		_, isSet := optimizer[setting]
		defaultValue, supported := defaults[setting]
		switch {
		case isSet && !supported:
			return "optimizer." + setting, optim.UnsupportedSetting(name, setting)
		case supported && !isSet:
			optimizer[setting] = defaultValue
		}
	}
	schedule, _ := optimizer["schedule"].(map[string]any)
	_, isSet := schedule["steps"]
	switch kind := schedule["name"]; {
	case kind == "step" && !isSet:
		return "optimizer.schedule", "the 'step' schedule requires 'steps', the number of training steps between decays of the learning rate"
	case (kind == "constant" || kind == "inverse_sqrt") && isSet:
		return "optimizer.schedule.steps", fmt.Sprintf("the '%s' schedule does not support 'steps'; only the 'step' and 'cosine' schedules do", kind)
	case kind != "step" && schedule["factor"] != nil:
		return "optimizer.schedule.factor", "'factor' applies only to the 'step' schedule"
	}
	var spec optim.Spec
	if json.Unmarshal([]byte(syntax.EncodeJSON(optimizer)), &spec) != nil {
		return "", "" // Some settings come from another step.
	}
	if err := spec.Validate(); err != nil {
		return "optimizer", strings.TrimPrefix(err.Error(), "optimizer: ")
	}
	return "", ""
}

// rowOptimizers are the optimizers of embedding rows.
var rowOptimizers = []string{"sgd", "momentum", "adagrad", "rowwise_adagrad", "adam", "ftrl"}

// tableType is the type of the setting "table", the embedding table.
var tableType = ObjectOf(
	Setting{Name: "optimizer", Type: optimizerOf(rowOptimizers...), Doc: "Optimizer for the embedding rows. rowwise_adagrad stores one accumulator per row, whereas adagrad stores one per value. Default: the optimizer of the other parameters."},
	Setting{Name: "admit_after", Type: Type{Kind: Integer, Range: Between(1, 1<<31)}, Doc: "Number of times a categorical value must occur before a row is allocated for it. Until then, the value is represented by an untrained row. Default: 1."},
	Setting{Name: "expire_after", Type: Type{Kind: Integer, Range: Between(1, 1<<31)}, Doc: "Evict a row that has not been used for this many training steps. The actual time can differ by up to one eighth. Default: never."},
	Setting{Name: "precision", Type: OneOf("fp32", "fp16", "bf16"), Doc: "Numeric precision of the rows. fp16 and bf16 halve their memory and use deterministic stochastic rounding, which changes the result. The optimizer state keeps full precision. Default: fp32."},
	Setting{Name: "memory", Type: Type{Kind: Size, Range: AtLeast(1 << 20)}, Doc: "Memory limit for all rows on all parameter servers together, such as 2GiB. A job that exceeds it fails with an error; rows are never dropped to fit. Default: no limit."},
	Setting{Name: "disk", Type: Type{Kind: Boolean}, Doc: "Spill the least recently used rows to the local disks of the parameter servers when they do not fit in memory. Requires the 'memory' setting; a spilled row still uses about 10 bytes of memory. Spilling does not change the result."},
)

// tableRule validates the settings of the embedding table, and fills in the defaults of its optimizer.
func tableRule(config any) (setting, problem string) {
	table, _ := config.(map[string]any)
	if table["disk"] == true && table["memory"] == nil {
		return "table.disk", "table.disk requires table.memory, the amount of memory that the rows can use"
	}
	optimizer, ok := table["optimizer"].(map[string]any)
	if !ok {
		return "", ""
	}
	if setting, problem = optimizerRule(optimizer); problem != "" && setting != "" {
		return "table." + setting, problem
	}
	return setting, problem
}
