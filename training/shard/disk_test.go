package shard

import (
	"errors"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
)

// fakeFile is an in-memory File that fails after a number of operations.
type fakeFile struct {
	content []byte
	opsLeft int
	closed  bool
}

var errInjected = errors.New("injected disk failure")

func openFile() (File, error) { return &fakeFile{opsLeft: 1 << 30}, nil }

func (f *fakeFile) ReadAt(p []byte, id int64) (int, error) {
	f.opsLeft--
	if f.opsLeft < 0 || f.closed {
		return 0, errInjected
	}
	if id+int64(len(p)) > int64(len(f.content)) {
		return 0, io.ErrUnexpectedEOF
	}
	return copy(p, f.content[id:]), nil
}

func (f *fakeFile) WriteAt(p []byte, id int64) (int, error) {
	f.opsLeft--
	if f.opsLeft < 0 || f.closed {
		return 0, errInjected
	}
	if end := int(id) + len(p); end > len(f.content) {
		f.content = append(f.content, make([]byte, end-len(f.content))...)
	}
	return copy(f.content[id:], p), nil
}

func (f *fakeFile) Close() error {
	f.closed = true
	return nil
}

// diskAndMemory returns two partitions with the same table. The first can cache only a small part of it.
func diskAndMemory(t testing.TB, open func() (File, error)) (onDisk, inMemory *Partition) {
	t.Helper()
	cfg := testConfig(t, 1, 8)
	cfg.Tables = testTables(t)[2:] // 17 values and 17 of optimizer state
	cfg.Tables[0].Spec = TableSpec{ExpireAfter: 100}
	inMemory = newPartition(t, cfg)
	cfg.Tables = slices.Clone(cfg.Tables)
	cfg.Tables[0].Spec.Disk, cfg.Tables[0].Spec.Memory = true, 6*400_000
	cfg.Tables[0].OpenFile = open
	return newPartition(t, cfg), inMemory
}

// train reads a random subset of the rows and updates them.
func train(t testing.TB, p *Partition) error {
	t.Helper()
	random := rand.New(rand.NewPCG(p.Version(), 3))
	var keys []uint64
	for range 300 {
		// The key distribution is skewed.
		keys = append(keys, testKey(int(20_000*random.Float64()*random.Float64())))
	}
	slices.Sort(keys)
	names := Names{Keys: slices.Compact(keys)}
	tables := p.TableBuffer()
	values := make([]float32, 17*len(names.Keys))
	if err := p.ReadRows(p.Version(), 0, &names, values); err != nil {
		return err
	}
	tables[0].Take(&names, 17)
	for i := range names.Keys {
		tables[0].Counts[i] = 1
	}
	for i, v := range values {
		tables[0].Values[i] = v * (random.Float32() - 0.4)
	}
	if _, err := p.Add(Contribution{Name: Name{Subtree: Subtree{0, 1}, Records: 1}, Step: p.Version(), Gradient: make([]float32, p.Len()), Tables: tables}); err != nil {
		t.Fatal(err)
	}
	return p.Apply(p.Reduce())
}

// A tenth of the table fits in memory, and a snapshot is read while training continues.
func TestDiskTableMatchesMemoryTable(t *testing.T) {
	onDisk, inMemory := diskAndMemory(t, openFile)
	both := func() {
		for _, p := range []*Partition{onDisk, inMemory} {
			if err := train(t, p); err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 90 {
		both()
	}
	for range 2 {
		want := copyState(t, inMemory).Tables[0]
		frozen := onDisk.Freeze()
		got := rowsOf(t, frozen, 0, both)
		frozen.Close()
		if !reflect.DeepEqual(byKey(got), byKey(want)) {
			t.Errorf("snapshot rows differ: got %d rows, want %d", len(got.Keys), len(want.Keys))
		}
	}
	if onDisk.chain != inMemory.chain || !slices.Equal(onDisk.Digests(), inMemory.Digests()) {
		t.Error("the on-disk and in-memory tables differ")
	}
	records := &onDisk.tables[0].records
	if all := len(records.blocks); len(records.disk.resident) > all/4 {
		t.Errorf("%d of %d blocks are in memory", len(records.disk.resident), all)
	}
}

// byKey returns rows as a map, to compare them regardless of order.
func byKey(rows sparse.Rows) map[uint64]any {
	m := make(map[uint64]any)
	for i, key := range rows.Keys {
		m[key] = []any{rows.Counts[i], rows.Used[i], slices.Clone(rows.Row(i))}
	}
	return m
}

// Whenever the file fails, a call must return the error and no further version may be produced.
func TestDiskErrorStopsUpdates(t *testing.T) {
	for operations := 0; operations < 3000; operations = 2*operations + 1 {
		p, _ := diskAndMemory(t, func() (File, error) { return &fakeFile{opsLeft: operations}, nil })
		var err error
		for err == nil {
			err = train(t, p)
		}
		version := p.Version()
		if retryErr := train(t, p); !errors.Is(err, ErrDisk) || !errors.Is(err, errInjected) || !errors.Is(retryErr, ErrDisk) || p.Version() != version {
			t.Errorf("after %d operations: errors %v and %v, versions %d and %d", operations, err, retryErr, version, p.Version())
		}
	}
}

// A snapshot of an empty table stays empty, even if rows are created before it is read.
func TestFrozenTableWithoutRows(t *testing.T) {
	p, _ := diskAndMemory(t, openFile)
	for _, between := range []func(){func() {}, func() {
		if err := train(t, p); err != nil {
			t.Fatal(err)
		}
	}} {
		frozen := p.Freeze()
		between()
		if rows := rowsOf(t, frozen, 0, func() {}); len(rows.Keys) > 0 {
			t.Errorf("snapshot of an empty table has %d rows", len(rows.Keys))
		}
		frozen.Close()
	}
	if err := train(t, p); err != nil {
		t.Error(err)
	}
}
