package shard

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
)

// changingPartition returns a partition whose tables have admission, expiry and a disk.
func changingPartition(t *testing.T) *Partition {
	cfg := testConfig(t, 1, 17)
	cfg.Tables = testTables(t)
	cfg.Tables[0].Spec = TableSpec{AdmitAfter: 2, ExpireAfter: 16}
	cfg.Tables[2].Spec = TableSpec{Disk: true, Memory: 6 * 400_000}
	return newPartition(t, cfg)
}

// The test saves some snapshots and drops others while rows are created, updated and expired. A row that is reported
// unchanged must equal the saved one.
func TestDirtyTrackingMissesNoChange(t *testing.T) {
	unchanged := make([]int, 4) // by table
	for seed := range uint64(4) {
		random, p := rand.New(rand.NewPCG(seed, 2)), changingPartition(t)
		saved := make([][]sparse.Rows, 4) // by table and ID
		for range 40 {
			if random.IntN(3) > 0 {
				trainSome(t, p, random)
			}
			f, read := p.Freeze(), make([][]sparse.Rows, 4)
			for table := range f.NumTables() {
				changed, end := f.Changed(table)
				read[table] = make([]sparse.Rows, end)
				for id := uint32(1); id < end; id++ {
					if random.IntN(4000) == 0 {
						trainSome(t, p, random)
					}
					if _, err := f.AppendRows(&read[table][id], nil, table, []uint32{id}); err != nil {
						t.Fatal(err)
					}
					if changed.Has(id) {
						continue
					}
					unchanged[table]++
					if !read[table][id].Equal(&saved[table][id]) {
						t.Fatalf("seed %d, version %d: row %d of table %d has changed unnoticed", seed, f.Version, id, table)
					}
				}
			}
			if random.IntN(4) == 0 { // A copy joins.
				trainSome(t, p, random)
				p.Freeze().Close()
			}
			if random.IntN(3) > 0 {
				f.MarkSaved()
				saved = read
			}
			f.Close()
		}
	}
	if slices.Contains(unchanged, 0) {
		t.Errorf("some table has no row that was ever reported unchanged: %v", unchanged)
	}
}

// A checkpoint must not keep a chunk whose values the table has rounded.
func TestRestoredRowsAreDirtyIfRounded(t *testing.T) {
	cfg := testConfig(t, 1, 17)
	cfg.Tables = testTables(t)
	cfg.Tables[0].Spec.Precision = "bf16"
	p := newPartition(t, cfg)
	width := p.tables[0].width()
	rows := sparse.Rows{Keys: []uint64{testKey(1), testKey(2)}, Counts: []uint64{1, 1}, Used: []uint64{1, 1}, Width: width, Values: make([]float32, 2*width)}
	rows.Row(0)[0], rows.Row(1)[0] = 0.5, 0.1
	if err := p.Restore(0, &rows); err != nil {
		t.Fatal(err)
	}
	if changed, _ := p.Freeze().Changed(0); !slices.Equal(slices.Collect(changed.All()), []uint32{2}) {
		t.Errorf("dirty rows: got %v, want only row 2", slices.Collect(changed.All()))
	}
}

// H8: hashing while training continues gives the digests that a twin computes at once.
func TestGradualHashingGivesTheDigestsOfItsVersion(t *testing.T) {
	for seed := range uint64(4) {
		choices := rand.New(rand.NewPCG(seed, 3))
		p, twin := changingPartition(t), changingPartition(t)
		train := func() {
			step := choices.Uint64()
			trainSome(t, p, rand.New(rand.NewPCG(step, 0)))
			trainSome(t, twin, rand.New(rand.NewPCG(step, 0)))
		}
		for range 30 {
			for range choices.IntN(8) {
				train()
			}
			want, h, f := twin.Digests(), p.BeginHashing(), p.Freeze()
			for choices.IntN(20) > 0 { // Some are abandoned.
				if got, isDone := h.Continue(choices.IntN(60)); isDone {
					if !slices.Equal(got, want) {
						t.Fatalf("seed %d: wrong digests of version %d", seed, f.Version)
					}
					break
				}
				train()
				if choices.IntN(15) == 0 && !slices.Equal(p.Digests(), twin.Digests()) {
					t.Fatalf("seed %d: wrong digests of the latest version, %d", seed, p.Version())
				}
			}
			h.Close()
			f.Close()
		}
		if !slices.Equal(p.Digests(), twin.Digests()) {
			t.Fatalf("seed %d: wrong digests of the last version", seed)
		}
	}
}
