package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// Checkpoints measures the impact of checkpointing on a training job. It runs one worker and one server in this
// process, connected by shared memory, with a blob store in the system's temporary directory.
func Checkpoints(ctx context.Context, o Options) ([]Row, error) {
	s := newSuite(o)
	for _, mib := range []int{64, 1024} {
		for _, w := range []checkpointWorkload{denseWorkload(mib), sparseWorkload(mib)} {
			if err := s.measureCheckpoints(ctx, w); err != nil {
				return nil, fmt.Errorf("%s: %w", w.name, err)
			}
		}
	}
	return s.rows, nil
}

// checkpointWorkload is a training job whose state is checkpointed.
type checkpointWorkload struct {
	name      string
	bytes     int // size of the parameters and optimizer state
	server    serverConfig
	rows      int // rows of the embedding table
	dimension int
}

// denseWorkload returns a job whose state is half parameters and half optimizer state. Every step changes all of it.
func denseWorkload(mebibytes int) checkpointWorkload {
	const width = 4 * layerWidth // wider, because the number of units per layer is limited
	spec, schema := layeredModel(mebibytes << 20 / 8 / width)
	schema.Features = make([]model.Feature, width-3)
	return checkpointWorkload{
		name: fmt.Sprintf("checkpoint/dense/%dMiB/", mebibytes), bytes: mebibytes << 20,
		server: serverConfig{partitions: max(mebibytes/16, defaultPartitions), spec: spec, schema: schema, optimizer: optim.Spec{Name: "momentum", Rate: 1e-6}},
	}
}

// sparseWorkload returns a job with an embedding table. Each step changes a few thousand rows.
func sparseWorkload(mebibytes int) checkpointWorkload {
	const dimension = 64 // A row is one weight followed by the factors.
	return checkpointWorkload{
		name: fmt.Sprintf("checkpoint/rows/%dMiB/", mebibytes), bytes: mebibytes << 20,
		server: serverConfig{
			partitions: defaultPartitions, spec: model.Spec{Factors: dimension - 1},
			schema:    model.Schema{Categories: []string{"id"}, Classes: []string{"a", "b"}},
			optimizer: optim.Spec{Name: "adagrad", Rate: 1e-3},
		},
		rows: mebibytes << 20 / (8 * dimension), dimension: dimension,
	}
}

// measureCheckpoints measures three checkpoints of a job. The first one, which touches fresh memory, is not discarded
// as a warm-up.
func (s *suite) measureCheckpoints(ctx context.Context, w checkpointWorkload) (err error) {
	benchmarks := []benchmark{
		{name: "stall", unit: "s", referenceName: "the median step without a checkpoint"},
		{name: "steps", unit: "1/s", referenceName: "steps without a checkpoint"},
		{name: "durable", unit: "GB/s", referenceName: "writing and syncing the same number of bytes to one file"},
		{name: "memory", unit: "GB", referenceName: "the process before the checkpoint"},
	}
	if !slices.ContainsFunc(benchmarks, func(b benchmark) bool { return s.isSelected(w.name + b.name) }) && !s.isSelected(w.name+"restore") {
		return nil
	}
	dir, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if w.server.store, err = blob.Open(ctx, blob.DirectoryURL(filepath.Join(dir, "store"))); err != nil {
		return err
	}
	defer w.server.store.Close()
	server, err := startServer(ctx, medium{"unix", "unix", filepath.Join(dir, "socket")}, w.server)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.stop()) }()
	t, err := server.connect(ctx)
	if err != nil {
		return err
	}
	defer t.close()
	t.useSharedMemory()
	if w.rows > 0 {
		if err := t.populateTable(w.rows, w.dimension); err != nil {
			return err
		}
	}
	values := make([][]float64, len(benchmarks))
	references := make([][]float64, len(benchmarks))
	for range 3 {
		got, err := s.checkpointOnce(ctx, w, server, t, dir)
		if err != nil {
			return err
		}
		for i := range benchmarks {
			values[i], references[i] = append(values[i], got[i][0]), append(references[i], got[i][1])
		}
	}
	for i, b := range benchmarks {
		b.name, b.clock = w.name+b.name, "wall"
		if s.isSelected(b.name) {
			s.add(b, values[i], references[i])
		}
	}
	restore := benchmark{name: w.name + "restore", unit: "GB/s", referenceName: "reading the same number of bytes from one file", clock: "wall"}
	if !s.isSelected(restore.name) {
		return nil
	}
	var restored, read []float64
	for range 3 {
		value, reference, err := server.restore(ctx, w.bytes, filepath.Join(dir, "raw"))
		if err != nil {
			return err
		}
		restored, read = append(restored, value), append(read, reference)
	}
	s.add(restore, restored, read)
	return nil
}

// restore rolls the server back to its last checkpoint and returns the read throughput, in GB/s, until it responds. The
// reference reads a plain file, which is in the page cache like the chunks.
func (s *server) restore(ctx context.Context, size int, path string) (value, reference float64, err error) {
	if _, err := writeFile(path, size); err != nil {
		return 0, 0, err
	}
	start := wallTime()
	err = readFile(path)
	reference = float64(size) / 1e9 / (wallTime() - start).Seconds()
	if err := errors.Join(err, os.Remove(path)); err != nil {
		return 0, 0, err
	}
	next := proto.CloneOf(s.assignment)
	next.Fence.Index++
	next.Lineage++
	for _, copies := range next.Copies {
		copies.Fence = next.Fence
	}
	next.Restore = s.committed
	s.assignment = next
	start = wallTime()
	s.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: next}}
	t, err := s.connect(ctx)
	if err != nil {
		return 0, 0, err
	}
	defer t.close()
	version, err := t.client.Newest()
	value = float64(size) / 1e9 / (wallTime() - start).Seconds()
	if err == nil && version != s.committed.Version {
		err = fmt.Errorf("restored step %d, want %d", version, s.committed.Version)
	}
	return value, reference, err
}

func readFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	buf := make([]byte, 4<<20)
	for err == nil {
		_, err = file.Read(buf)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// checkpointOnce trains without a checkpoint for a while, and then for the duration of one checkpoint. It returns a
// value and a reference for each benchmark.
func (s *suite) checkpointOnce(ctx context.Context, w checkpointWorkload, server *server, t *trainer, dir string) (benchmarks [4][2]float64, err error) {
	var stepsBefore, stepsDuring []float64 // step durations in seconds
	for start := wallTime(); len(stepsBefore) < 3 || (wallTime()-start).Seconds() < s.options.Seconds; {
		elapsed, err := t.timedStep(false)
		if err != nil {
			return benchmarks, err
		}
		stepsBefore = append(stepsBefore, elapsed)
	}
	path := filepath.Join(dir, "raw")
	raw, err := writeFile(path, w.bytes)
	if err = errors.Join(err, os.Remove(path)); err != nil {
		return benchmarks, err
	}
	debug.FreeOSMemory()
	memoryBefore := currentMemory()
	resetPeakMemory()

	start, parts := wallTime(), []checkpoint.Part(nil)
	var timeToDurable time.Duration
	for freeze := true; len(parts) < w.server.partitions; freeze = false {
		elapsed, err := t.timedStep(freeze)
		if err != nil {
			return benchmarks, err
		}
		stepsDuring = append(stepsDuring, elapsed)
		for len(server.parts) > 0 {
			parts = append(parts, <-server.parts)
			timeToDurable = wallTime() - start
		}
	}
	peak := peakMemory()
	err = server.commit(ctx, w.server.store, parts)
	return [4][2]float64{
		{slices.Max(stepsDuring) - median(stepsBefore), median(stepsBefore)},
		{stepsPerSecond(stepsDuring), stepsPerSecond(stepsBefore)},
		{float64(w.bytes) / 1e9 / timeToDurable.Seconds(), raw},
		{float64(peak) / 1e9, float64(memoryBefore) / 1e9},
	}, err
}

func stepsPerSecond(seconds []float64) float64 {
	sum := 0.0
	for _, s := range seconds {
		sum += s
	}
	return float64(len(seconds)) / sum
}

// writeFile writes and syncs a file of the given size and returns the throughput in GB/s.
func writeFile(path string, size int) (float64, error) {
	file, err := os.Create(path)
	if err != nil {
		return 0, err
	}
	buf := randomFloats(1<<20, 3)
	start := wallTime()
	for written := 0; written < size && err == nil; written += 4 * len(buf) {
		_, err = file.Write(wire.Bytes(buf))
	}
	err = errors.Join(err, file.Sync())
	elapsed := wallTime() - start
	return float64(size) / 1e9 / elapsed.Seconds(), errors.Join(err, file.Close())
}

// commit commits parts as a checkpoint, so that the next checkpoint can reuse unchanged chunks.
func (s *server) commit(ctx context.Context, store blob.Store, parts []checkpoint.Part) error {
	m := checkpoint.Manifest{
		Training: s.assignment.Training, Lineage: s.assignment.Lineage, Version: parts[0].Version, Parts: parts,
		ModelDigest: strings.Repeat("0", 64), Numerics: kernel.Numerics, Created: time.Now(),
	}
	key, err := checkpoint.Commit(ctx, store, m)
	if err != nil {
		return err
	}
	s.committed = &weirv1.Checkpoint{Training: m.Training, Lineage: m.Lineage, Version: m.Version, Manifest: key, ModelDigest: m.ModelDigest}
	s.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: s.committed}}
	return nil
}

// useSharedMemory moves the parameters and the gradient into memory shared with the server.
func (t *trainer) useSharedMemory() {
	n := len(t.parameters)
	vectors := t.client.Vectors(n, n)
	copy(vectors[1], t.contributions[0].Gradient)
	t.parameters, t.contributions[0].Gradient = vectors[0], vectors[1]
}

// populateTable creates all rows of the table, and prepares lists of a few thousand keys that the steps read and update
// in rotation.
func (t *trainer) populateTable(rows, dimension int) error {
	const batchRows, lists, keysPerList = 1 << 15, 64, 4096
	key := func(i int) uint64 { return random.Uint64(random.Key{Stream: 9}, uint64(i)) }
	list := func(keys []uint64) shard.RowGradients {
		slices.Sort(keys)
		keys = slices.Compact(keys)
		return shard.RowGradients{Keys: keys, Counts: slices.Repeat([]uint32{1}, len(keys)), Values: randomFloats(len(keys)*dimension, 7)}
	}
	for first := 0; first < rows; first += batchRows {
		var keys []uint64
		for i := first; i < min(first+batchRows, rows); i++ {
			keys = append(keys, key(i))
		}
		t.contributions[0].Tables = []shard.RowGradients{list(keys)}
		if _, err := t.client.Step(t.version, t.contributions, false, t.parameters, paramserver.Rows{}); err != nil {
			return err
		}
		t.version++
	}
	values := make([]float32, keysPerList*dimension)
	for i := range lists {
		var keys []uint64
		for j := range keysPerList {
			keys = append(keys, key(int(random.Uint64(random.Key{Stream: uint64(100 + i)}, uint64(j))%uint64(rows))))
		}
		g := list(keys)
		t.gradients = append(t.gradients, g)
		t.rows = append(t.rows, paramserver.Rows{Keys: g.Keys, Values: values[:len(g.Keys)*dimension]})
	}
	return nil
}

// timedStep runs one training step and returns its duration in seconds.
func (t *trainer) timedStep(freeze bool) (float64, error) {
	t.freeze = freeze
	start := wallTime()
	err := t.step()
	return (wallTime() - start).Seconds(), err
}
