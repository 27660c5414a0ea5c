package bench

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/workflow"
)

//go:embed transformer.py
var transformerScript []byte

// The training settings of the transformer.
const (
	transformerBatch                  = 2
	transformerRate, transformerDecay = 5e-5, 0.1
	// lossTolerance is the allowed relative difference from DDP's losses, which arises from a different order of
	// summation.
	lossTolerance = 1e-3
)

type transformerShape struct{ vocabulary, positions, width, heads, layers int }

var transformerShapes = map[string]transformerShape{
	"gpt2": {50257, 1024, 768, 12, 12},
	"40m":  {28672, 256, 512, 8, 8},
	"tiny": {256, 16, 64, 2, 2},
}

// bytes returns the size of the parameters of Net in transformer.py.
func (s transformerShape) bytes() int {
	return 4 * s.width * (s.vocabulary + s.positions + s.layers*(12*s.width+13) + 2)
}

// TransformerJob configures Transformer.
type TransformerJob struct {
	// Size is "gpt2", "40m" or "tiny".
	Size string
	// Replicas is the number of replicas, workers and DDP ranks. Steps is at least 4.
	Replicas, Steps int
	// Tokens is the number of tokens of a replica in one step.
	Tokens int
	// Sides names the ways in which the job is run; see transformerSides.
	Sides []string
	// Checkpoint makes each side write a checkpoint halfway.
	Checkpoint bool
	// DefaultResources leaves it to Weir to find the memory that the job needs.
	DefaultResources bool
	// Duration, if not 0, replaces the comparison with a training job of this length, which measures the cost of the
	// default checkpoints.
	Duration time.Duration
}

// Transformer trains a transformer with PyTorch's DistributedDataParallel, and with the operators replicate and train
// on a development cluster. It compares their memory and times, and fails if their losses differ.
func Transformer(ctx context.Context, o Options, job TransformerJob) ([]Row, error) {
	shape, known := transformerShapes[job.Size]
	switch {
	case !known:
		return nil, exitcode.Usagef("--size must be gpt2, 40m or tiny, got %q", job.Size)
	case job.Replicas < 1:
		return nil, exitcode.Usagef("--replicas must be at least 1, got %d", job.Replicas)
	case job.Steps < 4:
		return nil, exitcode.Usagef("--steps must be at least 4, got %d", job.Steps)
	case job.Tokens%transformerBatch != 0 || job.Tokens < 2*transformerBatch || job.Tokens > transformerBatch*shape.positions:
		return nil, exitcode.Usagef("--tokens must be an even number from 4 to %d, got %d", transformerBatch*shape.positions, job.Tokens)
	case job.Duration < 0:
		return nil, exitcode.Usagef("--duration must not be negative, got %v", job.Duration)
	case runtime.GOOS != "linux":
		return nil, errors.New("benchmark: it reads memory usage from /proc; run it on Linux")
	}
	sides, err := parseSides(job.Sides)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	t := &transformerBench{suite: newSuite(o), job: job, shape: shape, dir: dir}
	if err := t.prepare(); err != nil {
		return nil, err
	}
	if job.Duration == 0 {
		err = t.compare(ctx, sides)
		return t.rows, err
	}
	for _, side := range slices.DeleteFunc(sides, transformerSide.isPeer) {
		if err := t.measureCheckpoints(ctx, side); err != nil {
			return nil, fmt.Errorf("transformer/%s: %w", side.name(), err)
		}
	}
	return t.rows, nil
}

type transformerBench struct {
	*suite
	job   TransformerJob
	shape transformerShape
	dir   string
}

// transformerResult is the result of one training job.
type transformerResult struct {
	peak            jobMemory
	firstStep, step float64   // seconds
	losses          []float64 // by step, then by replica
	restarts        int       // the most out-of-memory restarts of any one process
	reported        uint64    // the peak memory that 'weir run show' prints
}

func (t *transformerBench) code() string { return filepath.Join(t.dir, "code") }

// checkpointEvery returns a checkpoint interval that places a checkpoint before the last step, if the job has one.
func (t *transformerBench) checkpointEvery() int {
	if !t.job.Checkpoint {
		return t.job.Steps + 1
	}
	return t.job.Steps/2 + 1
}

// epochs returns how often a job repeats its steps. A job with a duration is stopped long before its end.
func (t *transformerBench) epochs() int {
	if t.job.Duration > 0 {
		return 100_000
	}
	return 1
}

// prepare writes the script, its settings, and the records of the train operator.
func (t *transformerBench) prepare() error {
	s := t.shape
	settings, err := json.Marshal(map[string]any{
		"vocabulary": s.vocabulary, "positions": s.positions, "width": s.width, "heads": s.heads, "layers": s.layers,
		"batch": transformerBatch, "tokens": t.job.Tokens / transformerBatch, "rate": transformerRate, "decay": transformerDecay,
		"replicas": t.job.Replicas, "steps": t.epochs() * t.job.Steps, "checkpoint_every": t.checkpointEvery(),
	})
	records := []byte("record,unused\n")
	for i := range t.job.Steps * t.job.Replicas * transformerBatch {
		records = fmt.Appendf(records, "r%d,%d\n", i, i%2)
	}
	return errors.Join(err, os.Mkdir(t.code(), 0o700), os.WriteFile(filepath.Join(t.code(), "transformer.py"), transformerScript, 0o600),
		os.WriteFile(filepath.Join(t.code(), "job.json"), settings, 0o600), os.WriteFile(filepath.Join(t.dir, "records.csv"), records, 0o600))
}

func compareLosses(losses, reference []float64, replicas int) error {
	for i, want := range reference {
		if !(math.Abs(losses[i]-want) <= lossTolerance*want) {
			return fmt.Errorf("replica %d has the loss %g in step %d, but the reference has %g", i%replicas, losses[i], i/replicas, want)
		}
	}
	return nil
}

func mebibytes(size int64) float64 { return float64(size) / (1 << 20) }

func (t *transformerBench) addIfSelected(name, unit, referenceName string, value, reference float64) {
	if t.isSelected(name) {
		t.add(benchmark{name: name, unit: unit, referenceName: referenceName, clock: "wall"}, []float64{value}, []float64{reference})
	}
}

// runPeer trains once with plain PyTorch.
func (t *transformerBench) runPeer(ctx context.Context, side transformerSide) (*transformerResult, error) {
	if err := t.describeTorch(ctx); err != nil {
		return nil, err
	}
	scratch, err := os.MkdirTemp(t.dir, "peer-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratch)
	logs, began := make([]bytes.Buffer, t.job.Replicas), time.Now()
	peak, err := peakDuring(func() error {
		group, ctx := errgroup.WithContext(ctx)
		for rank := range logs {
			command := exec.CommandContext(ctx, plugin.Interpreter(),
				filepath.Join(t.code(), "transformer.py"), side.program, filepath.Join(scratch, "rendezvous"), strconv.Itoa(rank))
			command.Env = append(os.Environ(), "GLOO_SOCKET_IFNAME=lo", "OMP_NUM_THREADS=1", plugin.HugePages)
			command.Stderr = &logs[rank]
			group.Go(func() error {
				err := startChild(command)
				if err == nil {
					err = command.Wait()
				}
				if err != nil {
					return fmt.Errorf("PyTorch DDP: %w: %s", err, bytes.TrimSpace(logs[rank].Bytes()))
				}
				return nil
			})
		}
		return group.Wait()
	})
	if err != nil {
		return nil, err
	}
	var log strings.Builder
	for i := range logs {
		log.Write(logs[i].Bytes())
	}
	result, err := t.job.readResult(log.String(), began)
	if err != nil {
		return nil, err
	}
	result.peak = peak
	return result, nil
}

func (t *transformerBench) resources() string {
	if t.job.DefaultResources {
		return "{}"
	}
	return fmt.Sprintf("{memory: %dMiB}", 1024+8*t.shape.bytes()>>20)
}

// settings returns how a side of Weir executes the job, as the fields of a YAML flow mapping.
func (t *transformerBench) settings(side transformerSide) string {
	settings := fmt.Sprintf("replicas: %d, workers: %[1]d", t.job.Replicas)
	switch {
	case t.job.Duration > 0: // It measures the default checkpoints.
	case t.job.Checkpoint:
		settings += fmt.Sprint(", checkpoint_every: ", t.checkpointEvery())
	default:
		settings += ", checkpoint_interval: 24h"
	}
	if side.instructionSet != "" && !side.isEarlier {
		settings += ", instruction_set: " + side.instructionSet
	}
	return settings
}

// workflow returns the workflow of a side of Weir. Its training step is named "train".
func (t *transformerBench) workflow(side transformerSide) string {
	head := "steps:"
	with := "command: [python3, transformer.py, replicate], code: code"
	if workflow.TraitsOf(side.program).BuiltInLoop() {
		head = `inputs: {data: {type: file, default: records.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: unused, predict: number, text: [record], holdout: 0}}`
		with = fmt.Sprintf(`data: "${steps.split.train}", model: {class: "transformer:Net", code: code}, batch: %d, epochs: %d, order: file,
      optimizer: {name: adam, learning_rate: %f, weight_decay: %f}`, transformerBatch, t.epochs(), transformerRate, transformerDecay)
	}
	return fmt.Sprintf(`apiVersion: weir/v1
kind: Workflow
name: transformer
%s
  train:
    operator: %s
    resources: %s
    with: {%s, %s}
`, head, side.program, t.resources(), with, t.settings(side))
}

// withWorkflow calls f with a new development cluster that has the files of a side's workflow.
func (t *transformerBench) withWorkflow(ctx context.Context, side transformerSide, f func(weirv1.ControlClient, *weirv1.SubmitRunRequest) error) error {
	dev := devCluster{weir: t.options.Weir, dir: t.dir}
	if side.isEarlier {
		dev.weir = t.options.Earlier.command
	}
	if side.isEarlier && side.instructionSet != "" { // Release 1.0.0 lacks the setting.
		dev.environment = []string{"WEIR_CPU=" + side.instructionSet}
	}
	return dev.with(ctx, t.workflow(side), f)
}

func (t *transformerBench) runWeir(ctx context.Context, side transformerSide) (result *transformerResult, err error) {
	err = t.withWorkflow(ctx, side, func(api weirv1.ControlClient, request *weirv1.SubmitRunRequest) error {
		var run *weirv1.Run
		peak, err := peakDuring(func() (err error) {
			run, err = submitAndWatch(ctx, api, request, func(update *weirv1.WatchRunResponse) bool { return update.GetRun().GetEndedAt() != nil })
			return err
		})
		if err != nil {
			return err
		}
		log, err := readLog(ctx, api, run)
		if err != nil {
			return err
		}
		step := run.GetSteps()[slices.IndexFunc(run.GetSteps(), func(s *weirv1.Step) bool { return s.GetName() == "train" })]
		if result, err = t.job.readResult(log, step.GetQueuedAt().AsTime()); err != nil {
			return err
		}
		result.peak, result.restarts = peak, restartsForMemory(run)
		usage, err := api.GetRunUsage(ctx, &weirv1.GetRunUsageRequest{Run: run.GetId(), Step: step.GetName(), Limit: 1000})
		for _, total := range usage.GetSteps() {
			result.reported = total.GetPeakMemoryBytes()
		}
		return err
	})
	return result, err
}

// readLog returns the output of all tasks of a run.
func readLog(ctx context.Context, api weirv1.ControlClient, run *weirv1.Run) (string, error) {
	stream, err := api.ReadLogs(ctx, &weirv1.ReadLogsRequest{Run: run.GetId(), Follow: true})
	if err != nil {
		return "", err
	}
	var log strings.Builder
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return log.String(), nil
		}
		if err != nil {
			return "", err
		}
		for _, line := range chunk.GetLines() {
			fmt.Fprintf(&log, "%s\n", line.GetText())
		}
	}
}

// restartsForMemory returns the largest number of times that one process of a run was restarted for lack of memory.
func restartsForMemory(run *weirv1.Run) (most int) {
	bySlot := make(map[string]int)
	for _, event := range run.GetEvents() {
		if exit := event.GetExit(); exit.GetOutOfMemory() || exit.GetNeededMemoryBytes() > 0 {
			slot := path.Dir(event.GetTaskId())
			bySlot[slot]++
			most = max(most, bySlot[slot])
		}
	}
	return most
}

// readResult takes the times and losses from the output of transformer.py. A step has ended when all replicas have begun
// the next step. Only the last pass over a batch counts, because a start-up check or a restart may cause earlier passes.
func (j TransformerJob) readResult(log string, began time.Time) (*transformerResult, error) {
	r := &transformerResult{losses: make([]float64, j.Steps*j.Replicas)}
	starts := make([]float64, j.Steps*j.Replicas)
	for line := range strings.Lines(log) {
		var record uint
		var start, loss float64
		_, pass, _ := strings.Cut(line, "forward ")
		if _, err := fmt.Sscan(pass, &record, &start, &loss); err != nil {
			continue
		}
		if i := record / transformerBatch; i < uint(len(starts)) && start > starts[i] {
			starts[i], r.losses[i] = start, loss
		}
	}
	if i := slices.Index(starts, 0); i >= 0 {
		return nil, fmt.Errorf("replica %d has not reported step %d", i%j.Replicas, i/j.Replicas)
	}
	startOf := func(step int) float64 { return slices.Max(starts[step*j.Replicas:][:j.Replicas]) }
	var durations []float64
	for step := 2; step < j.Steps; step++ {
		durations = append(durations, startOf(step)-startOf(step-1))
	}
	r.firstStep, r.step = startOf(1)-float64(began.UnixMicro())/1e6, median(durations)
	return r, nil
}
