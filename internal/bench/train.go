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

// Workload is a training to measure.
type Workload struct {
	// Name is part of the names of its figures.
	Name string
	// Config has all settings but Epochs, which follow from Options.Seconds.
	Config workflow.TrainConfig
	Seed   uint64
	// large is set if the model takes too long for several repeats.
	large bool
	// copies of each partition; 0 means one.
	copies int
}

// trainRepeats are few, since each starts a gang of processes.
const trainRepeats = 3

// Train measures trainings by a gang of processes against one process that trains the same model alone, in memory. Both must
// end in the same bits; an error says if they do not. Without workloads it takes three made-up ones: a wide linear model over
// categories, a factorization machine and a small network. Trainings whose model is divided are also compared with those of the
// whole one.
func Train(ctx context.Context, o Options, workloads ...Workload) ([]Row, error) {
	if len(workloads) == 0 {
		folder, err := os.MkdirTemp("", "weir-bench-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(folder)
		if workloads, err = madeUp(ctx, folder, o); err != nil {
			return nil, err
		}
	}
	s := newSuite(o)
	for _, w := range workloads {
		if err := errors.Join(s.train(ctx, w), s.trainCopied(ctx, w), s.trainDivided(ctx, w)); err != nil {
			return nil, fmt.Errorf("%s: %w", w.Name, err)
		}
	}
	return s.rows, nil
}

// train adds two rows: processor time for each record, whose ratio is the price of distribution, and records in a second.
func (s *suite) train(ctx context.Context, w Workload) error {
	price := figure{
		name: "train/" + w.Name + "/price", unit: "µs/record", clock: "processor",
		against: "one process training the same model in memory (same digest)",
	}
	speed := figure{name: "train/" + w.Name + "/speed", unit: "krecords/s", clock: "wall", against: price.against}
	if w.large || !s.wants(price.name) && !s.wants(speed.name) {
		return nil
	}
	w.Config.Mode, w.Config.CheckpointEvery = workflow.ModeSync, math.MaxInt32
	if err := s.chooseEpochs(ctx, &w); err != nil {
		return err
	}
	records := float64(w.Config.Data.Records * w.Config.Epochs)
	var prices, speeds [2][]float64 // of the gang, then of the one process
	for range trainRepeats {
		var digests [2]string
		for i, servers := range []int{w.Config.Servers, 0} {
			result, err := s.trainOnce(ctx, w, servers)
			if err != nil {
				return err
			}
			digests[i] = result.digest
			prices[i] = append(prices[i], float64(result.used.Microseconds())/records)
			speeds[i] = append(speeds[i], records/1e3/result.took.Seconds())
		}
		if digests[0] != digests[1] {
			return fmt.Errorf("determinism violated: the model digest is %s with distributed training, but %s in a single process", digests[0], digests[1])
		}
	}
	if s.wants(price.name) {
		s.add(price, prices[0], prices[1])
	}
	if s.wants(speed.name) {
		s.add(speed, speeds[0], speeds[1])
	}
	return nil
}

// trainCopied adds the price of a second copy of each partition: records in a second with it and without.
func (s *suite) trainCopied(ctx context.Context, w Workload) error {
	f := figure{name: "train/" + w.Name + "/copies", unit: "krecords/s", clock: "wall", against: "the same gang with one copy of each partition instead of two"}
	if w.large || w.Config.Servers < 2 || !s.wants(f.name) {
		return nil
	}
	w.Config.Mode, w.Config.CheckpointEvery = workflow.ModeSync, math.MaxInt32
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
			speeds[i] = append(speeds[i], float64(w.Config.Data.Records*w.Config.Epochs)/1e3/result.took.Seconds())
		}
		if digests[0] != digests[1] {
			return fmt.Errorf("determinism violated: the model digest is %s with two copies of each partition, but %s with one copy", digests[0], digests[1])
		}
	}
	s.add(f, speeds[0], speeds[1])
	return nil
}

// chooseEpochs lets one process train for about its share of the time.
func (s *suite) chooseEpochs(ctx context.Context, w *Workload) error {
	w.Config.Epochs = 1
	result, err := s.trainOnce(ctx, *w, 0)
	if err != nil {
		return err
	}
	budget := s.options.Seconds / (2 * trainRepeats)
	w.Config.Epochs = int(max(1, math.Ceil(budget/max(result.took, time.Microsecond).Seconds())))
	return nil
}

func (s *suite) trainOnce(ctx context.Context, w Workload, servers int) (outcome, error) {
	config, err := json.Marshal(w.Config)
	if err != nil {
		return outcome{}, err
	}
	g := gang{
		weir: s.options.Weir, workers: w.Config.Workers, servers: servers, replicas: w.Config.Replicas,
		shards: max(w.Config.ModelParallel.Shards, 1), partitions: w.Config.Partitions, copies: w.copies,
		spec: &weirv1.TaskSpec{Operator: "train", Config: string(config), Seed: w.Seed, Numerics: kernel.Numerics},
	}
	return g.run(ctx)
}

// madeUp writes data for the trainings that are measured by default.
func madeUp(ctx context.Context, folder string, o Options) ([]Workload, error) {
	_, flightsPath, err := writeFlights(folder, o.records(200_000))
	if err != nil {
		return nil, err
	}
	delays, err := describeFlights(ctx, flightsPath, flightCategories)
	if err != nil {
		return nil, err
	}
	picturesPath := filepath.Join(folder, "pictures.csv")
	if err := writePictures(picturesPath, o.records(2_000)); err != nil {
		return nil, err
	}
	digits, err := describePictures(ctx, picturesPath, 0.999)
	if err != nil {
		return nil, err
	}
	few, err := describePictures(ctx, picturesPath, 0.1) // a large network needs only some steps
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
	network.Data, network.Batch, network.Model.Layers = digits, 32, []model.Layer{{Type: "dense", Units: 128}}
	network.Optimizer = optim.Spec{Name: "momentum", Rate: 0.01}
	wide := network
	wide.Replicas = 8
	large := network
	large.Data = few
	return append([]Workload{
		{Name: "logistic/2x4096", Config: logistic},
		{Name: "factors/2x1024", Config: factors},
		{Name: "network/2x32", Config: network},
		{Name: "network/8x32", Config: wide},
	}, dividedWorkloads(large)...), nil
}

// describePictures returns the first records of a file, a share of all.
func describePictures(ctx context.Context, path string, share float64) (dataloader.Dataset, error) {
	data, _, err := dataloader.Describe(ctx, worker.OpenFile, dataloader.Description{
		Files: []dataloader.File{{Path: path}}, Label: "label", Holdout: 1 - share, HoldOut: "last",
	})
	return data, err
}

// writePictures writes records of 28 × 28 grey values, of ten classes that differ in their brighter rows.
func writePictures(path string, records int) (err error) {
	const side = 28
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	text := bufio.NewWriter(file) // Flush returns its errors
	for i := range side * side {
		fmt.Fprintf(text, "p%d,", i)
	}
	fmt.Fprintln(text, "label")
	for record := range records {
		label := record % 10
		for i := range side * side {
			grey := random.Uint64(random.Key{Stream: uint64(record)}, uint64(i)) % 8
			if i/side/3 == label {
				grey += 2
			}
			fmt.Fprintf(text, "%d,", grey)
		}
		fmt.Fprintln(text, label)
	}
	return text.Flush()
}
