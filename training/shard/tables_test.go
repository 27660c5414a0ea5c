package shard

import (
	"errors"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// withTables returns a partition with a trained table and a frozen one, whose rows have one value that starts at 7.
func withTables(t *testing.T, spec TableSpec) *Partition {
	t.Helper()
	sgd, err := optim.New(optim.Spec{Name: "sgd", Rate: 1})
	if err != nil {
		t.Fatal(err)
	}
	cfg := testConfig(t, 1, 8)
	for _, frozen := range []bool{false, true} {
		cfg.Tables = append(cfg.Tables, Table{Dimension: 1, Spec: spec, Optimizer: sgd, Frozen: frozen, Initialize: func(dst []float32, _ uint64) { dst[0] = 7 }})
	}
	return newPartition(t, cfg)
}

// useInAllTables applies a step in which every table has a reference to the rows, with the owner 3 and a gradient of 1.
func useInAllTables(p *Partition, rows ...int) error {
	tables := p.TableBuffer()
	for i := range tables {
		g := &tables[i]
		g.Resize(len(rows), p.tables[i].GradientDimension())
		for j, row := range rows {
			g.Keys[j], g.Counts[j] = testKey(row), sparse.StepCount(1, 3)
		}
		for j := range g.Values {
			g.Values[j] = 1
		}
	}
	gradient := p.Buffer()
	clear(gradient)
	if _, err := p.Add(Contribution{Name: Name{Subtree: Subtree{0, 1}, Records: 1}, Step: p.Version(), Gradient: gradient, Tables: tables}); err != nil {
		return err
	}
	return p.Apply(p.Reduce())
}

func storedValue(t *testing.T, p *Partition, version uint64, table, row int) float32 {
	t.Helper()
	var value [1]float32
	if err := p.ReadRows(version, table, &Names{Keys: []uint64{testKey(row)}, OnlyStored: true}, value[:]); err != nil {
		t.Fatal(err)
	}
	return value[0]
}

func TestFrozenRowsAreCreatedAndCountedButNotUpdated(t *testing.T) {
	p := withTables(t, TableSpec{AdmitAfter: 2})
	if err := errors.Join(useInAllTables(p, 1), useInAllTables(p, 1, 2)); err != nil {
		t.Fatal(err)
	}
	for table, want := range []float32{6, 7} {
		if got := storedValue(t, p, 2, table, 1); got != want {
			t.Errorf("table %d: the admitted row is %v, want %v", table, got, want)
		}
		if before, waiting := storedValue(t, p, 1, table, 1), storedValue(t, p, 2, table, 2); before != 0 || waiting != 0 {
			t.Errorf("table %d: a row is %v before its creation, and %v while it awaits admission; want 0", table, before, waiting)
		}
		records := &p.tables[table].records
		if total := sparse.Total(records.record(records.lookup(testKey(1))).count()); total.References() != 2 || total.Owner() != 3 {
			t.Errorf("table %d: the row has %d references and the owner %d, want 2 and 3", table, total.References(), total.Owner())
		}
	}
}

func TestPinnedRowsNeitherWaitNorExpire(t *testing.T) {
	p := withTables(t, TableSpec{AdmitAfter: 100, ExpireAfter: 8})
	inherited := &sparse.Rows{Keys: []uint64{testKey(1)}, Counts: []uint64{5}, Used: []uint64{0}, Width: 1, Values: []float32{10}}
	vectors := &sparse.Rows{Keys: []uint64{testKey(1), testKey(2)}, Counts: []uint64{0, 0}, Width: 1, Values: []float32{20, 30}}
	err := errors.Join(p.Restore(0, inherited), p.Pin(0, vectors), useInAllTables(p, 2))
	for range 20 {
		err = errors.Join(err, useInAllTables(p, 3))
	}
	if err != nil {
		t.Fatal(err)
	}
	if first, second := storedValue(t, p, 21, 0, 1), storedValue(t, p, 21, 0, 2); first != 10 || second != 29 {
		t.Errorf("the rows are %v and %v, want the inherited 10 and the trained 29", first, second)
	}
}

func TestTablesShareTheMemoryLimit(t *testing.T) {
	unlimited := withTables(t, TableSpec{})
	if err := useInAllTables(unlimited, 1, 2, 3); err != nil {
		t.Fatal(err)
	}
	needed := int64(unlimited.TableSizes()[0].Bytes+unlimited.TableSizes()[1].Bytes) * int64(unlimited.cfg.Partitions)
	if err := useInAllTables(withTables(t, TableSpec{Memory: needed}), 1, 2, 3); err != nil {
		t.Errorf("the tables do not fit in their size: %v", err)
	}
	if err := useInAllTables(withTables(t, TableSpec{Memory: needed - 1}), 1, 2, 3); !errors.Is(err, ErrFull) {
		t.Errorf("got %v with less memory, want ErrFull", err)
	}
}
