package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// Workload is a training job to benchmark.
type Workload struct {
	// Name is used in the names of the resulting rows.
	Name string
	// Config has all settings except Epochs, which is derived from Options.Seconds.
	Config workflow.TrainConfig
	Seed   uint64
	// large is set if the model is too slow for several repetitions.
	large bool
	// copies is the number of copies of each partition; 0 means one.
	copies int
}

// trainRepeats is small, because each repetition starts a gang of processes.
const trainRepeats = 3

// Train compares distributed training with a single process that trains the same model in memory. It returns an error
// unless both produce bit-for-bit identical models. Without workloads, it uses synthetic ones: a wide linear model over
// categories, a factorization machine and small networks. Model-parallel jobs are also compared with the same job
// without model parallelism.
func Train(ctx context.Context, o Options, workloads ...Workload) ([]Row, error) {
	if len(workloads) == 0 {
		dir, err := os.MkdirTemp("", "weir-bench-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(dir)
		if workloads, err = syntheticWorkloads(ctx, dir, o); err != nil {
			return nil, err
		}
	}
	s := newSuite(o)
	for _, w := range workloads {
		if err := errors.Join(s.train(ctx, w), s.trainReplicated(ctx, w), s.trainModelParallel(ctx, w)); err != nil {
			return nil, fmt.Errorf("%s: %w", w.Name, err)
		}
	}
	return s.rows, nil
}

// train adds two rows: CPU time per record, whose ratio is the overhead of distribution, and records per second.
func (s *suite) train(ctx context.Context, w Workload) error {
	cost := benchmark{
		name: "train/" + w.Name + "/price", unit: "µs/record", clock: "processor",
		referenceName: "one process training the same model in memory (same digest)",
	}
	speed := benchmark{name: "train/" + w.Name + "/speed", unit: "krecords/s", clock: "wall", referenceName: cost.referenceName}
	if w.large || (!s.isSelected(cost.name) && !s.isSelected(speed.name)) {
		return nil
	}
	w.Config.Mode = workflow.ModeSync
	w.Config.CheckpointEvery = math.MaxInt32
	if err := s.chooseEpochs(ctx, &w); err != nil {
		return err
	}
	records := float64(w.Config.Data.Records * w.Config.Epochs)
	var costs, speeds [2][]float64 // index 0 is the gang, 1 the single process
	for range trainRepeats {
		var digests [2]string
		for i, servers := range []int{w.Config.Servers, 0} {
			result, err := s.trainOnce(ctx, w, servers)
			if err != nil {
				return err
			}
			digests[i] = result.digest
			costs[i] = append(costs[i], float64(result.cpuTime.Microseconds())/records)
			speeds[i] = append(speeds[i], records/1e3/result.elapsed.Seconds())
		}
		if digests[0] != digests[1] {
			return fmt.Errorf("determinism violated: the model digest is %s with distributed training, but %s in a single process", digests[0], digests[1])
		}
	}
	if s.isSelected(cost.name) {
		s.add(cost, costs[0], costs[1])
	}
	if s.isSelected(speed.name) {
		s.add(speed, speeds[0], speeds[1])
	}
	return nil
}

// trainReplicated adds a row for the cost of replication: records per second with two copies of each partition and with
// one.
func (s *suite) trainReplicated(ctx context.Context, w Workload) error {
	b := benchmark{
		name: "train/" + w.Name + "/copies", unit: "krecords/s", clock: "wall", referenceName: "the same gang with one copy of each partition instead of two",
	}
	if w.large || w.Config.Servers < 2 || !s.isSelected(b.name) {
		return nil
	}
	w.Config.Mode = workflow.ModeSync
	w.Config.CheckpointEvery = math.MaxInt32
	if err := s.chooseEpochs(ctx, &w); err != nil {
		return err
	}
	var speeds [2][]float64
	for range trainRepeats {
		var digests [2]string
		for i := range speeds {
			w.copies = 2 - i
			result, err := s.trainOnce(ctx, w, w.Config.Servers)
			if err != nil {
				return err
			}
			digests[i] = result.digest
			speeds[i] = append(speeds[i], float64(w.Config.Data.Records*w.Config.Epochs)/1e3/result.elapsed.Seconds())
		}
		if digests[0] != digests[1] {
			return fmt.Errorf("determinism violated: the model digest is %s with two copies of each partition, but %s with one copy", digests[0], digests[1])
		}
	}
	s.add(b, speeds[0], speeds[1])
	return nil
}

// chooseEpochs sets the number of epochs so that the single process trains for about its share of the time budget.
func (s *suite) chooseEpochs(ctx context.Context, w *Workload) error {
	w.Config.Epochs = 1
	result, err := s.trainOnce(ctx, *w, 0)
	if err != nil {
		return err
	}
	budget := s.options.Seconds / (2 * trainRepeats)
	w.Config.Epochs = int(max(1, math.Ceil(budget/max(result.elapsed, time.Microsecond).Seconds())))
	return nil
}

func (s *suite) trainOnce(ctx context.Context, w Workload, servers int) (outcome, error) {
	config, err := json.Marshal(w.Config)
	if err != nil {
		return outcome{}, err
	}
	g := gang{
		command: s.options.Weir, workers: w.Config.Workers, servers: servers, replicas: w.Config.Replicas,
		shards: max(w.Config.ModelParallel.Shards, 1), partitions: w.Config.Partitions, copies: w.copies,
		spec: &weirv1.TaskSpec{Operator: "train", Config: string(config), Seed: w.Seed, Numerics: kernel.Numerics},
	}
	return g.run(ctx)
}

// syntheticWorkloads writes synthetic data and returns the default workloads.
func syntheticWorkloads(ctx context.Context, dir string, o Options) ([]Workload, error) {
	_, flightsPath, err := writeFlights(dir, o.records(200_000))
	if err != nil {
		return nil, err
	}
	delays, err := describeFlights(ctx, flightsPath, flightCategories)
	if err != nil {
		return nil, err
	}
	imagesPath := filepath.Join(dir, "pictures.csv")
	if err := writeImages(imagesPath, o.records(2_000)); err != nil {
		return nil, err
	}
	digits, err := describeImages(ctx, imagesPath, 0.999)
	if err != nil {
		return nil, err
	}
	smallImageSet, err := describeImages(ctx, imagesPath, 0.1) // a large network needs only a few steps
	if err != nil {
		return nil, err
	}
	gang := workflow.TrainConfig{Replicas: 2, Partitions: defaultPartitions, Workers: 2, Servers: 2}
	logistic, factors, network := gang, gang, gang
	logistic.Partitions, factors.Partitions = gang.Servers, gang.Servers // Their models are small.
	logistic.Data, logistic.Batch, logistic.Order = delays, 4096, "file"
	logistic.Optimizer = optim.Spec{Name: "ftrl", Rate: 0.1}
	factors.Data, factors.Batch, factors.Model.Factors = delays, 1024, 16
	factors.Optimizer = optim.Spec{Name: "adagrad", Rate: 0.05}
	network.Data = digits
	network.Batch = 32
	network.Model.Layers = []model.Layer{{Type: "dense", Units: 128}}
	network.Optimizer = optim.Spec{Name: "momentum", Rate: 0.01}
	wide := network
	wide.Replicas = 8
	large := network
	large.Data = smallImageSet
	return append([]Workload{
		{Name: "logistic/2x4096", Config: logistic},
		{Name: "factors/2x1024", Config: factors},
		{Name: "network/2x32", Config: network},
		{Name: "network/8x32", Config: wide},
	}, modelParallelWorkloads(large)...), nil
}

// describeImages returns a dataset of the first records of a file; fraction is the part to include.
func describeImages(ctx context.Context, path string, fraction float64) (dataloader.Dataset, error) {
	data, _, err := dataloader.Describe(ctx, worker.OpenFile, dataloader.Description{
		Files: []dataloader.File{{Path: path}}, Label: "label", Holdout: 1 - fraction, HoldOut: "last",
	})
	return data, err
}

// writeImages writes 28 × 28 grayscale images in ten classes, which differ in which rows are brighter.
func writeImages(path string, records int) (err error) {
	const side = 28
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	text := bufio.NewWriter(file) // Flush reports any error
	for i := range side * side {
		fmt.Fprintf(text, "p%d,", i)
	}
	fmt.Fprintln(text, "label")
	for record := range records {
		label := record % 10
		for i := range side * side {
			gray := random.Uint64(random.Key{Stream: uint64(record)}, uint64(i)) % 8
			if i/side/3 == label {
				gray += 2
			}
			fmt.Fprintf(text, "%d,", gray)
		}
		fmt.Fprintln(text, label)
	}
	return text.Flush()
}

// trainModelParallel adds rows for a model-parallel job: the peak memory of its largest worker and the CPU time per
// record.
func (s *suite) trainModelParallel(ctx context.Context, w Workload) error {
	memory := benchmark{
		name: "train/" + w.Name + "/memory", unit: "MiB", clock: "wall",
		referenceName: "the largest worker of the same job without model parallelism (same digest)",
	}
	cost := benchmark{
		name: "train/" + w.Name + "/division", unit: "µs/record", clock: "processor",
		referenceName: "all processes of the same job without model parallelism (same digest)",
	}
	if !w.Config.ModelParallel.Active() || (!s.isSelected(memory.name) && !s.isSelected(cost.name)) {
		return nil
	}
	w.Config.Epochs, w.Config.CheckpointEvery = 1, math.MaxInt32
	unsharded := w
	unsharded.Config.ModelParallel = model.Parallel{}
	unsharded.Config.Workers = min(w.Config.Workers, w.Config.Replicas)
	var sizes, costs [2][]float64
	var digests [2]string
	for i, w := range []Workload{w, unsharded} {
		result, err := s.trainOnce(ctx, w, w.Config.Servers)
		if err != nil {
			return err
		}
		digests[i] = result.digest
		sizes[i] = append(sizes[i], float64(result.memory)/(1<<20))
		costs[i] = append(costs[i], float64(result.cpuTime.Microseconds())/float64(w.Config.Data.Records))
	}
	if digests[0] != digests[1] {
		return fmt.Errorf("determinism violated: the model digest is %s with model parallelism, but %s without it", digests[0], digests[1])
	}
	if s.isSelected(memory.name) && sizes[0][0] > 0 { // Not every OS reports it.
		s.add(memory, sizes[0], sizes[1])
	}
	if s.isSelected(cost.name) {
		s.add(cost, costs[0], costs[1])
	}
	return nil
}

// modelParallelWorkloads returns jobs that train a network with 40 million parameters, split into two shards on
// separate workers.
func modelParallelWorkloads(network workflow.TrainConfig) []Workload {
	network.Workers = 2 * network.Replicas
	network.Model.Layers = []model.Layer{{Type: "dense", Units: 4096}, {Type: "dense", Units: 4096}, {Type: "dense", Units: 4864}}
	layers, pipeline := network, network
	layers.ModelParallel = model.Parallel{Shards: 2, Split: model.SplitLayers}
	pipeline.ModelParallel = model.Parallel{Shards: 2, Split: model.SplitPipeline, MicroBatches: 4}
	return []Workload{{Name: "divided/layers", Config: layers, large: true}, {Name: "divided/pipeline", Config: pipeline, large: true}}
}
