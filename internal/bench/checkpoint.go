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

// Checkpoints measures what a training feels of a checkpoint: one worker and one server in this process, which share memory, and a
// store in the system's folder for temporary files.
func Checkpoints(ctx context.Context, o Options) ([]Row, error) {
	s := newSuite(o)
	for _, mebibytes := range []int{64, 1024} {
		for _, w := range []saving{denseSaving(mebibytes), sparseSaving(mebibytes)} {
			if err := s.save(ctx, w); err != nil {
				return nil, fmt.Errorf("%s: %w", w.name, err)
			}
		}
	}
	return s.rows, nil
}

// saving is a training whose state becomes a checkpoint.
type saving struct {
	name      string
	bytes     int // of the state: parameters and what the optimizer keeps
	server    serverConfig
	rows      int // of its table
	dimension int
}

// denseSaving has a state of which half are parameters. Every step changes all of it.
func denseSaving(mebibytes int) saving {
	const width = 4 * layerWidth // a layer has a most number of units
	spec, schema := layered(mebibytes << 20 / 8 / width)
	schema.Features = make([]model.Feature, width-3)
	return saving{
		name: fmt.Sprintf("checkpoint/dense/%dMiB/", mebibytes), bytes: mebibytes << 20,
		server: serverConfig{partitions: max(mebibytes/16, defaultPartitions), spec: spec, schema: schema, optimizer: optim.Spec{Name: "momentum", Rate: 1e-6}},
	}
}

// sparseSaving has a table. A step changes some thousand of its rows.
func sparseSaving(mebibytes int) saving {
	const dimension = 64 // A row has a weight before its factors.
	return saving{
		name: fmt.Sprintf("checkpoint/rows/%dMiB/", mebibytes), bytes: mebibytes << 20,
		server: serverConfig{
			partitions: defaultPartitions, spec: model.Spec{Factors: dimension - 1}, schema: model.Schema{Categories: []string{"id"}, Classes: []string{"a", "b"}},
			optimizer: optim.Spec{Name: "adagrad", Rate: 1e-3},
		},
		rows: mebibytes << 20 / (8 * dimension), dimension: dimension,
	}
}

// save measures three checkpoints of a training. The first one, in which memory is new to the process, counts like the others.
func (s *suite) save(ctx context.Context, w saving) (err error) {
	figures := []figure{
		{name: "stall", unit: "s", against: "the median step without a checkpoint"},
		{name: "steps", unit: "1/s", against: "steps without a checkpoint"},
		{name: "durable", unit: "GB/s", against: "writing and syncing the same number of bytes to one file"},
		{name: "memory", unit: "GB", against: "the process before the checkpoint"},
	}
	if !slices.ContainsFunc(figures, func(f figure) bool { return s.wants(w.name + f.name) }) && !s.wants(w.name+"restore") {
		return nil
	}
	folder, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(folder)
	if w.server.store, err = blob.Open(ctx, blob.DirectoryURL(filepath.Join(folder, "store"))); err != nil {
		return err
	}
	defer w.server.store.Close()
	server, err := startServer(ctx, medium{"unix", "unix", filepath.Join(folder, "socket")}, w.server)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.stop()) }()
	t, err := server.connect(ctx)
	if err != nil {
		return err
	}
	defer t.close()
	t.share()
	if w.rows > 0 {
		if err := t.bear(w.rows, w.dimension); err != nil {
			return err
		}
	}
	values, references := make([][]float64, len(figures)), make([][]float64, len(figures))
	for range 3 {
		got, err := s.saveOnce(ctx, w, server, t, folder)
		if err != nil {
			return err
		}
		for i := range figures {
			values[i], references[i] = append(values[i], got[i][0]), append(references[i], got[i][1])
		}
	}
	for i, f := range figures {
		f.name, f.clock = w.name+f.name, "wall"
		if s.wants(f.name) {
			s.add(f, values[i], references[i])
		}
	}
	restore := figure{name: w.name + "restore", unit: "GB/s", against: "reading the same number of bytes from one file", clock: "wall"}
	if !s.wants(restore.name) {
		return nil
	}
	var restored, read []float64
	for range 3 {
		value, reference, err := server.restore(ctx, w.bytes, filepath.Join(folder, "raw"))
		if err != nil {
			return err
		}
		restored, read = append(restored, value), append(read, reference)
	}
	s.add(restore, restored, read)
	return nil
}

// restore lets the server go back to its last checkpoint, and returns how many GB/s it reads until it answers. The reference is a plain file, from
// memory like the chunks.
func (s *server) restore(ctx context.Context, size int, path string) (value, reference float64, err error) {
	if _, err := writeFile(path, size); err != nil {
		return 0, 0, err
	}
	began := wall()
	err = readFile(path)
	reference = float64(size) / 1e9 / (wall() - began).Seconds()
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
	began = wall()
	s.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: next}}
	t, err := s.connect(ctx)
	if err != nil {
		return 0, 0, err
	}
	defer t.close()
	version, err := t.client.Newest()
	value = float64(size) / 1e9 / (wall() - began).Seconds()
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
	piece := make([]byte, 4<<20)
	for err == nil {
		_, err = file.Read(piece)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// saveOnce trains for a while, and then as long as a checkpoint takes. It returns each figure with its reference.
func (s *suite) saveOnce(ctx context.Context, w saving, server *server, t *trainer, folder string) (figures [4][2]float64, err error) {
	var before, during []float64 // seconds of steps
	for began := wall(); len(before) < 3 || (wall()-began).Seconds() < s.options.Seconds; {
		took, err := t.timed(false)
		if err != nil {
			return figures, err
		}
		before = append(before, took)
	}
	path := filepath.Join(folder, "raw")
	raw, err := writeFile(path, w.bytes)
	if err = errors.Join(err, os.Remove(path)); err != nil {
		return figures, err
	}
	debug.FreeOSMemory()
	memoryBefore := memory()
	forgetPeak()

	began, parts := wall(), []checkpoint.Part(nil)
	var durable time.Duration
	for freeze := true; len(parts) < w.server.partitions; freeze = false {
		took, err := t.timed(freeze)
		if err != nil {
			return figures, err
		}
		during = append(during, took)
		for len(server.parts) > 0 {
			parts = append(parts, <-server.parts)
			durable = wall() - began
		}
	}
	peak := peakMemory()
	err = server.commit(ctx, w.server.store, parts)
	return [4][2]float64{
		{slices.Max(during) - median(before), median(before)},
		{pace(during), pace(before)},
		{float64(w.bytes) / 1e9 / durable.Seconds(), raw},
		{float64(peak) / 1e9, float64(memoryBefore) / 1e9},
	}, err
}

func pace(seconds []float64) float64 {
	sum := 0.0
	for _, s := range seconds {
		sum += s
	}
	return float64(len(seconds)) / sum
}

// writeFile returns how many GB/s a file takes until they are on the disk.
func writeFile(path string, size int) (float64, error) {
	file, err := os.Create(path)
	if err != nil {
		return 0, err
	}
	piece := numbers(1<<20, 3)
	began := wall()
	for written := 0; written < size && err == nil; written += 4 * len(piece) {
		_, err = file.Write(wire.Bytes(piece))
	}
	err = errors.Join(err, file.Sync())
	took := wall() - began
	return float64(size) / 1e9 / took.Seconds(), errors.Join(err, file.Close())
}

// commit makes a checkpoint of parts, from which the next one may take what has not changed.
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

// share puts parameters and gradient where the server reaches them.
func (t *trainer) share() {
	n := len(t.parameters)
	vectors := t.client.Vectors(n, n)
	copy(vectors[1], t.contributions[0].Gradient)
	t.parameters, t.contributions[0].Gradient = vectors[0], vectors[1]
}

// bear makes all rows of a table, and then lists of some thousand of them, which the steps read and change in turn.
func (t *trainer) bear(rows, dimension int) error {
	const together, lists, named = 1 << 15, 64, 4096
	key := func(i int) uint64 { return random.Uint64(random.Key{Stream: 9}, uint64(i)) }
	list := func(keys []uint64) shard.RowGradients {
		slices.Sort(keys)
		keys = slices.Compact(keys)
		return shard.RowGradients{Keys: keys, Counts: slices.Repeat([]uint32{1}, len(keys)), Values: numbers(len(keys)*dimension, 7)}
	}
	for first := 0; first < rows; first += together {
		var keys []uint64
		for i := first; i < min(first+together, rows); i++ {
			keys = append(keys, key(i))
		}
		t.contributions[0].Tables = []shard.RowGradients{list(keys)}
		if _, err := t.client.Step(t.version, t.contributions, false, t.parameters, paramserver.Rows{}); err != nil {
			return err
		}
		t.version++
	}
	values := make([]float32, named*dimension)
	for i := range lists {
		var keys []uint64
		for j := range named {
			keys = append(keys, key(int(random.Uint64(random.Key{Stream: uint64(100 + i)}, uint64(j))%uint64(rows))))
		}
		g := list(keys)
		t.gradients = append(t.gradients, g)
		t.rows = append(t.rows, paramserver.Rows{Keys: g.Keys, Values: values[:len(g.Keys)*dimension]})
	}
	return nil
}

// timed makes a step and returns how many seconds it took.
func (t *trainer) timed(freeze bool) (float64, error) {
	t.freeze = freeze
	began := wall()
	err := t.step()
	return (wall() - began).Seconds(), err
}
