package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weir-ml/weir/agent"
	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/engine/kubernetes"
	"github.com/weir-ml/weir/agent/engine/kubernetes/apiserver"
	"github.com/weir-ml/weir/agent/engine/slurm"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

func registerLimitFlags(flags *pflag.FlagSet, cfg *agent.Config) {
	cfg.LogLimitBytes = agent.DefaultLogLimitBytes
	flags.Var((*logLimitFlag)(&cfg.LogLimitBytes), "log-limit",
		"maximum stored size of a task's log; longer logs keep only their head and tail; 0 for no limit")
	flags.DurationVar(&cfg.EvictAfter, "evict-after", agent.DefaultEvictAfter,
		"if the --dir disk stays full for this long, evict the task that uses the most scratch space; 0 disables eviction")
}

// logLimitFlag is a size in bytes.
type logLimitFlag int64

func (f *logLimitFlag) Type() string { return "size" }

func (f *logLimitFlag) String() string { return humanize.Bytes(uint64(*f)) }

func (f *logLimitFlag) Set(text string) error {
	bytes, ok := workflow.ParseSize(text)
	if !ok || (bytes != 0 && bytes < agent.MinLogLimitBytes) {
		return errors.New("must be a size of at least 1MiB, such as 256MiB, or 0 for no limit")
	}
	*f = logLimitFlag(bytes)
	return nil
}

// deviceFlags specify a node's resources and labels.
type deviceFlags struct {
	cpus    uint16
	memory  string
	gpus    int
	indexes bool
	passed  []string
	devices []string
	labels  []string
}

func (f *deviceFlags) register(flags *pflag.FlagSet) {
	flags.Uint16Var(&f.cpus, "cpus", 0, "number of CPUs available to tasks (default: all CPUs available to the agent)")
	flags.StringVar(&f.memory, "memory", "", "memory available to tasks, such as 60GiB (default: all memory available to the agent)")
	flags.IntVar(&f.gpus, "gpus", -1, "number of GPUs available to tasks; -1 detects them and honors CUDA_VISIBLE_DEVICES; "+
		"0 disables GPU scheduling and isolation, so every task sees all GPUs")
	flags.BoolVar(&f.indexes, "gpu-indexes", false, "name GPUs in CUDA_VISIBLE_DEVICES by index instead of by UUID, for programs that parse it as integers")
	flags.StringSliceVar(&f.passed, "pass-env", nil,
		"variables of the agent that commands and training programs inherit, such as LD_LIBRARY_PATH,NCCL_* (every run can read them)")
	flags.StringArrayVar(&f.devices, "device", nil, "custom device available to tasks, such as an FPGA, as NAME=COUNT (repeatable)")
	flags.StringArrayVar(&f.labels, "label", nil,
		"node label as NAME=VALUE, for use in a step's 'where' setting (repeatable); the label 'only=serving' reserves the node for serving")
}

// apply overrides the detected resources in cfg, and sets its devices and labels.
func (f *deviceFlags) apply(cfg *agent.Config) error {
	if f.cpus > 0 {
		cfg.Resources.CpuMillis = 1000 * uint32(f.cpus)
	}
	if f.memory != "" {
		bytes, ok := workflow.ParseSize(f.memory)
		if !ok || bytes < 1 {
			return exitcode.Usagef("--memory: invalid size %q; use a value such as 60GiB", f.memory)
		}
		cfg.Resources.MemoryBytes = uint64(bytes)
	}
	visible, visibleSet := os.LookupEnv("CUDA_VISIBLE_DEVICES")
	found, warnings := agent.FindGPUs(os.DirFS("/"), agent.ListNVIDIA, visible, visibleSet)
	if f.gpus != 0 {
		cfg.DeviceWarnings = warnings
	}
	for _, warning := range cfg.DeviceWarnings {
		cfg.Logger.Warn("GPU discovery is incomplete", "problem", warning)
	}
	if f.indexes {
		all, _ := agent.FindGPUs(os.DirFS("/"), agent.ListNVIDIA, "", false)
		if len(warnings) > 0 {
			return exitcode.Usagef("--gpu-indexes: the indexes are not certain: %s", warnings[0])
		} else if err := agent.UseGPUIndexes(found, all); err != nil {
			return exitcode.Usagef("--gpu-indexes: %w; remove the flag", err)
		}
	}
	for _, name := range f.passed {
		if prefix, isPrefix := strings.CutSuffix(name, "*"); strings.HasPrefix(name, "WEIR_") || (isPrefix && strings.HasPrefix("WEIR_", prefix)) {
			return exitcode.Usagef("--pass-env: %q would give runs the agent's own settings and tokens; name other variables", name)
		} else if prefix == "" || strings.ContainsAny(prefix, "=* ") {
			return exitcode.Usagef("--pass-env: invalid name %q; set the variable for the agent, and give only its name or a prefix and *", name)
		}
	}
	cfg.PassVariables = f.passed
	switch {
	case f.gpus < 0:
	case f.gpus <= len(found):
		found = found[:f.gpus]
	default:
		found = agent.NumberedDevices(agent.KindGPU, f.gpus)
	}
	cfg.Labels = agent.NodeLabels(runtime.GOOS, runtime.GOARCH, found)
	for _, text := range f.devices {
		devices, err := agent.ParseDevices(text)
		if err != nil {
			return exitcode.Usagef("--device: %w", err)
		}
		found = append(found, devices...)
	}
	for _, text := range f.labels {
		name, value, _ := strings.Cut(text, "=")
		if err := workflow.CheckLabel(name, value); err != nil {
			return exitcode.Usagef("--label: %w", err)
		}
		cfg.Labels[name] = value
	}
	cfg.Devices = found
	return nil
}

// engineFlags configure an engine (Slurm or Kubernetes) that runs the agent's tasks on other machines.
type engineFlags struct {
	name, limit, program string
	slurm                slurm.Config
	kubernetes           kubernetes.Config
	kubeconfig, template string
	kubeContext          string
}

func (f *engineFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.name, "engine", "",
		"execution backend (executor): \"slurm\" runs tasks as Slurm jobs, and \"kubernetes\" runs them as pods (default: run tasks on this machine)")
	flags.StringVar(&f.limit, "engine-limit", "",
		"with --engine, total resource limit for all Slurm jobs or Kubernetes pods, such as cpu=64,memory=256GB (default: all available)")
	flags.StringVar(&f.program, "engine-binary", "",
		"with --engine, path to the weir binary on the Slurm or Kubernetes nodes (default: the path on this machine)")
	flags.StringVar(&f.slurm.Partition, "partition", "", "Slurm: partition for all jobs")
	flags.StringVar(&f.slurm.Account, "account", "", "Slurm: account for all jobs")
	flags.StringVar(&f.slurm.QOS, "qos", "", "Slurm: quality of service (QOS) for all jobs")
	flags.StringArrayVar(&f.slurm.Options, "sbatch-option", nil, "Slurm: additional sbatch option for all jobs, such as --time=2-0 (repeatable)")
	flags.StringVar(&f.kubernetes.Namespace, "namespace", "", "Kubernetes: namespace for all pods (default: from the kubeconfig, or this pod's namespace)")
	flags.StringVar(&f.kubernetes.Image, "image", "", "Kubernetes: container image that supplies the weir binary to task pods (default: this pod's image)")
	flags.StringVar(&f.template, "pod-template", "",
		"Kubernetes: Pod template (YAML) with node selectors, tolerations and volumes for task pods; command steps run in its image")
	flags.StringVar(&f.kubeconfig, "kubeconfig", "",
		"Kubernetes: path of the kubeconfig file (default: the file that kubectl uses, or this pod's service account)")
	flags.StringVar(&f.kubeContext, "kube-context", "", "Kubernetes: kubeconfig context (default: the current context)")
}

// open returns the node's engine, or nil if its tasks run on this machine.
func (f *engineFlags) open(ctx context.Context, node, storage string, store blob.Store, logger *slog.Logger) (engine.Engine, error) {
	limit, err := parseLimit(f.limit)
	if err != nil {
		return nil, err
	}
	switch f.name {
	case "":
		return nil, nil
	case "slurm":
		program := f.program
		if program == "" {
			if program, err = os.Executable(); err != nil {
				return nil, fmt.Errorf("locate the weir binary: %w; set its path with --engine-binary", err)
			}
		}
		if !filepath.IsAbs(program) {
			return nil, exitcode.Usagef("--engine-binary: %s must be an absolute path, because jobs start in a different directory", program)
		}
		cfg := f.slurm
		cfg.Node = node
		cfg.Program = program
		cfg.Store = store
		cfg.Limit = limit
		cfg.Logger = logger
		return slurm.New(cfg)
	case "kubernetes":
		cfg := f.kubernetes
		if f.template != "" {
			if cfg.Template, err = os.ReadFile(f.template); err != nil {
				return nil, fmt.Errorf("--pod-template: %w", err)
			}
		}
		client, err := apiserver.Open(f.kubeconfig, f.kubeContext)
		if err != nil {
			return nil, err
		}
		if cfg.Image == "" {
			if cfg.Image, err = kubernetes.OwnImage(ctx, client); err != nil {
				return nil, fmt.Errorf("%w; set --image to an image with the weir binary", err)
			}
		}
		cfg.Node, cfg.Limit, cfg.Logger = node, limit, logger
		cfg.Storage, cfg.Environment = storage, os.Environ()
		return kubernetes.New(cfg, client)
	}
	return nil, exitcode.Usagef("--engine: unknown engine %q; use slurm or kubernetes", f.name)
}

// parseLimit parses a resource limit such as cpu=64,memory=256GiB. It also accepts Slurm's size suffixes, as in 256G.
// In the result, 0 means no limit, so a value that would round to 0 is invalid.
func parseLimit(text string) (*weirv1.Resources, error) {
	limit := new(weirv1.Resources)
	for part := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(part), "=")
		ok := true
		switch name {
		case "":
			ok = value == ""
		case "cpu":
			cpu, err := strconv.ParseFloat(value, 64)
			ok = err == nil && cpu >= 0.001 && cpu < 1<<20
			limit.CpuMillis = uint32(cpu * 1000)
		case "memory":
			if value != "" && strings.Contains("KMGT", value[len(value)-1:]) {
				value += "iB"
			}
			var bytes float64
			bytes, ok = workflow.ParseSize(value)
			ok = ok && (bytes == 0 || bytes >= 1)
			limit.MemoryBytes = uint64(bytes)
		default:
			ok = false
		}
		if !ok {
			return nil, exitcode.Usagef("--engine-limit: invalid limit %q; use a value such as cpu=64 or memory=256GiB", part)
		}
	}
	return limit, nil
}
