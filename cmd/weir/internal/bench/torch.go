package bench

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

//go:embed module.py
var torchScript []byte

// Torch measures the training of a PyTorch module by two workers and two parameter servers. The references use plain
// PyTorch: two processes that do not communicate, which is the upper bound for two CPUs, and DistributedDataParallel.
func Torch(ctx context.Context, o Options) ([]Row, error) {
	dir, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	t := &torchBench{suite: newSuite(o), dir: dir}
	if err := t.prepare(ctx, o.records(2_000)); err != nil {
		return nil, err
	}
	for _, batch := range []int{128, 32} {
		if !t.isSelected(fmt.Sprintf("torch/2x%d", batch)) {
			continue
		}
		if err := t.measure(ctx, batch); err != nil {
			return nil, err
		}
	}
	return t.rows, nil
}

// measure alternates between Weir and both references. It uses few repetitions, because each one has to import PyTorch.
func (t *torchBench) measure(ctx context.Context, batch int) error {
	budget := time.Duration(t.options.Seconds * float64(time.Second) / trainRepeats)
	references := []struct{ kind, description string }{
		{"alone", "two independent PyTorch processes"}, {"ddp", "PyTorch's DistributedDataParallel with gloo, two processes"},
	}
	var speeds []float64
	referenceSpeeds := make([][]float64, len(references))
	for range trainRepeats {
		speed, err := t.weirThroughput(ctx, batch, budget)
		if err != nil {
			return err
		}
		speeds = append(speeds, speed)
		for i, r := range references {
			if speed, err = t.torchThroughput(ctx, r.kind, batch, budget); err != nil {
				return err
			}
			referenceSpeeds[i] = append(referenceSpeeds[i], speed)
		}
	}
	for i, r := range references {
		b := benchmark{name: fmt.Sprintf("torch/2x%d/%s", batch, r.kind), unit: "images/s", referenceName: r.description, clock: "wall"}
		t.add(b, speeds, referenceSpeeds[i])
	}
	return nil
}

type torchBench struct {
	*suite
	dir    string
	config workflow.TrainConfig
	code   *weirv1.Content
}

func (t *torchBench) store() string { return blob.DirectoryURL(filepath.Join(t.dir, "store")) }

// prepare writes images and stores the module.
func (t *torchBench) prepare(ctx context.Context, records int) error {
	code := filepath.Join(t.dir, "code")
	images := filepath.Join(t.dir, "pictures.csv")
	if err := errors.Join(os.Mkdir(code, 0o700), os.WriteFile(filepath.Join(code, "own.py"), torchScript, 0o600), writeImages(images, records)); err != nil {
		return err
	}
	data, err := describeImages(ctx, images, 0.999)
	if err != nil {
		return err
	}
	t.config = workflow.TrainConfig{
		Data: data, Model: model.Spec{Program: &model.Program{Class: "own:Net"}}, Optimizer: optim.Spec{Name: "momentum", Rate: 0.01, Momentum: 0.9},
		Replicas: 2, Partitions: 2, Workers: 2, Servers: 2, CheckpointEvery: math.MaxInt32,
	}
	store, err := blob.Open(ctx, t.store())
	if err != nil {
		return err
	}
	defer store.Close()
	file, err := cas.New(store).PutFile(ctx, code)
	t.code = &weirv1.Content{Digest: file.Digest, Bytes: uint64(file.Bytes)}
	return err
}

// weirThroughput returns a gang's throughput in images per second. Startup and shutdown take as long as thousands of
// steps, so it subtracts the time of a short job from that of a long one.
func (t *torchBench) weirThroughput(ctx context.Context, batch int, budget time.Duration) (float64, error) {
	const shortEpochs, estimatedRate = 5, 30_000 // epochs; estimated images per second
	config := t.config
	config.Batch, config.Epochs = batch, shortEpochs
	shortRun, err := t.train(ctx, config)
	if err != nil {
		return 0, err
	}
	extraEpochs := int(estimatedRate*budget.Seconds())/config.Data.Records + 1
	config.Epochs += extraEpochs
	elapsed, err := t.train(ctx, config)
	return float64(config.Data.Records*extraEpochs) / max(elapsed-shortRun, time.Microsecond).Seconds(), err
}

// train runs a training job on a gang and returns its duration.
func (t *torchBench) train(ctx context.Context, config workflow.TrainConfig) (time.Duration, error) {
	encoded, err := json.Marshal(config)
	if err != nil {
		return 0, err
	}
	g := gang{
		command: func(ctx context.Context, arguments ...string) *exec.Cmd {
			command := t.options.Weir(ctx, arguments...)
			command.Env = append(os.Environ(), "WEIR_STORAGE="+t.store())
			return command
		},
		workers: 2, servers: 2, replicas: 2, shards: 1, partitions: 2,
		spec: &weirv1.TaskSpec{
			TaskId: "bench/train/1/worker/0/1", Operator: "train", Config: string(encoded), Numerics: kernel.Numerics, Folder: &weirv1.TaskFolder{Code: t.code},
		},
	}
	result, err := g.run(ctx)
	return result.elapsed, err
}

// torchThroughput returns the throughput of plain PyTorch in images per second.
func (t *torchBench) torchThroughput(ctx context.Context, kind string, batch int, budget time.Duration) (float64, error) {
	command := exec.CommandContext(ctx, plugin.Interpreter(),
		filepath.Join(t.dir, "code", "own.py"), kind, strconv.Itoa(batch), fmt.Sprint(budget.Seconds()))
	var output strings.Builder
	command.Stdout, command.Stderr = &output, os.Stderr
	err := startChild(command)
	if err == nil {
		err = command.Wait()
	}
	if err != nil {
		return 0, fmt.Errorf("plain PyTorch: %w", err)
	}
	return strconv.ParseFloat(strings.TrimSpace(output.String()), 64)
}
