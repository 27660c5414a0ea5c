package cli

import (
	"os"
	"runtime"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weir-ml/weir/agent"
	"github.com/weir-ml/weir/workflow"
)

// deviceFlags say what a node offers, and by what steps ask for it.
type deviceFlags struct {
	cpus    uint16
	memory  string
	gpus    int
	devices []string
	labels  []string
}

func (f *deviceFlags) register(flags *pflag.FlagSet) {
	flags.Uint16Var(&f.cpus, "cpus", 0, "number of CPUs available to tasks (default: all CPUs available to the agent)")
	flags.StringVar(&f.memory, "memory", "", "memory available to tasks, such as 60GiB (default: all memory available to the agent)")
	flags.IntVar(&f.gpus, "gpus", -1, "number of GPUs available to tasks; -1 detects them and honors CUDA_VISIBLE_DEVICES; 0 disables GPU scheduling and isolation, so every task sees all GPUs")
	flags.StringArrayVar(&f.devices, "device", nil, "custom device available to tasks, such as an FPGA, as NAME=COUNT (repeatable)")
	flags.StringArrayVar(&f.labels, "label", nil, "node label as NAME=VALUE, for use in a step's 'where' setting (repeatable); the label 'only=serving' reserves the node for serving")
}

// apply fills in what the agent offers.
func (f *deviceFlags) apply(cfg *agent.Config) error {
	if f.cpus > 0 {
		cfg.Resources.CpuMillis = 1000 * uint32(f.cpus)
	}
	if f.memory != "" {
		bytes, ok := workflow.ParseSize(f.memory)
		if !ok || bytes < 1 {
			return usageError("--memory: invalid size %q; use a value such as 60GiB", f.memory)
		}
		cfg.Resources.MemoryBytes = uint64(bytes)
	}
	visible, limited := os.LookupEnv("CUDA_VISIBLE_DEVICES")
	found, warnings := agent.FindGPUs(os.DirFS("/"), agent.ListNVIDIA, visible, limited)
	if f.gpus != 0 {
		cfg.DeviceWarnings = warnings
	}
	for _, warning := range cfg.DeviceWarnings {
		cfg.Logger.Warn("GPU discovery is incomplete", "problem", warning)
	}
	switch {
	case f.gpus < 0:
	case f.gpus <= len(found):
		found = found[:f.gpus]
	default:
		found = agent.StatedDevices(agent.KindGPU, f.gpus)
	}
	cfg.Labels = agent.NodeLabels(runtime.GOOS, runtime.GOARCH, found)
	for _, text := range f.devices {
		others, err := agent.ParseDevices(text)
		if err != nil {
			return usageError("--device: %w", err)
		}
		found = append(found, others...)
	}
	for _, text := range f.labels {
		name, value, _ := strings.Cut(text, "=")
		if err := workflow.CheckLabel(name, value); err != nil {
			return usageError("--label: %w", err)
		}
		cfg.Labels[name] = value
	}
	cfg.Devices = found
	return nil
}
