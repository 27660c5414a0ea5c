package bench

import (
	"context"
	"crypto/rand"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/plugin"
)

//go:embed script.py
var reproducibleScript []byte

// ScriptSettings configures Script.
type ScriptSettings struct {
	// Size is "40m" or "tiny".
	Size string
	// Interval is the time between two saves of the job that measures the speed.
	Interval time.Duration
	// Storage is the URL below which each cluster gets a blob store, or "" for a temporary directory.
	Storage string
}

// scriptJob is an argument of script.py, with the figures that it prints.
type scriptJob struct {
	name       string
	everySteps int
	figures    []scriptFigure
}

type scriptFigure struct{ name, unit, clock string }

var (
	saveFigures = []scriptFigure{{"pause", "s", "wall"}, {"first-pause", "s", "wall"}, {"cpu", "s/GB", "processor"}, {"memory", "MiB", "wall"}}
	scriptJobs  = []scriptJob{{"ddp", 1, saveFigures}, {"fsdp", 1, saveFigures}, {"speed", 1000, []scriptFigure{{"steps", "steps/min", "wall"}}}}
)

// scriptSide is one way to run the script.
type scriptSide struct {
	// suffix and description are those of the rows that have this side as their reference.
	suffix, description string
	run                 func(context.Context, scriptJob) (log string, err error)
	values              map[string][]float64 // by figure
}

type scriptBench struct {
	*transformerBench
	ScriptSettings
}

// Script measures the checkpoints of a reproducible script on two ranks, beside PyTorch's asynchronous checkpoints.
func Script(ctx context.Context, o Options, settings ScriptSettings) ([]Row, error) {
	switch {
	case settings.Size != "40m" && settings.Size != "tiny":
		return nil, exitcode.Usagef("--size must be 40m or tiny, got %q", settings.Size)
	case settings.Interval <= 0:
		return nil, exitcode.Usagef("--interval must be positive, got %v", settings.Interval)
	case runtime.GOOS != "linux":
		return nil, errors.New("benchmark: it reads CPU time from /proc; run it on Linux")
	}
	dir, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	shape := transformerShapes[settings.Size]
	job := TransformerJob{Replicas: 2, Tokens: transformerBatch * shape.positions}
	s := scriptBench{&transformerBench{suite: newSuite(o), job: job, shape: shape, dir: dir}, settings}
	if err := errors.Join(s.describeTorch(ctx), s.prepare(), os.WriteFile(filepath.Join(s.code(), "script.py"), reproducibleScript, 0o600)); err != nil {
		return nil, err
	}
	for _, job := range scriptJobs {
		if err := s.measure(ctx, job); err != nil {
			return nil, fmt.Errorf("script/%s: %w", job.name, err)
		}
	}
	return s.rows, nil
}

func (j scriptJob) row(f scriptFigure, reference *scriptSide) string {
	return "script/" + j.name + "/" + f.name + reference.suffix
}

// references returns the sides that the selected rows of a job compare with.
func (s scriptBench) references(job scriptJob) []*scriptSide {
	sides := []*scriptSide{{suffix: "/dcp", description: "torchrun with dcp.async_save (" + s.torchBuild + ")", run: s.underTorchrun}}
	if earlier := s.options.Earlier; earlier != nil {
		sides = append(sides, &scriptSide{suffix: earlierSuffix, description: earlier.String(), run: s.under(earlier.command)})
	}
	return slices.DeleteFunc(sides, func(side *scriptSide) bool {
		return !slices.ContainsFunc(job.figures, func(f scriptFigure) bool { return s.isSelected(job.row(f, side)) })
	})
}

func (s scriptBench) measure(ctx context.Context, job scriptJob) error {
	own, references := &scriptSide{run: s.under(s.options.Weir)}, s.references(job)
	if len(references) == 0 {
		return nil
	}
	for range s.options.runs() {
		for _, side := range append([]*scriptSide{own}, references...) {
			if err := side.runOnce(ctx, job); err != nil {
				return err
			}
		}
	}
	for _, f := range job.figures {
		for _, side := range references {
			if name := job.row(f, side); s.isSelected(name) {
				s.add(benchmark{name: name, unit: f.unit, clock: f.clock, referenceName: side.description}, own.values[f.name], side.values[f.name])
			}
		}
	}
	return nil
}

func (s *scriptSide) runOnce(ctx context.Context, job scriptJob) error {
	log, err := s.run(ctx, job)
	if err != nil {
		return err
	}
	var figures map[string]float64
	_, rest, _ := strings.Cut(log, "figures ")
	if json.NewDecoder(strings.NewReader(rest)).Decode(&figures) != nil || strings.Contains(log, "no checkpoints") {
		return fmt.Errorf("the script has measured no checkpoint:\n%s", log)
	}
	if s.values == nil {
		s.values = make(map[string][]float64)
	}
	for name, value := range figures {
		s.values[name] = append(s.values[name], value)
	}
	return nil
}

// environment returns the variables of all sides.
func (s scriptBench) environment(job scriptJob) map[string]string {
	hugePages, enabled, _ := strings.Cut(plugin.HugePages, "=")
	return map[string]string{
		"WEIR_CHECKPOINT_EVERY": fmt.Sprint(job.everySteps), "BENCH_SECONDS": fmt.Sprint(s.Interval.Seconds()),
		"GLOO_SOCKET_IFNAME": "lo", "OMP_NUM_THREADS": "1", hugePages: enabled,
	}
}

func (s scriptBench) underTorchrun(ctx context.Context, job scriptJob) (string, error) {
	command := exec.CommandContext(ctx, plugin.Interpreter(), "-m", "torch.distributed.run",
		"--standalone", "--local-addr=127.0.0.1", "--nproc-per-node=2", filepath.Join(s.code(), "script.py"), job.name)
	command.Dir, command.Env = s.dir, os.Environ()
	for name, value := range s.environment(job) {
		command.Env = append(command.Env, name+"="+value)
	}
	output, err := outputOf(command)
	return string(output), err
}

const scriptWorkflow = `apiVersion: weir/v1
kind: Workflow
name: script
steps:
  train:
    operator: command
    retries: 0
    restarts: 0
    resources: {memory: %dMiB}
    with: {command: [%q, script.py, %s], code: code, processes: 2, reproducible: true, environment: %s}
`

// under returns a function that runs a job on a new cluster of a binary.
func (s scriptBench) under(weir launcher) func(context.Context, scriptJob) (string, error) {
	return func(ctx context.Context, job scriptJob) (log string, err error) {
		environment, _ := json.Marshal(s.environment(job)) // Strings always encode.
		dev := devCluster{weir: weir, dir: s.dir}
		if s.Storage != "" {
			location, query, _ := strings.Cut(s.Storage, "?")
			dev.flags = []string{"--storage", strings.TrimSuffix(strings.TrimSuffix(location, "/")+"/"+rand.Text()+"?"+query, "?")}
		}
		workflow := fmt.Sprintf(scriptWorkflow, 1024+32*s.shape.bytes()>>20, plugin.Interpreter(), job.name, environment)
		err = dev.with(ctx, workflow, func(api weirv1.ControlClient, request *weirv1.SubmitRunRequest) error {
			run, err := submitAndWatch(ctx, api, request, func(update *weirv1.WatchRunResponse) bool { return update.GetRun().GetEndedAt() != nil })
			if err == nil {
				log, err = readLog(ctx, api, run)
			}
			return err
		})
		return log, err
	}
}
