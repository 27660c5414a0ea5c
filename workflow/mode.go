package workflow

// Defaults of the settings that are specific to a mode.
const (
	defaultAverageEvery = 8
	defaultStaleness    = 4
)

// modeRule fills in the settings of the training mode, and rejects settings that the mode does not support. optimizer
// is nil if it comes from another step.
func modeRule(config, optimizer map[string]any) (setting, problem string) {
	mode, _ := config["mode"].(string)
	for _, specific := range []struct {
		setting, mode string
		fallback      int
	}{{"average_every", ModeLocal, defaultAverageEvery}, {"staleness", ModeSSP, defaultStaleness}} {
		_, given := config[specific.setting]
		switch {
		case given && mode != specific.mode:
			return specific.setting, "'" + specific.setting + "' applies only to mode '" + specific.mode + "'"
		case !given && mode == specific.mode:
			config[specific.setting] = specific.fallback
		}
	}
	if config["codec"] == "topk" && mode != ModeSSP && mode != ModeAsync {
		return "codec", "codec 'topk' requires mode 'ssp' or 'async', because it delays part of each gradient and a failure would change the result; change the mode, or use codec 'fp16', 'bf16' or 'int8'"
	}
	_, clips := config["clip_norm"]
	switch mode {
	case ModeLocal:
		if clips {
			return "clip_norm", "clip_norm is not supported in mode 'local', which has no global gradient"
		}
		switch name := optimizer["name"]; name {
		case "adagrad", "ftrl":
			return "optimizer.name", name.(string) + " accumulates state over the whole training job, but mode 'local' resets the optimizer after every average; use sgd, momentum or adam"
		}
	case ModeSSP, ModeAsync:
		_, doubles := config["double_after"]
		switch {
		case doubles:
			return "double_after", "speculate_after has no effect in mode '" + mode + "', where workers do not wait for each other"
		case clips:
			return "clip_norm", "clip_norm is not supported in mode '" + mode + "', which has no global gradient"
		case config["non_finite"] == "skip":
			return "non_finite", "'non_finite: skip' is not supported in mode '" + mode + "', where the partitions are updated independently"
		case config["verify_versions"] == true:
			return "verify_versions", "verify_versions is not supported in mode '" + mode + "', which is not deterministic"
		}
	}
	return "", ""
}
