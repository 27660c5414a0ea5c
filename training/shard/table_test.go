package shard

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// testTables returns three tables: of dimension 1, narrow, and wide enough to be updated in place.
func testTables(t testing.TB) []Table {
	t.Helper()
	var tables []Table
	for dimension, spec := range map[int]optim.Spec{1: {Name: "momentum", Rate: 0.1}, 3: {Name: "sgd", Rate: 0.2}, 17: {Name: "adagrad", Rate: 0.2}} {
		optimizer, err := optim.New(spec)
		if err != nil {
			t.Fatal(err)
		}
		tables = append(tables, Table{
			Name: strings.Repeat("t", dimension), Dimension: dimension, Optimizer: optimizer, OpenFile: openFile,
			Initialize: func(dst []float32, key uint64) {
				for i := range dst {
					dst[i] = float32(key>>40&0xff) + float32(i)
				}
			},
		})
	}
	slices.SortFunc(tables, func(a, b Table) int { return a.Dimension - b.Dimension })
	return tables
}

// testKey returns the ith key in the partition of testConfig.
func testKey(i int) uint64 { return 1<<63 | uint64(i)<<40 }

// replicaRows is like replicaGradient for embedding rows.
func replicaRows(t testing.TB, p *Partition, step uint64, replica int) []RowGradients {
	t.Helper()
	random := rand.New(rand.NewPCG(step, uint64(replica)+1000))
	gradients := make([]RowGradients, len(p.tables))
	for i := range gradients {
		g, d := &gradients[i], p.tables[i].Dimension
		for k := range 20 {
			if random.IntN(3) == 0 {
				g.Keys, g.Counts = append(g.Keys, testKey(k)), append(g.Counts, 1+random.Uint32N(3))
			}
		}
		g.Values = make([]float32, len(g.Keys)*d)
		if err := p.ReadRows(step, i, &Names{Keys: g.Keys}, g.Values); err != nil {
			t.Fatal(err)
		}
		for j := range g.Values {
			g.Values[j] *= random.Float32() - 0.4
		}
	}
	return gradients
}

func mergeAll(tables []Table, left, right []RowGradients) []RowGradients {
	sums := make([]RowGradients, len(tables))
	for i, table := range tables {
		sums[i].Merge(&left[i], &right[i], table.Dimension)
	}
	return sums
}

func TestAbsentRowIsTheIdentity(t *testing.T) {
	negativeZero := float32(math.Copysign(0, -1))
	left := RowGradients{Keys: []uint64{1, 3, 5}, Counts: []uint32{1, 1, 2}, Values: []float32{negativeZero, 1, 2}}
	right := RowGradients{Keys: []uint64{3, 4}, Counts: []uint32{5, 1}, Values: []float32{10, negativeZero}}
	var sum RowGradients
	sum.Merge(&left, &right, 1)
	if !slices.Equal(sum.Keys, []uint64{1, 3, 4, 5}) || !slices.Equal(sum.Counts, []uint32{1, 6, 1, 2}) {
		t.Errorf("keys %v with counts %v", sum.Keys, sum.Counts)
	}
	for i, want := range []float32{negativeZero, 11, negativeZero, 2} {
		if math.Float32bits(sum.Values[i]) != math.Float32bits(want) {
			t.Errorf("value %d is %v, want %v", i, sum.Values[i], want)
		}
	}
}

// pushRows contributes a constant gradient for some rows of the first table.
func pushRows(p *Partition, step uint64, value float32, keys ...uint64) (complete bool, err error) {
	tables := p.TableBuffer()
	for i := range tables {
		tables[i].Resize(0, p.tables[i].Dimension)
	}
	tables[0].Resize(len(keys), 1)
	for i, key := range keys {
		tables[0].Keys[i], tables[0].Counts[i], tables[0].Values[i] = key, 1, value
	}
	gradient := p.Buffer()
	for i := range gradient {
		gradient[i] = value
	}
	return p.Add(Contribution{Name: Name{Subtree: Subtree{0, 1}, Records: 1}, Step: step, Gradient: gradient, Tables: tables})
}

func TestRowsRetainTwoVersions(t *testing.T) {
	cfg := testConfig(t, 1, 8)
	cfg.Tables = testTables(t)
	p := newPartition(t, cfg)
	old, untouched := testKey(1), testKey(2)
	read := func(version uint64, key uint64) float32 {
		t.Helper()
		value := make([]float32, 1)
		if err := p.ReadRows(version, 0, &Names{Keys: []uint64{key}}, value); err != nil {
			t.Errorf("version %d: %v", version, err)
		}
		return value[0]
	}
	if got := read(0, old); got != 1 {
		t.Errorf("row 1 is %v, want its initial value 1", got)
	}
	if _, err := pushRows(p, 0, 1, old); err != nil {
		t.Fatal(err)
	}
	mustApply(t, p, p.Reduce())
	if before, after := read(0, old), read(1, old); before != 1 || after != 0.9 {
		t.Errorf("values %v and %v at versions 0 and 1, want 1 and 0.9", before, after)
	}
	if before, after := read(0, untouched), read(1, untouched); before != 2 || after != 2 {
		t.Errorf("unreferenced row is %v and %v, want 2", before, after)
	}
	if _, err := pushRows(p, 1, 1, old); err != nil {
		t.Fatal(err)
	}
	if err := p.ReadRows(0, 0, &Names{Keys: []uint64{old}}, make([]float32, 1)); !errors.Is(err, ErrGone) {
		t.Errorf("version 0 after the first contribution to step 1: %v", err)
	}
	if err := p.ReadRows(2, 0, &Names{Keys: []uint64{old}}, make([]float32, 1)); !errors.Is(err, ErrNotYet) {
		t.Errorf("version 2 during step 1: %v", err)
	}
}

func TestIncrementalDigestMatchesRows(t *testing.T) {
	cfg := testConfig(t, 1, 8)
	cfg.Tables = testTables(t)
	p := newPartition(t, cfg)
	for step := range uint64(30) {
		if _, err := pushRows(p, step, 1, testKey(int(step%7)), testKey(7+int(step))); err != nil {
			t.Fatal(err)
		}
		mustApply(t, p, p.Reduce())
		if step%4 != 0 {
			continue
		}
		var want sparse.Digest
		var h sparse.Hasher
		rows := copyState(t, p).Tables[0]
		for i, key := range rows.Keys {
			h.Add(&want, key, rows.Row(i)[:1])
		}
		if got := p.Digests()[0]; got != want {
			t.Fatalf("version %d: digest of %d rows, want that of %d", step+1, got.Rows, want.Rows)
		}
	}
}

func TestInvalidRowGradientsAreRejected(t *testing.T) {
	for name, test := range map[string]struct {
		keys  []uint64
		value float32
		want  string
	}{
		"other partition": {keys: []uint64{7}, want: "table t: key 0000000000000007 belongs to partition 0"},
		"not ascending":   {keys: []uint64{testKey(2), testKey(1)}, want: "not ascending"},
		"twice":           {keys: []uint64{testKey(2), testKey(2)}, want: "not ascending"},
		"infinite":        {keys: []uint64{testKey(2)}, value: float32(math.Inf(1)), want: "not finite"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig(t, 1, 8)
			cfg.Tables = testTables(t)
			if _, err := pushRows(newPartition(t, cfg), 0, test.value, test.keys...); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("error %v, want %q", err, test.want)
			}
		})
	}
}

// The steps use no new keys.
func TestStepsWithRowsDoNotAllocate(t *testing.T) {
	cfg := testConfig(t, 1, 8)
	cfg.Tables, cfg.VerifyVersions = testTables(t), false
	p := newPartition(t, cfg)
	step := uint64(0)
	advance := func() {
		if _, err := pushRows(p, step, 1, testKey(1), testKey(2), testKey(3)); err != nil {
			t.Fatal(err)
		}
		mustApply(t, p, p.Reduce())
		step++
	}
	for range 10 {
		advance()
	}
	if n := testing.AllocsPerRun(100, advance); n != 0 {
		t.Errorf("%v allocations in a training step", n)
	}
}

// BenchmarkRows measures a partition's work in one training step: it updates some rows and reads those of the next
// step. The table is larger than the CPU caches.
func BenchmarkRows(b *testing.B) {
	for _, dimension := range []int{1, 64} {
		b.Run(fmt.Sprintf("rows=4096/dimension=%d", dimension), func(b *testing.B) {
			const lists, rows = 32, 4096
			optimizer, err := optim.New(optim.Spec{Name: "adagrad", Rate: 0.1})
			if err != nil {
				b.Fatal(err)
			}
			cfg := Config{Partitions: 1, Replicas: 1, Optimizer: optimizer, Tables: []Table{{
				Name: "t", Dimension: dimension, Optimizer: optimizer, Initialize: func(dst []float32, _ uint64) { clear(dst) },
			}}}
			p := newPartition(b, cfg)
			random := rand.New(rand.NewPCG(1, 2))
			var keys [lists][]uint64
			for i := range keys {
				for range rows {
					keys[i] = append(keys[i], random.Uint64())
				}
				slices.Sort(keys[i])
			}
			values, step, names := make([]float32, rows*dimension), uint64(0), Names{Keys: keys[0]}
			advance := func() {
				tables := p.TableBuffer()
				tables[0].Take(&names, dimension)
				for i := range tables[0].Counts {
					tables[0].Counts[i] = 1
				}
				copy(tables[0].Values, values)
				if _, err := p.Add(Contribution{Name: Name{Subtree: Subtree{0, 1}, Records: 1}, Step: step, Gradient: p.Buffer(), Tables: tables}); err != nil {
					b.Fatal(err)
				}
				mustApply(b, p, p.Reduce())
				step++
				names.Reset(keys[step%lists])
				if err := p.ReadRows(step, 0, &names, values); err != nil {
					b.Fatal(err)
				}
			}
			for range lists {
				advance()
			}
			for b.Loop() {
				advance()
			}
			b.ReportMetric(rows*float64(b.N)/b.Elapsed().Seconds()/1e6, "Mrows/s")
		})
	}
}

// BenchmarkMerge adds two contributions with overlapping rows. It cycles through several pairs, because the branch
// predictor would learn a single one.
func BenchmarkMerge(b *testing.B) {
	for _, dimension := range []int{1, 17} {
		b.Run(fmt.Sprintf("rows=4096/dimension=%d", dimension), func(b *testing.B) {
			const rows, pairs = 4096, 16
			random := rand.New(rand.NewPCG(1, 2))
			var sides [pairs][2]RowGradients
			var sum RowGradients
			for p := range sides {
				for i := range sides[p] {
					g := &sides[p][i]
					g.Resize(rows, dimension)
					key := uint64(0)
					for j := range g.Keys {
						key += 1 + random.Uint64N(2)
						g.Keys[j] = key
					}
				}
			}
			for i := 0; b.Loop(); i++ {
				pair := &sides[i%pairs]
				sum.Merge(&pair[0], &pair[1], dimension)
			}
			b.ReportMetric(2*rows*float64(b.N)/b.Elapsed().Seconds()/1e6, "Mrows/s")
		})
	}
}
