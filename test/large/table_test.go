package large

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

const (
	numRows    = 20_000_000
	dimension  = 16
	partitions = 6
	batch      = 40_000
	// rowBytes is the size of a row: its values, its Adagrad accumulators, and its key, count and time of last use.
	rowBytes = 2*4*dimension + 3*8
	// memoryLimit is the allowed peak memory of the process. overheadBytes is the part of it that is not available for
	// rows: the program, gradients and uncollected garbage.
	memoryLimit   = numRows * rowBytes / 4
	overheadBytes = 200 << 20
)

// childVariable is set in the environment of the child process that trains.
const childVariable = "WEIR_LARGE_CHILD"

// TestTableLargerThanMemory trains 20 million rows of 16 values in a process whose peak memory is a quarter of their
// size.
func TestTableLargerThanMemory(t *testing.T) {
	soak.Only(t)
	if os.Getenv(childVariable) != "" {
		train(t)
		return
	}
	command := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=1h")
	command.Env = append(os.Environ(), childVariable+"=1")
	output, err := command.CombinedOutput()
	t.Logf("%s", output)
	if err != nil {
		t.Fatal(err)
	}
}

// train creates every row, and then updates rows drawn from a uniform and from a skewed distribution.
func train(t *testing.T) {
	debug.SetMemoryLimit(memoryLimit / 10 * 9)
	table := newTable(t)
	r := rand.New(rand.NewPCG(1, 2))
	next := 0
	for _, phase := range []struct {
		name  string
		steps int
		row   func() int
	}{
		{"new rows", numRows / batch, func() int { next++; return next - 1 }},
		{"uniform rows", 20, func() int { return r.IntN(numRows) }},
		{"skewed rows", 50, func() int { x := r.Float64(); return int(numRows * x * x * x * x * x * x) }},
	} {
		start := time.Now()
		for range phase.steps {
			step(t, table, phase.row)
		}
		t.Logf("%s: %.3f M rows/s, peak memory %d MB", phase.name, float64(phase.steps*batch)/time.Since(start).Seconds()/1e6, peakMemory(t)>>20)
	}
	rows := 0
	for _, p := range table {
		rows += p.TableSizes()[0].Rows
	}
	if got := peakMemory(t); rows != numRows || got > memoryLimit {
		t.Errorf("%d rows with a peak memory of %d bytes, want %d with at most %d", rows, got, numRows, memoryLimit)
	}
}

func newTable(t *testing.T) (table []*shard.Partition) {
	optimizer, err := optim.New(optim.Spec{Name: "adagrad", Rate: 0.1})
	if err != nil {
		t.Fatal(err)
	}
	for i := range partitions {
		cfg := shard.Config{Partition: i, Partitions: partitions, Replicas: 1, Optimizer: optimizer, Tables: []shard.Table{{
			Name: "rows", Dimension: dimension, Optimizer: optimizer, Spec: shard.TableSpec{Disk: true, Memory: memoryLimit - overheadBytes},
			Initialize: func(dst []float32, key uint64) {
				random.Uniform(dst, random.Key{Purpose: random.Row, Stream: key}, 0)
			},
			OpenFile: func() (shard.File, error) { return os.CreateTemp(t.TempDir(), "") },
		}}}
		p, err := shard.New(cfg, shard.Initial(cfg, nil))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Close)
		table = append(table, p)
	}
	return table
}

// step reads and updates one batch of rows, whose indices come from row.
func step(t *testing.T, table []*shard.Partition, row func() int) {
	keys := make([]uint64, batch)
	for i := range keys {
		keys[i] = random.Uint64(random.Key{Purpose: random.Synthesis}, uint64(row()))
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	for i, p := range table {
		first, end := sparse.Cut(keys, partitions, i)
		names := shard.Names{Keys: keys[first:end]}
		gradients := p.TableBuffer()
		values := make([]float32, len(names.Keys)*dimension)
		if err := p.ReadRows(p.Version(), 0, &names, values); err != nil {
			t.Fatal(err)
		}
		gradients[0].Take(&names, dimension)
		for j := range gradients[0].Counts {
			gradients[0].Counts[j] = 1
		}
		copy(gradients[0].Values, values)
		c := shard.Contribution{Name: shard.Name{Subtree: shard.Subtree{Lo: 0, Hi: 1}, Records: 1}, Step: p.Version(), Gradient: p.Buffer(), Tables: gradients}
		if _, err := p.Add(c); err != nil {
			t.Fatal(err)
		}
		if err := p.Apply(p.Reduce()); err != nil {
			t.Fatal(err)
		}
	}
}

// peakMemory returns the peak resident set size of this process in bytes.
func peakMemory(t *testing.T) int {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := bytes.Cut(status, []byte("VmHWM:"))
	var kibibytes int
	if _, err := fmt.Sscan(string(rest), &kibibytes); err != nil {
		t.Fatal(err)
	}
	return kibibytes << 10
}
