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
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

const (
	numRows    = 20_000_000
	dimension  = 16
	partitions = 6
	batch      = 40_000
	// rowBytes is what a row takes: its values and as many of Adagrad's, and key, count and last use.
	rowBytes = 2*4*dimension + 3*8
	// allowed is how much memory the process may take, and reserved the part of it that is not for rows: the program, gradients, and
	// what the collector has not collected.
	allowed  = numRows * rowBytes / 4
	reserved = 200 << 20
)

// child marks the process that trains.
const child = "WEIR_LARGE_CHILD"

// TestTableLargerThanMemory trains 20 million rows of 16 values in a process whose peak memory is a quarter of what they take.
func TestTableLargerThanMemory(t *testing.T) {
	if os.Getenv("WEIR_SOAK") == "" {
		t.Skip("SKIPPED: belongs to the long suites; 'make soak' runs it")
	}
	if os.Getenv(child) != "" {
		train(t)
		return
	}
	command := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=1h")
	command.Env = append(os.Environ(), child+"=1")
	output, err := command.CombinedOutput()
	t.Logf("%s", output)
	if err != nil {
		t.Fatal(err)
	}
}

// train gives every row its first update, and then many to some rows.
func train(t *testing.T) {
	debug.SetMemoryLimit(allowed / 10 * 9)
	table := newTable(t)
	r := rand.New(rand.NewPCG(1, 2))
	next := 0
	for _, phase := range []struct {
		name  string
		steps int
		row   func() int
	}{
		{"new rows", numRows / batch, func() int { next++; return next - 1 }},
		{"any rows", 20, func() int { return r.IntN(numRows) }},
		{"rows by frequency", 50, func() int { x := r.Float64(); return int(numRows * x * x * x * x * x * x) }},
	} {
		began := time.Now()
		for range phase.steps {
			step(t, table, phase.row)
		}
		t.Logf("%s: %.3f M rows/s, peak memory %d MB", phase.name, float64(phase.steps*batch)/time.Since(began).Seconds()/1e6, peak(t)>>20)
	}
	rows := 0
	for _, p := range table {
		rows += p.TableSizes()[0].Rows
	}
	if got := peak(t); rows != numRows || got > allowed {
		t.Errorf("%d rows with a peak memory of %d bytes, want %d with at most %d", rows, got, numRows, allowed)
	}
}

func newTable(t *testing.T) (table []*shard.Partition) {
	optimizer, err := optim.New(optim.Spec{Name: "adagrad", Rate: 0.1})
	if err != nil {
		t.Fatal(err)
	}
	for i := range partitions {
		cfg := shard.Config{Partition: i, Partitions: partitions, Replicas: 1, Optimizer: optimizer, Tables: []shard.Table{{
			Name: "rows", Dimension: dimension, Optimizer: optimizer, Spec: shard.TableSpec{Disk: true, Memory: allowed - reserved},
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

// step reads some rows and updates them.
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

// peak is the greatest memory that this process has had, in bytes.
func peak(t *testing.T) int {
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
